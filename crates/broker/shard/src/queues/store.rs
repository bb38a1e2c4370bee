//! Stores the progress of share-partitions with their coordinators.
//!
//! *Invariants*: a shard has one call in flight for each partition of `__consumer_offsets`. A write has all changes of
//! its share-partition so far, so a failed write is just followed by the next, and nothing is rolled back.
//! *Why* each share-partition pauses by itself after a failure: a coordinator may keep refusing one group, and serve
//! the others.

use std::collections::VecDeque;
use std::rc::Rc;

use mesh::message::ShareError;
use model::share::{ProgressError, StateEpoch, StoreProgress};
use model::{Monotonic, PartitionId};
use runtime::Backoff;

use super::reset::EndOffsets;
use super::share::{SharePartition, SharePartitionState};
use super::{ATTEMPT_MAX, BACKOFF, Queues, epoch_history};

/// A call to a coordinator takes no further writes once it has about this size.
const CALL_BYTES: usize = 128 << 10;

/// The state of a share-partition's writes of its progress to the group's coordinator.
pub(super) struct ProgressWriter {
    coordinator: PartitionId,
    state_epoch: StateEpoch,
    stored: u64,
    /// Whether a write is queued or in flight.
    is_busy: bool,
    backoff: Backoff,
    retry_at: Option<Monotonic>,
}

impl ProgressWriter {
    pub(super) fn new(coordinator: PartitionId, state_epoch: StateEpoch) -> ProgressWriter {
        ProgressWriter { coordinator, state_epoch, stored: 0, is_busy: false, backoff: BACKOFF, retry_at: None }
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

/// The error with which a coordinator's refusal ends a share-partition, or `None` if another attempt may succeed.
pub(super) fn refusal(error: ProgressError) -> Option<ShareError> {
    match error {
        ProgressError::Unavailable => None,
        ProgressError::Unknown => Some(ShareError::UnknownGroup),
        ProgressError::Fenced => Some(ShareError::Fenced),
    }
}

impl Queues {
    pub(super) fn store_changes(
        self: &Rc<Self>,
        now: Monotonic,
        share: &Rc<SharePartition>,
        state: &mut SharePartitionState,
    ) {
        let changes = state.changes();
        let Some(writer) = state.writer.as_mut().filter(|it| it.is_ready(now) && it.stored < changes) else { return };
        writer.is_busy = true;
        writer.retry_at = None;
        let start = || {
            self.cx.rt.spawn(self.clone().write_to(writer.coordinator));
            VecDeque::new()
        };
        self.unstored_by_coordinator
            .borrow_mut()
            .entry(writer.coordinator)
            .or_insert_with(start)
            .push_back(share.clone());
    }

    async fn write_to(self: Rc<Self>, coordinator: PartitionId) {
        loop {
            let mut shares = Vec::new();
            let mut writes = Vec::new();
            let mut bytes = 0;
            while bytes < CALL_BYTES
                && let Some(share) =
                    self.unstored_by_coordinator.borrow_mut().get_mut(&coordinator).and_then(VecDeque::pop_front)
            {
                let (Some((write, change)), Ok(ends)) = (self.plan_progress_write(&share), self.end_offsets(&share))
                else {
                    continue;
                };
                bytes += size_of_val(&write) + write.group_id.len() + size_of_val(&write.progress.unfinished[..]);
                bytes += size_of_val(&write.progress.lineage[..]);
                shares.push((share, change, ends));
                writes.push(write);
            }
            if writes.is_empty() {
                self.unstored_by_coordinator.borrow_mut().remove(&coordinator);
                return;
            }
            let outcomes = self.calls.store_progress(writes, self.cx.rt.now().after(ATTEMPT_MAX)).await;
            for ((share, change, ends), outcome) in shares.into_iter().zip(outcomes) {
                self.on_progress_written(&share, change, ends, outcome);
            }
        }
    }

    /// Returns the write of a share-partition's progress and the number of the last change in it, unless the
    /// share-partition or its leadership has ended.
    fn plan_progress_write(&self, share: &SharePartition) -> Option<(StoreProgress, u64)> {
        let partition = share.partition;
        let leader_epoch = share.leader_epoch;
        let state = share.state.borrow();
        let queue = state.queue.as_ref()?;
        let writer = state.writer.as_ref()?;
        let replica = self.replicas.led(partition, Some(leader_epoch)).ok()?;
        let progress = queue.progress(epoch_history::of(&replica, queue.end_offset()));
        self.write_number.update(|number| number + 1);
        let group_id = share.group_id.to_string();
        let state_epoch = writer.state_epoch;
        let number = self.write_number.get();
        Some((StoreProgress { group_id, partition, leader_epoch, state_epoch, number, progress }, queue.changes()))
    }

    fn on_progress_written(
        self: &Rc<Self>,
        share: &Rc<SharePartition>,
        change: u64,
        ends: EndOffsets,
        outcome: Result<(), ProgressError>,
    ) {
        if let Some(writer) = &mut share.state.borrow_mut().writer {
            writer.is_busy = false;
            match outcome {
                Ok(()) => {
                    writer.stored = change;
                    writer.backoff = BACKOFF;
                }
                Err(_) => writer.retry_at = Some(self.cx.rt.now().after(writer.backoff.pause())),
            }
        }
        share.ends_before_reset_check.update(|before| outcome.map_or(before, |()| ends));
        match outcome.err().and_then(refusal) {
            Some(ShareError::Fenced) => self.on_fenced(share),
            Some(refusal) => self.end_share_partition(share, refusal),
            None => _ = self.update(share, |_| {}),
        }
        share.written.beat();
    }
}
