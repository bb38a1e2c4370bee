//! Appends producers' batches, and answers each request when its `acks` are met.
//!
//! *Invariants*: when [`Replicas::produce`] returns, each batch has its offsets, unless it was refused or is queued
//! until this shard becomes leader (`early`), until a transaction's coordinator has answered (`enlisting`), or until a
//! stored batch is read (`original`). Each batch of a [`ShardProduce`] gets exactly one outcome.

mod early;
mod enlisting;
mod import;
mod original;
mod own;
mod sequence;
mod skipped;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use mesh::Caller;
use mesh::message::{ProduceError, ProduceOutcome, ProducePart, ShardProduce};
use model::{LeaderEpoch, Monotonic, PartitionId, ProducerId};
use records::batch::{self, BatchHeader};
use replication::offsets::LogEndOffset;
use replication::produce_waiters::Waiter;
use replication::{Acks, Effects, ProduceTicket};
use slab::Slab;
use smallvec::{SmallVec, smallvec};

use super::{LocalReplica, Replicas, Role, Table};
use early::Early;
pub(crate) use enlisting::Newcomer;
pub(super) use original::Comparison;
pub(crate) use own::Awaited;
use sequence::{Decision, Original, Question};
use skipped::Skipped;

/// Number of low bits of a ticket that hold the index of a part within its [`ShardProduce`]. The other bits hold the
/// call's key.
const PART_BITS: u32 = limits::PRODUCE_PARTS_MAX.trailing_zeros();

/// How long a produce waits for this broker's own disk, even if its request's timeout is shorter. An error would make
/// the client send the records again, although a slow flush still makes them durable. A disk that hangs for longer than
/// this may never answer.
const FLUSH_WAIT: Duration = Duration::from_secs(30);

/// The parameters of a part's produce call, and what is known when the part is appended.
#[derive(Clone, Copy)]
struct AppendOptions {
    acks: Acks,
    refused_at: Option<Monotonic>,
    received: Monotonic,
    deadline: Monotonic,
    now: Monotonic,
    now_ms: i64,
    /// The answer to the part's [`Question::Original`], and the leader epoch in which it holds.
    original: Option<(LeaderEpoch, Original)>,
}

/// A batch that waits for the answer to a [`Question`], and behind it the later batches of its producer.
type Held = Vec<(ProducePart, ProduceTicket, AppendOptions)>;

#[derive(Default)]
pub(super) struct Produces {
    pending: Slab<PendingProduce>,
    /// How many of them are not [`PendingProduce::is_followed`].
    others: usize,
    /// Batches for partitions that this shard is about to lead.
    early: Vec<Early>,
    held: BTreeMap<(PartitionId, ProducerId), Held>,
    skipped: Skipped,
}

impl Produces {
    fn insert(&mut self, pending: PendingProduce) -> usize {
        self.others += usize::from(!pending.is_followed);
        self.pending.insert(pending)
    }

    /// The call begins a transaction in a partition. Its client will probably commit next, and a flush cycle that waited
    /// for its next batch would delay that.
    fn expect_commit_after(&mut self, ticket: ProduceTicket) {
        let pending = &mut self.pending[(ticket.0 >> PART_BITS) as usize];
        self.others += usize::from(std::mem::take(&mut pending.is_followed));
    }
}

struct PendingProduce {
    open: usize,
    outcomes: SmallVec<[Option<ProduceOutcome>; 1]>,
    caller: Caller,
    received: Monotonic,
    /// Where the stage `acks` begins. `None` during the append, which may already finish the call.
    appended: Option<Monotonic>,
    /// False for most waits of this broker itself; see [`Awaited`].
    is_produce: bool,
    /// Whether the client will send another batch when it has the answer. Flush cycles count on that.
    is_followed: bool,
}

impl Replicas {
    /// Number of produce calls that wait for an answer, and whose clients will then send another.
    pub(crate) fn produces_waiting(&self) -> usize {
        let produces = self.produces.borrow();
        produces.pending.len() - produces.others
    }

