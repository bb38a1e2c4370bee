//! Tracks when the leader appended the records that some follower still lacks, to show operators the followers' time
//! lag. Each entry is a pair of an append time and a log end offset.
//!
//! *Which core*: the leader's shard.
//! *Invariants*: times and offsets both rise along the list; the oldest append that a follower lacks keeps its entry,
//! however many appends follow; there are at most `ENTRIES_MAX` entries.
//! *Not here*: which replicas are in sync. *Why* not `log_end_history`, which decides whether a replica is in
//! sync: its entries are a seventh of the lag limit apart, which is too coarse for operators.

use std::collections::VecDeque;
use std::time::Duration;

use model::Monotonic;

/// With this many entries over a minute, the gap between two entries is about a third of their age.
const ENTRIES_MAX: usize = 32;
/// An append within this time after the newest entry gets no separate entry.
const SPACING: Duration = Duration::from_millis(1);

/// The entries, oldest first. Allocates nothing before the first append.
#[derive(Clone, Debug, Default)]
pub(crate) struct AppendTimes(VecDeque<(Monotonic, i64)>);

impl AppendTimes {
    /// The log has grown to `end_offset`; all followers have flushed up to `flushed_by_all`.
    pub(crate) fn note(&mut self, now: Monotonic, end_offset: i64, flushed_by_all: Option<i64>) {
        if self.0.back().is_some_and(|(newest, _)| now.since(*newest) < SPACING) {
            return;
        }
        while self.0.front().is_some_and(|(_, end)| Some(*end) <= flushed_by_all) {
            self.0.pop_front();
        }
        if self.0.len() == ENTRIES_MAX {
            self.drop_one(now);
        }
        self.0.push_back((now, end_offset));
    }

    /// Drops one entry, never the oldest or newest. Picks the one whose neighbours are closest in time, relative to the
    /// newer neighbour's age, so that old entries become sparser.
    fn drop_one(&mut self, now: Monotonic) {
        let time = |index: usize| self.0[index].0;
        let relative_gap = |index: usize| {
            let gap = time(index + 1).since(time(index - 1));
            gap.as_secs_f64() / (now.since(time(index + 1)) + SPACING).as_secs_f64()
        };
        let least = (1..self.0.len() - 1).min_by(|one, other| relative_gap(*one).total_cmp(&relative_gap(*other)));
        least.map(|index| self.0.remove(index));
    }

    /// The times of appends whose records end in `(flushed_end, up_to]`.
    pub(crate) fn between(&self, flushed_end: i64, up_to: i64) -> impl Iterator<Item = Monotonic> {
        let ended = move |(_, end): &&(Monotonic, i64)| *end > flushed_end && *end <= up_to;
        self.0.iter().filter(ended).map(|(time, _)| *time)
    }

    /// Time of the oldest append that a follower lacks. The follower has flushed up to `flushed_end`, not the whole
    /// log. The time is accurate to about 1 ms, or to a third of the lag if the follower is far behind.
    pub(crate) fn lacking_since(&self, flushed_end: i64) -> Option<Monotonic> {
        // An append that has no entry came soon after the newest entry.
        self.0.iter().find(|(_, end)| *end > flushed_end).or(self.0.back()).map(|(time, _)| *time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    fn at(ms: u64) -> Monotonic {
        Monotonic(ms * MS)
    }

    #[test]
    fn a_follower_lags_since_the_first_append_that_it_has_not_flushed() {
        let mut times = AppendTimes::default();
        assert_eq!(times.lacking_since(0), None);
        for ms in 1..=4 {
            times.note(at(ms), ms as i64 * 10, Some(0));
        }
        assert_eq!(times.lacking_since(0), Some(at(1)));
        assert_eq!(times.lacking_since(10), Some(at(2)));
        assert_eq!(times.lacking_since(19), Some(at(2)));
        assert_eq!(times.lacking_since(40), Some(at(4)), "what came within a spacing of the newest");
        assert_eq!(times.between(10, 30).collect::<Vec<_>>(), [at(2), at(3)]);
    }

    #[test]
    fn appends_close_together_share_an_entry() {
        let mut times = AppendTimes::default();
        times.note(Monotonic(5 * MS), 10, None);
        times.note(Monotonic(5 * MS + 1), 20, None);
        assert_eq!(times.between(0, 20).count(), 1);
    }

    #[test]
    fn entries_are_bounded_and_keep_the_oldest_append_that_a_follower_lacks() {
        let mut times = AppendTimes::default();
        for ms in 1..=10_000 {
            times.note(at(ms), ms as i64, Some(5));
            assert!(times.0.len() <= ENTRIES_MAX);
        }
        assert_eq!(times.lacking_since(5), Some(at(6)));
        let since = times.lacking_since(9_000).expect("it lacks some");
        assert!(since >= at(9_001) && since < at(9_400), "{since:?}");
        times.note(at(10_001), 10_001, Some(10_000));
        assert_eq!(times.0, [(at(10_001), 10_001)], "what all have flushed is forgotten");
    }
}
