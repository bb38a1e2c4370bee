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

/// Counts a connection's latest fetches that came before their records, and got them soon and without asking a shard.
#[derive(Default)]
pub(crate) struct FetchStreak {
    length: Cell<u8>,
    last_response: Cell<Option<Monotonic>>,
    next_records: Cell<Option<Arrival>>,
}

impl FetchStreak {
    pub(crate) fn is_on(&self) -> bool {
        self.length.get() >= LENGTH_MIN
    }

    /// A fetch is answered with pushed records. `next_records` resolves when there are enough for another like it.
    pub(super) fn on_pushed_response(&self, has_waited: bool, next_records: Arrival, now: Monotonic) {
        let is_soon = self.last_response.replace(Some(now)).is_some_and(|last| now.since(last) <= GAP_MAX);
        // While the streak is on, fetches wait in the socket.
        if is_soon && (has_waited || self.is_on()) {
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

    pub(crate) fn end(&self) {
        self.length.set(0);
    }

    /// Waits until shards have pushed records for the next fetch. Returns at once if the streak has ended.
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
            streak.on_pushed_response(has_waited, feed.until_bytes_arrive(1), now);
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
    fn a_long_streak_outlasts_one_pause_but_not_two() {
        assert_eq!(states(&[&[(5, true); 9][..], &[(50, true); 2]].concat()), "----++++++-");
    }
}
