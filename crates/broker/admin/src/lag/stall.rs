//! Decides whether a consumer group is stalled in a partition: it has had enough time to get past a waiting record, and
//! has not. Pure.
//!
//! A partition is stalled once a consumer has been present for the group's timeout without making progress. A consumer
//! is present while it holds the partition as a member, and between two commits in the topic that are close together.
//!
//! *Invariants*: the time after a consumer has shut down cleanly does not count, so a pause never causes a stall.
//! *Why* a stall outlasts its member: a consumer that hangs leaves its group after `max.poll.interval.ms`, and one that
//! crashes is away most of the time. Their groups would seem idle before any alert has fired.

/// After this many members have left a partition without progress, the time between them counts toward the stall too. A
/// member that keeps crashing is never present for long, but a single departure may be a normal shutdown.
const STALLED_AFTER_DEPARTURES: u8 = 3;
/// After this long without a consumer, the group is idle.
const IDLE_AFTER_MS: i64 = 3_600_000;

/// A group's `stall.timeout.ms`, and the times that follow from it.
#[derive(Clone, Copy, Default)]
pub(super) struct StallTimeout(pub(super) i64);

impl StallTimeout {
    /// A member that leaves after this long without a commit counts as failed, because a consumer that shuts down
    /// cleanly commits first.
    fn silence_ms(self) -> i64 {
        self.0 / 5
    }

    /// The most time without progress that a new coordinator assumes for a consumer that is still there. The cluster
    /// may have been down, so the consumer gets the rest of the timeout to move on.
    fn assumed_ms(self) -> i64 {
        self.0 - self.0 / 10
    }

    fn idle_ms(self) -> i64 {
        IDLE_AFTER_MS.max(2 * self.0)
    }
}

/// What one round of measuring has observed about the consumer of a partition.
#[derive(Clone, Copy, Default)]
pub(super) struct ConsumerActivity {
    pub(super) now_ms: i64,
    pub(super) timeout: StallTimeout,
    pub(super) has_member: bool,
    /// The time of the group's last commit in any partition of this topic. Commits in other topics do not count,
    /// because the group may have stopped reading this one.
    pub(super) commit_ms: Option<i64>,
    /// When the last member left the group.
    pub(super) empty_since_ms: Option<i64>,
}

/// The time for which a group has had a consumer for a partition without making progress in it.
#[derive(Clone, Copy)]
pub(super) struct StallClock {
    /// When a consumer was first seen with a record waiting for it.
    first_ms: i64,
    /// When a consumer was last seen.
    last_ms: i64,
    /// For how much of the time from `first_ms` to `last_ms` a consumer was present.
    present_ms: i64,
    /// How many times a member has left the partition without making progress.
    departures: u8,
    /// Whether a member held the partition in the last round.
    is_held: bool,
    /// Whether the last member left long after the group's last commit, which suggests that it failed.
    has_left_silently: bool,
}

impl StallClock {
    fn between(first_ms: i64, last_ms: i64) -> StallClock {
        let present_ms = (last_ms - first_ms).max(0);
        StallClock { first_ms, last_ms, present_ms, departures: 0, is_held: false, has_left_silently: false }
    }

    pub(super) fn new(now_ms: i64) -> StallClock {
        StallClock::between(now_ms, now_ms)
    }

    /// Estimates the time without progress from before this broker began to watch the group. It assumes that a record
    /// has waited ever since the committed offset moved at `moved_ms`. [`StallClock::not_before`] corrects that once
    /// the record's arrival is known.
    pub(super) fn assumed(moved_ms: i64, activity: ConsumerActivity) -> Option<StallClock> {
        let commit_ms = activity.commit_ms?;
        if let Some(left_ms) = activity.empty_since_ms.filter(|left_ms| *left_ms >= commit_ms) {
            // If the last member left much later than the offset moved, it may only have joined an idle group briefly.
            let has_stayed = left_ms - moved_ms <= activity.timeout.idle_ms();
            return has_stayed.then(|| StallClock::between(moved_ms, left_ms).after_departure(activity));
        }
        let seen_ms = if activity.has_member { activity.now_ms } else { commit_ms };
        let all = StallClock::between(moved_ms, seen_ms);
        (seen_ms > moved_ms)
            .then_some(StallClock { present_ms: all.present_ms.min(activity.timeout.assumed_ms()), ..all })
    }

    /// Leaves out the time before the waiting record arrived. Returns `None` if no consumer was present since.
    pub(super) fn not_before(self, arrival_ms: i64) -> Option<StallClock> {
        let first_ms = self.first_ms.max(arrival_ms);
        let present_ms = self.present_ms.min(self.last_ms - first_ms);
        (present_ms >= 0).then_some(StallClock { first_ms, present_ms, ..self })
    }

    /// Accounts for a round in which a consumer is present: a member holds the partition, or the group has just
    /// committed in the topic.
    pub(super) fn with_consumer(self, activity: ConsumerActivity) -> StallClock {
        let gap_ms = (activity.now_ms - self.last_ms).max(0);
        let has_stayed = if activity.has_member { self.is_held } else { gap_ms <= activity.timeout.0 };
        // A new member must not end a stall that its predecessor has caused by failing.
        let counts = has_stayed || self.stalled_since_ms(activity).is_some();
        let present_ms = self.present_ms + if counts { gap_ms } else { 0 };
        let departures = self.departures.saturating_add(u8::from(self.is_held && !activity.has_member));
        let is_held = activity.has_member;
        StallClock { last_ms: activity.now_ms, present_ms, departures, is_held, has_left_silently: false, ..self }
    }

    /// Accounts for a round in which the partition has no consumer or no leader. Returns `None` if that has lasted so
    /// long that the group counts as idle.
    pub(super) fn without_consumer(self, activity: ConsumerActivity) -> Option<StallClock> {
        let clock = if self.is_held && !activity.has_member { self.after_departure(activity) } else { self };
        (activity.now_ms - self.last_ms <= activity.timeout.idle_ms()).then_some(StallClock { is_held: false, ..clock })
    }

    fn after_departure(self, activity: ConsumerActivity) -> StallClock {
        let has_left_silently = activity.commit_ms.is_some_and(|ms| self.last_ms - ms >= activity.timeout.silence_ms());
        StallClock { departures: self.departures.saturating_add(1), has_left_silently, ..self }
    }

    /// Since when the partition has been stalled; `None` if it is not.
    pub(super) fn stalled_since_ms(self, activity: ConsumerActivity) -> Option<i64> {
        let keeps_leaving = self.departures >= STALLED_AFTER_DEPARTURES;
        let waited_ms = if keeps_leaving { self.last_ms - self.first_ms } else { self.present_ms };
        let has_failed = self.has_left_silently && self.present_ms >= activity.timeout.silence_ms();
        let abandoned_ms = if has_failed { activity.now_ms - self.last_ms } else { 0 };
        (waited_ms + abandoned_ms >= activity.timeout.0).then_some(self.first_ms)
    }
}
