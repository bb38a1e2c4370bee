//! Which replicas are in sync, which should be, and how far all of them have flushed.
//!
//! *Which core*: the leader's shard.
//! *Invariants*: the leader is a member; until a proposed ISR change is in the metadata, the high watermark waits both
//! for the members that would leave and for the replicas that would join; at most one proposal is in flight.
//! *Not here*: whether a change is legal (the controller checks it again), and the requests that wait (`leader`).
//! *Why* flushed offsets: an acknowledged record is on the disk of every in-sync replica, so a power cut of all brokers
//! at once loses nothing. Kafka also counts records that are only in the page cache.

mod deletions;
mod status;

pub use status::{FollowerProgress, ReplicaStatus};

use std::time::Duration;

use model::injected::InjectedFaults;
use model::{BrokerEpoch, BrokerId, IsrAnswer, IsrMember, Monotonic, PartitionEpoch, ProposedIsr};
use smallvec::SmallVec;

use crate::append_times::AppendTimes;
use crate::limits;
use crate::log_end_history::LogEndHistory;
use crate::offsets::{FlushedEndOffset, HighWatermark, LogStartOffset, ReplicaOffsets};
use crate::pace::{Pace, Sample};
use crate::replica::{LagLimits, Mode, Replica, ReplicationSession, View};

/// The part of a partition's metadata that its leader needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    pub partition_epoch: PartitionEpoch,
    /// The partition epoch at which a replica was last added.
    pub reassigned_epoch: PartitionEpoch,
    /// Whether the topic's placement has several sites. The replicas may not have arrived there yet.
    pub wants_standby: bool,
    /// Includes the leader's replica.
    pub replicas: SmallVec<AssignedReplica, 3>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AssignedReplica {
    pub broker: BrokerId,
    /// Is it in the committed ISR?
    pub in_sync: bool,
    pub is_eligible_leader: bool,
    /// Is a reassignment that is still in progress adding it?
    pub is_adding: bool,
    /// Is such a reassignment removing it?
    pub is_removing: bool,
    pub mode: Mode,
    /// Would the loss of the leader's rack or site take it too?
    pub fails_with_leader: bool,
    pub is_in_other_site: bool,
    /// The broker's epoch; `None` if it is fenced or not registered, or if its log is offline.
    pub live_as: Option<BrokerEpoch>,
}

#[derive(Clone, Debug)]
pub(crate) struct Isr {
    me: IsrMember,
    others: SmallVec<Replica, 2>,
    partition_epoch: PartitionEpoch,
    reassigned_epoch: PartitionEpoch,
    /// Number of synchronous replicas, without those that are being added.
    established: usize,
    /// How many replicas in the leader's site count towards the minimum. A replica and the one that replaces it count
    /// once: together, they could meet a minimum that is meant to need a second site.
    local_max: usize,
    /// Does a reassignment wait only for its target to be in sync? Then no replica of the target is left out as slow.
    is_move_ending: bool,
    wants_standby: bool,
    min_insync_replicas: usize,
    /// A client may have been told that the records below this offset are deleted.
    deleted_end: i64,
    lag_limits: LagLimits,
    log_ends: LogEndHistory,
    appended: AppendTimes,
    sample: Option<Sample>,
    /// The proposed ISR whose outcome is still pending.
    in_flight: Option<ProposedIsr>,
    /// An earlier proposal may still be committed, as long as the partition epoch has not moved.
    is_in_doubt: bool,
    not_before: Monotonic,
    /// See [`View::deaf_at`].
    deaf_at: Option<Monotonic>,
    /// See [`View::ticked`].
    ticked: Monotonic,
    injected: InjectedFaults,
}

impl Isr {
    /// Starts with the committed ISR in `assignment`; `me` is the leader.
    pub(crate) fn new(
        me: BrokerId,
        assignment: &Assignment,
        log_start: LogStartOffset,
        min: usize,
        lag_limits: LagLimits,
        injected: InjectedFaults,
        now: Monotonic,
    ) -> Isr {
        let mut isr = Isr {
            me: IsrMember { broker: me, broker_epoch: None },
            others: SmallVec::new(),
            partition_epoch: assignment.partition_epoch,
            reassigned_epoch: assignment.reassigned_epoch,
            established: 0,
            local_max: usize::MAX,
            is_move_ending: false,
            wants_standby: false,
            min_insync_replicas: min,
            deleted_end: log_start.0,
            lag_limits,
            log_ends: LogEndHistory::covering(lag_limits.time),
            appended: AppendTimes::default(),
            sample: None,
            in_flight: None,
            is_in_doubt: false,
            not_before: now,
            deaf_at: None,
            ticked: now,
            injected,
        };
        // No replica has acknowledged yet, so there is no high watermark to check members against.
        isr.adopt(assignment, HighWatermark(0), now);
        isr
    }

