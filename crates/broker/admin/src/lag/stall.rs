//! Decides whether a group has had enough chances to get past a record that waits. Pure.
//!
//! A partition is stalled once a consumer has been present for the group's timeout without making progress. A consumer
//! is present while it holds the partition as a member, and between two commits in the topic that are close together.
//!
//! *Invariants*: the time after a consumer has stopped in order does not count, so a pause never causes a stall.
//! *Why* a stall outlasts its member: a consumer that hangs leaves its group after `max.poll.interval.ms`, and one that
//! crashes is away most of the time. Their groups would seem idle before any alert has fired.

/// A member that crashes holds a partition too briefly, so its departures count instead. The first may be a normal stop.
const STALLED_AFTER_DEPARTURES: u8 = 3;
/// After this long without a consumer, the group is idle.
const IDLE_AFTER_MS: i64 = 3_600_000;

/// A group's `stall.timeout.ms`, and the times that follow from it.
#[derive(Clone, Copy, Default)]
pub(super) struct Timeout(pub(super) i64);

impl Timeout {
    /// A consumer that stops in order commits first. A member that leaves after this long without a commit has failed.
    fn silence_ms(self) -> i64 {
        self.0 / 5
    }

    /// The most that a new coordinator assumes of a consumer that is still there. The cluster may have been down, so
    /// the consumer gets the rest of the timeout to move on.
    fn assumed_ms(self) -> i64 {
        self.0 - self.0 / 10
    }

    fn idle_ms(self) -> i64 {
        IDLE_AFTER_MS.max(2 * self.0)
    }
}

/// What one round shows of a partition's consumer.
#[derive(Clone, Copy, Default)]
pub(super) struct Signs {
    pub(super) now_ms: i64,
    pub(super) timeout: Timeout,
    pub(super) has_member: bool,
    /// The group's last commit in any partition of the topic. Its other topics may be ones that it no longer reads.
    pub(super) commit_ms: Option<i64>,
    /// When the last member left the group.
    pub(super) empty_since_ms: Option<i64>,
}

/// The chances since the group last made progress.
#[derive(Clone, Copy)]
pub(super) struct Chances {
    first_ms: i64,
    last_ms: i64,
    /// For how much of the time in between a consumer was present.
    present_ms: i64,
    departures: u8,
    /// Whether a member had a chance in the last round.
    is_held: bool,
    /// Whether the last chance ended when a member left without a commit.
    has_left_silently: bool,
}

impl Chances {
    fn between(first_ms: i64, last_ms: i64) -> Chances {
        let present_ms = (last_ms - first_ms).max(0);
        Chances { first_ms, last_ms, present_ms, departures: 0, is_held: false, has_left_silently: false }
    }

    pub(super) fn new(now_ms: i64) -> Chances {
        Chances::between(now_ms, now_ms)
    }

    /// The chances before this broker began to watch, if a record has waited ever since the offset moved.
    /// [`Chances::not_before`] corrects them once that record is dated.
    pub(super) fn assumed(moved_ms: i64, signs: Signs) -> Option<Chances> {
        let commit_ms = signs.commit_ms?;
        if let Some(left_ms) = signs.empty_since_ms.filter(|left_ms| *left_ms >= commit_ms) {
            // A much later member may only have passed through an idle group.
            let has_stayed = left_ms - moved_ms <= signs.timeout.idle_ms();
            return has_stayed.then(|| Chances::between(moved_ms, left_ms).departed(signs));
        }
        let seen_ms = if signs.has_member { signs.now_ms } else { commit_ms };
        let all = Chances::between(moved_ms, seen_ms);
        (seen_ms > moved_ms).then_some(Chances { present_ms: all.present_ms.min(signs.timeout.assumed_ms()), ..all })
    }

    pub(super) fn not_before(self, arrival_ms: i64) -> Option<Chances> {
        let first_ms = self.first_ms.max(arrival_ms);
        let present_ms = self.present_ms.min(self.last_ms - first_ms);
        (present_ms >= 0).then_some(Chances { first_ms, present_ms, ..self })
    }

    /// A member holds the partition, or the group has just committed in the topic.
    pub(super) fn present(self, signs: Signs) -> Chances {
        let gap_ms = (signs.now_ms - self.last_ms).max(0);
        let has_stayed = if signs.has_member { self.is_held } else { gap_ms <= signs.timeout.0 };
        // A new member must not end a stall that its predecessor has caused by failing.
        let counts = has_stayed || self.stalled_since_ms(signs).is_some();
        let present_ms = self.present_ms + if counts { gap_ms } else { 0 };
        let departures = self.departures.saturating_add(u8::from(self.is_held && !signs.has_member));
        let is_held = signs.has_member;
        Chances { last_ms: signs.now_ms, present_ms, departures, is_held, has_left_silently: false, ..self }
    }

    /// The partition lacks a consumer or a leader. `None`: it has for too long.
    pub(super) fn interrupted(self, signs: Signs) -> Option<Chances> {
        let chances = if self.is_held && !signs.has_member { self.departed(signs) } else { self };
        (signs.now_ms - self.last_ms <= signs.timeout.idle_ms()).then_some(Chances { is_held: false, ..chances })
    }

    fn departed(self, signs: Signs) -> Chances {
        let has_left_silently = signs.commit_ms.is_some_and(|ms| self.last_ms - ms >= signs.timeout.silence_ms());
        Chances { departures: self.departures.saturating_add(1), has_left_silently, ..self }
    }

    pub(super) fn stalled_since_ms(self, signs: Signs) -> Option<i64> {
        let keeps_leaving = self.departures >= STALLED_AFTER_DEPARTURES;
        let waited_ms = if keeps_leaving { self.last_ms - self.first_ms } else { self.present_ms };
        let has_failed = self.has_left_silently && self.present_ms >= signs.timeout.silence_ms();
        let abandoned_ms = if has_failed { signs.now_ms - self.last_ms } else { 0 };
        (waited_ms + abandoned_ms >= signs.timeout.0).then_some(self.first_ms)
    }
}
