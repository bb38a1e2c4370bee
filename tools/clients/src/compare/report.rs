//! Judges a pattern's runs against the two brokers, and prints them. In each pair, Chronik comes first.

use std::collections::BTreeSet;

use kafka_protocol::messages::ApiKey;

use super::disk::FLUSH_MS;
use super::patterns::Pattern;
use super::relay::Traffic;

pub(super) struct Run {
    pub outcome: Outcome,
    pub traffic: Traffic,
    /// Of the disk that both brokers share, so the idle broker adds a few.
    pub flushes: u64,
    /// Includes connecting, joining the group, and closing.
    pub total_ms: u64,
    /// From the first record to the last.
    pub work_ms: u64,
}

/// Numbers of records, which must be the same with both brokers.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Outcome {
    pub handled: u64,
    pub written: usize,
    pub distinct: usize,
    pub committed: i64,
}

struct Column {
    title: &'static str,
    figure: fn(&Run) -> u64,
    /// Two runs against the same broker can differ by this much, for example after one retry.
    noise: u64,
    /// What one flush adds to the figure.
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
    Comparable,
    PriceOfFlushes,
    TwiceAsBad,
}

impl Column {
    fn judge(&self, [chronik, kafka]: [u64; 2], flushes: u64) -> Verdict {
        let is_near = |figure: u64| chronik < 2 * figure || chronik <= figure + self.noise;
        if is_near(kafka) {
            Verdict::Comparable
        } else if is_near(kafka + flushes * self.flush) {
            Verdict::PriceOfFlushes
        } else {
            Verdict::TwiceAsBad
        }
    }
}

pub(super) fn print_head() {
    println!("Chronik / Kafka. !! is twice as bad as Kafka. ~ is too, but only by flushes that the pattern awaits.\n");
    println!("{:30}{}outcome", "pattern", COLUMNS.map(|column| format!("{:^22}", column.title)).concat());
}

/// Returns whether the pattern has passed.
pub(super) fn print_row(pattern: &Pattern, runs: &[Run; 2], with_requests: bool) -> bool {
    let [chronik, kafka] = runs.each_ref().map(|run| &run.outcome);
    let mut has_passed = chronik == kafka;
    print!("{pattern:30}");
    for column in COLUMNS {
        let figures = runs.each_ref().map(column.figure);
        let verdict = column.judge(figures, pattern.flushes);
        has_passed &= verdict != Verdict::TwiceAsBad;
        let mark = match verdict {
            Verdict::Comparable => "",
            Verdict::PriceOfFlushes => "~",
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

fn print_requests(runs: &[Run; 2]) {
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
        assert_eq!(time.judge([1000, 500], 100), Verdict::PriceOfFlushes);
        assert_eq!(time.judge([2000, 500], 100), Verdict::TwiceAsBad);
        assert_eq!(requests.judge([1000, 500], 100), Verdict::TwiceAsBad);
    }
}