    /// The newest committed partition epoch that the leader knows.
    pub(crate) fn partition_epoch(&self) -> PartitionEpoch {
        self.partition_epoch
    }

    /// The metadata has changed: the ISR, or which brokers are alive.
    pub(crate) fn on_assignment(&mut self, assignment: &Assignment, high_watermark: HighWatermark, now: Monotonic) {
        assert!(assignment.partition_epoch >= self.partition_epoch, "metadata comes in order");
        if assignment.partition_epoch > self.partition_epoch {
            self.partition_epoch = assignment.partition_epoch;
            self.drop_proposal();
        }
        self.adopt(assignment, high_watermark, now);
    }

    fn adopt(&mut self, assignment: &Assignment, high_watermark: HighWatermark, now: Monotonic) {
        let AssignedReplica { in_sync, live_as, .. } = *assignment
            .replicas
            .iter()
            .find(|assigned| assigned.broker == self.me.broker)
            .expect("a leader is a replica");
        assert!(in_sync, "leader {:?} is not in the ISR", self.me.broker);
        (self.me.broker_epoch, self.wants_standby) = (live_as, assignment.wants_standby);
        let synchronous = || assignment.replicas.iter().filter(|assigned| !assigned.mode.is_asynchronous());
        self.established = synchronous().filter(|assigned| !assigned.is_adding).count();
        let local = || synchronous().filter(|assigned| assigned.mode == Mode::Local);
        let (old, new) = (local().filter(|it| !it.is_adding).count(), local().filter(|it| !it.is_removing).count());
        let has_sites = synchronous().any(|assigned| assigned.mode == Mode::Distant);
        self.local_max = if has_sites { old.max(new) } else { usize::MAX };
        self.is_move_ending = assignment.replicas.iter().any(|assigned| assigned.is_removing)
            && synchronous().all(|assigned| assigned.in_sync || !assigned.is_adding);
        let is_reassigned =
            std::mem::replace(&mut self.reassigned_epoch, assignment.reassigned_epoch) != self.reassigned_epoch;
        let before = std::mem::take(&mut self.others);
        for assigned in &assignment.replicas {
            let AssignedReplica { broker, in_sync, is_eligible_leader, is_adding, is_removing, mode, live_as, .. } =
                *assigned;
            if broker != self.me.broker {
                // The leader may have skipped the metadata in which this broker had no replica, and deleted its records.
                let may_be_new = is_reassigned && is_adding && !in_sync;
                let known = before.iter().find(|replica| replica.broker == broker && !may_be_new).copied();
                let mut replica = known.unwrap_or_else(|| Replica::new(broker));
                (replica.is_adding, replica.is_removing) = (is_adding, is_removing);
                replica.fails_with_leader = assigned.fails_with_leader;
                replica.is_in_other_site = assigned.is_in_other_site;
                replica.set_mode(mode, high_watermark);
                replica.set_member(in_sync, high_watermark, now);
                replica.set_eligible_leader(is_eligible_leader);
                replica.live_as = live_as;
                self.others.push(replica);
            }
        }
    }

    /// Forgets the proposal, which can't be committed any more.
    fn drop_proposal(&mut self) {
        (self.in_flight, self.is_in_doubt) = (None, false);
        self.others.iter_mut().for_each(|replica| replica.may_be_member = false);
    }

    /// `min.insync.replicas` has changed.
    pub(crate) fn set_min_insync_replicas(&mut self, count: usize) {
        self.min_insync_replicas = count;
    }

    /// Sets `replica.lag.slow.ms`. The verdicts that another value has led to are void. Returns whether it is new.
    pub(crate) fn set_lag_slow(&mut self, margin: Option<Duration>) -> bool {
        let is_new = std::mem::replace(&mut self.lag_limits.slow, margin) != margin;
        if is_new {
            self.forget_paces();
        }
        is_new
    }

    /// The log, which the leader has flushed up to `flushed_end`, is about to grow to `grown_to`.
    pub(crate) fn on_append(&mut self, flushed_end: FlushedEndOffset, grown_to: i64, now: Monotonic) {
        if !self.others.is_empty() {
            self.log_ends.note(now, flushed_end.0);
            // A replica that has not acknowledged yet has `None`, which is less than any offset.
            let flushed_by_all = self.others.iter().map(|replica| replica.flushed_end).min().flatten();
            self.appended.note(now, grown_to, flushed_by_all);
            if self.sample.is_none_or(|sample| sample.is_due(now)) {
                self.next_sample(Sample { end_offset: grown_to, appended: now });
            }
        }
    }

