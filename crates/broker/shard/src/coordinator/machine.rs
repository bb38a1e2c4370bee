//! The trait that a coordinator's state machine implements, so that a shard can run it.

use std::rc::Rc;
use std::sync::Arc;

use mesh::message::Call;
use metadata::image::{Image, Topic};
use model::coordinator::{Now, Ticket, WriteError, WriteId};
use model::transaction::Marker;
use model::{LeaderEpoch, ProducerId};

use super::{Coordinator, Coordinators};
use crate::context::Context;

pub(crate) type Effects<M> = model::coordinator::Effects<<M as Machine>::Response, <M as Machine>::Action>;
/// A request: a closure that owns the request's data, and passes it to a method of the machine.
pub(crate) type Ask<M> = Box<dyn FnOnce(&mut M, &Image, Now, Ticket, &mut Effects<M>) + Send + Sync>;

/// A pure state machine over the records of one partition.
pub(crate) trait Machine: Sized + 'static {
    type Response: 'static;
    type Error: From<WriteError> + Copy + 'static;
    type Action;
    /// The message with which clients' requests come.
    type Call: Call<Reply = Result<Self::Response, Self::Error>>;
    /// What all coordinators of this kind on a shard have in common.
    type Shared;
    type Counts: Copy + Default;
    /// What it coordinates, for the log.
    const NAME: &str;
    /// The answer while the records are being loaded.
    const LOADING: Self::Error;
    /// Whether the clients of its writes come back at once, as producers do, so that a flush cycle may wait for them.
    const HAS_PRODUCERS: bool;

    fn topic(image: &Image) -> Option<&Arc<Topic>>;
    fn create(cx: &Rc<Context>, leader_epoch: LeaderEpoch) -> Self;
    /// Whether it has bounded this batch by itself, so that `max.message.bytes` does not apply.
    fn has_bounded(&self, write: WriteId) -> bool;
    /// Applies a record, which may belong to a transaction. Returns false if no coordinator has written it.
    fn apply(&mut self, offset: i64, transaction: Option<ProducerId>, key: &[u8], value: Option<&[u8]>) -> bool;
    fn apply_marker(&mut self, _offset: i64, _marker: &Marker) {}
    fn on(&mut self, event: Event, now: Now, effects: &mut Effects<Self>);
    /// When [`Event::Timer`] is due, in monotonic ms.
    fn next_deadline(&self) -> Option<u64>;
    /// The machine waits for the high watermark to pass this offset, even if its write has failed or was not its own.
    fn awaited_offset(&self) -> Option<i64> {
        None
    }
    /// The shard now leads this many partitions of the topic.
    fn on_leaderships(all: &Coordinators<Self>, led: usize);
    /// Runs before each call.
    fn prepare(&mut self, all: &Coordinators<Self>);
    /// Runs after each call, with the actions that it has asked for.
    fn finish(all: &Rc<Coordinators<Self>>, coordinator: &Rc<Coordinator<Self>>, actions: Vec<Self::Action>);
}

/// What happens to a machine, apart from requests and records.
#[derive(Clone, Copy)]
pub(crate) enum Event {
    /// Comes before each call, and when the high watermark has passed a write.
    HighWatermark(i64),
    /// All records are applied, and the high watermark is known.
    Loaded,
    Timer,
    Refused(WriteId, WriteError),
    Replicated(WriteId),
    /// The batch is in the log, and may still be replicated.
    NotReplicated(WriteId, WriteError),
    Unload,
}
