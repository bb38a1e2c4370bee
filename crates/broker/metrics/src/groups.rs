//! Metrics of the consumer groups that this broker coordinates.
//!
//! *Which core*: the admin thread. *Not here*: measuring the lag (`admin::lag`).

use std::sync::Arc;

use model::group::GroupState;

use super::instrument::Type;
use super::table::Metric;

#[derive(Default)]
pub struct GroupFigures {
    pub id: Arc<str>,
    pub state: GroupState,
    pub members: usize,
    pub stalled: usize,
    pub commit_age_seconds: Option<u64>,
    pub topics: Vec<(Arc<str>, LagFigures)>,
    pub offsets: Vec<OffsetFigures>,
}

pub struct OffsetFigures {
    pub topic: Arc<str>,
    pub partition: i32,
    pub committed: Option<i64>,
    pub lag: LagFigures,
}

/// Records and seconds; `None` if they are unknown.
pub type LagFigures = Option<(i64, i64)>;

const fn gauge(name: &'static str, help: &'static str) -> Metric {
    Metric { name, kind: Type::Gauge, help }
}

/// Computed from all groups at each scrape.
pub(super) const OF_GROUPS: [Metric; 9] = [
    gauge("chronik_groups", "Consumer groups and share groups that this broker coordinates, by state."),
    gauge("chronik_group_members", "Members of a group."),
    gauge(
        "chronik_group_lag",
        "Records of a topic that a group has still to commit, or a share group to finish, over the partitions that are assigned or have a committed offset. It is absent while one of them has no leader.",
    ),
    gauge(
        "chronik_group_lag_seconds",
        "For how long the oldest record of a topic has waited for a group. A record that the coordinator has not seen arrive counts from its timestamp. The value is a lower bound if only the remote store has that record.",
    ),
    gauge(
        "chronik_group_stalled_partitions",
        "Partitions in which records wait, and whose consumer has made no progress for the group's stall.timeout.ms.",
    ),
    gauge(
        "chronik_group_commit_age_seconds",
        "The time since a group's last commit. It is +Inf if the group has no committed offset. For a share group it counts from the last progress that this broker has seen.",
    ),
    gauge(
        "chronik_group_committed_offset",
        "The offset that a group has committed for a partition, or the start offset of a share group.",
    ),
    gauge("chronik_group_partition_lag", "Records of a partition that a group has still to commit or finish."),
    gauge("chronik_group_partition_lag_seconds", "As chronik_group_lag_seconds, for one partition."),
];