    /// Judges the followers by the current sample and begins the next, unless a member has yet to flush the current one.
    fn next_sample(&mut self, next: Sample) {
        let followers_kept = self.kept_min() - 1;
        let Some(margin) = self.lag_limits.slow.filter(|_| self.others.len() > followers_kept) else { return };
        self.forget_lapsed_sample(next.appended);
        if let Some(sample) = self.sample {
            let members = self.others.iter().filter(|replica| replica.is_member).map(|replica| replica.pace.took);
            let Some(mut times) = members.collect::<Option<SmallVec<Duration, 4>>>() else { return };
            times.sort_unstable();
            let age = next.appended.since(sample.appended);
            for replica in &mut self.others {
                let is_judged =
                    replica.mode == Mode::Local && !replica.is_adding && (replica.is_member || replica.pace.is_slow);
                match times.get(followers_kept - 1) {
                    _ if replica.pace.is_slow && self.injected.keep_slow_replica_out.is_on() => {}
                    Some(needed) if is_judged => replica.pace.judge(age, *needed, margin),
                    Some(_) | None => replica.pace = Pace::default(),
                }
            }
        }
        self.sample = Some(next);
    }

    fn forget_lapsed_sample(&mut self, now: Monotonic) {
        if self.sample.is_some_and(|sample| sample.has_lapsed(now)) && !self.injected.keep_slow_replica_out.is_on() {
            self.forget_paces();
        }
    }

    fn forget_paces(&mut self) {
        self.sample = None;
        self.others.iter_mut().for_each(|replica| replica.pace = Pace::default());
    }

    /// How many replicas stay in sync however slow they are. Latency is no reason to keep records on a single disk.
    fn kept_min(&self) -> usize {
        self.effective_min().max(2)
    }

    /// A follower opens a session. Returns whether it is newer than the last one. `None`: the broker has no replica, or
    /// does not know yet that it was added, and so may be about to delete the log that it speaks of.
    pub(crate) fn on_session(
        &mut self,
        broker: BrokerId,
        (session, reassigned_epoch): (ReplicationSession, PartitionEpoch),
        logs_agree: bool,
    ) -> Option<bool> {
        let is_outdated = reassigned_epoch < self.reassigned_epoch;
        let replica = self.others.iter_mut().find(|replica| replica.broker == broker);
        let replica = replica.filter(|replica| !is_outdated || !replica.is_adding || replica.is_member);
        replica.map(|replica| replica.open(session, logs_agree))
    }

    /// The leader knows no controller.
    pub(crate) fn on_deaf(&mut self, now: Monotonic) {
        self.deaf_at = Some(now);
    }

    pub(crate) fn on_tick(&mut self, now: Monotonic) {
        self.ticked = now;
    }

    pub(crate) fn on_frozen(&mut self, time: Duration, now: Monotonic) {
        self.others.iter_mut().for_each(|replica| replica.on_frozen(time, now));
    }

    pub(crate) fn on_streams_moved(&mut self, brokers: &[BrokerId], now: Monotonic) {
        let moved = self.others.iter_mut().filter(|replica| brokers.contains(&replica.broker));
        moved.for_each(|replica| replica.streams_moved_at = Some(now));
    }

    /// A follower's stream has broken.
    pub(crate) fn on_closed(&mut self, broker: BrokerId, now: Monotonic) {
        self.others.iter_mut().filter(|replica| replica.broker == broker).for_each(|replica| replica.close(now));
    }

    /// A replica has flushed up to `end`. The ack is ignored if its offset is lower than before, or if it belongs to an
    /// earlier session. Returns whether the ack belongs to the newest session.
    pub(crate) fn on_flushed(&mut self, broker: BrokerId, session: ReplicationSession, end: FlushedEndOffset) -> bool {
        let replica = self.in_session(broker, session);
        replica.map(|replica| replica.flushed_end = replica.flushed_end.max(Some(end.0))).is_some()
    }

    fn in_session(&mut self, broker: BrokerId, session: ReplicationSession) -> Option<&mut Replica> {
        self.others.iter_mut().find(|replica| replica.broker == broker && replica.is_at(session))
    }

    /// The replicas on other brokers.
    pub(super) fn others(&self) -> &[Replica] {
        &self.others
    }

