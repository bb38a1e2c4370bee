//! The broker's metrics, for operators and their dashboards.
//!
//! *Which core*: each struct is written by one core and read by the admin thread.
//! *Invariants*: counting takes no lock and no locked instruction; a scrape never makes a shard wait; every documented
//! metric is rendered, because both come from one list.
//! *Not here*: the HTTP side (`admin`). *Why not a metrics crate*: a registry that looks up labels by hash costs more
//! than the operations that it counts.

mod directory;
mod followers;
mod groups;
pub mod instrument;
pub mod latest;
mod limits;
mod lists;
mod metadata;
mod names;
mod partition;
mod process;
mod render;
mod security;
mod shard;
mod system;
pub mod table;

use std::sync::{Arc, OnceLock};

pub use directory::DirectoryMetrics;
pub use lists::{Lists, Readable};
pub use metadata::MetadataMetrics;
pub use partition::PartitionMetrics;
pub(crate) use partition::{LeaderMetrics, PartitionCounters};
pub(crate) use process::ProcessMetrics;
pub use process::State;
pub use render::Renderer;
pub use security::{SecurityMetrics, StoreMetrics};
pub use shard::ShardMetrics;

use groups::OF_GROUPS;
use instrument::Type;
use partition::OF_LED;
use table::{Metric, MetricSet};

/// All metrics of a process.
pub struct Metrics {
    /// Indexed by shard number.
    pub shards: Vec<Arc<ShardMetrics>>,
    pub metadata: Arc<MetadataMetrics>,
    pub process: Arc<ProcessMetrics>,
    pub security: Arc<SecurityMetrics>,
    /// Set once the data directories are open.
    pub directories: OnceLock<Vec<Arc<DirectoryMetrics>>>,
}

impl Metrics {
    /// Metrics of a broker with `shards` shards, all at zero.
    pub fn new(shards: usize) -> Metrics {
        Metrics {
            shards: (0..shards).map(|_| Arc::default()).collect(),
            metadata: Arc::default(),
            process: Arc::default(),
            security: Arc::default(),
            directories: OnceLock::new(),
        }
    }

    pub fn shard(&self, shard: usize) -> &Arc<ShardMetrics> {
        &self.shards[shard]
    }
}

/// The process's state and version. They are computed at each scrape, not read from an instrument.
const OF_PROCESS: [Metric; 3] = [
    Metric { name: "chronik_ready", kind: Type::Gauge, help: "1 while clients are served." },
    Metric {
        name: "chronik_build_info",
        kind: Type::Gauge,
        help: "Always 1; the labels `version` and `commit` say which build this is.",
    },
    Metric {
        name: "chronik_troubles",
        kind: Type::Gauge,
        help: "Troubles of the status page, by `kind` and `severity`: this broker's own, and on the controller also the cluster's.",
    },
];

/// The page of metrics itself.
const OF_PAGE: [Metric; 3] = [
    Metric { name: "chronik_metrics_page_bytes", kind: Type::Gauge, help: "Size of this page, bytes." },
    Metric { name: "chronik_metrics_page_limit_bytes", kind: Type::Gauge, help: "Largest size of this page, bytes." },
    Metric {
        name: "chronik_metrics_omitted_series",
        kind: Type::Gauge,
        help: "Series of topics, partitions and groups that this page has no room for.",
    },
];

/// Every metric that is rendered, in groups. Each group has a title, the labels that all its metrics share, and its
/// metrics.
pub fn tables() -> [(&'static str, &'static str, &'static [Metric]); 14] {
    [
        ("Requests, produce, flush, memory", "gauges: `shard`", ShardMetrics::TABLE),
        (
            "Topics and partitions",
            "`topic`; `chronik_partition_*`: `partition`, where it is led, unless `--no-partition-metrics`",
            PartitionCounters::TABLE,
        ),
        (
            "Replicas of one partition",
            "`topic`, `partition`, of followers `follower_id`; where it is led, unless `--no-partition-metrics`",
            LeaderMetrics::TABLE,
        ),
        ("Replicas of all partitions", "of a topic: `topic`", &OF_LED),
        (
            "Consumer groups, by the broker that coordinates them",
            "`state`; `group`, `topic`, `partition`: those with `partition` unless `--no-partition-metrics`",
            &OF_GROUPS,
        ),
        ("Data directories", "`dir`", DirectoryMetrics::TABLE),
        ("Metadata", "", MetadataMetrics::TABLE),
        ("Connections", "", ProcessMetrics::TABLE),
        ("Keys and users", "`store`", StoreMetrics::TABLE),
        ("Audit log", "", SecurityMetrics::TABLE),
        ("Process", "", system::TABLE),
        ("Shards", "", &[system::SHARD_CPU]),
        ("This page", "", &OF_PAGE),
        ("State", "", &OF_PROCESS),
    ]
}
