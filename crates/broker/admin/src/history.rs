//! The last five minutes of this broker's throughput and latency, for the status page.
//!
//! *Which core*: the admin thread. *Not here*: the longer past of the whole cluster (`timeline`).
//! *Why* not taken from the intervals of `load::window`: those wait for every shard, and the history must go on while a
//! shard is blocked.

use std::collections::VecDeque;
use std::ops::AddAssign;
use std::time::{Duration, Instant};

use extensions::load::{self, Shard, StageLatencies};
use metrics::Metrics;
use serde::{Deserialize, Serialize};

use crate::load::counters::read_shard_without_waiting_time;

pub(super) const INTERVAL: Duration = Duration::from_secs(2);
const SAMPLES_MAX: usize = 150;
/// Below this rate of batches, a drive mostly writes other things.
const AMPLIFICATION_BYTES_PER_SECOND_MIN: f64 = 100e3;

/// A number of durations, and their sum in ns, as brokers send them to each other.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Times(u64, u64);

impl Times {
    pub(super) fn mean_ms(self) -> Option<f64> {
        (self.0 > 0).then(|| self.1 as f64 / self.0 as f64 / 1e6)
    }
}

impl AddAssign for Times {
    fn add_assign(&mut self, more: Times) {
        *self = Times(self.0.wrapping_add(more.0), self.1.wrapping_add(more.1));
    }
}

/// What has happened in one interval: rates per second, and the times of the stages of produce requests.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Sample {
    pub(super) produced: f64,
    pub(super) consumed: f64,
    pub(super) records: f64,
    /// The batches that were stored, as leader or as follower, and what the drives have written. Both are 0 for a broker
    /// that does not know the second.
    pub(super) stored: f64,
    pub(super) written: f64,
    /// The seconds of processor time that the shard has worked, without the time spent busy-polling.
    pub(super) busy: f64,
    /// The number of connections that were refused, or could not be accepted.
    pub(super) refused: u64,
    pub(super) queue: Times,
    pub(super) append: Times,
    pub(super) acks: Times,
    pub(super) flush: Times,
}

impl Sample {
    /// What a shard has done in the `time` between two readings of its counters.
    fn between(first: &Shard, last: &Shard, time: Duration) -> Sample {
        let rate = |count: fn(&Shard) -> u64| count(last).saturating_sub(count(first)) as f64 / time.as_secs_f64();
        let times = |stage: fn(&StageLatencies) -> &load::Times| {
            let added = stage(&last.stages).since(stage(&first.stages));
            Times(added.count, added.sum_ns)
        };
        Sample {
            produced: rate(|it| it.produced_bytes).round(),
            consumed: rate(|it| it.fetched_bytes).round(),
            records: rate(|it| it.produced_records),
            stored: rate(|it| it.produced_bytes + it.replicated_in_bytes).round(),
            written: 0.0,
            busy: (rate(|it| it.working_ns) / 1e9).min(1.0),
            refused: 0,
            queue: times(|it| &it.queue_wait),
            append: times(|it| &it.append),
            acks: times(|it| &it.acks_wait),
            flush: times(|it| &it.flush),
        }
    }

    /// Adds up what has happened at the same time on several shards or brokers.
    pub(super) fn sum<'a>(samples: impl IntoIterator<Item = &'a Sample>) -> Sample {
        samples.into_iter().fold(Sample::default(), |mut sum, more| {
            sum.produced += more.produced;
            sum.consumed += more.consumed;
            sum.records += more.records;
            sum.stored += more.stored;
            sum.written += more.written;
            sum.busy += more.busy;
            sum.refused += more.refused;
            sum.queue += more.queue;
            sum.append += more.append;
            sum.acks += more.acks;
            sum.flush += more.flush;
            sum
        })
    }

    /// Joins samples that follow each other into one of a longer interval.
    pub(super) fn mean(samples: &[Sample]) -> Sample {
        let sum = Sample::sum(samples);
        let rates = [sum.produced, sum.consumed, sum.records, sum.stored, sum.written, sum.busy];
        let [produced, consumed, records, stored, written, busy] = rates.map(|rate| rate / samples.len().max(1) as f64);
        Sample { produced, consumed, records, stored, written, busy, ..sum }
    }

    /// The bytes that the drives have written for a byte of batches.
    pub(super) fn write_amplification(samples: &[Sample]) -> Option<f64> {
        let Sample { stored, written, .. } = Sample::mean(samples);
        (stored >= AMPLIFICATION_BYTES_PER_SECOND_MIN).then(|| written / stored)
    }
}

pub(super) struct History {
    taken: Instant,
    /// Of each shard, at that time.
    counters: Vec<Shard>,
    refused: u64,
    written_bytes: u64,
    /// The last interval of each shard.
    pub(super) shards: Vec<Sample>,
    /// Of the whole broker, the newest first.
    pub(super) samples: VecDeque<Sample>,
}

impl History {
    pub(super) fn new(shards: usize, now: Instant) -> History {
        History {
            taken: now,
            counters: vec![Shard::default(); shards],
            refused: 0,
            written_bytes: 0,
            shards: vec![Sample::default(); shards],
            samples: VecDeque::new(),
        }
    }

    pub(super) fn sample(&mut self, metrics: &Metrics, now: Instant) -> Sample {
        let time = now - std::mem::replace(&mut self.taken, now);
        for ((shard, before), last) in metrics.shards.iter().zip(&mut self.counters).zip(&mut self.shards) {
            let counters = read_shard_without_waiting_time(shard);
            *last = Sample::between(before, &counters, time);
            *before = counters;
        }
        let refused = metrics.process.connections_refused.get() + metrics.process.accept_errors.get();
        let refused = refused - std::mem::replace(&mut self.refused, refused);
        let written_bytes = metrics.directories.get().into_iter().flatten().map(|dir| dir.written.get()).sum();
        let written = (written_bytes - std::mem::replace(&mut self.written_bytes, written_bytes)) as f64;
        let sum = Sample::sum(&self.shards);
        let stored = if written_bytes > 0 { sum.stored } else { 0.0 };
        self.samples.truncate(SAMPLES_MAX - 1);
        self.samples.push_front(Sample { refused, stored, written: (written / time.as_secs_f64()).round(), ..sum });
        let amplification = Sample::write_amplification(self.samples.make_contiguous());
        metrics.process.write_amplification.set((100.0 * amplification.unwrap_or_default()).round() as i64);
        self.samples[0]
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use metrics::DirectoryMetrics;

    use super::*;

    #[test]
    fn write_amplification_compares_the_drives_with_the_batches_of_leaders_and_followers() {
        let (metrics, directory, start) = (Metrics::new(2), Arc::new(DirectoryMetrics::default()), Instant::now());
        metrics.directories.get_or_init(|| vec![directory.clone()]);
        let mut history = History::new(2, start);
        let mut intervals = 0;
        let mut percent_after = |produced, replicated, written| {
            metrics.shards[0].produce_bytes.add(produced);
            metrics.shards[1].replicated_in.add(replicated);
            directory.written.add(written);
            intervals += 1;
            history.sample(&metrics, start + intervals * INTERVAL);
            metrics.process.write_amplification.get()
        };
        assert_eq!(percent_after(1_000_000, 0, 0), 0, "there is no block device");
        assert_eq!(percent_after(2_000, 0, 1_000_000), 0, "there are too few records");
        assert_eq!(percent_after(998_000, 3_000_000, 3_000_000), 100);
        assert_eq!(percent_after(0, 0, 2_000_000), 150);
    }
}
