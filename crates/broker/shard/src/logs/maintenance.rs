//! Runs the maintenance of logs: prepares, seals and deletes segments.
//!
//! *Invariants*: at most one maintenance step is in flight per log, and few per directory. Only saves wait for the
//! drive's budget: the other steps free space, or make room for appends.

use std::rc::Rc;
use std::time::Duration;

use futures_lite::future::or;
use model::PartitionId;
use replication::Effects;
use replication::offsets::LogStartOffset;
use runtime::local::{self, Pass};
use storage::drive::{Claim, OPERATION_BYTES, Work};
use storage::log::{Log, MaintenanceDone, MaintenanceError, MaintenancePlan};

use super::Logs;
use crate::log_dir::LogDir;
use crate::replicas::LocalReplica;

/// How long [`Logs::complete_files`] waits, and how often it checks.
const COMPLETION_WAIT: Duration = Duration::from_secs(30);
pub(super) const COMPLETION_CHECK_INTERVAL: Duration = Duration::from_millis(5);
/// What saving a log's state costs in the drive's budget. A save replaces a few small files.
const STATE_SAVE_COST_BYTES: usize = 8 * OPERATION_BYTES;
/// How often a step that waits for the drive's budget checks whether it holds up other work.
const URGENCY_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// A planned step of a log's maintenance.
struct Step {
    plan: MaintenancePlan,
    dir: Rc<LogDir>,
    at_work: Pass,
}

/// Queues a maintenance step for the drive's budget if the step saves a log's state. Any other step may run at once.
pub(super) fn claim_drive_budget(dir: &LogDir, plan: &MaintenancePlan) -> Claim {
    if plan.is_save() { dir.drive.claim(Work::Save, STATE_SAVE_COST_BYTES) } else { Claim::default() }
}

impl Logs {
    /// Starts the maintenance of a log if some is due and not too many other logs are in maintenance. Called after
    /// every flush of the log.
    pub(crate) fn maintain_if_due(self: &Rc<Self>, replica: &mut LocalReplica, effects: &mut Effects) {
        if replica.dir.maintained.get() >= limits::LOGS_IN_MAINTENANCE_MAX {
            return;
        }
        let Some(step) = self.begin_step(replica, effects) else { return };
        replica.dir.maintained.update(|count| count + 1);
        let (logs, id, dir) = (self.clone(), replica.id, replica.dir.clone());
        self.cx.rt.spawn(async move {
            logs.maintain(id, step).await;
            dir.maintained.update(|count| count - 1);
        });
    }

    /// Returns the next step of a log's maintenance, unless one is in flight or none is due. The caller must pass the
    /// step to [`Logs::maintain`].
    fn begin_step(&self, replica: &mut LocalReplica, effects: &mut Effects) -> Option<Step> {
        if replica.log.is_in_maintenance() {
            return None;
        }
        let plan = replica.log.maintenance_plan(self.cx.monotonic_ms());
        // Retention raises the log start when it plans a deletion. Clients must see that at once: otherwise a consumer
        // that asks for the earliest offset would get one whose record is not served any more.
        let log_start = replica.log.offsets().log_start_offset;
        if log_start > replica.role.offsets().log_start().0 {
            replica.role.on_trimmed(replica.id, LogStartOffset(log_start), effects);
            replica.update_metrics();
            replica.dir.recovery.on_moved();
        }
        let plan = plan?;
        Some(Step { plan, dir: replica.dir.clone(), at_work: replica.at_work.enter() })
    }

    /// Executes a step, and then all further steps that are due.
    async fn maintain(self: &Rc<Self>, id: PartitionId, first: Step) {
        let mut next = Some(first);
        while let Some(Step { plan, dir, at_work }) = next.take() {
            let claim = self.await_drive_budget(id, claim_drive_budget(&dir, &plan)).await;
            if self.cx.config.injected.leak_drive_budget.is_on() {
                std::mem::forget(dir.drive.claim(Work::Save, OPERATION_BYTES));
            }
            let done = claim.run(plan.execute()).await;
            if let Some(error) = done.flush_error() {
                dir.fail(format_args!("a flush failed, so later flushes cannot be trusted: {error}"));
            }
            drop(at_work);
            if !self.close_if_failed(&dir) {
                next = self.end_step(&dir, id, done);
            }
        }
    }

