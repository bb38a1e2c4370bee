//! The leader of a partition: the only replica that acknowledges produces.
//!
//! *Which core*: the shard that owns the partition.
//! *Invariants*: only the high watermark releases an acks=-1 waiter, and only the leader's own flush an acks=1 waiter;
//! there are no acks=-1 waiters while too few replicas are in sync; while its probation keeps the leader from serving
//! clients, neither the high watermark nor the ISR changes.
//! *Not here*: sequence numbers (the append checks and updates the log's producer table), and the bytes. The sender
//! reads the log from each follower's position on: there is no queue here that could overflow.

use std::collections::BTreeSet;
use std::time::Duration;

use model::epochs::EpochCache;
use model::injected::InjectedFaults;
use model::replication::{ReplicaAck, ReplicaLogStart, SessionAnswer, SessionRequest};
use model::{
    BrokerEpoch, BrokerId, IsrAnswer, IsrProposal, LeaderEpoch, LostReplica, Monotonic, PartitionEpoch, PartitionId,
    StepDown,
};

use crate::isr::{Assignment, Isr, ReplicaStatus};
use crate::offsets::{FlushedEndOffset, HighWatermark, LogEndOffset, LogStartOffset, ReplicaOffsets};
use crate::probation::Probation;
use crate::produce_waiters::{Acks, ProduceWaiters, Waiter};
use crate::replica::{LagLimits, ReplicationSession};
use crate::{AckError, Effect, Effects, WatchTicket, divergence};

/// Fewer replicas are in sync than `min.insync.replicas`: nothing was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("too few replicas are in sync")]
pub struct NotEnoughReplicas;

/// A replica acknowledged records beyond the leader's log end. The caller must close its stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{broker:?} has flushed up to {flushed_end_offset}, the log ends at {log_end_offset}")]
pub struct AckBeyondLogEnd {
    pub broker: BrokerId,
    pub flushed_end_offset: i64,
    pub log_end_offset: i64,
}

/// Properties that stay the same for a whole leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    pub partition: PartitionId,
    pub broker: BrokerId,
    pub leader_epoch: LeaderEpoch,
    /// How far behind an in-sync replica may be.
    pub lag_limits: LagLimits,
    /// How long the leader waits for replicas on fenced brokers before it serves clients; `None`: it is not on
    /// probation.
    pub probation: Option<Duration>,
    /// Deliberate faults, for the simulator.
    pub injected: InjectedFaults,
}

#[derive(Debug)]
pub struct Leader {
    leadership: Leadership,
    /// Log end offset when this leadership began: earlier leaders wrote all records below it.
    epoch_start_offset: i64,
    /// Whether this leadership began with the high watermark of this broker's previous one, so that no earlier leader
    /// can have had a higher one.
    is_high_watermark_carried_over: bool,
    offsets: ReplicaOffsets,
    isr: Isr,
    /// Boxed, because few leaders have one.
    probation: Option<Box<Probation>>,
    waiters: ProduceWaiters,
    watches: BTreeSet<WatchTicket>,
    /// Where the partition begins, if it has records in the store.
    tier_start: Option<LogStartOffset>,
    /// How long followers may take to acknowledge while no controller is known; `None`: a controller is known.
    ack_timeout: Option<Duration>,
    /// A follower has taken longer than `ack_timeout`. Another broker may lead by now, so acks=-1 produces are refused.
    is_deserted: bool,
    /// As of the last tick, the producers are faster than the followers that the minimum needs. Those with acks=0 and
    /// acks=1 then wait for the high watermark too, or the backlog would grow without bound.
    is_outrun: bool,
}

