//! Group state for monitoring: rebalances, members and committed offsets.
//!
//! *Invariants*: nothing here changes a group. Each rebalance that was started is completed, failed or under way.

use std::ops::Bound;
use std::sync::Arc;

use crate::{GroupState, Groups};

/// Rebalance counters for one leadership of the partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rebalances {
    /// Number of times that the members of a group were asked to rejoin.
    pub started: u64,
    /// Number of rebalances that ended with an assignment for every member, or with an empty group.
    pub completed: u64,
    /// Number of rebalances that had to restart because a member was missing or the assignment could not be stored, or
    /// that were interrupted by the end of the leadership.
    pub failed: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupStatus {
    pub group_id: Arc<str>,
    pub state: GroupState,
    /// Number of members.
    pub members: usize,
    /// Topic, partition and committed offset, in this order.
    pub offsets: Vec<(Arc<str>, i32, i64)>,
}

impl Rebalances {
    /// Returns how much each counter has grown since `earlier`.
    pub fn since(self, earlier: Rebalances) -> Rebalances {
        Rebalances {
            started: self.started - earlier.started,
            completed: self.completed - earlier.completed,
            failed: self.failed - earlier.failed,
        }
    }

    /// Number of rebalances under way.
    pub fn under_way(self) -> u64 {
        self.started - self.completed - self.failed
    }
}

impl Groups {
    /// Returns the rebalance counts since the partition was loaded.
    pub fn rebalances(&self) -> Rebalances {
        self.rebalances
    }

    /// The offset after the last applied record. The result of [`Groups::statuses`] can change only if this offset or
    /// [`Groups::rebalances`] changes, or while a rebalance is in progress.
    pub fn end_offset(&self) -> i64 {
        self.end_offset
    }

    /// Returns the next page of groups after `group_id`, sorted by id. The page ends once its number of groups plus
    /// offsets reaches `offsets_max`. An empty page means that there are no more groups.
    pub fn statuses(&self, group_id: Option<&str>, offsets_max: usize) -> Vec<GroupStatus> {
        let bound = group_id.map_or(Bound::Unbounded, Bound::Excluded);
        let (mut statuses, mut weight) = (Vec::new(), 0);
        for (group_id, entry) in self.entries.range::<str, _>((bound, Bound::Unbounded)) {
            let offsets = entry.offsets.iter().map(|(topic, partition, it)| (topic.clone(), partition, it.offset));
            let (state, members) = (entry.group.state(), entry.group.member_count());
            let status = GroupStatus { group_id: group_id.clone(), state, members, offsets: offsets.collect() };
            weight += 1 + status.offsets.len();
            statuses.push(status);
            if weight >= offsets_max {
                break;
            }
        }
        statuses
    }
}
