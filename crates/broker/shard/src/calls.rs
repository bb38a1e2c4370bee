//! Calls to the leader of any partition, on this broker or another: leaders ask the coordinators of transactions and
//! share groups, and coordinators ask leaders.
//!
//! *Invariants*: each attempt looks up the leader anew, and ends when the metadata names another one. No call waits for
//! another, so a partition without a leader delays only its own.
//! *Why* not the replication streams: they exist only between shards that share partitions, and queue behind data.

mod link;
mod offsets;
mod progress;
mod succession;
mod table;
mod transactions;

use std::rc::Rc;
use std::time::Duration;

use cluster::peer::Dialer;
use cluster::peer::call::Client;
use futures_lite::future::or;
use metadata::image::Image;
use model::{BrokerId, LeaderEpoch, Monotonic, PartitionId};

use super::context::Context;
use link::LeaderCalls;
pub use offsets::LogOffsets;
pub(crate) use offsets::SHARE_STARTS_WAIT;
use table::Call;

/// A leader answers sooner, unless its disk is slow.
const ATTEMPT_TIME_MAX: Duration = Duration::from_secs(10);

pub(super) struct Calls {
    cx: Rc<Context>,
    dialer: Dialer,
    client: Client<LeaderCalls>,
}

fn leader_of(image: &Image, id: PartitionId) -> Option<(BrokerId, LeaderEpoch)> {
    image.partition(id).and_then(|partition| Some((partition.leader?, partition.leader_epoch)))
}

impl Calls {
    pub(super) fn new(cx: Rc<Context>, dialer: Dialer) -> Calls {
        Calls { client: Client::new(cx.rt.clone()), cx, dialer }
    }

    /// One attempt; `None`: it has no answer, but may have had its effect.
    async fn ask_leader<C: Call>(
        &self,
        id: PartitionId,
        until: Monotonic,
        call: impl FnOnce(LeaderEpoch) -> C,
    ) -> Option<C::Reply> {
        let leader = leader_of(&self.cx.view.borrow_image(), id)?;
        let asked = async {
            match (leader.0 == self.cx.me, call(leader.1).into_question()) {
                (true, question) => Some(self.answer(question).await),
                (false, question) => self.ask_broker(leader.0, &question).await,
            }
        };
        let is_replaced = |image: &Image| (leader_of(image, id) != Some(leader)).then_some(());
        or(asked, async { self.cx.view.await_metadata(until, is_replaced).await.and(None) }).await.and_then(C::reply_in)
    }
}
