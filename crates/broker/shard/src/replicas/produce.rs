//! Appends producers' batches, and answers each request when its `acks` are met.
//!
//! *Invariants*: when [`Replicas::produce`] returns, each batch has its offsets, unless it was refused or is queued
//! until this shard becomes leader (`early`), until a transaction's coordinator has answered (`enlisting`), or until a
//! stored batch is read (`original`). Each batch of a [`ShardProduce`] gets exactly one outcome.

mod early;
mod enlisting;
mod import;
mod marks;
mod original;
mod own;
mod pending;
mod sequence;
mod succession;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use mesh::Caller;
use mesh::message::{Arrival, ProduceError, ProducePart, ShardProduce};
use model::{LeaderEpoch, Monotonic, PartitionId, ProducerId};
use records::batch::{self, BatchHeader};
use replication::offsets::LogEndOffset;
use replication::produce_waiters::Waiter;
use replication::{Acks, Effects, ProduceTicket};

use super::state::ReplicaStates;
use super::{LocalReplica, Replicas, Role, Table};
use crate::context::Context;
use crate::outbox::Outbox;
use early::BatchAwaitingLeadership;
pub(crate) use enlisting::EnlistRequest;
use marks::{Marks, Sender};
pub(crate) use original::RetryComparer;
use original::RetryComparison;
pub(crate) use own::ReplicationWaitPurpose;
use pending::PendingCalls;
use sequence::{Decision, Judgement, QuestionBeforeAppend, StoredBatchMatch};
use succession::Undecided;

/// How long a produce waits for the next flush of its log, even if its request's timeout is shorter. An error would make
/// the client send the records again, although a slow flush still makes them durable. A disk that hangs for longer than
/// this may never answer.
const FLUSH_WAIT: Duration = Duration::from_secs(30);

/// The parameters of the produce call that a batch belongs to, and what is known when the batch is appended.
#[derive(Clone, Copy)]
struct AppendOptions {
    acks: Acks,
    arrival: Arrival,
    deadline: Monotonic,
    now: Monotonic,
    now_ms: i64,
    /// How the batch compares with the stored batch that has the same sequence numbers, and the leader epoch in which
    /// they were compared. `None` unless a comparison was needed to tell whether the batch is a retry.
    retry_comparison: Option<(LeaderEpoch, StoredBatchMatch)>,
}

/// A producer's batch that has been neither appended nor refused yet.
struct IncomingBatch {
    part: ProducePart,
    /// Names the batch in [`PendingCalls`], which must get its outcome.
    ticket: ProduceTicket,
    options: AppendOptions,
}

/// What has become of a batch that its partition could take.
enum Outcome {
    /// It is in the log, and its leader answers it.
    Stored,
    Ask(QuestionBeforeAppend),
}

/// A shard's produce calls: the batches that wait to be appended, and the calls that wait for their answers. Its
/// methods append to the replicas that [`Replicas`] lends them.
pub(crate) struct Produces {
    cx: Rc<Context>,
    states: Rc<ReplicaStates>,
    pub(crate) pending: PendingCalls,
    /// Batches for partitions that this shard is about to lead.
    awaiting_leadership: RefCell<Vec<BatchAwaitingLeadership>>,
    /// For each producer in a partition, a batch that waits for the answer to a [`QuestionBeforeAppend`], and behind
    /// that batch the producer's later ones.
    held_until_answered: RefCell<BTreeMap<(PartitionId, ProducerId), Vec<IncomingBatch>>>,
    marks: RefCell<Marks>,
    /// Produces about which the next leaders must be asked.
    pub(crate) undecided: Outbox<Undecided>,
    /// Partitions that the coordinators of transactions must confirm before a held batch is appended.
    pub(crate) enlist_requests: Outbox<EnlistRequest>,
    /// Held batches that the [`RetryComparer`] must compare with stored ones.
    retry_comparisons: Outbox<RetryComparison>,
}

