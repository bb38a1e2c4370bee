//! The bytes per second that clients produce to each topic on this broker, and consume from it.
//!
//! *Why* they are sampled while no page is open: the first page then has them. Topics without traffic take no memory.

use std::sync::Arc;
use std::time::{Duration, Instant};

use metrics::Lists;

#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) struct Amounts {
    pub(crate) produced_bytes: u64,
    pub(crate) produced_records: u64,
    pub(crate) consumed_bytes: u64,
}

/// The amounts so far, by topic.
type Totals = foldhash::HashMap<Arc<str>, Amounts>;

pub(crate) struct Rates {
    taken: Instant,
    latest: Totals,
    earlier: Totals,
    /// The time between the two.
    interval: Duration,
}

impl Rates {
    pub(crate) fn new(now: Instant) -> Rates {
        Rates { taken: now, latest: Totals::default(), earlier: Totals::default(), interval: Duration::MAX }
    }

    pub(crate) fn sample(&mut self, lists: &Lists, now: Instant) {
        self.interval = now - std::mem::replace(&mut self.taken, now);
        std::mem::swap(&mut self.earlier, &mut self.latest);
        self.latest.clear();
        for partition in lists.partitions() {
            let counters = &partition.counters;
            if counters.bytes_in.get() > 0 || counters.bytes_out.get() > 0 {
                let sum = self.latest.entry(partition.topic.clone()).or_default();
                sum.produced_bytes += counters.bytes_in.get();
                sum.produced_records += counters.records_in.get();
                sum.consumed_bytes += counters.bytes_out.get();
            }
        }
    }

    /// Produced and consumed.
    pub(super) fn of(&self, topic: &str) -> [f64; 2] {
        let Amounts { produced_bytes, consumed_bytes, .. } = self.in_interval(topic);
        [produced_bytes, consumed_bytes].map(|bytes| bytes as f64 / self.interval.as_secs_f64())
    }

    /// The topics that had traffic between the last two samples.
    pub(crate) fn active(&self) -> impl Iterator<Item = (Arc<str>, Amounts)> {
        let all = self.latest.keys().map(|topic| (topic.clone(), self.in_interval(topic)));
        all.filter(|(_, amounts)| *amounts != Amounts::default())
    }

    fn in_interval(&self, topic: &str) -> Amounts {
        let [earlier, latest] = [&self.earlier, &self.latest].map(|it| it.get(topic).copied().unwrap_or_default());
        Amounts {
            produced_bytes: latest.produced_bytes.saturating_sub(earlier.produced_bytes),
            produced_records: latest.produced_records.saturating_sub(earlier.produced_records),
            consumed_bytes: latest.consumed_bytes.saturating_sub(earlier.consumed_bytes),
        }
    }
}
