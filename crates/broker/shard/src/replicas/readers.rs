//! What a follower keeps for the consumers that read from it (KIP-392).
//!
//! *Invariants*: a follower serves consumers only while it has a session, and is in sync or an asynchronous replica
//! within the lag limit. [`FollowerReaders`] belong to one session.
//! *Not here*: which replica a consumer should read from, and the read itself (`reads`).
//!
//! A follower tells its leader that it has readers, and then gets each new high watermark at once.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use model::replication::{Confirmation, ReadNotice};
use model::{Monotonic, PartitionId};

use super::{Following, OffsetWaiter};
use crate::context::Context;

/// A follower's state for the consumers that read from it, during one replication session.
#[derive(Default)]
pub(crate) struct FollowerReaders {
    /// Fetches that wait for the high watermark, or for a confirmation.
    waiters: RefCell<Vec<OffsetWaiter>>,
    /// The number of the latest request to the leader to confirm its high watermark for a `safe` read.
    last_confirmation_request: Cell<u64>,
    /// The leader's latest answer to such a request.
    last_confirmation: Cell<Confirmation>,
    /// A high watermark of the leader that this follower has yet to reach, and when the follower learned of it. Once
    /// reached, it is replaced by the leader's current one. So its age measures the follower's lag.
    catch_up_target: Cell<Option<(i64, Monotonic)>>,
}

impl FollowerReaders {
    /// Wakes `waiter` whenever the follower's offsets or session change, until [`FollowerReaders::unpark`].
    pub(crate) fn park(&self, waiter: OffsetWaiter) {
        self.waiters.borrow_mut().push(waiter);
    }

    pub(crate) fn unpark(&self, waiter: &OffsetWaiter) {
        self.waiters.borrow_mut().retain(|other| !other.is_same_waiter(waiter));
    }

    /// The leader's confirmation for the request with this number or for a later request, if one has arrived.
    pub(crate) fn answer_to(&self, question: u64) -> Option<Confirmation> {
        Some(self.last_confirmation.get()).filter(|last_confirmation| last_confirmation.question >= question)
    }
}

impl Following {
    /// The readers of the current session. The first call tells the leader that there are some.
    pub(crate) fn readers(&mut self, id: PartitionId) -> Rc<FollowerReaders> {
        if self.readers.is_none() {
            self.tell_leader(id, ReadNotice::HasReaders);
        }
        self.readers.get_or_insert_default().clone()
    }

    /// Whether `readers` belong to the current replication session.
    pub(crate) fn has_readers(&self, readers: &Rc<FollowerReaders>) -> bool {
        self.readers.as_ref().is_some_and(|ours| Rc::ptr_eq(ours, readers))
    }

    /// Asks the leader for a confirmation, and returns the number of the question.
    pub(crate) fn ask_leader(&mut self, id: PartitionId) -> u64 {
        let last_confirmation_request = &self.readers(id).last_confirmation_request;
        last_confirmation_request.set(last_confirmation_request.get() + 1);
        self.tell_leader(id, ReadNotice::Question(last_confirmation_request.get()));
        last_confirmation_request.get()
    }

    pub(crate) fn tell_leader(&self, id: PartitionId, notice: ReadNotice) {
        if let Some(stream) = self.stream.as_ref().filter(|stream| stream.is_connected()) {
            stream.queue_read_notice(id, self.follower.session(), notice);
        }
    }

    pub(crate) fn on_confirmation(&self, session: u32, confirmation: Confirmation) {
        if let Some(readers) = self.readers.as_ref().filter(|_| session == self.follower.session()) {
            readers.last_confirmation.set(confirmation);
            // Only tasks wait for confirmations, so subscriptions are not woken.
            readers
                .waiters
                .borrow()
                .iter()
                .filter(|it| matches!(it, OffsetWaiter::Task(_)))
                .for_each(OffsetWaiter::wake);
        }
    }

    /// Called when the leader has sent its high watermark and log start offset. Wakes the consumers.
    pub(crate) fn on_leader_offsets(&self, now: Monotonic) {
        let Some(readers) = &self.readers else { return };
        if self.behind_since().is_none() {
            readers.catch_up_target.set(Some((self.follower.leader_high_watermark(), now)));
        }
        self.wake_readers();
    }

    /// Since when this follower has been behind a high watermark that its leader has sent. `None` if it keeps up or has
    /// no consumers.
    pub(crate) fn behind_since(&self) -> Option<Monotonic> {
        let (offset, since) = self.readers.as_ref()?.catch_up_target.get()?;
        (self.follower.offsets().high_watermark().0 < offset).then_some(since)
    }

    pub(crate) fn wake_readers(&self) {
        self.readers.iter().for_each(|readers| readers.waiters.borrow().iter().for_each(OffsetWaiter::wake));
    }

    /// Whether this follower may serve consumers: it has a replication session, and is in sync or is an asynchronous
    /// replica within the lag limit.
    pub(crate) fn serves_readers(&self, id: PartitionId, cx: &Context) -> bool {
        let image = cx.view.borrow_image();
        let me = &cx.me;
        let lag_max = Duration::from_millis(cx.config.broker.replica_lag_time_max_ms);
        let keeps_up = || self.behind_since().is_none_or(|since| cx.rt.now().since(since) <= lag_max);
        self.follower.is_following()
            && self.stream.as_ref().is_some_and(|stream| stream.is_connected())
            && image.partition(id).is_some_and(|it| it.isr.contains(me) || it.asynchronous.contains(me) && keeps_up())
    }
}
