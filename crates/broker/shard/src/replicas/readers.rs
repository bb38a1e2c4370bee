//! What a follower keeps for the consumers that read from it (KIP-392).
//!
//! *Invariants*: a follower serves consumers only while it has a session, and is in sync or an asynchronous replica
//! within the lag limit. [`Readers`] belong to one session.
//! *Not here*: which replica a consumer should read from, and the read itself (`reads`).
//!
//! A follower tells its leader that it has readers, and then gets each new high watermark at once.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use model::replication::{Confirmation, ReadNotice};
use model::{Monotonic, PartitionId};

use super::{Following, Replicas, Waiter};

#[derive(Default)]
pub(crate) struct Readers {
    /// Fetches that wait for the high watermark, or for a confirmation.
    waiting: RefCell<Vec<Waiter>>,
    /// The number of the latest question to the leader.
    asked: Cell<u64>,
    confirmed: Cell<Confirmation>,
    /// A high watermark of the leader, and when it arrived. It is replaced once the follower has reached it.
    chased: Cell<Option<(i64, Monotonic)>>,
}

impl Readers {
    /// Wakes `waiter` of each change, until [`Readers::unpark`].
    pub(crate) fn park(&self, waiter: Waiter) {
        self.waiting.borrow_mut().push(waiter);
    }

    pub(crate) fn unpark(&self, waiter: &Waiter) {
        self.waiting.borrow_mut().retain(|other| !other.is(waiter));
    }

    /// The leader's answer to this question, or to a later one.
    pub(crate) fn answer_to(&self, question: u64) -> Option<Confirmation> {
        Some(self.confirmed.get()).filter(|confirmed| confirmed.question >= question)
    }
}

impl Following {
    /// The readers of the current session. The first call tells the leader that there are some.
    pub(crate) fn readers(&mut self, id: PartitionId) -> Rc<Readers> {
        if self.readers.is_none() {
            self.tell_leader(id, ReadNotice::HasReaders);
        }
        self.readers.get_or_insert_default().clone()
    }

    pub(crate) fn has(&self, readers: &Rc<Readers>) -> bool {
        self.readers.as_ref().is_some_and(|ours| Rc::ptr_eq(ours, readers))
    }

    /// Asks the leader for a confirmation, and returns the number of the question.
    pub(crate) fn ask_leader(&mut self, id: PartitionId) -> u64 {
        let asked = &self.readers(id).asked;
        asked.set(asked.get() + 1);
        self.tell_leader(id, ReadNotice::Question(asked.get()));
        asked.get()
    }

    pub(crate) fn tell_leader(&self, id: PartitionId, notice: ReadNotice) {
        if let Some(stream) = self.stream.as_ref().filter(|stream| stream.hears_of_readers()) {
            stream.queue_read_notice(id, self.follower.session(), notice);
        }
    }

    pub(crate) fn on_confirmation(&self, session: u32, confirmation: Confirmation) {
        if let Some(readers) = self.readers.as_ref().filter(|_| session == self.follower.session()) {
            readers.confirmed.set(confirmation);
            // No subscription waits for this.
            readers.waiting.borrow().iter().filter(|it| matches!(it, Waiter::Task(_))).for_each(Waiter::wake);
        }
    }

    /// The leader has sent its high watermark and its log start offset.
    pub(crate) fn on_leader_offsets(&self, now: Monotonic) {
        let Some(readers) = &self.readers else { return };
        if self.behind_since().is_none() {
            readers.chased.set(Some((self.follower.leader_high_watermark(), now)));
        }
        self.wake_readers();
    }

    pub(crate) fn behind_since(&self) -> Option<Monotonic> {
        let (offset, since) = self.readers.as_ref()?.chased.get()?;
        (self.follower.offsets().high_watermark().0 < offset).then_some(since)
    }

    pub(crate) fn wake_readers(&self) {
        self.readers.iter().for_each(|readers| readers.waiting.borrow().iter().for_each(Waiter::wake));
    }
}

impl Replicas {
    pub(crate) fn serves_readers(&self, id: PartitionId, following: &Following) -> bool {
        let (image, me) = (self.cx.view.borrow_image(), &self.cx.me);
        let lag_max = Duration::from_millis(self.cx.config.broker.replica_lag_time_max_ms);
        let keeps_up = || following.behind_since().is_none_or(|since| self.cx.rt.now().since(since) <= lag_max);
        following.follower.is_following()
            && following.stream.as_ref().is_some_and(|stream| stream.hears_of_readers())
            && image.partition(id).is_some_and(|it| it.isr.contains(me) || it.asynchronous.contains(me) && keeps_up())
    }
}
