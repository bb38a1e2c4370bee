//! Judges a pattern's runs against the two brokers, and prints them. In each pair, Chronik comes first.

use std::collections::BTreeSet;

use kafka_protocol::messages::ApiKey;

use super::disk::FLUSH_MS;
use super::patterns::Pattern;
use super::relay::Traffic;

/// The figures of one run of a pattern against one broker.
pub(super) struct PatternRun {
    pub outcome: RecordCounts,
    pub traffic: Traffic,
    /// The disk's flushes during the run. Both brokers share the disk, so the count includes a few of the idle broker.
    pub flushes: u64,
    /// The time of the whole run, including connecting, joining the group, and closing.
    pub total_ms: u64,
    /// The time from the first record that the pattern has handled to the last.
    pub work_ms: u64,
}

/// The numbers of records that a run has processed. They must be the same with both brokers.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct RecordCounts {
    /// The records that the pattern says it has handled.
    pub handled: u64,
    /// The committed records in the output topic.
    pub written: usize,
    /// The distinct keys in the output topic.
    pub distinct: usize,
    /// The sum of the group's committed offsets.
    pub committed: i64,
}

/// A figure that the report compares between the two brokers.
struct Column {
    title: &'static str,
    figure: fn(&PatternRun) -> u64,
    /// The difference that never counts as worse, because two runs against the same broker can differ by this much.
    noise: u64,
    /// How much one awaited disk flush adds to the figure. It is 0 for figures that are no times.
    flush: u64,
}

const COLUMNS: [Column; 4] = [
    Column { title: "requests", figure: |run| run.traffic.values().map(|it| it.requests).sum(), noise: 20, flush: 0 },
    Column { title: "bytes", figure: |run| run.traffic.values().map(|it| it.bytes).sum(), noise: 10_000, flush: 0 },
    Column { title: "ms of work", figure: |run| run.work_ms, noise: 150, flush: FLUSH_MS },
    Column { title: "ms in all", figure: |run| run.total_ms, noise: 600, flush: FLUSH_MS },
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    /// Chronik's figure is less than twice Kafka's, or within the noise.
    Comparable,
    /// Chronik's figure is comparable only if the pattern's awaited flushes are added to Kafka's.
    ExplainedByFlushes,
    /// Chronik's figure is at least twice Kafka's even with those flushes, which fails the pattern.
    TwiceAsBad,
}

impl Column {
    fn judge(&self, [chronik, kafka]: [u64; 2], flushes: u64) -> Verdict {
        let is_near = |figure: u64| chronik < 2 * figure || chronik <= figure + self.noise;
        if is_near(kafka) {
            Verdict::Comparable
        } else if is_near(kafka + flushes * self.flush) {
            Verdict::ExplainedByFlushes
        } else {
            Verdict::TwiceAsBad
        }
    }
}

pub(super) fn print_head() {
    println!("Chronik / Kafka. !! is twice as bad as Kafka. ~ is too, but only by flushes that the pattern awaits.\n");
    println!("{:30}{}outcome", "pattern", COLUMNS.map(|column| format!("{:^22}", column.title)).concat());
}

/// Prints the report's line for a pattern, and returns whether the pattern has passed.
pub(super) fn print_row(pattern: &Pattern, runs: &[PatternRun; 2], with_requests: bool) -> bool {
    let [chronik, kafka] = runs.each_ref().map(|run| &run.outcome);
    let mut has_passed = chronik == kafka;
    print!("{pattern:30}");
    for column in COLUMNS {
        let figures = runs.each_ref().map(column.figure);
        let verdict = column.judge(figures, pattern.flushes);
        has_passed &= verdict != Verdict::TwiceAsBad;
        let mark = match verdict {
            Verdict::Comparable => "",
            Verdict::ExplainedByFlushes => "~",
            Verdict::TwiceAsBad => "!!",
        };
        print!("{}", cell(figures, mark));
    }
    if chronik == kafka {
        println!("same: {} handled, {} written, {} committed", kafka.handled, kafka.written, kafka.committed);
    } else {
        println!("DIFFERENT: {chronik:?} / {kafka:?}");
    }
    if with_requests || !has_passed {
        print_requests(runs);
    }
    has_passed
}

fn print_requests(runs: &[PatternRun; 2]) {
    for key in BTreeSet::from_iter(runs.iter().flat_map(|run| run.traffic.keys())) {
        let api = ApiKey::try_from(*key).map_or_else(|_| format!("API {key}"), |api| format!("{api:?}"));
        let calls = runs.each_ref().map(|run| run.traffic.get(key).copied().unwrap_or_default());
        let requests = cell(calls.map(|it| it.requests), "");
        let bytes = cell(calls.map(|it| it.bytes), "");
        let each = cell(calls.map(|it| it.waited.as_millis() as u64 / it.requests.max(1)), "each");
        println!("  {api:28}{requests}{bytes}{}", each.trim_end());
    }
    println!("  {:28}{}", "flushes of the disk", cell(runs.each_ref().map(|run| run.flushes), "").trim_end());
}

fn cell([chronik, kafka]: [u64; 2], remark: &str) -> String {
    format!("{chronik:>9} / {:10}", format!("{kafka} {remark}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn awaited_flushes_excuse_only_their_own_time() {
        let [requests, _, time, _] = COLUMNS;
        assert_eq!(time.judge([999, 500], 0), Verdict::Comparable);
        assert_eq!(time.judge([30, 3], 0), Verdict::Comparable);
        assert_eq!(time.judge([1000, 500], 0), Verdict::TwiceAsBad);
        assert_eq!(time.judge([1000, 500], 100), Verdict::ExplainedByFlushes);
        assert_eq!(time.judge([2000, 500], 100), Verdict::TwiceAsBad);
        assert_eq!(requests.judge([1000, 500], 100), Verdict::TwiceAsBad);
    }
}
