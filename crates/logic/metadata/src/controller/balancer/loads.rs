//! The sizes and rates of partitions, and the disk space of brokers, as the brokers have reported them.
//!
//! *Why* rates are kept here, by partition: a partition keeps its rate when its leader moves.
//! *Why* replicas go by the median of five periods: a burst touches two at most, and so copies nothing, however high it
//! is. An average would only dampen it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::{BrokerId, Monotonic, PartitionId};
use serde::{Deserialize, Serialize};

use super::disks::{DiskLoad, DiskSpace};
use crate::image::Image;
use crate::request::wire::Since;

/// Traffic counts for 1/e after this time.
const FADING_TIME: Duration = Duration::from_secs(180);
const PERIOD: Duration = Duration::from_secs(300);
const PERIODS: usize = 5;
/// A partition that no report has named for this long is empty, or too small to be reported.
const UNREPORTED_TIME_MAX: Duration = Duration::from_secs(600);

/// What a broker sends to the controller regularly.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadReport {
    /// The sum of the open disks. It stands for a single disk where `disks` does not reach the controller.
    pub space: Option<DiskSpace>,
    /// Partitions that the broker leads.
    pub partitions: Vec<PartitionLoad>,
    #[serde(with = "Since::<14>")]
    pub disks: Vec<DiskLoad>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionLoad {
    pub partition: PartitionId,
    pub stored_bytes: u64,
    /// Bytes from producers since the broker's last report.
    pub written_bytes: u64,
    /// Bytes to consumers since then.
    pub read_bytes: u64,
}

/// A partition's size, and its rates in bytes per second.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Load {
    pub(super) bytes: f64,
    pub(super) write_rate: f64,
    pub(super) read_rate: f64,
    pub(super) lasting_bytes: f64,
    pub(super) lasting_write_rate: f64,
}

/// What is known of a partition, as of the time `at`.
#[derive(Clone, Copy)]
struct History {
    at: Monotonic,
    write_rate: f64,
    read_rate: f64,
    /// The size at the end of each period, the current one first.
    sizes: [f64; PERIODS],
    /// The bytes written in each.
    written: [f64; PERIODS],
}

impl History {
    fn new(first: &PartitionLoad, at: Monotonic) -> History {
        let size_before = first.stored_bytes.saturating_sub(first.written_bytes) as f64;
        History { at, write_rate: 0.0, read_rate: 0.0, sizes: [size_before; PERIODS], written: [0.0; PERIODS] }
    }

    /// The history at a later time, if nothing has happened since.
    fn aged(self, now: Monotonic) -> History {
        let left = (-now.since(self.at).div_duration_f64(FADING_TIME)).exp();
        let period = |at: Monotonic| at.since(Monotonic(0)).as_secs() / PERIOD.as_secs();
        let passed = period(now).saturating_sub(period(self.at)) as usize;
        History {
            at: now,
            write_rate: self.write_rate * left,
            read_rate: self.read_rate * left,
            sizes: std::array::from_fn(|age| self.sizes[age.saturating_sub(passed)]),
            written: std::array::from_fn(|age| age.checked_sub(passed).map_or(0.0, |it| self.written[it])),
        }
    }
}

fn median(mut values: [f64; PERIODS]) -> f64 {
    values.sort_by(f64::total_cmp);
    values[PERIODS / 2]
}

#[derive(Clone, Default)]
pub(super) struct Loads {
    partitions: BTreeMap<PartitionId, History>,
    brokers: BTreeMap<BrokerId, Arc<[DiskLoad]>>,
}

impl Loads {
    pub(super) fn on_report(&mut self, broker: BrokerId, report: &LoadReport, now: Monotonic) {
        let as_one = report.space.filter(|_| report.disks.is_empty());
        let as_one = as_one.map(|space| DiskLoad { space, is_open: true, replicas: Vec::new() });
        self.brokers.insert(broker, report.disks.iter().cloned().chain(as_one).collect());
        for reported in &report.partitions {
            let history = self.partitions.entry(reported.partition).or_insert_with(|| History::new(reported, now));
            *history = history.aged(now);
            history.write_rate += reported.written_bytes as f64 / FADING_TIME.as_secs_f64();
            history.read_rate += reported.read_bytes as f64 / FADING_TIME.as_secs_f64();
            history.sizes[0] = reported.stored_bytes as f64;
            history.written[0] += reported.written_bytes as f64;
        }
    }

    pub(super) fn forget_unreported(&mut self, image: &Image, now: Monotonic) {
        self.partitions.retain(|_, history| now.since(history.at) < UNREPORTED_TIME_MAX);
        self.brokers.retain(|broker, _| image.brokers().contains_key(broker));
    }

    pub(super) fn of(&self, partition: PartitionId, now: Monotonic) -> Load {
        let Some(history) = self.partitions.get(&partition) else { return Load::default() };
        let History { write_rate, read_rate, sizes, written, .. } = history.aged(now);
        let (lasting_bytes, lasting_write_rate) = (median(sizes), median(written) / PERIOD.as_secs_f64());
        Load { bytes: sizes[0], write_rate, read_rate, lasting_bytes, lasting_write_rate }
    }

    pub(super) fn has_reported(&self, broker: BrokerId) -> bool {
        self.brokers.contains_key(&broker)
    }

    pub(super) fn disks(&self, broker: BrokerId) -> &[DiskLoad] {
        self.brokers.get(&broker).map_or(&[], |disks| disks)
    }
}
