//! The results of each turn of a benchmark, and the ratios between two brokers.

use serde::{Deserialize, Serialize};

use crate::statistics::{Spread, median};

/// The results of one run against one broker. A field is `None` if the load does not report it.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(crate) struct Turn {
    /// Records per second; for loads of commits or transactions, those.
    pub msgs_per_s: Option<f64>,
    /// Throughput of record values, in MB (1,000,000 bytes) per second.
    pub mb_per_s: Option<f64>,
    /// Median latency.
    pub p50_ms: Option<f64>,
    /// 99th percentile of the latency.
    pub p99_ms: Option<f64>,
    /// The broker's CPU time (user and system) per GB (10^9 bytes) of record values.
    pub cpu_s_per_gb: Option<f64>,
    /// The broker's CPU time per commit or rebalance. It limits the rate that a broker can reach on one core.
    pub cpu_us_each: Option<f64>,
    /// Bytes that a replica writes to its file system for each byte of record values.
    pub write_amplification: Option<f64>,
    /// The broker's resident memory after the turn.
    pub rss_mib: Option<f64>,
}

/// What a load generator reports.
#[derive(Clone, Copy)]
pub(crate) struct Report {
    pub records: f64,
    pub msgs_per_s: f64,
    pub p50_ms: Option<f64>,
    pub p99_ms: Option<f64>,
}

impl From<Report> for Turn {
    fn from(Report { msgs_per_s, p50_ms, p99_ms, .. }: Report) -> Self {
        Self { msgs_per_s: Some(msgs_per_s), p50_ms, p99_ms, ..Self::default() }
    }
}

impl Turn {
    fn figures(&self) -> [(&'static str, Option<f64>); 8] {
        [
            ("msgs_per_s", self.msgs_per_s),
            ("mb_per_s", self.mb_per_s),
            ("p50_ms", self.p50_ms),
            ("p99_ms", self.p99_ms),
            ("cpu_s_per_gb", self.cpu_s_per_gb),
            ("cpu_us_each", self.cpu_us_each),
            ("write_amplification", self.write_amplification),
            ("rss_mib", self.rss_mib),
        ]
    }

    pub(crate) fn line(&self) -> String {
        let told = self.figures().into_iter().filter_map(|(name, value)| Some(format!("{name} {:.2}", value?)));
        told.collect::<Vec<_>>().join("  ")
    }
}

/// The turns of two sides in the same rounds, and the ratios of the second over the first.
#[derive(Serialize)]
pub(crate) struct Comparison {
    pub ratios: Vec<Ratio>,
    pub rounds: [Vec<Turn>; 2],
}

impl Comparison {
    pub(super) fn of(rounds: [Vec<Turn>; 2]) -> Self {
        Self { ratios: of(&rounds[0], &rounds[1]), rounds }
    }

    pub(super) fn print(&self, title: &str) {
        println!("\n{title}, median of {} paired rounds (min to max)", self.rounds[0].len());
        for Ratio { what, first, second, ratio, min, max } in &self.ratios {
            println!("  {what:<20} {second:>12.3} {first:>12.3}   x {ratio:.3}  ({min:.3} to {max:.3})");
        }
    }
}

/// A comparison of one measurement between two brokers.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Ratio {
    /// Name of the measurement, with its unit as a suffix.
    pub what: &'static str,
    pub first: f64,
    pub second: f64,
    /// Median over all rounds of the second broker's value divided by the first broker's.
    pub ratio: f64,
    pub min: f64,
    pub max: f64,
}

/// The ratios between two brokers' turns, which were measured in the same rounds.
fn of(first: &[Turn], second: &[Turn]) -> Vec<Ratio> {
    let names = Turn::default().figures();
    let column = |turns: &[Turn], index: usize| turns.iter().map(|turn| turn.figures()[index].1).collect::<Vec<_>>();
    let ratio = |(index, (what, _)): (usize, (&'static str, Option<f64>))| {
        let (first, second) = (column(first, index), column(second, index));
        let Spread { median: ratio, min, max } = paired(&first, &second)?;
        let middle = |column: Vec<Option<f64>>| median(column.into_iter().flatten().collect());
        Some(Ratio { what, first: middle(first)?, second: middle(second)?, ratio, min, max })
    };
    names.into_iter().enumerate().filter_map(ratio).collect()
}

/// The second figure of each round divided by the first. Rounds that lack one of them do not count.
pub(crate) fn paired(first: &[Option<f64>], second: &[Option<f64>]) -> Option<Spread> {
    let ratio = |(first, second): (&Option<f64>, &Option<f64>)| Some((*second)? / first.filter(|first| *first > 0.0)?);
    Spread::of(first.iter().zip(second).filter_map(ratio).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn turn(msgs_per_s: f64) -> Turn {
        Turn { msgs_per_s: Some(msgs_per_s), ..Turn::default() }
    }

    #[test]
    fn a_ratio_compares_results_of_the_same_round() {
        // A noisy machine: the second round was ten times slower for both.
        let ratios = of(&[turn(100.0), turn(10.0), turn(90.0)], &[turn(500.0), turn(60.0), turn(450.0)]);
        assert_eq!(ratios.len(), 1);
        assert_eq!((ratios[0].ratio, ratios[0].min, ratios[0].max), (5.0, 5.0, 6.0));
        assert_eq!((ratios[0].first, ratios[0].second), (90.0, 450.0));
    }
}
