//! Stops the logs of a shard by a deadline, however slow the drive is.
//!
//! *Invariants*: everything that was appended is flushed, and a checkpoint is written. Write-backs and saves of the
//! logs' state only shorten the next start, so none begins after the deadline. The drive's budget keeps small what is
//! still in flight at that time.

use std::time::Duration;

use futures_lite::future::or;
use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt};
use model::{Monotonic, PartitionId};

use super::Logs;
use super::maintenance::{COMPLETION_CHECK_INTERVAL, claim_drive_budget};
use crate::log_dir::LogDir;

/// How long a stopping shard may spend on saving the state of its logs. The next start scans the ends of the logs that
/// were not saved in time.
const STATE_SAVE_TIME_MAX: Duration = Duration::from_secs(3);

impl Logs {
    /// Flushes all logs and writes the checkpoints, once the shard is stopping. Work that only shortens the next start
    /// ends at `optional_work_deadline`.
    pub(crate) async fn stop(&self, optional_work_deadline: Monotonic) {
        self.optional_work_deadline.set(Some(optional_work_deadline));
        join_all(self.dirs.working().map(|dir| self.stop_directory(dir, optional_work_deadline))).await;
        self.dirs.all().iter().for_each(|dir| dir.drive.on_shard_stopped());
    }

    /// Whether the shard is stopping, and its deadline for optional work has passed.
    pub(super) fn must_skip_optional_work(&self) -> bool {
        self.optional_work_deadline.get().is_some_and(|deadline| self.cx.rt.now() >= deadline)
    }

    async fn stop_directory(&self, dir: &LogDir, optional_work_deadline: Monotonic) {
        dir.cycles.wake();
        dir.all_flushed.notified().await;
        dir.close_journal().await;
        let owed =
            self.replicas.table().iter().filter(|replica| dir.holds(replica) && replica.log.is_owed(None)).count();
        if owed > 0 {
            let path = dir.path().display();
            tracing::info!(
                "the newest records of {owed} partitions stay in the journal, which the next start replays ({path})"
            );
        }
        // If a checkpoint fails, the next start just has to scan more of the logs.
        let _saved = self.write_checkpoint(dir).await;
        let until = self.cx.rt.now().after(STATE_SAVE_TIME_MAX).min(optional_work_deadline);
        let closing = self.replicas_in(dir).into_iter().map(|id| self.save_log_state(dir, id, until));
        stream::iter(closing).buffer_unordered(limits::PARTITIONS_OPENING_MAX).collect::<Vec<()>>().await;
        let _saved = self.write_checkpoint(dir).await;
    }

    /// Saves the state of a log, so that the next start need not read the log. Begins no step after `until`.
    async fn save_log_state(&self, dir: &LogDir, id: PartitionId, until: Monotonic) {
        // A log plans nothing while a step is in flight, so the stop would take it for saved.
        let is_busy = || self.replicas.table().get(id).is_some_and(|replica| replica.log.is_in_maintenance());
        while is_busy() && self.cx.rt.now() < until {
            self.cx.rt.sleep(COMPLETION_CHECK_INTERVAL).await;
        }
        let next = |closing: bool| {
            if self.cx.rt.now() >= until {
                return None;
            }
            let table = &mut *self.replicas.table_mut();
            let replica = table.get_mut(id).filter(|replica| dir.holds(replica))?;
            if closing {
                replica.log.start_closing();
            }
            // The pass keeps the replica from being opened anew, as in another directory, before the step has ended.
            replica.log.maintenance_plan(self.cx.monotonic_ms()).map(|step| (step, replica.at_work.enter()))
        };
        let mut plan = next(true);
        while let Some((step, _at_work)) = plan {
            let claim = claim_drive_budget(dir, &step);
            or(claim.admitted(), self.cx.rt.sleep_until(until)).await;
            if self.cx.rt.now() >= until {
                return;
            }
            let done = claim.run(step.execute()).await;
            let applied = self.replicas.table_mut().get_mut(id).map(|replica| replica.log.apply_maintenance(done));
            if let Some(Err(error)) = applied {
                let name = self.cx.name_of(id);
                tracing::warn!("{name}: the next start will scan the end of this log: {error}");
                return;
            }
            plan = next(false);
        }
    }
}
