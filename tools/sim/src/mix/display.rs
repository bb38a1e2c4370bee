//! Prints the features, settings and faults that were drawn for a run (its `Mix`), for the run's report.

use std::fmt;

use storage::disk::SimDiskOptions;

use super::{Feature, Mix, OTHER_SETTINGS};
use crate::world::MS;

/// Writes the mix as several indented lines.
impl fmt::Display for Mix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Mix { brokers, shards, min_insync_replicas, strikes, faults_ms, strike_pause_ms, down_ms_max, .. } = self;
        write!(f, "  features:")?;
        self.features.iter().try_for_each(|feature| write!(f, " {feature}"))?;
        write!(f, "\n  brokers: {brokers}, shards {shards:?}, min.insync.replicas={min_insync_replicas}")?;
        self.settings.iter().try_for_each(|(name, value)| write!(f, " {name}={value}"))?;
        if let Some(broker) = self.odd_broker {
            write!(f, "\n  broker {broker} gets {OTHER_SETTINGS:?}")?;
        }
        if !self.slips.is_empty() {
            write!(f, "\n  slips: {:?}", self.slips)?;
        }
        if self.has(Feature::Groups) {
            write!(f, "\n  group protocol: {:?}", self.group_protocol)?;
        }
        if self.has(Feature::Queues) {
            write!(f, "\n  {:?}", self.queue)?;
        }
        if self.has(Feature::Compression) {
            write!(f, "\n  producers compress with {:?}", self.compression)?;
        }
        if let Some(bytes) = self.fetched_bytes_max {
            write!(f, "\n  memory for fetched records: {bytes} bytes")?;
        }
        if let Some(bytes) = self.window_bytes_max {
            write!(f, "\n  pool for the windows of replication streams: {bytes} bytes")?;
        }
        if let Some(bytes) = self.heavy_traffic_min {
            write!(f, "\n  connections are heavy from {bytes} bytes a second")?;
        }
        if self.has_tiny_log_limits {
            write!(f, "\n  tiny limits for open files, indexes and abort entries")?;
        }
        if let Some(bytes) = self.producer_bytes_max {
            write!(f, "\n  memory for producers: {bytes} bytes")?;
        }
        self.topics().try_for_each(|topic| write!(f, "\n  {topic}"))?;
        let SimDiskOptions { sector_bytes, has_fua, write_ns, flush_ns, sync_dir_ns, .. } = &self.disk;
        let [write, flush, directory] = [write_ns, flush_ns, sync_dir_ns].map(|ns| *ns.end() as f64 / MS as f64);
        write!(f, "\n  disks: sectors of {sector_bytes} bytes, FUA {has_fua}, ")?;
        writeln!(f, "ms at most: write {write}, flush {flush}, directory flush {directory}")?;
        write!(
            f,
            "  faults: {strikes:?} every {strike_pause_ms} ms for {faults_ms} ms, down for up to {down_ms_max} ms"
        )
    }
}
