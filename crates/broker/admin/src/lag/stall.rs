//! Decides whether a group has had enough chances to commit a record that waits. Pure.
//!
//! *Invariants*: only the time counts in which a member holds the partition, so a pause never causes a stall.
//! *Why* a stall outlasts its member: a consumer that hangs leaves its group after `max.poll.interval.ms`, and one that
//! crashes is away most of the time. Their groups would seem idle before any alert has fired.

/// Kafka Connect commits every minute.
const STALLED_AFTER_MS: i64 = 150_000;
/// A member that crashes holds a partition too briefly, so its departures count instead. The first may be a normal stop.
const STALLED_AFTER_DEPARTURES: u8 = 3;
/// After this long without a member, the group is idle.
const IDLE_AFTER_MS: i64 = 3_600_000;

/// The chances since the committed offset last moved.
#[derive(Clone, Copy)]
pub(super) struct Chances {
    first_ms: i64,
    last_ms: i64,
    held_ms: i64,
    departures: u8,
    /// Whether the last round was a chance.
    is_held: bool,
}

impl Chances {
    pub(super) fn new(now_ms: i64) -> Chances {
        Chances { first_ms: now_ms, last_ms: now_ms, held_ms: 0, departures: 0, is_held: true }
    }

    pub(super) fn held(self, now_ms: i64) -> Chances {
        let more_ms = if self.is_held { (now_ms - self.last_ms).max(0) } else { 0 };
        Chances { last_ms: now_ms, held_ms: self.held_ms + more_ms, is_held: true, ..self }
    }

    /// The partition lacks a member or a leader. `None`: it has for too long.
    pub(super) fn interrupted(self, has_member: bool, now_ms: i64) -> Option<Chances> {
        let departures = self.departures.saturating_add(u8::from(self.is_held && !has_member));
        (now_ms - self.last_ms <= IDLE_AFTER_MS).then_some(Chances { departures, is_held: false, ..self })
    }

    pub(super) fn stalled_since_ms(self) -> Option<i64> {
        let keeps_leaving = self.departures >= STALLED_AFTER_DEPARTURES;
        let waited_ms = if keeps_leaving { self.last_ms - self.first_ms } else { self.held_ms };
        (waited_ms >= STALLED_AFTER_MS).then_some(self.first_ms)
    }
}
