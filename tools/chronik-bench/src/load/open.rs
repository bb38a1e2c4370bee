//! Open loop: records are sent on a fixed schedule, independent of the broker's answers unless those fall far behind.
//!
//! Invariants: the n-th record is due at start + n / rate, computed from n, so that rounding errors do not add up. A
//!   late record keeps its due time. The schedule ends with the window; late records may still be sent for a bounded
//!   time after it.
//! Why: latency counts from the due time, so a stall is charged to every record that had to wait (no coordinated
//!   omission).

use super::{BacklogLimit, Step, Window};

/// How long after the window closes an overdue record may still be sent. Any records left then count as unsent.
const LATE_NS_MAX: u64 = 1_000_000_000;
/// The records that were never sent are reported in chunks, not one by one, because there may be billions of them. All
/// records of a chunk get the same due time. Each chunk holds this fraction of the unsent records that remain.
const UNSENT_CHUNK_FRACTION: f64 = 1e-4;

#[derive(Clone, Debug)]
pub(crate) struct Open {
    records_per_s: f64,
    start_ns: u64,
    window: Window,
    sent: u64,
    records_left: u64,
    backlog_limit: Option<BacklogLimit>,
}

impl Open {
    /// Creates the schedule for `thread`, which sends its share of the rate. The threads' start times are staggered so
    /// that their records interleave. The schedule ends with the window, or after `records` measured records.
    pub(crate) fn new(records_per_s: f64, thread: u32, threads: u32, window: Window, records: u64) -> Self {
        let start_ns = window.start_ns + (f64::from(thread) * 1e9 / records_per_s) as u64;
        Self {
            records_per_s: records_per_s / f64::from(threads),
            start_ns,
            window,
            sent: 0,
            records_left: records,
            backlog_limit: None,
        }
    }

    pub(super) fn within(self, limit: BacklogLimit) -> Self {
        Self { backlog_limit: Some(limit), ..self }
    }

    /// Whether the next record must wait for an answer to one of the `outstanding` records. It keeps its due time.
    pub(super) fn has_full_backlog(&self, now_ns: u64, outstanding: u64) -> bool {
        let elapsed_s = now_ns.saturating_sub(self.start_ns).max(1) as f64 / 1e9;
        let answered_per_s = self.sent.saturating_sub(outstanding) as f64 / elapsed_s;
        let is_exceeded =
            |limit: BacklogLimit| outstanding as f64 > limit.records_max(self.records_per_s, answered_per_s);
        self.backlog_limit.is_some_and(is_exceeded) && !self.is_over(now_ns)
    }

    fn due_ns(&self) -> u64 {
        self.start_ns + (self.sent as f64 * 1e9 / self.records_per_s) as u64
    }

    pub(crate) fn is_over(&self, now_ns: u64) -> bool {
        let until_ns = self.window.until_ns;
        let all_sent = self.due_ns() >= until_ns && now_ns >= until_ns;
        self.records_left == 0 || all_sent || now_ns >= until_ns.saturating_add(LATE_NS_MAX)
    }

    /// See [`super::Load::step`]. All records of one request are due when its first record is.
    pub(crate) fn step(&mut self, now_ns: u64, records: u64) -> Step {
        let due_ns = self.due_ns();
        if self.is_over(now_ns) {
            return Step::Done;
        }
        if due_ns > now_ns || due_ns >= self.window.until_ns {
            return Step::AwaitTime(due_ns.min(self.window.until_ns));
        }
        if due_ns >= self.window.from_ns {
            self.records_left = self.records_left.saturating_sub(records);
        }
        self.sent += records;
        Step::Send { due_ns }
    }

