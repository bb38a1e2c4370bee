//! Shows operators the status of the groups that this shard coordinates.
//!
//! *Invariants*: the status of a partition's groups is recomputed only if they have changed or are rebalancing.
//! Computing it takes at most a hundredth of the shard's time, in slices of about 100 us.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use groups::{Error, GroupStatus, Groups, MemberStatus, Rebalances};
use mesh::message::{GroupStatuses, ListMembers};
use model::{LeaderEpoch, Monotonic, PartitionId};

use super::{Coordinator, GroupCoordinators};

/// Offsets that are not renewed for long would seem stalled.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// The status that was shown last.
pub(crate) struct Published {
    by_partition: BTreeMap<PartitionId, (Fingerprint, Arc<Vec<GroupStatus>>)>,
    /// The earliest time for the next update.
    next: Monotonic,
}

impl Default for Published {
    fn default() -> Published {
        Published { by_partition: BTreeMap::new(), next: Monotonic(0) }
    }
}

/// Detects changes: as long as a partition's fingerprint stays the same, its groups have not changed.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Fingerprint {
    leader_epoch: LeaderEpoch,
    end_offset: i64,
    rebalances: Rebalances,
}

impl GroupCoordinators {
    /// Renews the groups' status, if it has changed.
    pub(crate) async fn update_metrics(&self, published: &mut Published) {
        let (metrics, allowance) = (&self.cx.metrics, self.allowance());
        metrics.group_memory.set_size(allowance.used.groups);
        metrics.group_memory_max.set_size(allowance.limit.groups);
        metrics.member_memory.set_size(allowance.used.members);
        metrics.member_memory_max.set_size(allowance.limit.members);
        let coordinators = self.all();
        let begun = self.cx.rt.now();
        if begun < published.next || (coordinators.is_empty() && published.by_partition.is_empty()) {
            return;
        }
        let mut before = std::mem::take(&mut published.by_partition);
        let mut has_changed = before.len() != coordinators.len();
        for coordinator in coordinators {
            let fingerprint = coordinator.fingerprint();
            let same = before.remove(&coordinator.partition);
            let same = same.filter(|(known, _)| *known == fingerprint && fingerprint.rebalances.under_way() == 0);
            let now = match same {
                Some(same) => same,
                None => {
                    has_changed = true;
                    (fingerprint, Arc::new(self.group_statuses(&coordinator).await))
                }
            };
            published.by_partition.insert(coordinator.partition, now);
        }
        if has_changed {
            self.shared.shown.replace(published.by_partition.values().map(|(_, groups)| groups.clone()).collect());
        }
        let now = self.cx.rt.now();
        published.next = now.after(PAUSE_MAX.min(now.since(begun) * limits::GROUPS_SHOWN_PAUSE));
    }

    pub(crate) fn statuses(&self) -> GroupStatuses {
        self.shared.shown.borrow().clone()
    }

    pub(crate) fn members(&self, call: &ListMembers) -> Result<Vec<MemberStatus>, Error> {
        let coordinator = self.current(call.partition)?;
        coordinator.state.borrow().machine.member_statuses(&call.group_id)
    }

    async fn group_statuses(&self, coordinator: &Coordinator<Groups>) -> Vec<GroupStatus> {
        let mut all: Vec<GroupStatus> = Vec::new();
        loop {
            let after = all.last().map(|group| group.group_id.clone());
            let some = coordinator.state.borrow().machine.statuses(after.as_deref(), limits::GROUP_OFFSETS_PER_LOOK);
            if some.is_empty() {
                return all;
            }
            all.extend(some);
            self.cx.rt.yield_now().await;
        }
    }
}

impl Coordinator<Groups> {
    fn fingerprint(&self) -> Fingerprint {
        let groups = &self.state.borrow().machine;
        Fingerprint {
            leader_epoch: self.leader_epoch,
            end_offset: groups.end_offset(),
            rebalances: groups.rebalances(),
        }
    }
}
