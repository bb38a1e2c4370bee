//! Stores the offset at which a share group begins in a new partition, before any member is assigned that partition.
//!
//! *Why*: `latest` and `by_duration` name an offset that moves. If the first fetch chose it, a full memory budget or a
//! change of leader would make the group skip records that were written while its members waited for them.
//! *Invariants*: a heartbeat never replaces a start offset. A partition whose leader does not answer holds up no other.
//! Without a controller, the group's config cannot be confirmed. A start is then only noted, and the stored one is no later.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::PartitionId;
use model::share::{FirstOffset, ShareConfig, Start, Starts};

use super::progress::is_well_formed;
use super::{Group, Surroundings};
use crate::assignor::Assignment;
use crate::record::share::{Change, PartitionState};
use crate::{Record, ShareHeartbeat, limits};

impl Group {
    /// Removes the partitions for which the group has no start offset yet from the member's `target` assignment, and
    /// returns them. The start offsets in `request` count as known, and log records that store them are added to
    /// `around`.
    pub(super) fn withhold_unstarted_partitions(
        &mut self,
        around: &mut Surroundings<'_>,
        request: &ShareHeartbeat<'_>,
        config: &ShareConfig,
        target: &mut Arc<Assignment>,
    ) -> Vec<PartitionId> {
        self.note_starts(&request.starts);
        let started = match request.are_starts_confirmed {
            true => self.plan_start_offsets(&request.starts, &mut around.records),
            false => BTreeSet::new(),
        };
        let owned = self.current(request.member_id).assigned;
        let can_skip = config.first_offset != FirstOffset::Earliest;
        let mut awaiting_start_offsets = Vec::new();
        if !can_skip || *target == owned || around.settings.injected.shares.assign_before_start.is_on() {
            return awaiting_start_offsets;
        }
        Arc::make_mut(target).retain(|public_id, partitions| {
            let Some(topic) = around.topics.find((*public_id).into()) else { return false };
            partitions.retain(|&partition| {
                let id = PartitionId { topic_id: topic.id.into(), partition };
                let is_owned = owned.get(public_id).is_some_and(|owned| owned.contains(&partition));
                let must_wait = !is_owned && !started.contains(&id) && self.lacks_start_offset(id);
                awaiting_start_offsets.extend(must_wait.then_some(id));
                !must_wait
            });
            !partitions.is_empty()
        });
        awaiting_start_offsets
    }

    /// Whether the group still needs a start offset for this partition. A partition that was added to its topic after
    /// the group began to use that topic needs none, because the group reads it from offset 0.
    fn lacks_start_offset(&self, id: PartitionId) -> bool {
        self.counts(id.topic_id).is_none() || self.partition_state(id).is_some_and(|state| state.progress.is_none())
    }

    fn note_starts(&mut self, starts: &Starts) {
        let mut noted = std::mem::take(&mut self.noted_starts);
        for (id, start) in starts {
            if let Start::Found(progress) = start {
                noted.entry(*id).or_insert_with(|| progress.clone());
            }
        }
        noted.retain(|id, _| self.partition_state(*id).is_some_and(|state| state.progress.is_none()));
        self.noted_starts = noted;
    }

    /// Adds log records that store the start offsets in `starts`, as many as fit into one batch. Returns the partitions
    /// that may now be assigned to members.
    fn plan_start_offsets(&self, starts: &Starts, records: &mut Vec<Record>) -> BTreeSet<PartitionId> {
        let size = |record: &Record| record.key.len() + record.value.as_ref().map_or(0, |value| value.len());
        let mut bytes: usize = records.iter().map(size).sum();
        let mut started = BTreeSet::new();
        for (&id, start) in starts {
            let Some(before) = self.partition_state(id).filter(|state| state.progress.is_none()) else { continue };
            if let Start::Found(found) = start {
                let progress =
                    self.noted_starts.get(&id).filter(|it| it.start_offset < found.start_offset).unwrap_or(found);
                if bytes >= limits::SHARE_BATCH_BYTES || !is_well_formed(progress) {
                    continue;
                }
                // Store the leader epoch in which the start offset was chosen, to fence the partition's earlier
                // leaders. An earlier leader may have a shorter log, and would lower the start offset to the end of
                // that log.
                let leader_epoch = before.leader_epoch.max(found.leader_epoch());
                let state = PartitionState { leader_epoch, progress: Some(progress.clone().into()), ..before };
                let record = Change::Partition(id, Some(state)).write(&self.id);
                bytes += size(&record);
                records.push(record);
            }
            started.insert(id);
        }
        started
    }
}
