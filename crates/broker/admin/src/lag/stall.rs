//! Decides whether a consumer group is stalled in a partition: it has had enough time to get past a waiting record, and
//! has not. Pure.
//!
//! A partition is stalled once a consumer has been present for the group's timeout without making progress. A consumer
//! is present while it holds the partition as a member, and between two commits in the topic that are close together.
//!
//! *Invariants*: the time after a consumer has shut down cleanly does not count, so a pause never causes a stall.
//! *Why* a stall outlasts its member: a consumer that hangs leaves its group after `max.poll.interval.ms`, and one that
//! crashes is away most of the time. Their groups would seem idle before any alert has fired.

/// Once members have left a partition this often without progress, the time in which it had no member counts toward the
/// stall too. So a consumer that keeps crashing, and is never present for long, still causes a stall. A single
/// departure may be a normal shutdown.
const STALLED_AFTER_DEPARTURES: u8 = 3;
/// After this long without a consumer, the group is idle.
const IDLE_AFTER_MS: i64 = 3_600_000;

/// A group's `stall.stall_timeout.ms`, and the times that follow from it.
#[derive(Clone, Copy, Default)]
pub(super) struct StallTimeout(pub(super) i64);

impl StallTimeout {
    /// A member that leaves after this long without a commit counts as failed, because a consumer that shuts down
    /// cleanly commits first.
    fn failed_member_silence_ms(self) -> i64 {
        self.0 / 5
    }

    /// When a broker begins to coordinate a group, it estimates how long a running consumer has already been stuck.
    /// This caps the estimate below the timeout: the cluster may have been down, so the consumer gets the rest of the
    /// timeout to make progress.
    fn estimated_stall_ms_max(self) -> i64 {
        self.0 - self.0 / 10
    }

    fn group_idle_after_ms(self) -> i64 {
        IDLE_AFTER_MS.max(2 * self.0)
    }
}

/// What one periodic measurement of lag has observed about the consumer of a partition.
#[derive(Clone, Copy, Default)]
pub(super) struct ConsumerActivity {
    pub(super) now_ms: i64,
    pub(super) stall_timeout: StallTimeout,
    pub(super) has_assigned_member: bool,
    /// The time of the group's last commit in any partition of this topic. Commits in other topics do not count,
    /// because the group may have stopped reading this one.
    pub(super) last_topic_commit_ms: Option<i64>,
    /// When the last member left the group.
    pub(super) group_empty_since_ms: Option<i64>,
}

/// The time for which a group has had a consumer for a partition without making progress in it.
#[derive(Clone, Copy)]
pub(super) struct StallClock {
    /// When a consumer was first seen with a record waiting for it.
    first_seen_ms: i64,
    /// When a consumer was last seen.
    last_seen_ms: i64,
    /// For how much of the time from `first_seen_ms` to `last_seen_ms` a consumer was present.
    consumer_present_ms: i64,
    /// How many times a member has left the partition without making progress.
    departures: u8,
    /// Whether the partition was assigned to a member at the previous measurement.
    had_member: bool,
    /// Whether the last member left long after the group's last commit, which suggests that it failed.
    left_without_commit: bool,
}

impl StallClock {
    fn present_between(first_seen_ms: i64, last_seen_ms: i64) -> StallClock {
        let consumer_present_ms = (last_seen_ms - first_seen_ms).max(0);
        StallClock {
            first_seen_ms,
            last_seen_ms,
            consumer_present_ms,
            departures: 0,
            had_member: false,
            left_without_commit: false,
        }
    }

    pub(super) fn new(now_ms: i64) -> StallClock {
        StallClock::present_between(now_ms, now_ms)
    }

