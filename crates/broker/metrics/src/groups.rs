//! Metrics of the consumer groups that this broker coordinates.
//!
//! *Which core*: shards publish the groups that they coordinate, the admin thread computes the metrics. *Why the admin
//! thread computes the lag*: only the shard that holds a partition's replica knows its end offset, and no shard may
//! wait for another.

use super::instrument::Type;
use super::table::Metric;

const fn gauge(name: &'static str, help: &'static str) -> Metric {
    Metric { name, kind: Type::Gauge, help }
}

/// Computed from all groups at each scrape.
pub(super) const OF_GROUPS: [Metric; 5] = [
    gauge("chronik_groups", "Consumer groups that this broker coordinates, by state."),
    gauge("chronik_group_members", "Members of a group."),
    gauge(
        "chronik_group_lag",
        "Records of a topic that a group has still to commit, over the partitions for which it has committed an offset.",
    ),
    gauge("chronik_group_committed_offset", "The offset that a group has committed for a partition."),
    gauge("chronik_group_partition_lag", "Records of a partition that a group has still to commit."),
];