impl Replicas {
    /// Appends the batches of a call, and replies when the `acks` of all are met.
    pub(crate) fn produce(&self, call: ShardProduce, caller: Caller) {
        let begun = self.cx.rt.now();
        self.cx.metrics.stage_queue(begun.since(call.arrival.received));
        let parts = call.parts.len();
        assert!(parts > 0 && parts <= limits::PRODUCE_PARTS_MAX, "a call of {parts} parts");
        let options = AppendOptions {
            acks: call.acks,
            arrival: call.arrival,
            deadline: call.deadline,
            now: begun,
            now_ms: self.cx.wall_ms_at(begun),
            retry_comparison: None,
        };
        let key = self.produces.pending.insert_produce(parts, caller, call.arrival.received);
        let mut dir = None;
        self.update(|table, effects| {
            for (index, part) in call.parts.into_iter().enumerate() {
                dir = dir.take().or_else(|| table.get(part.partition).map(|replica| replica.dir.clone()));
                self.produces.append_hold_or_refuse(
                    table,
                    IncomingBatch { part, ticket: key.ticket(index), options },
                    None,
                    effects,
                );
            }
        });
        let appended = self.cx.rt.now();
        self.cx.metrics.stage_append(appended.since(begun));
        self.produces.pending.on_appended(key, appended);
        if let Some(dir) = dir {
            dir.cycles.on_produce();
        }
        if self.produces.pending.has_waiters() {
            self.leader_timer_wake_up.notify();
        }
    }
}

impl Produces {
    pub(super) fn new(cx: Rc<Context>, states: Rc<ReplicaStates>) -> Produces {
        let producer_bytes = cx.config.producer_bytes_max.unwrap_or(cx.memory.producers);
        Produces {
            pending: PendingCalls::new(cx.clone()),
            cx,
            states,
            awaiting_leadership: RefCell::default(),
            held_until_answered: RefCell::default(),
            marks: RefCell::new(Marks::new(producer_bytes / 4)),
            undecided: Outbox::default(),
            enlist_requests: Outbox::default(),
            retry_comparisons: Outbox::default(),
        }
    }

    /// Appends a batch, lets it wait, or refuses it. `confirmed` is the request that a transaction's coordinator has
    /// just confirmed, if the batch has waited for that answer.
    fn append_hold_or_refuse(
        &self,
        table: &mut Table,
        batch: IncomingBatch,
        confirmed: Option<&EnlistRequest>,
        effects: &mut Effects,
    ) {
        let id = batch.part.partition;
        if let Some(waiting) = self.held_until_answered.borrow_mut().get_mut(&(id, batch.part.header.producer_id)) {
            return waiting.push(batch);
        }
        match self.append_batch(table, &batch, confirmed, effects) {
            Ok(Outcome::Stored) => {}
            Ok(Outcome::Ask(QuestionBeforeAppend::IsEnlisted)) => self.enlist(table, batch),
            Ok(Outcome::Ask(QuestionBeforeAppend::MatchesStoredBatch { base_offset, last_offset })) => {
                self.hold_for_comparison(batch, base_offset..last_offset + 1)
            }
            Err(ProduceError::NotLeader) if self.is_about_to_lead(table, id) => {
                self.awaiting_leadership.borrow_mut().push(BatchAwaitingLeadership::new(batch));
            }
            Err(error) => self.refuse(&batch, error),
        }
    }

    /// Keeps a batch, and its producer's later batches for the partition, until [`Produces::take_held`].
    fn hold_until_answered(&self, batch: IncomingBatch) {
        self.held_until_answered
            .borrow_mut()
            .insert((batch.part.partition, batch.part.header.producer_id), vec![batch]);
    }

    /// Returns the batches of a producer that have waited for the answer to a [`QuestionBeforeAppend`], in their order.
    fn take_held(&self, id: PartitionId, producer_id: ProducerId) -> Vec<IncomingBatch> {
        self.held_until_answered.borrow_mut().remove(&(id, producer_id)).unwrap_or_default()
    }