    /// Estimates the time without progress from before this broker began to watch the group. It assumes that a record
    /// has waited ever since the committed offset moved at `offset_changed_ms`. [`StallClock::excluding_time_before`]
    /// corrects that once the record's arrival is known.
    pub(super) fn estimate_since(offset_changed_ms: i64, activity: ConsumerActivity) -> Option<StallClock> {
        let last_topic_commit_ms = activity.last_topic_commit_ms?;
        if let Some(left_ms) = activity.group_empty_since_ms.filter(|left_ms| *left_ms >= last_topic_commit_ms) {
            // There is no estimate if the last member left much later than the offset last changed. The group may have
            // been idle, and that member may have joined it only briefly.
            let has_stayed = left_ms - offset_changed_ms <= activity.stall_timeout.group_idle_after_ms();
            return has_stayed
                .then(|| StallClock::present_between(offset_changed_ms, left_ms).after_member_left(activity));
        }
        let seen_ms = if activity.has_assigned_member { activity.now_ms } else { last_topic_commit_ms };
        let all = StallClock::present_between(offset_changed_ms, seen_ms);
        (seen_ms > offset_changed_ms).then_some(StallClock {
            consumer_present_ms: all.consumer_present_ms.min(activity.stall_timeout.estimated_stall_ms_max()),
            ..all
        })
    }

    /// Shortens the clock so that it begins no earlier than `arrival_ms`, when the oldest unconsumed record was
    /// appended. A consumer cannot be stalled before it has a record to read. Returns `None` if no consumer has been
    /// seen since then.
    pub(super) fn excluding_time_before(self, arrival_ms: i64) -> Option<StallClock> {
        let first_seen_ms = self.first_seen_ms.max(arrival_ms);
        let consumer_present_ms = self.consumer_present_ms.min(self.last_seen_ms - first_seen_ms);
        (consumer_present_ms >= 0).then_some(StallClock { first_seen_ms, consumer_present_ms, ..self })
    }

    /// Advances the clock for a measurement at which a consumer is present: the partition is assigned to a member, or
    /// the group has just committed in the topic.
    pub(super) fn advance_with_consumer(self, activity: ConsumerActivity) -> StallClock {
        let gap_ms = (activity.now_ms - self.last_seen_ms).max(0);
        let has_stayed =
            if activity.has_assigned_member { self.had_member } else { gap_ms <= activity.stall_timeout.0 };
        // The time since a consumer was last seen also counts if the partition is stalled already. Otherwise a new
        // member would end the stall that a failed member has caused, without making any progress.
        let counts = has_stayed || self.stalled_since_ms(activity).is_some();
        let consumer_present_ms = self.consumer_present_ms + if counts { gap_ms } else { 0 };
        let departures = self.departures.saturating_add(u8::from(self.had_member && !activity.has_assigned_member));
        let had_member = activity.has_assigned_member;
        StallClock {
            last_seen_ms: activity.now_ms,
            consumer_present_ms,
            departures,
            had_member,
            left_without_commit: false,
            ..self
        }
    }

    /// Advances the clock for a measurement at which the partition has no consumer or no leader. Returns `None` if that
    /// has lasted so long that the group counts as idle.
    pub(super) fn advance_without_consumer(self, activity: ConsumerActivity) -> Option<StallClock> {
        let clock =
            if self.had_member && !activity.has_assigned_member { self.after_member_left(activity) } else { self };
        (activity.now_ms - self.last_seen_ms <= activity.stall_timeout.group_idle_after_ms())
            .then_some(StallClock { had_member: false, ..clock })
    }

    fn after_member_left(self, activity: ConsumerActivity) -> StallClock {
        let left_without_commit = activity
            .last_topic_commit_ms
            .is_some_and(|ms| self.last_seen_ms - ms >= activity.stall_timeout.failed_member_silence_ms());
        StallClock { departures: self.departures.saturating_add(1), left_without_commit, ..self }
    }

    /// Since when the partition has been stalled; `None` if it is not.
    pub(super) fn stalled_since_ms(self, activity: ConsumerActivity) -> Option<i64> {
        let keeps_leaving = self.departures >= STALLED_AFTER_DEPARTURES;
        let waited_ms = if keeps_leaving { self.last_seen_ms - self.first_seen_ms } else { self.consumer_present_ms };
        let has_failed =
            self.left_without_commit && self.consumer_present_ms >= activity.stall_timeout.failed_member_silence_ms();
        let abandoned_ms = if has_failed { activity.now_ms - self.last_seen_ms } else { 0 };
        (waited_ms + abandoned_ms >= activity.stall_timeout.0).then_some(self.first_seen_ms)
    }
}