    /// Returns the records that were due in the measured window but never sent, as (due time, count) pairs. Call this
    /// when the window is over.
    pub(crate) fn unsent(mut self) -> impl Iterator<Item = (u64, u64)> {
        let window = self.window;
        std::iter::from_fn(move || {
            let due_ns = self.due_ns();
            if due_ns >= window.until_ns || window.until_ns == u64::MAX {
                return None;
            }
            let edge_ns = if due_ns < window.from_ns { window.from_ns } else { window.until_ns };
            let records_to_edge = (edge_ns - due_ns) as f64 / 1e9 * self.records_per_s;
            let count = (records_to_edge * UNSENT_CHUNK_FRACTION).max(1.0) as u64;
            self.sent += count;
            Some((due_ns, count))
        })
        .filter(move |(due_ns, _)| window.contains(*due_ns))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;
    const WINDOW: Window = Window { start_ns: 0, from_ns: SECOND, until_ns: 3 * SECOND };

    #[test]
    fn billions_of_unsent_records_are_counted_in_few_steps() {
        let unsent = Open::new(5e8, 0, 1, WINDOW, u64::MAX).unsent().take(200_000);
        assert_eq!(unsent.map(|(_, count)| count).sum::<u64>(), 1_000_000_000);
    }

    #[test]
    fn the_schedule_does_not_drift() {
        let window = Window { start_ns: 0, from_ns: 0, until_ns: u64::MAX };
        let mut open = Open::new(30_000.0, 0, 1, window, u64::MAX);
        for n in 0..3_000_000_u64 {
            let Step::Send { due_ns } = open.step(1 << 60, 1) else { panic!("not sent") };
            assert!(due_ns.abs_diff((u128::from(n) * u128::from(SECOND) / 30_000) as u64) <= 1);
        }
    }

    #[test]
    fn a_stall_is_charged_to_every_record_that_waited() {
        let mut open = Open::new(10.0, 0, 1, WINDOW, u64::MAX);
        assert_eq!(open.step(0, 1), Step::Send { due_ns: 0 });
        assert_eq!(open.step(1, 1), Step::AwaitTime(SECOND / 10));
        // The sender was delayed until 0.35 s: three records are sent at once, each with its original due time.
        let late = 350_000_000;
        let due: Vec<Step> = (0..4).map(|_| open.step(late, 1)).collect();
        let send = |tenths: u64| Step::Send { due_ns: tenths * SECOND / 10 };
        assert_eq!(due, [send(1), send(2), send(3), Step::AwaitTime(4 * SECOND / 10)]);
    }

    #[test]
    fn due_records_that_were_not_sent_are_listed() {
        let mut open = Open::new(10.0, 0, 1, WINDOW, u64::MAX);
        for _ in 0..25 {
            std::assert_matches!(open.step(2 * SECOND + SECOND / 2, 1), Step::Send { .. });
        }
        assert_eq!(open.step(3 * SECOND + LATE_NS_MAX, 1), Step::Done);
        let unsent: Vec<u64> = open.unsent().map(|(due_ns, _)| due_ns).collect();
        assert_eq!(unsent, [2_500_000_000, 2_600_000_000, 2_700_000_000, 2_800_000_000, 2_900_000_000]);
    }

    #[test]
    fn the_schedule_lasts_as_long_as_its_window() {
        let mut open = Open::new(10.0, 0, 1, WINDOW, u64::MAX);
        while matches!(open.step(3 * SECOND - 1, 1), Step::Send { .. }) {}
        assert_eq!(open.sent, 30);
        assert_eq!(open.step(3 * SECOND - 1, 1), Step::AwaitTime(3 * SECOND));
        assert_eq!(open.step(3 * SECOND, 1), Step::Done);
    }

    #[test]
    fn slightly_late_records_are_still_sent_at_the_end() {
        let mut open = Open::new(10.0, 0, 1, WINDOW, u64::MAX);
        while matches!(open.step(3 * SECOND + LATE_NS_MAX - 1, 1), Step::Send { .. }) {}
        assert_eq!((open.sent, open.unsent().count()), (30, 0));
    }

    #[test]
    fn batches_keep_the_rate_and_threads_interleave() {
        let mut open = Open::new(10.0, 1, 2, WINDOW, u64::MAX);
        assert_eq!(open.step(SECOND / 10, 5), Step::Send { due_ns: SECOND / 10 });
        assert_eq!(open.step(SECOND / 10, 5), Step::AwaitTime(SECOND / 10 + SECOND));
    }

    #[test]
    fn a_record_count_excludes_the_warm_up() {
        let mut open = Open::new(10.0, 0, 1, Window { until_ns: u64::MAX, ..WINDOW }, 2);
        let sent = (0..100).take_while(|_| open.step(100 * SECOND, 1) != Step::Done).count();
        assert_eq!(sent, 12);
        assert_eq!(open.unsent().count(), 0);
    }
}