    /// Appends a batch unless it is a duplicate, and has the leader finish its part when the `acks` are met. If a
    /// question must be answered first, this appends nothing and returns the question.
    fn append_batch(
        &self,
        table: &mut Table,
        incoming: &IncomingBatch,
        confirmed: Option<&EnlistRequest>,
        effects: &mut Effects,
    ) -> Result<Outcome, ProduceError> {
        let IncomingBatch { ref part, ticket, options } = *incoming;
        let AppendOptions { acks, deadline, now, .. } = options;
        let replica = table.get_mut(part.partition).ok_or_else(|| self.not_led(part.partition))?;
        if replica.log.config().is_importing && !self.cx.config.injected.check_import_in_handler.is_on() {
            return Err(if replica.role.serves() { ProduceError::Importing } else { self.not_led(replica.id) });
        }
        self.note_batch(incoming);
        let Judgement { decision, is_unexpected } = self.check_sequence(replica, part, options, confirmed);
        // Skip the admission check if the batch must first wait for a transaction's coordinator or for a comparison
        // with a stored batch. The check is made after that wait, when a leader that cannot take the batch now may be
        // able to.
        if !(matches!(decision, Decision::Ask(_)) && replica.role.serves()) {
            self.admit(replica, acks, now)?;
        }
        if is_unexpected && !self.believes(replica, incoming) {
            return Err(ProduceError::Unexpected);
        }
        let (offsets, time_ms) = match decision {
            Decision::Append => (self.append(replica, part, options)?, options.now_ms),
            Decision::Duplicate { base_offset, last_offset, timestamp } => {
                // The log checks the CRC only of batches that it appends. Check this one too, so that a damaged header
                // cannot pass for a duplicate.
                batch::validate(&part.batch).map_err(|_| ProduceError::Corrupt)?;
                let end_offset = if self.cx.config.injected.answer_duplicates_at_once.is_on() {
                    base_offset
                } else {
                    last_offset + 1
                };
                (base_offset..end_offset, timestamp)
            }
            Decision::Ask(question) => return Ok(Outcome::Ask(question)),
            Decision::Refuse(error) => return Err(error),
        };
        let Range { start: base_offset, end: end_offset } = offsets;
        let log_append_time_ms = part.header.is_log_append_time().then_some(time_ms);
        let leader = replica.role.leader_mut().expect("only a leader's log is appended to here");
        let waiter =
            Waiter { ticket, base_offset, end_offset, log_append_time_ms, deadline, flush_patience: FLUSH_WAIT };
        leader.on_waiter(acks, waiter, effects);
        Ok(Outcome::Stored)
    }

    /// Voids the marks that this batch disproves.
    #[inline]
    fn note_batch(&self, incoming: &IncomingBatch) {
        let (marks, sender) = (&mut *self.marks.borrow_mut(), incoming.sender());
        if incoming.part.follows_refusal {
            marks.on_unreadable_batch(sender.partition, sender.connection);
        }
        marks.on_batch(&sender, incoming.part.header.base_sequence);
    }

    fn believes(&self, replica: &LocalReplica, incoming: &IncomingBatch) -> bool {
        let (sequence, leader_epoch) = (incoming.part.header.base_sequence, replica.role.leader_epoch());
        self.cx.config.injected.append_overtaking_batches.is_on()
            || self.marks.borrow_mut().believes(incoming.sender(), sequence, leader_epoch, incoming.options.now)
    }

    /// Checks that the replica can take a batch now: it leads, its disk keeps up, and enough replicas are in sync.
    fn admit(&self, replica: &LocalReplica, acks: Acks, now: Monotonic) -> Result<(), ProduceError> {
        if replica.is_backed_up(now, FLUSH_WAIT) {
            return Err(ProduceError::Storage);
        }
        let leader = replica.role.leader().ok_or_else(|| self.not_led(replica.id))?;
        if !leader.serves() || matches!(&replica.role, Role::Leader(leading) if leading.successor.is_some()) {
            return Err(ProduceError::NotLeader);
        }
        leader.admit(acks).map_err(|_| ProduceError::NotEnoughReplicas)?;
        // Requests that time out release their memory budget, but their batches stay in memory until they are written.
        if leader.is_flush_overdue() {
            return Err(ProduceError::Storage);
        }
        Ok(())
    }