    /// Waits until the drive's budget admits a log's maintenance step, and returns the claim to run it with. A log that
    /// is being closed or truncated skips the queue, because a change of leaders may wait for its step. So does a log
    /// that must delete a segment, because the disk may be filling up.
    async fn await_drive_budget(&self, id: PartitionId, claim: Claim) -> Claim {
        let admitted = async {
            claim.admitted().await;
            claim
        };
        let may_wait =
            |replica: &LocalReplica| !replica.log.awaits_deletion() && !self.replicas.states.is_truncating(id);
        let urgent = async {
            while self.replicas.table().get(id).is_some_and(may_wait) {
                self.cx.rt.sleep(URGENCY_CHECK_INTERVAL).await;
            }
            Claim::default()
        };
        or(admitted, urgent).await
    }

    /// Executes the steps that are due and waits for them, unless the log is in maintenance already. The log does not
    /// count towards the limit of logs in maintenance.
    pub(crate) async fn maintain_at_once(self: &Rc<Self>, id: PartitionId) {
        let step = self.replicas.update(|table, effects| self.begin_step(table.get_mut(id)?, effects));
        let Some(step) = step else { return };
        // In a separate task, so that a step that has begun is completed even if the caller stops waiting.
        let (logs, (done, ended)) = (self.clone(), local::oneshot());
        self.cx.rt.spawn(async move {
            logs.maintain(id, step).await;
            done.send(());
        });
        // No result arrives if the broker stops first.
        let _done_or_gone = ended.await;
    }

    /// Waits until a log that takes no more records has written them all from the journal to its own files. Called
    /// before the log's directory is set aside, where no replay of the journal would reach it. Gives up after
    /// [`COMPLETION_WAIT`]. The wait goes on if the broker stops, so that the log stays open and the journal is kept
    /// for the next start.
    pub(crate) async fn complete_files(&self, id: PartitionId) {
        let until = self.cx.rt.now().after(COMPLETION_WAIT);
        // Records that lack space, and are not in the journal, were never acknowledged by this replica.
        let is_awaited = |log: &Log| if log.shortage().is_some() { log.is_owed(None) } else { !log.is_flushed() };
        let is_incomplete = |replica: &LocalReplica| is_awaited(&replica.log) && replica.log.is_offline().is_none();
        while self.replicas.table().get(id).is_some_and(is_incomplete) {
            if self.cx.rt.now() >= until {
                return tracing::warn!("{}: its newest records cannot be written to its files", self.cx.name_of(id));
            }
            self.replicas.table().get(id).inspect(|replica| replica.dir.write_back_soon(id));
            self.cx.rt.sleep(COMPLETION_CHECK_INTERVAL).await;
        }
    }

    /// Applies the result of a maintenance step. Returns the next step, if one is due.
    fn end_step(&self, dir: &LogDir, id: PartitionId, done: MaintenanceDone) -> Option<Step> {
        let (applied, next) = self.replicas.update(|table, effects| {
            let replica = table.get_mut(id)?;
            let applied = replica.log.apply_maintenance(done);
            dir.recovery.on_moved();
            // An append may have been waiting for this step to finish.
            if replica.log.needs_flush() {
                replica.mark_dirty();
            }
            Some((applied, self.begin_step(replica, effects)))
        })?;
        match applied {
            Ok(()) => {}
            Err(MaintenanceError::Postponed { error, is_first }) => {
                if is_first {
                    tracing::warn!(
                        "{}: cannot roll, seal or delete segments for now, retrying: {error}",
                        self.cx.name_of(id)
                    );
                }
                dir.postpone(id);
            }
            Err(error @ (MaintenanceError::Offline(_) | MaintenanceError::Flush(_))) => {
                self.replicas.on_log_failed(id, &error);
            }
        }
        next
    }
}
