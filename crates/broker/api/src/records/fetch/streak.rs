//! Notices a consumer that follows the ends of busy logs, so that its connection can leave the next fetch in the socket
//! until there are records for it.
//!
//! Such a consumer wakes its shard twice for each response: with a fetch that must wait, and with the records. Reading
//! the fetch only when the records come saves the first wake-up, and answers it no later.
//!
//! *Invariants*: a request stays unread for at most [`GAP_MAX`] after the last response. That delays only a request
//! that would not have waited, such as a fetch after a seek, and such a request ends the streak.

use std::cell::Cell;
use std::time::Duration;

use mesh::feed::Arrival;
use model::Monotonic;

/// The longest time between two responses of a streak.
pub(crate) const GAP_MAX: Duration = Duration::from_millis(10);
/// The fetches of a streak may wait at least this long, so the gap adds little to their wait.
pub(super) const FETCH_WAIT_MIN: Duration = Duration::from_millis(100);
/// A client that mixes its fetches with other requests, or keeps changing its partitions, has shorter streaks.
const LENGTH_MIN: u8 = 4;
/// A streak of this length outlasts one setback, which halves it.
const LENGTH_MAX: u8 = 2 * LENGTH_MIN;

/// A connection has no streak for this long after it has sent another request in place of its next fetch, which a
/// streak would delay.
const BAN_TIME: Duration = Duration::from_secs(60);

/// Counts a connection's latest fetches that came before their records, and got them soon and without asking a shard.
#[derive(Default)]
pub(crate) struct FetchStreak {
    length: Cell<u8>,
    last_response: Cell<Option<Monotonic>>,
    next_records: Cell<Option<Arrival>>,
    banned_until: Cell<Option<Monotonic>>,
}

impl FetchStreak {
    pub(crate) fn is_on(&self) -> bool {
        self.length.get() >= LENGTH_MIN
    }

    /// A fetch is answered with deliveries. `next_records` resolves when there are enough for another like it.
    pub(super) fn on_delivered_response(&self, has_waited: bool, next_records: Arrival, now: Monotonic) {
        let is_soon = self.last_response.replace(Some(now)).is_some_and(|last| now.since(last) <= GAP_MAX);
        let is_allowed = self.banned_until.get().is_none_or(|until| now >= until);
        // While the streak is on, fetches wait in the socket.
        if is_allowed && is_soon && (has_waited || self.is_on()) {
            self.length.update(|length| (length + 1).min(LENGTH_MAX));
        } else {
            self.on_setback();
        }
        self.next_records.set(Some(next_records));
    }

    /// The records have come late, or before their fetch. In that case waiting for them costs a wake-up.
    pub(crate) fn on_setback(&self) {
        self.length.update(|length| length / 2);
    }

    /// The client has sent a request that is no fetch.
    pub(crate) fn on_other_request(&self, now: Monotonic) {
        if self.last_response.get().is_some_and(|last| now.since(last) <= 2 * GAP_MAX) {
            self.banned_until.set(Some(now.after(BAN_TIME)));
        }
        self.end();
    }

    pub(super) fn end(&self) {
        self.length.set(0);
    }

    /// Waits until shards have delivered records for the next fetch. Returns at once if the streak has ended.
    pub(crate) async fn until_next_records(&self) {
        if let Some(arrival) = self.next_records.take().filter(|_| self.is_on()) {
            arrival.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use mesh::feed::Feed;
    use mesh::message::Subscriber;
    use model::ShardId;

    use super::*;

    /// Whether the streak is on after each response. Each has the time since the last one, and whether its fetch waited.
    fn states(responses: &[(u64, bool)]) -> String {
        let (streak, feed, mut now) = (FetchStreak::default(), Feed::new(Subscriber(ShardId(0), 1)), Monotonic(0));
        let respond = |&(gap_ms, has_waited): &(u64, bool)| {
            now = now.after(Duration::from_millis(gap_ms));
            streak.on_delivered_response(has_waited, feed.until_bytes_arrive(1), now);
            if streak.is_on() { '+' } else { '-' }
        };
        responses.iter().map(respond).collect()
    }

    #[test]
    fn only_fetches_that_wait_briefly_make_a_streak() {
        assert_eq!(states(&[(5, true); 6]), "----++");
        assert_eq!(states(&[(11, true); 6]), "------", "the timer would wake the shard instead");
        assert_eq!(states(&[(1, false); 6]), "------", "these fetches take only one wake-up anyway");
    }

    #[test]
    fn a_connection_that_mixes_its_requests_has_no_streak_for_a_minute() {
        let (streak, feed) = (FetchStreak::default(), Feed::new(Subscriber(ShardId(0), 1)));
        let at = |ms| Monotonic(0).after(Duration::from_millis(ms));
        let is_on_after_responses_from = |ms: u64| {
            (ms..ms + 10).for_each(|ms| streak.on_delivered_response(true, feed.until_bytes_arrive(1), at(ms)));
            streak.is_on()
        };
        streak.on_other_request(at(0));
        assert!(is_on_after_responses_from(0), "the requests before the first fetch do not count");
        streak.on_other_request(at(20));
        assert_eq!([20, 59_000, 61_000].map(is_on_after_responses_from), [false, false, true]);
    }

    #[test]
    fn a_long_streak_outlasts_one_pause_but_not_two() {
        assert_eq!(states(&[&[(5, true); 9][..], &[(50, true); 2]].concat()), "----++++++-");
    }
}
