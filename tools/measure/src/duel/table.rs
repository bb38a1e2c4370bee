//! The figures of one load, or of the mean of several: each side's own, and NEW over OLD with the standard error.

use crate::counts::Counts;
use crate::loaded::{BrokerTotals, LoadTotals};
use crate::shapes::Shape;
use crate::statistics::{Estimate, median};

/// One side's figures in one round. Bytes are those of record values.
#[derive(Default)]
pub(super) struct Outcome {
    pub cpu_s_per_gb: f64,
    /// The leader's part of that CPU time. It is 0 unless one of several brokers has taken all records.
    pub leader_cpu_s_per_gb: f64,
    pub mb_per_s: f64,
    /// The bytes that each replica has written for a byte of record values.
    pub written: f64,
    /// The fetched records divided by the produced ones. If this is below the number of consumer groups, the consumers
    /// are falling behind.
    pub consumed: f64,
    pub sleeps_per_mb: f64,
    /// The median of the p99 latencies of the single seconds, so that one stall of the machine does not decide it. It
    /// is 0 if the load has no fixed rate, because the client is then paused between its turns.
    pub p99_ms: f64,
    /// The same for the p50. A load with one record in flight has it too, because a pause delays only that record.
    pub p50_ms: f64,
    pub counts: Option<Counts>,
}

impl Outcome {
    pub(super) fn of(work: LoadTotals, shape: &Shape, nodes: u16, counts: Option<Counts>) -> Self {
        let bytes = work.records() * shape.record_bytes as f64;
        let (p50s_ms, p99s_ms): (Vec<_>, Vec<_>) = work.latencies_ms.iter().copied().unzip();
        let has_fixed_rate = shape.rates.is_some();
        Self {
            cpu_s_per_gb: work.usage.cpu_seconds / bytes * 1e9,
            leader_cpu_s_per_gb: sole_leader(&work.brokers).map_or(0.0, |leader| leader.cpu_seconds / bytes * 1e9),
            mb_per_s: bytes / 1e6 / work.seconds,
            written: work.usage.written_bytes / bytes / f64::from(nodes),
            consumed: work.fetched / work.records(),
            sleeps_per_mb: work.usage.sleeps() / bytes * 1e6,
            p99_ms: median(p99s_ms).filter(|_| has_fixed_rate).unwrap_or_default(),
            p50_ms: median(p50s_ms).filter(|_| has_fixed_rate || shape.waits_for_each_record()).unwrap_or_default(),
            counts,
        }
    }

    fn per_request(&self, count: fn(&Counts) -> f64) -> f64 {
        self.counts.as_ref().map_or(0.0, |counts| count(counts) / counts.requests)
    }
}

/// The broker that has taken all records, if the cluster has other brokers too.
fn sole_leader(brokers: &[BrokerTotals]) -> Option<&BrokerTotals> {
    let mut leaders = brokers.iter().filter(|broker| broker.records > 0.0);
    leaders.next().filter(|_| brokers.len() > 1 && leaders.next().is_none())
}

type Figure = fn(&Outcome) -> f64;

pub(super) const CPU: &str = "CPU, s/GB";
pub(super) const LEADER_CPU: &str = "the leader's CPU, s/GB";
pub(super) const RATE: &str = "rate, MB/s";
pub(super) const WRITTEN: &str = "bytes written per byte";
pub(super) const SLEEPS: &str = "sleeps per MB";
pub(super) const P50: &str = "p50 of a second, ms";
pub(super) const P99: &str = "p99 of a second, ms";
const LINES: [(&str, Figure); 12] = [
    (CPU, |it| it.cpu_s_per_gb),
    (LEADER_CPU, |it| it.leader_cpu_s_per_gb),
    (RATE, |it| it.mb_per_s),
    (WRITTEN, |it| it.written),
    (SLEEPS, |it| it.sleeps_per_mb),
    (P50, |it| it.p50_ms),
    (P99, |it| it.p99_ms),
    ("read over written", |it| it.consumed),
    ("system calls per request", |it| it.per_request(|counts| counts.system_calls)),
    ("wake-ups per request", |it| it.per_request(|counts| counts.wake_ups)),
    ("messages per request", |it| it.per_request(|counts| counts.messages)),
    ("flush cycles per request", |it| it.per_request(|counts| counts.flush_cycles)),
];

/// One figure of a duel: the mean of each build over the rounds, and the ratio of NEW to OLD.
pub(super) struct Line {
    name: &'static str,
    pub old: f64,
    pub new: f64,
    pub ratio: Estimate,
}

/// The result of a duel under one load. It has a line for each figure that was measured.
pub(super) struct Table(Vec<Line>);

impl Table {
    /// Computes the means and ratios from the `rounds`, each of which has the figures of OLD and then of NEW.
    pub(super) fn of(rounds: &[[Outcome; 2]]) -> Self {
        let lines = LINES.map(|(name, figure)| {
            let mean = |side: usize| rounds.iter().map(|round| figure(&round[side])).sum::<f64>() / rounds.len() as f64;
            let ratio = Estimate::of_ratios(rounds.iter().map(|[old, new]| figure(new) / figure(old)));
            Line { name, old: mean(0), new: mean(1), ratio }
        });
        Self(lines.into_iter().filter(|line| line.old + line.new > 0.0).collect())
    }

    /// Combines the tables of several loads into the geometric mean of each figure that all of them have. The standard
    /// error assumes that the loads' errors are independent.
    pub(super) fn mean(loads: &[Table]) -> Self {
        let line = |(name, _)| {
            let lines: Vec<&Line> = loads.iter().map(|load| load.line(name)).collect::<Option<_>>()?;
            let of = |value: fn(&Line) -> f64| Estimate::of_ratios(lines.iter().copied().map(value)).mean;
            let mean = of(|line| line.ratio.mean);
            let squares: f64 = lines.iter().map(|line| (line.ratio.error / line.ratio.mean).powi(2)).sum();
            let ratio = Estimate { mean, error: mean * squares.sqrt() / lines.len() as f64 };
            Some(Line { name, old: of(|line| line.old), new: of(|line| line.new), ratio })
        };
        Self(LINES.into_iter().filter_map(line).collect())
    }

    pub(super) fn line(&self, name: &str) -> Option<&Line> {
        self.0.iter().find(|line| line.name == name)
    }

    pub(super) fn text(&self, load: &str) -> String {
        let mut text = format!("{load:<27} {:>9} {:>9}   NEW over OLD", "OLD", "NEW");
        for Line { name, old, new, ratio: Estimate { mean, error } } in &self.0 {
            text += &format!("\n  {name:<25} {old:>9.3} {new:>9.3}");
            text.extend(error.is_finite().then(|| format!("   {mean:.3} ± {error:.3}")));
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_leader_of_all_records_has_a_figure_of_its_own() {
        let leader_cpu = |records: &[f64]| {
            let broker = |(&records, cpu): (&f64, u8)| BrokerTotals { records, cpu_seconds: cpu.into() };
            sole_leader(&Vec::from_iter(records.iter().zip(1..).map(broker))).map(|leader| leader.cpu_seconds)
        };
        assert_eq!(leader_cpu(&[0.0, 9.0, 0.0]), Some(2.0));
        assert_eq!(leader_cpu(&[5.0, 9.0, 0.0]), None);
        assert_eq!(leader_cpu(&[9.0]), None);
    }
}
