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
    waiting: RefCell<Vec<OffsetWaiter>>,
    /// The number of the latest request to the leader to confirm its high watermark for a `safe` read.
    last_question: Cell<u64>,
    /// The leader's latest answer to such a request.
    last_confirmation: Cell<Confirmation>,
    /// A high watermark of the leader, and when it arrived. It is replaced once the follower has reached it, so its age
    /// is the follower's lag.
    chased_high_watermark: Cell<Option<(i64, Monotonic)>>,
}

impl FollowerReaders {
    /// Wakes `waiter` whenever the follower's offsets or session change, until [`FollowerReaders::unpark`].
    pub(crate) fn park(&self, waiter: OffsetWaiter) {
        self.waiting.borrow_mut().push(waiter);
    }

    pub(crate) fn unpark(&self, waiter: &OffsetWaiter) {
        self.waiting.borrow_mut().retain(|other| !other.is(waiter));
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
    pub(crate) fn has(&self, readers: &Rc<FollowerReaders>) -> bool {
        self.readers.as_ref().is_some_and(|ours| Rc::ptr_eq(ours, readers))
    }

    /// Asks the leader for a confirmation, and returns the number of the question.
    pub(crate) fn ask_leader(&mut self, id: PartitionId) -> u64 {
        let last_question = &self.readers(id).last_question;
        last_question.set(last_question.get() + 1);
        self.tell_leader(id, ReadNotice::Question(last_question.get()));
        last_question.get()
    }

    pub(crate) fn tell_leader(&self, id: PartitionId, notice: ReadNotice) {
        if let Some(stream) = self.stream.as_ref().filter(|stream| stream.hears_of_readers()) {
            stream.queue_read_notice(id, self.follower.session(), notice);
        }
    }

    pub(crate) fn on_confirmation(&self, session: u32, confirmation: Confirmation) {
        if let Some(readers) = self.readers.as_ref().filter(|_| session == self.follower.session()) {
            readers.last_confirmation.set(confirmation);
            // Only tasks wait for confirmations, so subscriptions are not woken.
            readers
                .waiting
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
            readers.chased_high_watermark.set(Some((self.follower.leader_high_watermark(), now)));
        }
        self.wake_readers();
    }

    /// Since when this follower has lacked a high watermark of its leader. `None` if it keeps up or has no consumers.
    pub(crate) fn behind_since(&self) -> Option<Monotonic> {
        let (offset, since) = self.readers.as_ref()?.chased_high_watermark.get()?;
        (self.follower.offsets().high_watermark().0 < offset).then_some(since)
    }

    pub(crate) fn wake_readers(&self) {
        self.readers.iter().for_each(|readers| readers.waiting.borrow().iter().for_each(OffsetWaiter::wake));
    }

    /// Whether this follower may serve consumers: it has a replication session, and is in sync or is an asynchronous
    /// replica within the lag limit.
    pub(crate) fn serves_readers(&self, id: PartitionId, cx: &Context) -> bool {
        let image = cx.view.borrow_image();
        let me = &cx.me;
        let lag_max = Duration::from_millis(cx.config.broker.replica_lag_time_max_ms);
        let keeps_up = || self.behind_since().is_none_or(|since| cx.rt.now().since(since) <= lag_max);
        self.follower.is_following()
            && self.stream.as_ref().is_some_and(|stream| stream.hears_of_readers())
            && image.partition(id).is_some_and(|it| it.isr.contains(me) || it.asynchronous.contains(me) && keeps_up())
    }
}
