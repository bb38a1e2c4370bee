//! Appends producers' batches, and answers each request when its `acks` are met.
//!
//! *Invariants*: when [`Replicas::produce`] returns, each batch has its offsets, unless it was refused or is queued
//! until this shard becomes leader (`early`). Each batch of a [`ShardProduce`] gets exactly one outcome.

mod early;
mod skipped;

use std::time::Duration;

use model::{Monotonic, PartitionId};
use replication::offsets::LogEndOffset;
use replication::produce_waiters::Waiter;
use replication::{AckError, Acks, Effects, ProduceTicket};
use slab::Slab;
use smallvec::{SmallVec, smallvec};
use storage::log::AppendError;
use storage::producers::{ProducerVerdict, SequenceError};

use super::{LocalReplica, Replicas, Role, Table};
use crate::limits;
use crate::mesh::Caller;
use crate::message::{ProduceError, ProduceOutcome, ProducePart, ShardProduce};
use early::Early;
use skipped::Skipped;

/// Number of low bits of a ticket that hold the index of a part within its [`ShardProduce`]. The other bits hold the
/// call's key.
const PART_BITS: u32 = limits::PRODUCE_PARTS_MAX.trailing_zeros();

/// How long a produce waits for this broker's own disk, even if its request's timeout is shorter. An error would make
/// the client send the records again, although a slow flush still makes them durable. A disk that hangs for longer than
/// this may never answer.
const FLUSH_WAIT: Duration = Duration::from_secs(30);

/// The parameters shared by all parts of a produce call, and the time at which they are appended.
#[derive(Clone, Copy)]
struct AppendOptions {
    acks: Acks,
    deadline: Monotonic,
    now: Monotonic,
    now_ms: i64,
}

/// The produce calls that are not answered yet.
#[derive(Default)]
pub(super) struct Produces {
    pending: Slab<PendingProduce>,
    /// Batches for partitions that this shard is about to lead.
    early: Vec<Early>,
    skipped: Skipped,
}

/// A call whose parts are not all finished.
struct PendingProduce {
    open: usize,
    outcomes: SmallVec<[Option<ProduceOutcome>; 1]>,
    caller: Caller,
    received: Monotonic,
    begun: Monotonic,
}

impl Replicas {
    /// Number of calls that wait for an answer.
    pub(crate) fn produces_waiting(&self) -> usize {
        self.produces.borrow().pending.len()
    }

    /// Appends the batches of a call, and replies when the `acks` of all are met.
    pub(crate) fn produce(&self, call: ShardProduce, caller: Caller) {
        let begun = self.cx.rt.now();
        self.cx.metrics.stage_queue(begun.since(call.received));
        let parts = call.parts.len();
        assert!(parts > 0 && parts <= limits::PRODUCE_PARTS_MAX, "a call of {parts} parts");
        let pending =
            PendingProduce { open: parts, outcomes: smallvec![None; parts], caller, received: call.received, begun };
        let options =
            AppendOptions { acks: call.acks, deadline: call.deadline, now: begun, now_ms: self.cx.rt.wall_ms() };
        let (key, mut dir) = (self.produces.borrow_mut().pending.insert(pending), None);
        self.update(|table, effects| {
            for (index, part) in call.parts.into_iter().enumerate() {
                dir = dir.take().or_else(|| table.get(part.partition).map(|replica| replica.dir.clone()));
                let ticket = ProduceTicket((key << PART_BITS | index) as u64);
                match self.append_batch(table, &part, ticket, options, effects) {
                    Ok(()) => {}
                    Err(ProduceError::NotLeader) if self.is_about_to_lead(table, part.partition) => {
                        self.produces.borrow_mut().early.push(Early::new(part, ticket, options));
                    }
                    Err(error) => self.refuse_part(&part, ticket, error),
                }
            }
        });
        self.cx.metrics.stage_append(self.cx.rt.now().since(begun));
        if let Some(dir) = dir {
            dir.cycles.on_produce();
        }
        if self.produces_waiting() > 0 {
            self.wake_timer();
        }
    }

    /// Appends one part, which is finished when its `acks` are met.
    fn append_batch(
        &self,
        table: &mut Table,
        part: &ProducePart,
        ticket: ProduceTicket,
        options: AppendOptions,
        effects: &mut Effects,
    ) -> Result<(), ProduceError> {
        let AppendOptions { acks, deadline, now, .. } = options;
        let replica = table.get_mut(part.partition).ok_or_else(|| self.not_led(part.partition))?;
        // Requests that time out release their memory budget, but their batches stay in memory until they are written.
        if replica.dir.has_stalled(now, FLUSH_WAIT) {
            return Err(ProduceError::Storage);
        }
        let Appended { base_offset, end_offset, log_append_time_ms } = self.append(replica, part, options)?;
        let leader = replica.role.leader_mut().expect("only a leader's log is appended to here");
        let flush_deadline = now.after(FLUSH_WAIT).max(deadline);
        let waiter = Waiter { ticket, base_offset, end_offset, log_append_time_ms, deadline, flush_deadline };
        leader.on_waiter(acks, waiter, effects);
        Ok(())
    }

