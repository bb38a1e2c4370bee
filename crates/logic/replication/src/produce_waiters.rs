//! Produce requests that are appended but not answered yet, and their answers. Each acks level has its own queue, so
//! that an acks=1 produce never waits behind a blocked acks=-1 one.
//!
//! *Which core*: the leader's shard.
//! *Invariants*: the wait of an acks=0 produce never ends with an error, which would close the producer's connection.

mod queue;

use std::time::Duration;

use model::Monotonic;

use crate::offsets::{FlushedEndOffset, HighWatermark, LogStartOffset};
use crate::{AckError, Acknowledged, Effect, Effects};
use queue::{FlushProgress, Queue};

/// Identifies a waiting produce within its shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProduceTicket(pub u64);

/// How durable a batch must be before it is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// acks=0: the client expects no response. The request still waits for the leader's flush, because its memory
    /// permit is all that keeps a fast producer from filling the memory with unwritten batches.
    None,
    /// acks=1: flushed by the leader.
    Leader,
    /// acks=-1: flushed by every in-sync replica.
    All,
}

/// A produce request that waits until the records below `end_offset` are as durable as its acks level requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Waiter {
    pub ticket: ProduceTicket,
    /// The batch's first offset, for the response.
    pub base_offset: i64,
    /// One past the batch's last offset.
    pub end_offset: i64,
    /// Timestamp that the broker gave the records, for the response; see [`super::Acknowledged`].
    pub log_append_time_ms: Option<i64>,
    /// When to stop waiting for other replicas, once this broker has flushed the batch.
    pub deadline: Monotonic,
    /// An unflushed batch waits beyond `deadline`, until its log has flushed nothing for this long. A request that ends
    /// before its flush gives its memory back to the budget, although the broker still holds its batch.
    pub flush_patience: Duration,
}

impl Waiter {
    pub fn acknowledge(&self, log_start: LogStartOffset) -> Effect {
        let Waiter { ticket, base_offset, log_append_time_ms, .. } = *self;
        let acknowledged = Acknowledged { base_offset, log_start_offset: log_start.0, log_append_time_ms };
        Effect::Answer { ticket, outcome: Ok(acknowledged) }
    }

    pub fn refuse(&self, reason: AckError) -> Effect {
        Effect::Answer { ticket: self.ticket, outcome: Err(reason) }
    }
}

/// The produces that wait in one leadership. A method's `log_start` is the log start offset that producers are told.
#[derive(Debug)]
pub(crate) struct ProduceWaiters {
    acks_none: Queue,
    acks_leader: Queue,
    acks_all: Queue,
    /// As of the last tick, or of the first append after all was flushed.
    flush_progress: FlushProgress,
}

impl ProduceWaiters {
    pub(crate) fn new(flushed: FlushedEndOffset, now: Monotonic) -> ProduceWaiters {
        ProduceWaiters {
            acks_none: Queue::default(),
            acks_leader: Queue::default(),
            acks_all: Queue::default(),
            flush_progress: FlushProgress { end_offset: flushed.0, since: now },
        }
    }

    pub(crate) fn park(&mut self, acks: Acks, waiter: Waiter) {
        match acks {
            Acks::None => self.acks_none.park(waiter),
            Acks::Leader => self.acks_leader.park(waiter),
            Acks::All => self.acks_all.park(waiter),
        }
    }

    /// The wait for the log's next flush begins now.
    pub(crate) fn await_flush_after(&mut self, flushed: FlushedEndOffset, now: Monotonic) {
        self.flush_progress = FlushProgress { end_offset: flushed.0, since: now };
    }

    /// Answers the produces with acks=0 and acks=1 below `end_offset`, which is flushed.
    pub(crate) fn release_lesser_acks(&mut self, end_offset: i64, log_start: LogStartOffset, fx: &mut Effects) {
        self.acks_none.release(end_offset, |waiter| fx.push(waiter.acknowledge(log_start)));
        self.acks_leader.release(end_offset, |waiter| fx.push(waiter.acknowledge(log_start)));
    }

    pub(crate) fn on_replicated(&mut self, end: HighWatermark, log_start: LogStartOffset, fx: &mut Effects) {
        self.acks_all.release(end.0, |waiter| fx.push(waiter.acknowledge(log_start)));
    }

    /// Answers the produces whose time is up.
    pub(crate) fn expire(
        &mut self,
        now: Monotonic,
        flushed: FlushedEndOffset,
        log_start: LogStartOffset,
        fx: &mut Effects,
    ) {
        let progress = self.note_flush_progress(flushed, now);
        self.acks_none.expire(now, progress, |waiter| fx.push(waiter.acknowledge(log_start)));
        self.acks_leader.expire(now, progress, |waiter| {
            let is_flushed = waiter.end_offset <= flushed.0;
            fx.push(if is_flushed { waiter.acknowledge(log_start) } else { waiter.refuse(AckError::TimedOut) })
        });
        self.acks_all.expire(now, progress, |waiter| fx.push(waiter.refuse(AckError::TimedOut)));
    }

    /// Refuses the acks=-1 produces whose time is up for lack of replicas, and gives the others at most `ack_timeout`.
    pub(crate) fn hurry_acks_all(
        &mut self,
        now: Monotonic,
        flushed: FlushedEndOffset,
        ack_timeout: Duration,
        fx: &mut Effects,
    ) {
        let progress = self.note_flush_progress(flushed, now);
        self.acks_all.expire(now, progress, |waiter| fx.push(waiter.refuse(AckError::NotEnoughReplicasAfterAppend)));
        self.acks_all.hurry(now.after(ack_timeout));
    }

    /// Lets the acks=-1 produces expire at their deadlines, even if their batches are not flushed.
    pub(crate) fn end_patience_of_acks_all(&mut self) {
        self.acks_all.stop_waiting_for_flush();
    }

    pub(crate) fn refuse_acks_all(&mut self, reason: AckError, fx: &mut Effects) {
        self.acks_all.drain(|waiter| fx.push(waiter.refuse(reason)));
    }

    /// Removes the wanted produces that expect a response.
    pub(crate) fn take(&mut self, is_wanted: impl Fn(&Waiter) -> bool) -> Vec<Waiter> {
        [&mut self.acks_leader, &mut self.acks_all].into_iter().flat_map(|queue| queue.take(&is_wanted)).collect()
    }

    /// Ends every wait. The produces that expect a response are refused with `reason`.
    pub(crate) fn abandon(&mut self, reason: AckError, log_start: LogStartOffset, fx: &mut Effects) {
        self.acks_none.drain(|waiter| fx.push(waiter.acknowledge(log_start)));
        self.acks_leader.drain(|waiter| fx.push(waiter.refuse(reason)));
        self.refuse_acks_all(reason, fx);
    }

    /// Whether a produce has given up on a stalled flush, and its batch is still not flushed.
    pub(crate) fn is_flush_overdue(&self, flushed: FlushedEndOffset) -> bool {
        self.queues().iter().any(|queue| queue.overdue_end_offset() > flushed.0)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.queues().iter().all(|queue| queue.is_empty())
    }

    fn queues(&self) -> [&Queue; 3] {
        [&self.acks_none, &self.acks_leader, &self.acks_all]
    }

    fn note_flush_progress(&mut self, flushed: FlushedEndOffset, now: Monotonic) -> FlushProgress {
        if flushed.0 != self.flush_progress.end_offset {
            self.await_flush_after(flushed, now);
        }
        self.flush_progress
    }
}
