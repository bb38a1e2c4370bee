//! Dispatches calls to this shard, from its own connections or from other cores.
//!
//! *Invariants*: calls that must keep their order (appends, publications) are begun, or queued in order, before
//! [`Shard::serve`] returns.

use std::rc::Rc;

use crate::mesh::Caller;
use crate::message::{Call, DescribeLogs, EpochEnds, MetadataHealth, ShardRequest};
use crate::shard::Shard;

impl Shard {
    pub fn serve(self: &Rc<Self>, request: ShardRequest, caller: Caller) {
        match request {
            ShardRequest::Produce(order) => self.produce(order, caller),
            ShardRequest::Fetch(order) => self.later(caller, order, async |shard, order| shard.fetch(order).await),
            ShardRequest::Watch(order) => self.later(caller, order, async |shard, order| shard.watch(order).await),
            ShardRequest::ListOffsets(call) => {
                self.later(caller, call, async |shard, call| shard.list_offsets(call.0).await);
            }
            ShardRequest::EpochEnds(call) => caller.reply::<EpochEnds>(self.epoch_ends(&call.0)),
            ShardRequest::DescribeLogs(DescribeLogs) => caller.reply::<DescribeLogs>(self.log_sizes()),
            ShardRequest::CoordinateGroup(call) => self.coordinate(call, caller),
            ShardRequest::DeleteRecords(call) => {
                self.later(caller, call, async |shard, call| shard.delete_records(call.parts, call.timeout).await);
            }
            ShardRequest::Publish(publication) => {
                self.later(caller, publication, async |shard, publication| shard.on_publication(publication).await);
            }
            ShardRequest::MetadataHealth(health) => {
                self.metadata_health.set(health);
                caller.reply::<MetadataHealth>(());
            }
            ShardRequest::TakeOver(call) => self.later(caller, call, async |shard, _| shard.take_over().await),
            ShardRequest::ReplicaStream(call) => {
                self.later(caller, call, async |shard, call| shard.serve_follower(call.connection, call.hello).await);
            }
        }
    }

    /// Serves a call in a separate task, which then replies.
    fn later<C: Call>(
        self: &Rc<Self>,
        caller: Caller,
        call: C,
        work: impl AsyncFnOnce(Rc<Shard>, C) -> C::Reply + 'static,
    ) {
        let shard = self.clone();
        self.rt.spawn(async move { caller.reply::<C>(work(shard, call).await) });
    }
}