    /// Appends a producer's new batch, and returns its offsets.
    fn append(
        &self,
        replica: &mut LocalReplica,
        part: &ProducePart,
        options: AppendOptions,
    ) -> Result<Range<i64>, ProduceError> {
        let AppendOptions { now, now_ms, .. } = options;
        if replica.is_at_disk_limit(now) {
            return Err(ProduceError::Storage);
        }
        self.write(replica, &part.batch, &part.header.appended_at(&part.batch, now_ms), now, now_ms)
    }

    /// Gives an admitted batch its offsets, and wakes the flush cycles and the followers' streams.
    fn write(
        &self,
        replica: &mut LocalReplica,
        batch: &[u8],
        header: &BatchHeader,
        now: Monotonic,
        now_ms: i64,
    ) -> Result<Range<i64>, ProduceError> {
        let Role::Leader(leading) = &mut replica.role else { return Err(ProduceError::NotLeader) };
        let appended = replica.log.append(batch, header, leading.leader.leader_epoch(), now_ms)?;
        leading.leader.on_appended(LogEndOffset(appended.last_offset + 1), now);
        leading.on_grown(replica.id);
        let records = header.record_count.max(0) as usize;
        self.cx.metrics.produced(records, batch.len());
        replica.metrics.counters.records_in.add(records as u64);
        replica.metrics.counters.bytes_in.add(batch.len() as u64);
        replica.mark_dirty();
        Ok(appended.base_offset..appended.last_offset + 1)
    }

    /// The error for a batch whose partition this shard does not lead.
    fn not_led(&self, id: PartitionId) -> ProduceError {
        match self.cx.image().partition(id) {
            Some(_) if self.states.is_down(id) => ProduceError::Storage,
            Some(_) => ProduceError::NotLeader,
            None => ProduceError::UnknownPartition,
        }
    }

    /// Answers a batch with an error. Nothing of the batch has been written.
    fn refuse(&self, incoming: &IncomingBatch, error: ProduceError) {
        let part = &incoming.part;
        // Report a batch with a wrong CRC as corrupt, whatever the original error was. Its header may name the wrong
        // producer.
        let error = batch::validate(&part.batch).map_or(ProduceError::Corrupt, |_| error);
        match error {
            ProduceError::Corrupt => {
                self.marks.borrow_mut().on_unreadable_batch(part.partition, incoming.options.arrival.connection)
            }
            // It has just been marked.
            ProduceError::Unexpected => {}
            _ => self.note_batch(incoming),
        }
        self.pending.finish_part(incoming.ticket, Err(error));
    }
}

impl IncomingBatch {
    #[inline]
    fn sender(&self) -> Sender {
        let ProducePart { partition, header, .. } = &self.part;
        let producer = (header.producer_id, header.producer_epoch);
        Sender { partition: *partition, connection: self.options.arrival.connection, producer }
    }

    /// Sets the time at which a batch counts as appended to the present, after the batch has waited.
    fn refresh_current_time(&mut self, now: Monotonic, now_ms: i64) {
        self.options.now = now;
        self.options.now_ms = now_ms;
    }
}

impl LocalReplica {
    /// Whether the disk of this leader or of an in-sync follower is at its limit.
    fn is_at_disk_limit(&self, now: Monotonic) -> bool {
        self.dir.is_at_limit() || matches!(&self.role, Role::Leader(it) if now < it.follower_full_until)
    }

    /// Whether a new batch would be written only after others that have already waited for `time`.
    fn is_backed_up(&self, now: Monotonic, time: Duration) -> bool {
        let since = self.dir.planner.borrow().deferred.waits_since(self.id.topic_id);
        let is_topic_late = since.is_some_and(|since| now.since(since) >= time);
        self.dir.has_stalled(now, time) || (is_topic_late && (self.is_dirty || !self.log.has_directory()))
    }
}
