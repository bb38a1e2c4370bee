//! The broker's metrics, for operators and their dashboards.
//!
//! *Which core*: each struct is written by one core and read by the admin thread.
//! *Invariants*: counting takes no lock and no locked instruction; a scrape never makes a shard wait; every documented
//! metric is rendered, because both come from one list.
//! *Not here*: the HTTP side (`admin`). *Why not a metrics crate*: a registry that looks up labels by hash costs more
//! than the operations that it counts.

#![expect(unsafe_code, reason = "calls libc for CPU clocks and system constants")]

mod directory;
mod followers;
mod groups;
mod import;
pub mod instrument;
pub mod latest;
mod limits;
mod links;
mod lists;
mod metadata;
mod names;
mod partition;
mod process;
mod queue;
mod reasons;
mod render;
mod security;
mod shard;
mod system;
pub mod table;
mod tier;
mod transaction;

use std::sync::{Arc, OnceLock};

pub use directory::DirectoryMetrics;
pub use groups::{GroupFigures, LagFigures, OffsetFigures};
pub use import::ImportMetrics;
pub use links::{LinkTotals, LinkVerdict};
pub use lists::Lists;
pub use metadata::MetadataMetrics;
pub use partition::PartitionMetrics;
pub(crate) use partition::{LeaderMetrics, PartitionCounters};
pub(crate) use process::ProcessMetrics;
pub use process::State;
pub use queue::{QueueCounts, QueueFigures};
pub use reasons::{CloseReason, RefusalReason};
pub use render::Renderer;
pub use security::{SecurityMetrics, StoreMetrics};
pub use shard::ShardMetrics;
pub use system::process_cpu_time;
pub use tier::{LastError, TierMetrics};
pub use transaction::OpenTransaction;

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
    /// Why the broker runs without io_uring. It is set when the executors start, and stays empty if they use io_uring.
    pub without_io_uring: OnceLock<runtime::NoIoUring>,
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
            without_io_uring: OnceLock::new(),
        }
    }

    pub fn shard(&self, shard: usize) -> &Arc<ShardMetrics> {
        &self.shards[shard]
    }
}

/// The process's state and version. They are computed at each scrape, not read from an instrument.
const OF_PROCESS: [Metric; 3] = [
    Metric {
        name: "chronik_ready",
        kind: Type::Gauge,
        help: "The value is 1 while clients are served, even before `/ready` answers 200.",
    },
    Metric {
        name: "chronik_build_info",
        kind: Type::Gauge,
        help: "Always 1. The labels `version` and `commit` say which build this is.",
    },
    Metric {
        name: "chronik_troubles",
        kind: Type::Gauge,
        help: "Troubles of the status page, by `kind` and `severity`: this broker's own, and on the controller also the cluster's.",
    },
];

/// The page of metrics itself.
const OF_PAGE: [Metric; 3] = [
    Metric { name: "chronik_metrics_page_bytes", kind: Type::Gauge, help: "The size of the metrics page, in bytes." },
    Metric {
        name: "chronik_metrics_page_limit_bytes",
        kind: Type::Gauge,
        help: "The largest size of the metrics page, in bytes.",
    },
    Metric {
        name: "chronik_metrics_omitted_series",
        kind: Type::Gauge,
        help: "Series of topics, partitions and groups that the metrics page has no room for.",
    },
];

/// Every metric that is rendered, in groups. Each group has a title, sentences about its labels, and its metrics.
pub fn tables() -> [(&'static str, &'static str, &'static [Metric]); 18] {
    [
        ("Requests, produce, flush, memory", "The gauges have the label `shard`.", ShardMetrics::TABLE),
        (
            "Topics and partitions",
            "These metrics have the label `topic`, and those of a partition also have `partition`. Only the leader reports a\n\
             partition. `--no-partition-metrics` turns the metrics of partitions off.",
            PartitionCounters::TABLE,
        ),
        (
            "Replicas of one partition",
            "The leader reports these metrics with the labels `topic` and `partition`. Those of a follower also have\n\
             `follower_id`. `--no-partition-metrics` turns them all off.",
            LeaderMetrics::TABLE,
        ),
        ("Replicas of all partitions", "The metrics of a topic have the label `topic`.", &OF_LED),
        (
            "Consumer groups, by the broker that coordinates them",
            "The labels are `state`, `group`, `topic` and `partition`. `--no-partition-metrics` turns the metrics of\n\
             partitions off.",
            &OF_GROUPS,
        ),
        (
            "Share groups, by the leaders of their partitions",
            "The labels are `group`, `topic` and `shard`. A broker shows up to 1,000 series of each metric, first those of\n\
             groups that give up records. A series ends after a day without deliveries, or after `offsets.retention.minutes`\n\
             if that is shorter. `chronik_share_*` has the totals.",
            &queue::OF_QUEUES,
        ),
        ("Tiered storage", "These metrics have the label `topic`. Only tiered topics have them.", TierMetrics::TABLE),
        (
            "Take-over",
            "These metrics have the label `topic`. Only topics that are being copied have them.",
            ImportMetrics::TABLE,
        ),
        ("Links to other brokers", "These metrics have the label `peer`.", &links::OF_LINKS),
        ("Data directories", "These metrics have the label `dir`.", DirectoryMetrics::TABLE),
        ("Metadata", "", MetadataMetrics::TABLE),
        ("Connections", "", ProcessMetrics::TABLE),
        ("Keys and users", "These metrics have the label `store`.", StoreMetrics::TABLE),
        ("Audit log", "", SecurityMetrics::TABLE),
        ("Process", "", system::TABLE),
        ("Shards", "", &[system::SHARD_CPU, system::SHARD_LONGEST_TURN, system::SHARD_SLEEPS]),
        ("The metrics page", "", &OF_PAGE),
        ("State", "", &OF_PROCESS),
    ]
}
