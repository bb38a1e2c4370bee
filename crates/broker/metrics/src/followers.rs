//! Gauges for each follower of one partition, with the label `follower_id`.
//!
//! *Which core*: the partition's shard writes, the admin thread reads.
//! *Why* slots and not a map: slots need no lock, and a partition has few followers.

use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use model::Monotonic;
use runtime::Rt;

use super::instrument::{Instrument, Reading, Type};

/// Maximum number of followers per partition that have metrics. This is enough for three replicas in each of two sites.
pub(super) const FOLLOWERS_MAX: usize = 5;

const NOBODY: i64 = -1;
/// Stored instead of a timestamp for a follower that is fully caught up.
const NEVER: i64 = i64::MAX;

#[derive(Debug)]
struct Slots([(AtomicI64, AtomicI64); FOLLOWERS_MAX]);

impl Default for Slots {
    fn default() -> Slots {
        Slots(std::array::from_fn(|_| (AtomicI64::new(NOBODY), AtomicI64::new(0))))
    }
}

impl Slots {
    fn set(&self, slot: usize, follower: i32, value: i64) {
        if let Some((owner, place)) = self.0.get(slot) {
            place.store(value, Relaxed);
            owner.store(follower.into(), Relaxed);
        }
    }

    fn clear_from(&self, slot: usize) {
        self.0.iter().skip(slot).for_each(|(owner, _)| owner.store(NOBODY, Relaxed));
    }

    fn followers_and_values(&self) -> impl Iterator<Item = (i64, i64)> {
        let slots = self.0.iter().map(|(owner, value)| (owner.load(Relaxed), value.load(Relaxed)));
        slots.filter(|(owner, _)| *owner != NOBODY)
    }

    fn read(&self, to_reported: impl Fn(i64) -> i64) -> Reading {
        let values = self.followers_and_values();
        Reading::Labelled(
            values.map(|(owner, value)| (format!("follower_id=\"{owner}\""), to_reported(value))).collect(),
        )
    }
}

/// A number for each follower.
#[derive(Debug, Default)]
pub struct ByFollower(Slots);

impl ByFollower {
    /// Sets a follower's value. Only the partition's shard may call it.
    pub fn set(&self, slot: usize, follower: i32, value: i64) {
        self.0.set(slot, follower, value);
    }

    pub fn values_by_follower_id(&self) -> impl Iterator<Item = (i32, i64)> {
        self.0.followers_and_values().map(|(follower, value)| (follower as i32, value))
    }

    /// Clears the slots from `slot` on. Called when the partition has fewer followers than before.
    pub(crate) fn clear_from(&self, slot: usize) {
        self.0.clear_from(slot);
    }
}

impl Instrument for ByFollower {
    const TYPE: Type = Type::Gauge;
    fn read(&self) -> Reading {
        self.0.read(|value| value)
    }
}

/// A timestamp for each follower, reported as the elapsed time in ms, or as 0 if it is not set.
#[derive(Debug, Default)]
pub struct MsSinceByFollower(Slots);

impl MsSinceByFollower {
    /// Sets a follower's time. Only the partition's shard may call it.
    pub fn set(&self, slot: usize, follower: i32, since: Option<Monotonic>) {
        self.0.set(slot, follower, since.map_or(NEVER, |since| i64::try_from(since.0).unwrap_or(NEVER)));
    }

    /// Clears the slots from `slot` on. Called when the partition has fewer followers than before.
    pub(crate) fn clear_from(&self, slot: usize) {
        self.0.clear_from(slot);
    }
}

impl Instrument for MsSinceByFollower {
    const TYPE: Type = Type::Gauge;
    fn read(&self) -> Reading {
        let now_ns = i64::try_from(Rt::Ring.now().0).unwrap_or(NEVER);
        self.0.read(|since_ns| now_ns.saturating_sub(since_ns).max(0) / 1_000_000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labelled(reading: Reading) -> Vec<(String, i64)> {
        match reading {
            Reading::Labelled(values) => values,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn removed_followers_are_no_longer_shown() {
        let followers = ByFollower::default();
        assert_eq!(labelled(followers.read()), []);
        followers.set(0, 2, 7);
        followers.set(1, 3, 8);
        followers.set(FOLLOWERS_MAX, 9, 9);
        let two = labelled(followers.read());
        assert_eq!(two, [("follower_id=\"2\"".to_owned(), 7), ("follower_id=\"3\"".to_owned(), 8)]);
        followers.clear_from(1);
        assert_eq!(labelled(followers.read()).len(), 1);
    }

    #[test]
    fn a_time_is_shown_as_milliseconds_since_then() {
        let followers = MsSinceByFollower::default();
        followers.set(0, 2, None);
        followers.set(1, 3, Some(Monotonic(0)));
        let shown = labelled(followers.read());
        let now_ms = i64::try_from(Rt::Ring.now().0 / 1_000_000).expect("a short while");
        assert_eq!(shown[0].1, 0);
        assert!((0..=now_ms).contains(&shown[1].1));
    }
}
