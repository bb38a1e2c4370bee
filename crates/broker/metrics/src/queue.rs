//! What a share group does with the records of a topic, in the partitions that one shard leads.
//!
//! *Which core*: the shard publishes copies, and the admin thread reads them.

use std::cmp::Reverse;
use std::ops::AddAssign;
use std::sync::Arc;

use super::instrument::Type;
use super::table::Metric;

#[derive(Clone, Debug)]
pub struct QueueFigures {
    pub group_id: Arc<str>,
    pub topic: Arc<str>,
    pub counts: QueueCounts,
}

/// Numbers of records, or their changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueCounts {
    pub locked: i64,
    pub accepted: i64,
    pub rejected: i64,
    pub expired: i64,
    pub given_up: i64,
}

impl QueueCounts {
    /// What needs attention sorts first.
    pub fn rank(self) -> impl Ord {
        Reverse((self.given_up, self.expired, self.locked))
    }
}

impl AddAssign for QueueCounts {
    fn add_assign(&mut self, more: QueueCounts) {
        self.locked += more.locked;
        self.accepted += more.accepted;
        self.rejected += more.rejected;
        self.expired += more.expired;
        self.given_up += more.given_up;
    }
}

const fn counter(name: &'static str, help: &'static str) -> Metric {
    Metric { name, kind: Type::Counter, help }
}

/// In the order of the fields of [`QueueCounts`].
pub(super) const OF_QUEUES: [Metric; 5] = [
    Metric { name: "chronik_group_locks", kind: Type::Gauge, help: "Records that the members of a share group hold." },
    counter("chronik_group_records_accepted_total", "Records that a share group has accepted."),
    counter("chronik_group_records_rejected_total", "Records that a share group has rejected."),
    counter(
        "chronik_group_locks_expired_total",
        "Records that a member has not acknowledged before their lock expired.",
    ),
    counter("chronik_group_records_given_up_total", "Records that a share group has given up at its delivery limit."),
];
