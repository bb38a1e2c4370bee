//! Background work: writes checkpoints, writes zeros ahead of a log's end, seals segments, applies retention.
//!
//! *Invariants*: at most one maintenance step is in flight per log, and few per shard; an idle shard only checks its
//! clock now and then.
//! *Not here*: the regular check of every log (`retention`), compaction (`compaction`).

mod age_clock;
pub(super) mod compaction;
pub(crate) mod notices;
mod refused;
mod retention;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use futures_lite::future::or;
use model::PartitionId;
use replication::Effects;
use replication::offsets::LogStartOffset;
use runtime::local::{self, Pass};
use storage::log::{MaintenanceDone, MaintenanceError, MaintenancePlan};

use crate::limits;
use crate::shard::coordinator::Shown;
use crate::shard::{LocalReplica, Shard};
use notices::Notices;

/// The state of the shard's background work.
#[derive(Default)]
pub(crate) struct Housekeeping {
    /// The number of logs that are undergoing maintenance triggered by a flush.
    maintained: Cell<usize>,
    timestamps_refused: RefCell<Notices<Arc<str>>>,
}

/// A planned step of a log's maintenance.
struct Step {
    plan: MaintenancePlan,
    at_work: Pass,
}

/// Runs for as long as the shard lives.
pub(crate) async fn run(shard: Rc<Shard>) {
    or(keep_up(&shard), retention::run(&shard)).await;
}

async fn keep_up(shard: &Rc<Shard>) {
    let mut shown_groups = Shown::default();
    while !shard.stopping.get() {
        shard.rt.sleep(limits::HOUSEKEEPING_INTERVAL).await;
        if shard.checkpoint_is_due() {
            // After an error, the checkpoint is due again.
            let _saved = shard.write_checkpoint().await;
        }
        if shard.state.borrow().failures.lacks_space() {
            shard.assign_again().await;
        }
        shard.rest_journal();
        shard.tell_refused();
        shard.show();
        shard.show_groups(&mut shown_groups).await;
    }
}

impl Shard {
    /// Monotonic time in ms, for intervals.
    pub(super) fn monotonic_ms(&self) -> i64 {
        i64::try_from(self.rt.now().0 / 1_000_000).unwrap_or(i64::MAX)
    }

    /// Starts the maintenance of a log if some is due and not too many other logs are in maintenance. Called after
    /// every flush of the log.
    pub(crate) fn maintain_if_due(self: &Rc<Self>, id: PartitionId, replica: &mut LocalReplica, effects: &mut Effects) {
        if self.housekeeping.maintained.get() >= limits::LOGS_IN_MAINTENANCE_MAX {
            return;
        }
        let Some(step) = self.begin_step(id, replica, effects) else { return };
        let maintained = &self.housekeeping.maintained;
        maintained.set(maintained.get() + 1);
        let shard = self.clone();
        self.rt.spawn(async move {
            shard.maintain(id, step).await;
            let maintained = &shard.housekeeping.maintained;
            maintained.set(maintained.get() - 1);
        });
    }

    /// Returns the next step of a log's maintenance, unless one is in flight or none is due. The caller must pass the
    /// step to [`Shard::maintain`].
    fn begin_step(&self, id: PartitionId, replica: &mut LocalReplica, effects: &mut Effects) -> Option<Step> {
        if replica.in_maintenance {
            return None;
        }
        let plan = replica.log.maintenance_plan(self.monotonic_ms());
        // Retention raises the log start when it plans a deletion. Clients must see that at once: otherwise a consumer
        // that asks for the earliest offset would get one whose record is not served any more.
        let log_start = replica.log.offsets().log_start_offset;
        if log_start > replica.role.offsets().log_start().0 {
            replica.role.on_trimmed(id, LogStartOffset(log_start), effects);
            replica.show();
            self.recovery.on_moved();
        }
        let plan = plan?;
        replica.in_maintenance = true;
        Some(Step { plan, at_work: replica.at_work.enter() })
    }

    /// Executes a step, and then all further steps that are due.
    async fn maintain(self: &Rc<Self>, id: PartitionId, first: Step) {
        let mut next = Some(first);
        while let Some(Step { plan, at_work }) = next.take() {
            let done = plan.execute().await;
            if let Some(error) = done.flush_error() {
                self.rt.die(&format!("a flush failed, so later flushes cannot be trusted: {error}"));
            }
            drop(at_work);
            next = self.end_step(id, done);
        }
    }

    /// Executes the steps that are due and waits for them, unless the log is in maintenance already. The log does not
    /// count towards the limit of logs in maintenance.
    async fn maintain_at_once(self: &Rc<Self>, id: PartitionId) {
        let step = self.update(|state, effects| self.begin_step(id, state.partitions.get_mut(&id)?, effects));
        let Some(step) = step else { return };
        // In a separate task, so that a step that has begun is completed even if the caller stops waiting.
        let (shard, (done, ended)) = (self.clone(), local::oneshot());
        self.rt.spawn(async move {
            shard.maintain(id, step).await;
            done.send(());
        });
        // No result arrives if the broker stops first.
        let _done_or_gone = ended.await;
    }

    /// Applies the result of a maintenance step. Returns the next step, if one is due.
    fn end_step(&self, id: PartitionId, done: MaintenanceDone) -> Option<Step> {
        let state = &mut *self.state.borrow_mut();
        let (applied, next) = self.change(state, |state, effects| {
            let replica = state.partitions.get_mut(&id)?;
            replica.in_maintenance = false;
            let applied = replica.log.apply_maintenance(done);
            self.recovery.on_moved();
            // An append may have been waiting for this step to finish.
            if replica.log.needs_flush() {
                state.dirty.add(id, &mut replica.is_dirty);
            }
            Some((applied, self.begin_step(id, replica, effects)))
        })?;
        match applied {
            Ok(()) => {}
            Err(MaintenanceError::Postponed { error, is_first }) => {
                if is_first {
                    tracing::warn!("the maintenance of {} waits: {error}", state.name_of(id));
                }
                state.postponed.push(id);
            }
            Err(error @ (MaintenanceError::Offline(_) | MaintenanceError::Flush(_))) => {
                self.on_log_failed(state, id, &error);
            }
        }
        next
    }

    /// Retries the logs whose last operation failed for lack of space or because the disk could not be read.
    pub(super) fn retry_postponed(self: &Rc<Self>) {
        self.update(|state, effects| {
            for id in std::mem::take(&mut state.postponed) {
                let Some(replica) = state.partitions.get_mut(&id) else { continue };
                state.dirty.add(id, &mut replica.is_dirty);
                self.maintain_if_due(id, replica, effects);
            }
        });
    }
}
