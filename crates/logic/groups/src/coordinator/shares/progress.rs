//! Loads and stores the progress of share groups for the leaders of their partitions.
//!
//! *Invariants*: every answer waits until what it says is replicated. Once a leader has its answer to a load, no earlier
//! leader's write succeeds.

use std::collections::BTreeMap;

use model::PartitionId;
use model::share::{LoadProgress, Loaded, ProgressError, StoreProgress};

use super::split;
use crate::effects::Notices;
use crate::record::share::{Change, PartitionState};
use crate::share::{Group, after_store};
use crate::{Budget, Effects, Groups, Record, Response, Ticket};

impl Groups {
    pub fn load_progress(&mut self, ticket: Ticket, request: &LoadProgress, effects: &mut Effects) {
        let (result, records) = split(self.plan_load(request));
        self.write_shares(ticket, Response::LoadProgress(result), records, effects);
    }

    fn plan_load(&self, request: &LoadProgress) -> Result<(Loaded, Vec<Record>), ProgressError> {
        let (group, state) = self.partition_state(&request.group_id, request.partition)?;
        let leader_epoch = Some(request.leader_epoch);
        if leader_epoch < state.leader_epoch {
            return Err(ProgressError::Fenced);
        }
        let state_epoch = state.state_epoch.expect("a replayed state has a state epoch");
        let loaded = Loaded { state_epoch, number: state.number, progress: state.progress.as_deref().cloned() };
        let fence = (leader_epoch > state.leader_epoch)
            .then_some(Change::Partition(request.partition, Some(PartitionState { leader_epoch, ..state })));
        Ok((loaded, fence.iter().map(|change| change.write(group.id())).collect()))
    }

    /// The writes may belong to several groups. Each has its own result.
    pub fn store_progress(&mut self, ticket: Ticket, writes: Vec<StoreProgress>, effects: &mut Effects) {
        let (mut planned, mut bytes_by_group, mut taken) = (BTreeMap::new(), BTreeMap::new(), 0);
        let store = |write: StoreProgress| {
            let (group, stored) = self.partition_state(&write.group_id, write.partition)?;
            let key = (group.id(), write.partition);
            let before = planned.get(&key).unwrap_or(&stored);
            let after = after_store(before, write, &self.settings)?;
            let growth = after.bytes().saturating_sub(before.bytes());
            if growth > 0 {
                let group_bytes = bytes_by_group.entry(group.id()).or_insert_with(|| group.ranges_bytes());
                if !self.allowance.lets_fragment(*group_bytes + growth, taken + growth) {
                    effects.over_budget(group.id(), Budget::Groups);
                    return Err(ProgressError::Unavailable);
                }
                *group_bytes += growth;
                taken += growth;
            }
            planned.insert(key, after);
            Ok(())
        };
        let results = writes.into_iter().map(store).collect();
        let records =
            planned.into_iter().map(|((group_id, id), it)| Change::Partition(id, Some(it)).write(group_id)).collect();
        self.write_shares(ticket, Response::StoreProgress(results), records, effects);
    }

    fn partition_state(&self, group_id: &str, id: PartitionId) -> Result<(&Group, PartitionState), ProgressError> {
        self.check_loaded().map_err(|_| ProgressError::Unavailable)?;
        let group = self.shares.get(group_id).ok_or(ProgressError::Unknown)?;
        Ok((group, group.partition_state(id).ok_or(ProgressError::Unknown)?))
    }
}
