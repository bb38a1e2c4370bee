//! The steps that housekeeping and tiering take on open logs: for the journals, for retention and for compaction.
//!
//! *Not here*: when these steps are due, and how a compaction is paced (`housekeeping`).

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use model::PartitionId;
use runtime::local::Pass;
use storage::destroy::DeleteReason;
use storage::log::{CompactionPlan, Deleted, Now};

use super::Logs;
use crate::replicas::{LocalReplica, Role};

impl Logs {
    /// Lets each directory choose the logs that now write their records from the journal to their own files.
    pub(crate) fn schedule_quiet_write_backs(&self) {
        let table = self.replicas.table();
        for dir in self.dirs.working() {
            dir.schedule_quiet_write_backs(|id, awaited| {
                let replica = table.get(id).filter(|replica| dir.holds(replica));
                replica.map(|replica| replica.log.unwritten(awaited)).unwrap_or_default()
            });
        }
    }

    /// Whether any log waits for space, descriptors or memory.
    pub(crate) fn has_resource_shortage(&self) -> bool {
        let table = self.replicas.table();
        !self.replicas.states.ids_lacking_space().is_empty()
            || table.iter().any(|replica| replica.log.shortage().is_some())
    }

    pub(crate) fn open_ids(&self) -> Vec<PartitionId> {
        self.replicas.table().ids()
    }

    /// Has a log check its retention, the age of its active segment and its producers, and waits for the maintenance
    /// that is then due.
    pub(crate) async fn apply_retention(self: &Rc<Self>, id: PartitionId, wall_ms: i64) {
        {
            let table = &mut *self.replicas.table_mut();
            let Some(replica) = table.get_mut(id) else { return };
            // Only the leader decides what is deleted, and its followers take over its log start: if each replica
            // decided, clocks that differ would lead to different log starts.
            let deletable_below = match &replica.role {
                Role::Leader(leading) => leading.leader.offsets().high_watermark().0,
                Role::Follower(following) => following.follower.offsets().log_start().0,
            };
            replica.log.look_over(Now { monotonic_ms: self.cx.monotonic_ms(), wall_ms }, deletable_below);
            self.replicas.log_memory.recount_tail_memory(replica);
        }
        self.maintain_at_once(id).await;
    }

    /// Runs the maintenance of a log's closed segments now, if any may be due. An idle log would otherwise keep deleted
    /// segments until the next check of all logs.
    pub(crate) async fn maintain_closed_segments(self: &Rc<Self>, id: PartitionId) {
        if self.replicas.table().get(id).is_some_and(|replica| replica.log.has_chores()) {
            self.maintain_at_once(id).await;
        }
    }

    /// Has a log's maintenance find out the ages of all its closed segments.
    pub(crate) fn request_segment_ages(&self, id: PartitionId) {
        if let Some(replica) = self.replicas.table_mut().get_mut(id) {
            replica.log.date_segments();
        }
    }

    /// Adds records that retention has deleted from a tier to what [`Logs::take_deletion_counts`] reports for the
    /// partition.
    pub(crate) fn count_expired_in_tier(&self, id: PartitionId, records: i64) {
        if let Some(replica) = self.replicas.table_mut().get_mut(id) {
            replica.log.count_expired(records);
        }
    }

    /// Passes to `count` what each log has deleted since the last call, with the log's topic and the reason.
    pub(crate) fn take_deletion_counts(&self, mut count: impl FnMut(&Arc<str>, DeleteReason, Deleted)) {
        for replica in self.replicas.table_mut().iter_mut() {
            for (reason, deleted) in replica.log.take_deleted() {
                count(&replica.metrics.topic, reason, deleted);
            }
        }
    }

    /// Rolls the active segments whose records have waited for `max.compaction.lag.ms`, and returns their partitions.
    pub(crate) fn roll_for_compaction(&self, wall_ms: i64) -> Vec<PartitionId> {
        let table = &mut *self.replicas.table_mut();
        let compacted = table.filter_mut(is_compacted).filter(|_| !self.cx.is_stopping());
        compacted.filter_map(|replica| replica.log.roll_for_compaction(wall_ms).then_some(replica.id)).collect()
    }

    /// Prepares all compacted logs for compaction: lets their tombstones expire as far as the replicas allow, and
    /// starts their maintenance if it is due. Returns the log that needs a compaction most, if any does apart from the
    /// `skipped` ones.
    pub(crate) fn maintain_and_choose_compaction(
        self: &Rc<Self>,
        wall_ms: i64,
        skipped: &BTreeSet<PartitionId>,
    ) -> Option<PartitionId> {
        self.replicas.update(|table, effects| {
            let mut next: Option<(f64, PartitionId)> = None;
            for replica in table.filter_mut(is_compacted) {
                if self.cx.is_stopping() {
                    continue;
                }
                replica.release_tombstones(replica.id);
                let high_watermark = replica.role.offsets().high_watermark().0;
                // Damaged logs are not compacted. A repair and a compaction cannot work on the same segments at once,
                // so repeated compactions would keep the repair from ever starting.
                if !skipped.contains(&replica.id)
                    && !self.replicas.damage.has(replica.id)
                    && let Some(urgency) = replica.log.compaction_due(wall_ms, high_watermark)
                    && next.is_none_or(|(most, _)| urgency > most)
                {
                    next = Some((urgency, replica.id));
                }
                // Maintenance may first have to find out how old the log's segments are.
                self.maintain_if_due(replica, effects);
            }
            next.map(|(_, id)| id)
        })
    }

    /// The memory, up to `bytes_max`, that a compaction of the log needs for its keys. `None` if the log is not open.
    pub(crate) fn compaction_keys_bytes(&self, id: PartitionId, bytes_max: usize) -> Option<usize> {
        self.replicas.table().get(id).map(|replica| replica.log.compaction_keys_bytes(bytes_max))
    }

    /// Plans a compaction of the log, if one can begin now. The log's files stay in place until the returned [`Pass`]
    /// is dropped.
    pub(crate) fn plan_compaction(
        &self,
        id: PartitionId,
        wall_ms: i64,
        keys_bytes: usize,
        secret: u128,
    ) -> Option<(CompactionPlan, Pass)> {
        let table = &mut *self.replicas.table_mut();
        let replica = table.get_mut(id)?;
        let plan = replica.log.compaction_plan(wall_ms, replica.role.replicated(), keys_bytes, secret)?;
        Some((plan, replica.at_work.enter()))
    }
}

fn is_compacted(replica: &LocalReplica) -> bool {
    replica.log.config().compaction.is_some()
}