impl Leader {
    /// Begins to lead. The leader epoch must be durable already; `offsets` are those of the local log.
    pub fn new(
        leadership: Leadership,
        mut offsets: ReplicaOffsets,
        assignment: &Assignment,
        min_insync: usize,
        now: Monotonic,
    ) -> Leader {
        let epoch_start_offset = offsets.log_end().0;
        if leadership.injected.lead_from_log_end.is_on() {
            offsets.raise_high_watermark(HighWatermark(offsets.flushed_end().0));
        }
        let probation = leadership.probation.map(|fenced_wait| {
            let times = (fenced_wait, leadership.lag_limits.time);
            Box::new(Probation::new(leadership.leader_epoch, epoch_start_offset, times, now))
        });
        let Leadership { broker, lag_limits, injected, .. } = leadership;
        let mut leader = Leader {
            leadership,
            epoch_start_offset,
            is_high_watermark_carried_over: false,
            offsets,
            isr: Isr::new(broker, assignment, offsets.log_start(), min_insync, lag_limits, injected, now),
            probation,
            waiters: ProduceWaiters::new(offsets.flushed_end(), now),
            tier_start: None,
            watches: BTreeSet::new(),
            ack_timeout: None,
            is_deserted: false,
            is_outrun: false,
        };
        leader.advance_high_watermark(&mut Vec::new());
        leader
    }

    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leadership.leader_epoch
    }

    pub fn broker(&self) -> BrokerId {
        self.leadership.broker
    }

    pub fn offsets(&self) -> &ReplicaOffsets {
        &self.offsets
    }

    pub fn replica_status(&self) -> ReplicaStatus<'_> {
        self.isr.status()
    }

    /// Whether clients may produce and fetch. A leader on probation first compares its log with the other replicas'.
    pub fn serves(&self) -> bool {
        self.probation.as_ref().is_none_or(|probation| probation.serves())
    }

    /// Whether consumers may be told the latest offset. A new leader's high watermark may at first be below its
    /// predecessor's (KIP-207).
    pub fn knows_high_watermark(&self) -> bool {
        self.has_committed_earlier_epochs() || self.serves() && self.is_high_watermark_carried_over
    }

    /// Whether all records from before this leadership are below the high watermark.
    pub fn has_committed_earlier_epochs(&self) -> bool {
        self.serves() && self.offsets.high_watermark().0 >= self.epoch_start_offset
    }

    /// How many acknowledged records a failover to another site would lose, and when the oldest was appended. The high
    /// watermark may be below such records: after a crash, and while the ISR is too small but acks=1 goes on.
    #[inline]
    pub fn failover_loss(&self) -> (i64, Option<Monotonic>) {
        let status = self.isr.status();
        let committed_end = self.offsets.high_watermark().0.max(self.epoch_start_offset);
        let end = if status.is_under_min() { self.offsets.log_end().0 } else { committed_end };
        status.lacking_elsewhere(end, &self.offsets)
    }

    /// Whether the high watermark stays valid if this broker leads the partition again, with these epochs. That
    /// requires that no other broker has led in between. This broker may have missed metadata updates, so the leader
    /// epoch or the partition epoch must be exactly one higher than now.
    pub fn carries_high_watermark_over(&self, leader_epoch: LeaderEpoch, partition_epoch: PartitionEpoch) -> bool {
        let is_next =
            leader_epoch.0 - 1 == self.leader_epoch().0 || partition_epoch.0 - 1 == self.isr.partition_epoch().0;
        is_next && self.knows_high_watermark()
    }

    /// Records that this broker also led the partition directly before this leader epoch, and that its high watermark
    /// is [still valid](Leader::carries_high_watermark_over).
    pub fn on_high_watermark_carried_over(&mut self) {
        self.is_high_watermark_carried_over = true;
    }

    pub fn admit(&self, acks: Acks) -> Result<(), NotEnoughReplicas> {
        let is_refused = acks == Acks::All && (self.is_deserted || !self.isr.is_enough());
        if is_refused { Err(NotEnoughReplicas) } else { Ok(()) }
    }

    pub fn on_appended(&mut self, end: LogEndOffset, now: Monotonic) {
        let log_end = self.offsets.log_end().0;
        if log_end == self.offsets.flushed_end().0 {
            self.waiters.await_flush_after(self.offsets.flushed_end(), now);
        }
        self.isr.on_append(self.offsets.flushed_end(), end.0, now);
        self.offsets.append_to(end);
    }

    /// Registers a produce request that waits for its batch to reach the `acks` level. The batch was appended just now,
    /// or earlier if it is a duplicate. If it has reached that level already, the request is answered immediately.
    pub fn on_waiter(&mut self, acks: Acks, waiter: Waiter, fx: &mut Effects) {
        let reached = match acks {
            Acks::None | Acks::Leader => self.lesser_acks_end(),
            Acks::All => self.offsets.high_watermark().0,
        };
        if waiter.end_offset <= reached {
            fx.push(waiter.acknowledge(self.client_start()));
        } else {
            self.waiters.park(acks, waiter);
        }
    }

    pub fn on_flushed(&mut self, end: FlushedEndOffset, fx: &mut Effects) {
        self.offsets.flush_to(end);
        self.release_lesser_acks(fx);
        self.advance_high_watermark(fx);
    }

    /// The offset up to which produces with acks=0 and acks=1 are answered.
    fn lesser_acks_end(&self) -> i64 {
        if self.is_outrun { self.offsets.high_watermark().0 } else { self.offsets.flushed_end().0 }
    }

    fn release_lesser_acks(&mut self, fx: &mut Effects) {
        self.waiters.release_lesser_acks(self.lesser_acks_end(), self.client_start(), fx);
    }

    /// The first offset that a follower needs if it has no record of this log; see [`divergence::first_needed`].
    pub fn first_needed(&self, request: &SessionRequest) -> Option<i64> {
        divergence::first_needed(self.offsets.log_start().0, self.offsets.log_end().0, request)
    }

    /// A follower asks for a session. `epochs` are the leader epochs of the local log. `begin_offset` is the base
    /// offset of the batch that contains [`Leader::first_needed`]; it is ignored if that is `None`.
    pub fn on_session_request(
        &mut self,
        (broker, broker_epoch): (BrokerId, BrokerEpoch),
        request: &SessionRequest,
        epochs: &EpochCache,
        begin_offset: i64,
        fx: &mut Effects,
    ) -> SessionAnswer {
        if request.leader_epoch > self.leadership.leader_epoch {
            return SessionAnswer::NotYet;
        }
        if request.leader_epoch < self.leadership.leader_epoch {
            return SessionAnswer::Fenced;
        }
        let (log_start, log_end) = (self.offsets.log_start().0, self.offsets.log_end().0);
        let answer = match self.leadership.injected.skip_truncation.is_on() && request.end_offset <= log_end {
            true => SessionAnswer::Agreed,
            false => divergence::answer(epochs, (log_start, log_end), begin_offset, request),
        };
        let session = ReplicationSession { broker_epoch, number: request.session };
        match self.isr.on_session(broker, (session, request.reassigned_epoch), answer == SessionAnswer::Agreed) {
            None => SessionAnswer::NotYet,
            Some(false) => SessionAnswer::Fenced,
            Some(true) => self.answer_on_probation(broker, request, answer, epochs, fx).unwrap_or(answer),
        }
    }

    /// The answer that replaces the `usual` one; `None`: the leader is not on probation.
    fn answer_on_probation(
        &mut self,
        broker: BrokerId,
        request: &SessionRequest,
        usual: SessionAnswer,
        epochs: &EpochCache,
        fx: &mut Effects,
    ) -> Option<SessionAnswer> {
        let probation = self.probation.as_mut()?;
        let follower = self.isr.others().iter().find(|replica| replica.broker == broker)?;
        let had_successor = probation.successor().is_some();
        let answer = probation.answer(follower, request, usual, (epochs, &self.offsets));
        if let Some(successor) = probation.successor().filter(|_| !had_successor) {
            let Leadership { partition, leader_epoch, .. } = self.leadership;
            self.on_resigned(AckError::NotLeader, fx);
            fx.push(Effect::StepDown(StepDown { partition, leader_epoch, successor }));
        }
        Some(answer)
    }

    pub fn on_disconnected(&mut self, broker: BrokerId, now: Monotonic, fx: &mut Effects) {
        self.isr.on_closed(broker, now);
        self.reevaluate(now, fx);
    }

    /// A follower says how far its log is durable. An ack of another leader epoch or session changes nothing.
    pub fn on_replica_ack(
        &mut self,
        broker: BrokerId,
        broker_epoch: BrokerEpoch,
        ack: &ReplicaAck,
        now: Monotonic,
        fx: &mut Effects,
    ) -> Result<(), AckBeyondLogEnd> {
        let ReplicaAck { leader_epoch, session, flushed_end_offset } = *ack;
        let log_end_offset = self.offsets.log_end().0;
        if leader_epoch != self.leadership.leader_epoch {
            return Ok(());
        }
        if flushed_end_offset > log_end_offset {
            return Err(AckBeyondLogEnd { broker, flushed_end_offset, log_end_offset });
        }
        let session = ReplicationSession { broker_epoch, number: session };
        if self.isr.on_flushed(broker, session, FlushedEndOffset(flushed_end_offset)) {
            self.look_for_replicas(now);
            self.reevaluate(now, fx);
        }
        Ok(())
    }

    /// A follower says where its log durably starts. A report of another leader epoch or session changes nothing.
    pub fn on_replica_log_start(
        &mut self,
        (broker, broker_epoch): (BrokerId, BrokerEpoch),
        start: &ReplicaLogStart,
        now: Monotonic,
        fx: &mut Effects,
    ) {
        let session = ReplicationSession { broker_epoch, number: start.session };
        if start.leader_epoch == self.leader_epoch() && self.isr.on_log_start(broker, session, start.log_start_offset) {
            self.reevaluate(now, fx);
        }
    }

    /// Whether a client may be told that the records below `offset`, which the leader has durably deleted, are gone.
    pub fn confirm_deletion(&mut self, offset: i64) -> bool {
        self.isr.confirm_deletion(offset)
    }

    /// The metadata has changed within the same leader epoch: which replicas are in sync, which brokers are alive.
    pub fn on_assignment(&mut self, assignment: &Assignment, now: Monotonic, fx: &mut Effects) {
        self.isr.on_assignment(assignment, self.offsets.high_watermark(), now);
        self.look_for_replicas(now);
        self.reevaluate(now, fx);
    }

    /// The controller has answered the proposal that was made at `proposed_at`.
    pub fn on_isr_answer(&mut self, proposed_at: PartitionEpoch, answer: IsrAnswer, now: Monotonic, fx: &mut Effects) {
        if self.isr.on_answer(proposed_at, answer, now) {
            self.reevaluate(now, fx);
        }
    }

    /// `min.insync.replicas` has changed.
    pub fn on_min_insync_replicas(&mut self, count: usize, fx: &mut Effects) {
        self.isr.set_min_insync_replicas(count);
        self.refuse_if_too_few(fx);
        self.advance_high_watermark(fx);
    }

    /// `replica.lag.slow.ms` may have changed. A follower that was left out returns without waiting for a record.
    pub fn on_lag_slow(&mut self, margin: Option<Duration>, now: Monotonic, fx: &mut Effects) {
        if self.isr.set_lag_slow(margin) {
            self.reevaluate(now, fx);
        }
    }

    /// Records below `to` were deleted. All waiting fetches are woken, since their offsets may be among them.
    pub fn on_trimmed(&mut self, to: LogStartOffset, fx: &mut Effects) {
        self.offsets.trim_to(to);
        self.wake_watches(fx);
    }

    pub fn wake_watches(&self, fx: &mut Effects) {
        fx.extend(self.watches.iter().copied().map(Effect::Wake));
    }

    pub fn set_tier_start(&mut self, start: Option<LogStartOffset>) {
        self.tier_start = start;
    }

    /// The log start offset that producers are told.
    pub fn client_start(&self) -> LogStartOffset {
        self.tier_start.unwrap_or(self.offsets.log_start())
    }

    pub fn on_tick(&mut self, now: Monotonic, fx: &mut Effects) {
        (self.ack_timeout, self.is_deserted) = (None, false);
        self.expire(now, fx);
    }

    /// The next tick comes this `time` too late, because the process has stood still.
    pub fn on_frozen(&mut self, time: Duration, now: Monotonic) {
        self.isr.on_frozen(time, now);
    }

    /// These followers have just acknowledged records, of whichever partitions.
    pub fn on_streams_moved(&mut self, brokers: &[BrokerId], now: Monotonic) {
        self.isr.on_streams_moved(brokers, now);
    }

    fn expire(&mut self, now: Monotonic, fx: &mut Effects) {
        self.isr.on_tick(now);
        self.is_outrun = self.isr.is_outrun(self.is_outrun, self.offsets.log_end().0, now);
        self.release_lesser_acks(fx);
        self.waiters.expire(now, self.offsets.flushed_end(), self.client_start(), fx);
        self.reevaluate(now, fx);
    }

    /// Called instead of [`Leader::on_tick`] while no controller is known. Another broker may have become the leader,
    /// and its followers will never send acks to this one. Waiting acks=-1 produces therefore get a deadline of at most
    /// `ack_timeout` from now. Once a follower has taken longer than `ack_timeout` to acknowledge, new acks=-1 produces
    /// are refused.
    pub fn on_tick_without_controller(&mut self, now: Monotonic, ack_timeout: Duration, fx: &mut Effects) {
        // A deserted leader takes no more acks=-1 batches, so those that it gives up on cannot pile up.
        if self.is_deserted {
            self.waiters.end_patience_of_acks_all();
        }
        self.waiters.hurry_acks_all(now, self.offsets.flushed_end(), ack_timeout, fx);
        self.ack_timeout = Some(ack_timeout);
        self.isr.on_deaf(now);
        self.look_for_replicas(now);
        self.expire(now, fx);
    }

    fn look_for_replicas(&mut self, now: Monotonic) {
        let log_end = self.offsets.log_end().0;
        self.is_deserted = self.ack_timeout.is_some_and(|ack_timeout| self.isr.lacks_for(ack_timeout, log_end, now));
    }

    /// Hands the wanted produces over to the caller, which must answer them.
    pub fn take_waiters(&mut self, is_wanted: impl Fn(&Waiter) -> bool) -> Vec<Waiter> {
        self.waiters.take(is_wanted)
    }

    /// The leadership ended, or the disk is full: refuses all waiting produces with `reason`, and wakes all waiting
    /// fetches.
    pub fn on_resigned(&mut self, reason: AckError, fx: &mut Effects) {
        self.waiters.abandon(reason, self.client_start(), fx);
        self.wake_watches(fx);
    }

    /// Registers a watch, which is woken whenever the high watermark moves, until [`Leader::on_watch_ended`].
    pub fn on_watch_begun(&mut self, ticket: WatchTicket) {
        self.watches.insert(ticket);
    }

    pub fn on_watch_ended(&mut self, ticket: WatchTicket) {
        self.watches.remove(&ticket);
    }

    /// Whether a produce has given up on a stalled flush, and its batch is still not flushed.
    pub fn is_flush_overdue(&self) -> bool {
        self.waiters.is_flush_overdue(self.offsets.flushed_end())
    }

    /// Whether ticks are needed: a produce waits, a replica lags or is awaited, or the leader has not noticed yet that
    /// a controller is known again.
    pub fn needs_tick(&self) -> bool {
        self.ack_timeout.is_some()
            || self.is_outrun
            || self.probation.as_ref().is_some_and(|probation| probation.is_waiting())
            || !self.waiters.is_empty()
            || self.isr.needs_tick(self.offsets.log_end().0)
    }

    /// Updates which replicas are caught up; then refuses or acknowledges produces, reports replicas that lost records,
    /// and proposes an ISR.
    fn reevaluate(&mut self, now: Monotonic, fx: &mut Effects) {
        self.isr.look(&self.offsets, now);
        if self.probation.as_mut().is_some_and(|probation| probation.look(self.isr.others(), now)) {
            fx.push(Effect::BeginServing(self.leadership.partition));
            self.wake_watches(fx);
        }
        if !self.serves() {
            return;
        }
        self.refuse_if_too_few(fx);
        self.advance_high_watermark(fx);
        let Leadership { partition, leader_epoch, .. } = self.leadership;
        let lost = self.isr.take_lost(self.offsets.high_watermark()).into_iter();
        fx.extend(lost.map(|replica| Effect::ReportLost(LostReplica { partition, leader_epoch, replica })));
        let partition_epoch = self.isr.partition_epoch();
        if let Some(isr) = self.isr.propose(&self.offsets, self.epoch_start_offset, now) {
            let isr = isr.clone();
            fx.push(Effect::ProposeIsr(Box::new(IsrProposal { partition, leader_epoch, partition_epoch, isr })));
        }
    }

    fn refuse_if_too_few(&mut self, fx: &mut Effects) {
        if !self.isr.is_enough() {
            self.waiters.refuse_acks_all(AckError::NotEnoughReplicasAfterAppend, fx);
        }
    }

    fn advance_high_watermark(&mut self, fx: &mut Effects) {
        let Some(target) = self.isr.high_watermark(self.offsets.flushed_end()).filter(|_| self.serves()) else {
            return;
        };
        if self.offsets.raise_high_watermark(target) {
            self.waiters.on_replicated(target, self.client_start(), fx);
            if self.is_outrun {
                self.release_lesser_acks(fx);
            }
            self.wake_watches(fx);
        }
    }
}