    /// Appends one batch. For a duplicate, returns where the original batch is.
    fn append(
        &self,
        replica: &mut LocalReplica,
        part: &ProducePart,
        options: AppendOptions,
    ) -> Result<Appended, ProduceError> {
        let (AppendOptions { acks, now, now_ms, .. }, skipped) = (options, &mut self.produces.borrow_mut().skipped);
        let Role::Leader(leading) = &mut replica.role else { return Err(self.not_led(part.partition)) };
        if !leading.leader.serves() {
            return Err(ProduceError::NotLeader);
        }
        leading.leader.admit(acks).map_err(|_| ProduceError::NotEnoughReplicas)?;
        let of_append = |time_ms: i64| part.header.is_log_append_time().then_some(time_ms);
        let verdict = replica.log.producers().check(&part.header);
        if let Ok(ProducerVerdict::First) | Err(SequenceError::OutOfOrderSequence { .. }) = verdict
            && let Some(error) = skipped.error_of_skipped(part.partition, &part.header, now)
        {
            return Err(error);
        }
        if let ProducerVerdict::Duplicate { base_offset, last_offset, timestamp } = verdict? {
            let end_offset =
                if self.cx.config.injected.answer_duplicates_at_once { base_offset } else { last_offset + 1 };
            return Ok(Appended { base_offset, end_offset, log_append_time_ms: of_append(timestamp) });
        }
        if (replica.dir.is_at_limit() || now < leading.follower_full_until) && !self.keeps_offsets(part.partition) {
            return Err(ProduceError::Storage);
        }
        let epoch = leading.leader.leader_epoch();
        let header = part.header.appended_at(&part.batch, now_ms);
        let appended = replica.log.append(&part.batch, &header, epoch, now_ms)?;
        skipped.on_appended(part.partition, &part.header);
        leading.leader.on_appended(LogEndOffset(appended.last_offset + 1), now);
        leading.on_grown(part.partition);
        let (records, bytes) = (part.header.record_count.max(0) as usize, part.batch.len());
        self.cx.metrics.produced(records, bytes);
        replica.metrics.counters.records_in.add(records as u64);
        replica.metrics.counters.bytes_in.add(bytes as u64);
        replica.mark_dirty();
        let (base_offset, end_offset) = (appended.base_offset, appended.last_offset + 1);
        Ok(Appended { base_offset, end_offset, log_append_time_ms: of_append(now_ms) })
    }

    /// Why nothing can be appended to a partition that is not led here.
    fn not_led(&self, id: PartitionId) -> ProduceError {
        match self.cx.image().partition(id) {
            Some(_) if self.is_down(id) => ProduceError::Storage,
            Some(_) => ProduceError::NotLeader,
            None => ProduceError::UnknownPartition,
        }
    }

    /// Finishes a part with an error; nothing of it was written.
    fn refuse_part(&self, part: &ProducePart, ticket: ProduceTicket, error: ProduceError) {
        self.produces.borrow_mut().skipped.on_refused(part.partition, &part.header, error, self.cx.rt.now());
        self.finish_part(ticket, Err(error));
    }

    /// Sets the outcome of one part. After the last one, the client is answered.
    pub(super) fn finish_part(&self, ticket: ProduceTicket, outcome: ProduceOutcome) {
        let key = (ticket.0 >> PART_BITS) as usize;
        let index = (ticket.0 & ((1 << PART_BITS) - 1)) as usize;
        let all = &mut self.produces.borrow_mut().pending;
        let pending = all.get_mut(key).expect("a ticket names a call that is not finished");
        assert!(pending.outcomes[index].replace(outcome).is_none(), "part {index} was finished twice");
        pending.open -= 1;
        if pending.open == 0 {
            let PendingProduce { outcomes, caller, received, begun, .. } = all.remove(key);
            let now = self.cx.rt.now();
            self.cx.metrics.stage_total(now.since(received));
            if outcomes.iter().flatten().any(Result::is_ok) {
                self.cx.metrics.stage_acks(now.since(begun));
            }
            caller.reply::<ShardProduce>(outcomes.into_iter().flatten().collect());
        }
    }
}

/// Where a batch is in the log.
struct Appended {
    base_offset: i64,
    end_offset: i64,
    /// The timestamp that the broker gave the records; `None`: they keep those of their producer.
    log_append_time_ms: Option<i64>,
}

impl From<SequenceError> for ProduceError {
    fn from(error: SequenceError) -> ProduceError {
        match error {
            SequenceError::OutOfOrderSequence { .. } => ProduceError::OutOfOrderSequence,
            SequenceError::InvalidProducerEpoch { .. } => ProduceError::InvalidProducerEpoch,
        }
    }
}

impl From<AppendError> for ProduceError {
    fn from(error: AppendError) -> ProduceError {
        match error {
            AppendError::NoSpace | AppendError::Offline => ProduceError::Storage,
        }
    }
}

impl From<AckError> for ProduceError {
    fn from(error: AckError) -> ProduceError {
        match error {
            AckError::NotEnoughReplicasAfterAppend => ProduceError::NotEnoughReplicasAfterAppend,
            AckError::TimedOut => ProduceError::TimedOut,
            AckError::NotLeader => ProduceError::NotLeader,
            AckError::Offline => ProduceError::Storage,
        }
    }
}
