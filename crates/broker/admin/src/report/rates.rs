//! The bytes per second that clients produce to each topic on this broker, and consume from it.
//!
//! *Why* they are sampled while no page is open: the first page then has them. Topics without traffic take no memory.

use std::sync::Arc;
use std::time::{Duration, Instant};

use metrics::Lists;

/// Bytes produced and consumed so far, by topic.
type Totals = foldhash::HashMap<Arc<str>, [u64; 2]>;

pub(super) struct Rates {
    taken: Instant,
    latest: Totals,
    earlier: Totals,
    /// The time between the two.
    interval: Duration,
}

impl Rates {
    pub(super) fn new(now: Instant) -> Rates {
        Rates { taken: now, latest: Totals::default(), earlier: Totals::default(), interval: Duration::MAX }
    }

    pub(super) fn sample(&mut self, lists: &Lists, now: Instant) {
        self.interval = now - std::mem::replace(&mut self.taken, now);
        std::mem::swap(&mut self.earlier, &mut self.latest);
        self.latest.clear();
        for partition in lists.partitions() {
            let bytes = [partition.counters.bytes_in.get(), partition.counters.bytes_out.get()];
            if bytes != [0; 2] {
                let sum = self.latest.entry(partition.topic.clone()).or_default();
                *sum = [sum[0] + bytes[0], sum[1] + bytes[1]];
            }
        }
    }

    /// Produced and consumed.
    pub(super) fn of(&self, topic: &str) -> [f64; 2] {
        let [earlier, latest] = [&self.earlier, &self.latest].map(|it| it.get(topic).copied().unwrap_or_default());
        [0, 1].map(|kind| latest[kind].saturating_sub(earlier[kind]) as f64 / self.interval.as_secs_f64())
    }
}