    /// Whether anything waits for a flush or for replicas, and so has a deadline.
    pub(crate) fn has_waiters(&self) -> bool {
        !self.produces.borrow().pending.is_empty()
    }

    /// Appends the batches of a call, and replies when the `acks` of all are met.
    pub(crate) fn produce(&self, call: ShardProduce, caller: Caller) {
        let begun = self.cx.rt.now();
        self.cx.metrics.stage_queue(begun.since(call.received));
        let parts = call.parts.len();
        assert!(parts > 0 && parts <= limits::PRODUCE_PARTS_MAX, "a call of {parts} parts");
        let pending = PendingProduce {
            open: parts,
            outcomes: smallvec![None; parts],
            caller,
            received: call.received,
            appended: None,
            is_produce: true,
            is_followed: true,
        };
        let options = AppendOptions {
            acks: call.acks,
            refused_at: call.refused_at,
            received: call.received,
            deadline: call.deadline,
            now: begun,
            now_ms: self.cx.rt.cached_wall_ms(begun),
            original: None,
        };
        let (key, mut dir) = (self.produces.borrow_mut().insert(pending), None);
        self.update(|table, effects| {
            for (index, part) in call.parts.into_iter().enumerate() {
                dir = dir.take().or_else(|| table.get(part.partition).map(|replica| replica.dir.clone()));
                let ticket = ProduceTicket((key << PART_BITS | index) as u64);
                self.place(table, (part, ticket, options), None, effects);
            }
        });
        let appended = self.cx.rt.now();
        self.cx.metrics.stage_append(appended.since(begun));
        if let Some(pending) = self.produces.borrow_mut().pending.get_mut(key) {
            pending.appended = Some(appended);
        }
        if let Some(dir) = dir {
            dir.cycles.on_produce();
        }
        if self.has_waiters() {
            self.wake_timer();
        }
    }

    /// Appends a part, or lets it wait, or refuses it. `confirmed` is what a coordinator has just confirmed.
    fn place(
        &self,
        table: &mut Table,
        (part, ticket, options): (ProducePart, ProduceTicket, AppendOptions),
        confirmed: Option<&Newcomer>,
        effects: &mut Effects,
    ) {
        if let Some(waiting) = self.produces.borrow_mut().held.get_mut(&(part.partition, part.header.producer_id)) {
            return waiting.push((part, ticket, options));
        }
        match self.append_batch(table, (&part, ticket, options), confirmed, effects) {
            Ok(None) => {}
            Ok(Some(Question::Enlisted)) => self.enlist(table, (part, ticket, options)),
            Ok(Some(Question::Original { base_offset, last_offset })) => {
                self.hold_for_comparison((part, ticket, options), base_offset..last_offset + 1)
            }
            Err(ProduceError::NotLeader) if self.is_about_to_lead(table, part.partition) => {
                self.produces.borrow_mut().early.push(Early::new(part, ticket, options));
            }
            Err(error) => self.refuse_part(&part, ticket, error),
        }
    }

