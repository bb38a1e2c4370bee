//! What a leader's shard may ask about a partition's replicas. Nothing here changes them.

use model::{BrokerId, Monotonic};

use super::Isr;
use crate::offsets::ReplicaOffsets;
use crate::replica::{Lag, Mode, Replica, View};

/// The status of a partition's replicas, as its leader knows it.
#[derive(Clone, Copy)]
pub struct ReplicaStatus<'a>(pub(super) &'a Isr);

/// How far another broker's replica has flushed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerProgress {
    pub broker: BrokerId,
    /// `None`: it has not acknowledged since it last opened a session.
    pub flushed_end: Option<i64>,
    /// Append time of the oldest record that the replica lacks. `None` if it has all records, or if nothing was
    /// appended in this leader epoch.
    pub lacking_since: Option<Monotonic>,
}

impl ReplicaStatus<'_> {
    /// Includes the leader's replica.
    pub fn replica_count(&self) -> usize {
        1 + self.0.others.len()
    }

    /// Size of the committed ISR, which includes the leader.
    pub fn isr_size(&self) -> usize {
        self.0.count(|replica| replica.is_member)
    }

    /// Whether the committed ISR is too small for acks=-1.
    pub fn is_under_min(&self) -> bool {
        !self.0.meets_min(|replica| replica.is_member)
    }

    /// Whether the committed ISR would still be large enough for acks=-1 after the loss of the leader's rack or site.
    pub fn would_outlast_leader(&self) -> bool {
        let survivors = self.0.others.iter().filter(|replica| replica.is_member && !replica.fails_with_leader);
        survivors.count() >= self.0.effective_min()
    }

    /// Whether a synchronous replica is out of sync, other than one that is being added.
    pub fn is_under_replicated(&self) -> bool {
        self.0.others.iter().any(|replica| !replica.is_member && !replica.is_adding && !replica.mode.is_asynchronous())
    }

    pub fn is_asynchronous(&self, broker: BrokerId) -> bool {
        self.other(broker).is_some_and(|replica| replica.mode.is_asynchronous())
    }

    /// Whether consumers may be sent to this follower: it is in sync, or asynchronous and within the lag limit.
    pub fn is_current(&self, broker: BrokerId, log_end: i64, now: Monotonic) -> bool {
        let is_recent =
            |end| self.0.log_ends.caught_up_at(end).is_some_and(|at| now.since(at) <= self.0.lag_limits.time);
        self.other(broker).filter(|replica| replica.is_eligible()).is_some_and(|replica| match replica.mode {
            Mode::Local | Mode::Distant => replica.is_member && replica.is_caught_up,
            Mode::Asynchronous => replica.flushed_end.is_some_and(|end| end >= log_end || is_recent(end)),
            Mode::Copying => false,
        })
    }

    /// The number of records below `end` that no replica in another site has, and the append time of the oldest, if it is
    /// known. While the placement's other sites have no replica yet, those are all records.
    #[inline]
    pub(crate) fn lacking_elsewhere(&self, end: i64, offsets: &ReplicaOffsets) -> (i64, Option<Monotonic>) {
        let elsewhere = self.0.others.iter().filter(|it| it.mode != Mode::Local && it.is_in_other_site);
        let best = elsewhere.max_by_key(|replica| replica.flushed_end);
        if best.is_none() && !self.0.wants_standby {
            return (0, None);
        }
        let progress = best.map(|replica| self.0.progress(replica, offsets.log_end().0));
        let kept_end = progress.and_then(|it| it.flushed_end).unwrap_or(0).max(offsets.log_start().0);
        ((end - kept_end).max(0), progress.and_then(|it| it.lacking_since))
    }

    /// Whether the high watermark waits for this follower.
    pub fn waits_for(&self, broker: BrokerId) -> bool {
        self.other(broker).is_some_and(Replica::counts)
    }

    pub fn is_adding(&self, broker: BrokerId) -> bool {
        self.other(broker).is_some_and(|replica| replica.is_adding)
    }

    /// Whether the broker's replica has asked for a session. The leader forgets a replica that is removed, or that may
    /// have been removed and added again.
    pub fn knows(&self, broker: BrokerId) -> bool {
        self.other(broker).is_some_and(Replica::has_asked)
    }

    fn other(&self, broker: BrokerId) -> Option<&Replica> {
        self.0.others.iter().find(|replica| replica.broker == broker)
    }

    /// Progress of the other replicas; `log_end` is the leader's log end offset.
    #[inline]
    pub fn follower_progress(&self, log_end: i64) -> impl Iterator<Item = FollowerProgress> {
        self.0.others.iter().map(move |replica| self.0.progress(replica, log_end))
    }

    /// The synchronous replicas on other brokers that are live, and should therefore have a stream.
    pub fn live_followers(&self) -> impl Iterator<Item = BrokerId> {
        let live = self.0.others.iter().filter(|it| it.live_as.is_some() && !it.mode.is_asynchronous());
        live.map(|replica| replica.broker)
    }

    pub fn isr(&self) -> impl Iterator<Item = BrokerId> {
        let others = self.0.others.iter().filter(|replica| replica.is_member).map(|replica| replica.broker);
        std::iter::once(self.0.me.broker).chain(others)
    }

    /// Why a replica is not caught up; `None`: it is.
    pub fn lag(&self, broker: BrokerId, offsets: &ReplicaOffsets, now: Monotonic) -> Option<Lag> {
        let replica = self.other(broker)?;
        let Isr { log_ends, lag_limits, deaf_at, ticked, .. } = self.0;
        let lag = replica.why_not_caught_up(&View::of(offsets, log_ends, *lag_limits, *deaf_at, *ticked, now));
        lag.or((!replica.is_caught_up && replica.pace.is_slow).then_some(Lag::Slow))
    }

    /// Flushed end offset of another broker's replica.
    pub fn flushed_end(&self, broker: BrokerId) -> Option<i64> {
        self.other(broker)?.flushed_end
    }

    /// The log start offset that another broker's replica has reported in its session, or 0.
    pub fn log_start(&self, broker: BrokerId) -> i64 {
        self.other(broker).map_or(0, |replica| replica.log_start)
    }

    /// A sample of the append times of records that end in `(flushed_end, up_to]`, without duplicates.
    pub fn appended_between(&self, flushed_end: i64, up_to: i64) -> impl Iterator<Item = Monotonic> {
        self.0.appended.between(flushed_end, up_to)
    }
}
