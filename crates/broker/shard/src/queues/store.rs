//! Stores the progress of shares with their coordinators.
//!
//! *Invariants*: a shard has one call in flight for each partition of `__consumer_offsets`. A write has all changes of
//! its share so far, so a failed one is just followed by the next, and nothing is rolled back.
//! *Why* each share pauses by itself after a failure: a coordinator may keep refusing one group, and serve the others.

use std::collections::VecDeque;
use std::rc::Rc;

use mesh::message::ShareError;
use model::share::{ProgressError, StateEpoch, StoreProgress};
use model::{Monotonic, PartitionId};
use runtime::Backoff;

use super::reset::Mark;
use super::share::{Share, State};
use super::{ATTEMPT_MAX, BACKOFF, Queues, lineage};

/// A call takes no further writes once it has about this size.
const CALL_BYTES: usize = 128 << 10;

pub(super) struct Writer {
    coordinator: PartitionId,
    state_epoch: StateEpoch,
    stored: u64,
    /// Whether a write is queued or in flight.
    is_busy: bool,
    backoff: Backoff,
    retry_at: Option<Monotonic>,
}

impl Writer {
    pub(super) fn new(coordinator: PartitionId, state_epoch: StateEpoch) -> Writer {
        Writer { coordinator, state_epoch, stored: 0, is_busy: false, backoff: BACKOFF, retry_at: None }
    }

    pub(super) fn state_epoch(&self) -> StateEpoch {
        self.state_epoch
    }

    /// The number of the queue's last change that is replicated.
    pub(super) fn stored(&self) -> u64 {
        self.stored
    }

    /// The end of the pause after a failed write.
    pub(super) fn retry_at(&self) -> Option<Monotonic> {
        self.retry_at
    }

    fn is_ready(&self, now: Monotonic) -> bool {
        !self.is_busy && self.retry_at.is_none_or(|at| at <= now)
    }
}

/// Why the share must end; `None`: another attempt may succeed.
pub(super) fn refusal(error: ProgressError) -> Option<ShareError> {
    match error {
        ProgressError::Unavailable => None,
        ProgressError::Unknown => Some(ShareError::UnknownGroup),
        ProgressError::Fenced => Some(ShareError::Fenced),
    }
}

impl Queues {
    pub(super) fn store_changes(self: &Rc<Self>, now: Monotonic, share: &Rc<Share>, state: &mut State) {
        let changes = state.changes();
        let Some(writer) = state.writer.as_mut().filter(|it| it.is_ready(now) && it.stored < changes) else { return };
        (writer.is_busy, writer.retry_at) = (true, None);
        let start = || {
            self.cx.rt.spawn(self.clone().write_to(writer.coordinator));
            VecDeque::new()
        };
        self.unstored.borrow_mut().entry(writer.coordinator).or_insert_with(start).push_back(share.clone());
    }

    async fn write_to(self: Rc<Self>, coordinator: PartitionId) {
        loop {
            let (mut shares, mut writes, mut bytes) = (Vec::new(), Vec::new(), 0);
            while bytes < CALL_BYTES
                && let Some(share) = self.unstored.borrow_mut().get_mut(&coordinator).and_then(VecDeque::pop_front)
            {
                let (Some((write, change)), Ok(mark)) = (self.plan_write(&share), self.mark(&share)) else { continue };
                bytes += size_of_val(&write) + write.group_id.len() + size_of_val(&write.progress.unfinished[..]);
                bytes += size_of_val(&write.progress.lineage[..]);
                shares.push((share, change, mark));
                writes.push(write);
            }
            if writes.is_empty() {
                self.unstored.borrow_mut().remove(&coordinator);
                return;
            }
            let outcomes = self.calls.store_progress(writes, self.cx.rt.now().after(ATTEMPT_MAX)).await;
            for ((share, change, mark), outcome) in shares.into_iter().zip(outcomes) {
                self.on_written(&share, change, mark, outcome);
            }
        }
    }

    /// Returns the write and the number of its last change, unless the share or its leadership has ended.
    fn plan_write(&self, share: &Share) -> Option<(StoreProgress, u64)> {
        let (partition, leader_epoch, state) = (share.partition, share.leader_epoch, share.state.borrow());
        let (queue, writer) = (state.queue.as_ref()?, state.writer.as_ref()?);
        let replica = self.replicas.led(partition, Some(leader_epoch)).ok()?;
        let progress = queue.progress(lineage::of(&replica, queue.end_offset()));
        self.write_number.update(|number| number + 1);
        let (group_id, state_epoch, number) = (share.group_id.to_string(), writer.state_epoch, self.write_number.get());
        Some((StoreProgress { group_id, partition, leader_epoch, state_epoch, number, progress }, queue.changes()))
    }

    fn on_written(self: &Rc<Self>, share: &Rc<Share>, change: u64, mark: Mark, outcome: Result<(), ProgressError>) {
        if let Some(writer) = &mut share.state.borrow_mut().writer {
            writer.is_busy = false;
            match outcome {
                Ok(()) => (writer.stored, writer.backoff) = (change, BACKOFF),
                Err(_) => writer.retry_at = Some(self.cx.rt.now().after(writer.backoff.pause())),
            }
        }
        share.confirmed.update(|before| outcome.map_or(before, |()| mark));
        match outcome.err().and_then(refusal) {
            Some(ShareError::Fenced) => self.on_fenced(share),
            Some(refusal) => self.end(share, refusal),
            None => _ = self.update(share, |_| {}),
        }
        share.written.beat();
    }
}