    /// The status of the replicas, for operators.
    pub(crate) fn status(&self) -> ReplicaStatus<'_> {
        ReplicaStatus(self)
    }

    /// Updates which replicas are caught up.
    pub(crate) fn look(&mut self, offsets: &ReplicaOffsets, now: Monotonic) {
        if offsets.flushed_end().0 < offsets.log_end().0 {
            self.log_ends.note(now, offsets.flushed_end().0);
        }
        let view = View::of(offsets, &self.log_ends, self.lag_limits, self.deaf_at, self.ticked, now);
        self.others.iter_mut().for_each(|replica| replica.look(&view));
        if !self.is_enough() {
            // Without its slow members, the partition would serve neither consumers nor acks=-1.
            let view = View { is_progress_enough: true, ..view };
            self.others.iter_mut().filter(|replica| replica.is_member).for_each(|replica| replica.look(&view));
        }
        self.forget_lapsed_sample(now);
        let Some(sample) = self.sample else { return };
        self.others.iter_mut().for_each(|replica| replica.pace.look(&sample, replica.flushed_end, now));
        if self.count(|replica| replica.is_member && replica.is_caught_up && !replica.pace.is_slow) >= self.kept_min() {
            let slow = self.others.iter_mut().filter(|replica| replica.pace.is_slow);
            slow.filter(|replica| replica.is_removing || !self.is_move_ending).for_each(Replica::leave_out);
        }
    }

    /// Returns the replicas that have lost flushed records but could still be elected. Each is returned once per
    /// session.
    pub(crate) fn take_lost(&mut self, high_watermark: HighWatermark) -> SmallVec<BrokerId, 2> {
        let lost =
            self.others.iter_mut().filter_map(|replica| replica.has_lost(high_watermark.0).then_some(replica.broker));
        lost.collect()
    }

    /// Whether any member of the committed ISR has been missing a record for longer than `time`.
    pub(crate) fn lacks_for(&self, time: Duration, log_end: i64, now: Monotonic) -> bool {
        let mut members = self.others.iter().filter(|replica| replica.is_member);
        members.any(|replica| self.lacking_since(replica, log_end).is_some_and(|since| now.since(since) > time))
    }

    /// Whether the minimum needs a member that is more than [`limits::UNREPLICATED_LEAD_MAX`] behind. That begins only
    /// with a sign of its progress, and lasts while it is in sync: a slow follower may acknowledge nothing for seconds.
    pub(crate) fn is_outrun(&self, was_outrun: bool, log_end: i64, now: Monotonic) -> bool {
        let is_recent = |at: Monotonic| now.since(at) <= limits::UNREPLICATED_LEAD_MAX;
        let is_near = |replica: &Replica| self.lacking_since(replica, log_end).is_none_or(is_recent);
        let works =
            |replica: &Replica| was_outrun || is_near(replica) || replica.streams_moved_at.is_some_and(is_recent);
        let is_enough_if =
            |is: &dyn Fn(&Replica) -> bool| self.meets_min(|it| it.is_member && it.is_caught_up && is(it));
        !is_enough_if(&is_near) && is_enough_if(&works)
    }

    fn progress(&self, replica: &Replica, log_end: i64) -> FollowerProgress {
        let Replica { broker, flushed_end, .. } = *replica;
        FollowerProgress { broker, flushed_end, lacking_since: self.lacking_since(replica, log_end) }
    }

    fn lacking_since(&self, replica: &Replica, log_end: i64) -> Option<Monotonic> {
        match replica.flushed_end {
            Some(end) if end >= log_end => None,
            end => self.appended.lacking_since(end.unwrap_or(i64::MIN)),
        }
    }

    /// Whether enough replicas are in sync for acks=-1, as far as the leader knows. The minimum is capped at the
    /// number of replicas that are not being added, as by the controller.
    pub(crate) fn is_enough(&self) -> bool {
        self.meets_min(|replica| replica.is_member && replica.is_caught_up)
    }

    /// Returns the offset to which the high watermark may advance: the lowest flushed end offset among the replicas
    /// that it waits for. Returns `None`, which freezes the high watermark, while the committed ISR is too small or one
    /// of these replicas has not acknowledged yet.
    pub(crate) fn high_watermark(&self, mine: FlushedEndOffset) -> Option<HighWatermark> {
        if !self.meets_min(|replica| replica.is_member) {
            return None;
        }
        let stays = |replica: &Replica| match &self.in_flight {
            Some(isr) if self.injected.act_on_unconfirmed_shrink.is_on() => {
                isr.iter().any(|member| member.broker == replica.broker)
            }
            _ => true,
        };
        let counting = self.others.iter().filter(|replica| replica.counts() && stays(replica));
        let mut counting = counting.map(|replica| replica.flushed_end);
        counting.try_fold(mine.0, |least, end| Some(least.min(end?))).map(HighWatermark)
    }

    fn count(&self, is: impl Fn(&Replica) -> bool) -> usize {
        1 + self.others.iter().filter(|replica| is(replica)).count()
    }

    fn meets_min(&self, is: impl Fn(&Replica) -> bool) -> bool {
        let local = self.count(|replica| is(replica) && replica.mode == Mode::Local);
        self.count(is) - local.saturating_sub(self.local_max) >= self.effective_min()
    }

    fn effective_min(&self) -> usize {
        if self.injected.ignore_min_insync.is_on() { 1 } else { self.min_insync_replicas.min(self.established) }
    }

    /// The ISR to propose now; `None` if it would not change anything or a proposal must wait. It leaves out members
    /// that lag, and adds replicas that have flushed up to the high watermark and to the start of this leadership, and
    /// have applied all confirmed deletions. The returned ISR is recorded as the in-flight proposal. It also names
    /// asynchronous replicas that have caught up: the controller then ends their [`Mode::Copying`], and keeps them out
    /// of the ISR.
    pub(crate) fn propose(
        &mut self,
        offsets: &ReplicaOffsets,
        epoch_start_offset: i64,
        now: Monotonic,
    ) -> Option<&ProposedIsr> {
        if self.in_flight.is_some() || now < self.not_before {
            return None;
        }
        let must_have =
            if self.injected.expand_early.is_on() { 0 } else { offsets.high_watermark().0.max(epoch_start_offset) };
        let has_enough = |replica: &Replica| match replica.mode {
            Mode::Local | Mode::Distant => {
                replica.flushed_end >= Some(must_have) && replica.log_start >= self.deleted_end
            }
            // It gets only committed records, and on a long link never has the newest of them. Age alone is no proof:
            // a whole log may have been written just before the copy began.
            Mode::Copying => replica.flushed_end.is_some_and(|end| {
                let is_recent = |since| now.since(since) <= limits::COPIED_LAG_MAX;
                let has_old = end >= replica.copy_end_offset.max(epoch_start_offset);
                end >= offsets.high_watermark().0 || has_old && self.appended.lacking_since(end).is_some_and(is_recent)
            }),
            Mode::Asynchronous => false,
        };
        let joins = |replica: &Replica| replica.is_eligible() && replica.is_caught_up && has_enough(replica);
        let is_wanted = |replica: &Replica| if replica.is_member { replica.is_caught_up } else { joins(replica) };
        // An earlier proposal may still add a replica that should no longer join. Any newer commit prevents that, so
        // even an unchanged ISR is proposed.
        if self.others.iter().all(|replica| is_wanted(replica) == replica.is_member && !replica.may_be_member) {
            return None;
        }
        let mut isr = ProposedIsr::from([self.me]);
        for replica in &mut self.others {
            if is_wanted(replica) {
                replica.may_be_member |= !replica.is_member && !replica.mode.is_asynchronous();
                isr.push(IsrMember { broker: replica.broker, broker_epoch: replica.live_as });
            }
        }
        Some(self.in_flight.insert(isr))
    }

    /// The controller has answered the proposal made at partition epoch `proposed_at`. Returns whether the leader must
    /// reevaluate.
    pub(crate) fn on_answer(&mut self, proposed_at: PartitionEpoch, answer: IsrAnswer, now: Monotonic) -> bool {
        if proposed_at != self.partition_epoch || self.in_flight.is_none() {
            return false;
        }
        match answer {
            // The new metadata will say what is committed. Nothing is proposed until it arrives.
            IsrAnswer::Committed(_) | IsrAnswer::Superseded => return false,
            IsrAnswer::Refused if !self.is_in_doubt => self.drop_proposal(),
            IsrAnswer::Refused => self.in_flight = None,
            IsrAnswer::Unknown => (self.in_flight, self.is_in_doubt) = (None, true),
        }
        self.not_before = now.after(limits::ISR_PROPOSAL_RETRY);
        true
    }

    /// Whether time alone can change the ISR: a member may fall behind, or a replica may join.
    pub(crate) fn needs_tick(&self, log_end: i64) -> bool {
        self.others.iter().any(|replica| match replica.is_member {
            true => replica.flushed_end != Some(log_end),
            false if replica.mode == Mode::Asynchronous => false,
            false => replica.may_be_member || replica.is_caught_up || replica.pace.is_slow,
        })
    }
}
