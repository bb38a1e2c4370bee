//! The sizes and rates of partitions, and the disk space of brokers, as the brokers have reported them.
//!
//! *Why* rates are kept here, by partition, and fade slowly: a burst then moves nothing, and a partition keeps its rate
//! when its leader moves.

use std::collections::BTreeMap;
use std::time::Duration;

use model::{BrokerId, Monotonic, PartitionId};
use serde::{Deserialize, Serialize};

use crate::image::Image;

/// Traffic counts for 1/e after this time.
const FADING_TIME: Duration = Duration::from_secs(180);
/// A partition that no report has named for this long is empty, or too small to be reported.
const UNREPORTED_TIME_MAX: Duration = Duration::from_secs(600);

/// What a broker sends to the controller regularly.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadReport {
    pub space: Option<DiskSpace>,
    /// Partitions that the broker leads.
    pub partitions: Vec<PartitionLoad>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskSpace {
    pub total_bytes: u64,
    pub free_bytes: u64,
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
}

#[derive(Clone, Default)]
pub(super) struct Loads {
    /// Each load is that at the time of its last report.
    partitions: BTreeMap<PartitionId, (Load, Monotonic)>,
    brokers: BTreeMap<BrokerId, Option<DiskSpace>>,
}

impl Loads {
    pub(super) fn on_report(&mut self, broker: BrokerId, report: &LoadReport, now: Monotonic) {
        self.brokers.insert(broker, report.space);
        for reported in &report.partitions {
            let (faded, rate) = (self.of(reported.partition, now), |bytes| bytes as f64 / FADING_TIME.as_secs_f64());
            let load = Load {
                bytes: reported.stored_bytes as f64,
                write_rate: faded.write_rate + rate(reported.written_bytes),
                read_rate: faded.read_rate + rate(reported.read_bytes),
            };
            self.partitions.insert(reported.partition, (load, now));
        }
    }

    pub(super) fn forget_unreported(&mut self, image: &Image, now: Monotonic) {
        self.partitions.retain(|_, (_, at)| now.since(*at) < UNREPORTED_TIME_MAX);
        self.brokers.retain(|broker, _| image.brokers().contains_key(broker));
    }

    pub(super) fn of(&self, partition: PartitionId, now: Monotonic) -> Load {
        let Some((load, at)) = self.partitions.get(&partition) else { return Load::default() };
        let left = (-now.since(*at).div_duration_f64(FADING_TIME)).exp();
        Load { bytes: load.bytes, write_rate: load.write_rate * left, read_rate: load.read_rate * left }
    }

    pub(super) fn has_reported(&self, broker: BrokerId) -> bool {
        self.brokers.contains_key(&broker)
    }

    pub(super) fn space(&self, broker: BrokerId) -> Option<DiskSpace> {
        self.brokers.get(&broker).copied().flatten()
    }
}
