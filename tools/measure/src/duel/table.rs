//! The figures of one load: each side's own, and NEW over OLD with the standard error.

use crate::counts::Counts;
use crate::loaded::Work;
use crate::shapes::Shape;
use crate::statistics::Estimate;

/// One side's figures in one round. Bytes are those of record values.
#[derive(Default)]
pub(super) struct Outcome {
    pub cpu_s_per_gb: f64,
    pub mb_per_s: f64,
    /// By each replica, for each byte.
    pub written: f64,
    /// Below 1, the consumer is falling behind the tail.
    pub consumed: f64,
    pub counts: Option<Counts>,
}

impl Outcome {
    pub(super) fn of(work: Work, shape: &Shape, nodes: u16, counts: Option<Counts>) -> Self {
        let bytes = work.records * shape.record_bytes as f64;
        Self {
            cpu_s_per_gb: work.usage.cpu_seconds / bytes * 1e9,
            mb_per_s: bytes / 1e6 / work.seconds,
            written: work.usage.written_bytes / bytes / f64::from(nodes),
            consumed: work.fetched / work.records,
            counts,
        }
    }

    fn per_request(&self, count: fn(&Counts) -> f64) -> f64 {
        self.counts.as_ref().map_or(0.0, |counts| count(counts) / counts.requests)
    }
}

type Figure = fn(&Outcome) -> f64;

const LINES: [(&str, Figure); 8] = [
    ("CPU, s/GB", |it| it.cpu_s_per_gb),
    ("rate, MB/s", |it| it.mb_per_s),
    ("bytes written per byte", |it| it.written),
    ("read over written", |it| it.consumed),
    ("system calls per request", |it| it.per_request(|counts| counts.system_calls)),
    ("wake-ups per request", |it| it.per_request(|counts| counts.wake_ups)),
    ("messages per request", |it| it.per_request(|counts| counts.messages)),
    ("flush cycles per request", |it| it.per_request(|counts| counts.flush_cycles)),
];

/// OLD and NEW in each round.
pub(super) struct Table(pub Vec<[Outcome; 2]>);

impl Table {
    pub(super) fn ratio(&self, figure: Figure) -> Estimate {
        Estimate::of_ratios(self.0.iter().map(|[old, new]| figure(new) / figure(old)))
    }

    pub(super) fn means(&self, figure: Figure) -> [f64; 2] {
        [0, 1].map(|side| self.0.iter().map(|round| figure(&round[side])).sum::<f64>() / self.0.len() as f64)
    }

    pub(super) fn text(&self, load: &str) -> String {
        let mut text = format!("{load:<27} {:>9} {:>9}   NEW over OLD", "OLD", "NEW");
        for (name, figure) in LINES {
            let ([old, new], Estimate { mean, error }) = (self.means(figure), self.ratio(figure));
            if old + new > 0.0 {
                text += &format!("\n  {name:<25} {old:>9.3} {new:>9.3}");
                text.extend(error.is_finite().then(|| format!("   {mean:.3} ± {error:.3}")));
            }
        }
        text
    }
}