    /// Appends one part, which is finished when its `acks` are met, or returns the question that it must wait for.
    fn append_batch(
        &self,
        table: &mut Table,
        (part, ticket, options): (&ProducePart, ProduceTicket, AppendOptions),
        confirmed: Option<&Newcomer>,
        effects: &mut Effects,
    ) -> Result<Option<Question>, ProduceError> {
        let AppendOptions { acks, deadline, now, .. } = options;
        let replica = table.get_mut(part.partition).ok_or_else(|| self.not_led(part.partition))?;
        if replica.log.config().is_importing && !self.cx.config.injected.check_import_in_handler {
            return Err(if replica.role.serves() { ProduceError::Importing } else { self.not_led(replica.id) });
        }
        let decision = self.check_sequence(replica, part, options, confirmed);
        // A leader that takes no batch now may take one when the answer has come.
        if !(matches!(decision, Decision::Ask(_)) && replica.role.serves()) {
            self.admit(replica, acks, now)?;
        }
        let (Range { start: base_offset, end: end_offset }, time_ms) = match decision {
            Decision::Append => (self.append(replica, part, options)?, options.now_ms),
            Decision::Duplicate { base_offset, last_offset, timestamp } => {
                // The log checks the CRC of what it appends. No other answer may rest on a damaged header either.
                batch::validate(&part.batch).map_err(|_| ProduceError::Corrupt)?;
                let end_offset =
                    if self.cx.config.injected.answer_duplicates_at_once { base_offset } else { last_offset + 1 };
                (base_offset..end_offset, timestamp)
            }
            Decision::Ask(question) => return Ok(Some(question)),
            Decision::Retry(error) | Decision::Refuse(error) => return Err(error),
        };
        let log_append_time_ms = part.header.is_log_append_time().then_some(time_ms);
        let leader = replica.role.leader_mut().expect("only a leader's log is appended to here");
        let flush_deadline = now.after(FLUSH_WAIT).max(deadline);
        let waiter = Waiter { ticket, base_offset, end_offset, log_append_time_ms, deadline, flush_deadline };
        leader.on_waiter(acks, waiter, effects);
        Ok(None)
    }

    /// Whether the replica takes a batch now.
    fn admit(&self, replica: &LocalReplica, acks: Acks, now: Monotonic) -> Result<(), ProduceError> {
        // Requests that time out release their memory budget, but their batches stay in memory until they are written.
        if replica.is_backed_up(now, FLUSH_WAIT) {
            return Err(ProduceError::Storage);
        }
        match replica.role.leader() {
            None => Err(self.not_led(replica.id)),
            Some(leader) if !leader.serves() => Err(ProduceError::NotLeader),
            Some(leader) => leader.admit(acks).map_err(|_| ProduceError::NotEnoughReplicas),
        }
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
        let offsets = self.write(replica, &part.batch, &part.header.appended_at(&part.batch, now_ms), now, now_ms)?;
        self.produces.borrow_mut().skipped.on_appended(part.partition, &part.header);
        Ok(offsets)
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
        // Otherwise the refusal might be remembered for the wrong producer.
        let error = batch::validate(&part.batch).map_or(ProduceError::Corrupt, |_| error);
        self.produces.borrow_mut().skipped.on_refused(part.partition, &part.header, error, self.cx.rt.now());
        self.finish_part(ticket, Err(error));
    }

    /// Sets the outcome of one part. After the last one, the client is answered.
    pub(super) fn finish_part(&self, ticket: ProduceTicket, outcome: ProduceOutcome) {
        self.finish_part_at(self.cx.rt.now(), ticket, outcome);
    }

    pub(super) fn finish_part_at(&self, now: Monotonic, ticket: ProduceTicket, outcome: ProduceOutcome) {
        let key = (ticket.0 >> PART_BITS) as usize;
        let index = (ticket.0 & ((1 << PART_BITS) - 1)) as usize;
        let Produces { pending: all, others, .. } = &mut *self.produces.borrow_mut();
        let pending = all.get_mut(key).expect("a ticket names a call that is not finished");
        assert!(pending.outcomes[index].replace(outcome).is_none(), "part {index} was finished twice");
        pending.open -= 1;
        if pending.open == 0 {
            let PendingProduce { outcomes, caller, received, appended, is_produce, is_followed, .. } = all.remove(key);
            if is_produce {
                self.cx.metrics.stage_total(now.since(received));
            }
            *others -= usize::from(!is_followed);
            if is_produce && outcomes.iter().flatten().any(Result::is_ok) {
                self.cx.metrics.stage_acks(now.since(appended.unwrap_or(now)));
            }
            caller.reply::<ShardProduce>(outcomes.into_iter().map(|it| it.expect("no part is open")).collect());
        }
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
