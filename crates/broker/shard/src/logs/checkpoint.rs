//! Saves recovery points, high watermarks and log starts, so that the next start need not read all logs.
//!
//! *Invariants*: a checkpoint never claims more than is durable: it is made from offsets that were flushed before.

use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt};
use model::{Monotonic, PartitionId};
use storage::disk::DiskError;

use super::Logs;
use crate::log_dir::LogDir;

/// How long a stopping shard may spend on saving the state of its logs. The next start must read the logs that were not
/// saved. The time is limited because a process that stops too slowly is killed, and the checkpoint is written last:
/// without it, the next start would have to read even more.
const SAVE_TIME_MAX: Duration = Duration::from_secs(3);

impl Logs {
    /// Writes a checkpoint of this shard's partitions in a directory. An error is logged, and the checkpoint is written
    /// later: only callers that need it durable now must handle the error.
    pub(crate) async fn write_checkpoint(&self, dir: &LogDir) -> Result<(), DiskError> {
        let mut entries = Vec::new();
        self.replicas.table_mut().checkpoint(dir.id(), |replica| {
            // The entry of a log that is being truncated was set by the truncation, and must not be overwritten.
            let is_due = !self.replicas.states.is_truncating(replica.id);
            entries.extend(is_due.then(|| (replica.id, replica.checkpoint())));
            is_due
        });
        dir.recovery.write_checkpoint(entries).await.inspect_err(|error| dir.on_write_failed(error))
    }

    /// Writes the checkpoints of the directories that hold these replicas. Replicas that are not open are skipped.
    pub(crate) async fn write_checkpoints_of(&self, ids: &[PartitionId]) -> Result<(), DiskError> {
        let holds = |dir: &LogDir, id| self.replicas.table().get(id).is_some_and(|replica| dir.holds(replica));
        let dirs = self.dirs.all().iter().filter(|dir| ids.iter().any(|id| holds(dir, *id)));
        join_all(dirs.map(|dir| self.write_checkpoint(dir))).await.into_iter().collect()
    }

    /// Writes the checkpoints that are due. After an error, a checkpoint is due again.
    pub(crate) async fn write_due_checkpoints(&self) {
        let due = self.dirs.working().filter(|dir| dir.recovery.is_checkpoint_due());
        let _saved = join_all(due.map(|dir| self.write_checkpoint(dir))).await;
    }

    /// Called once the shard is stopping: flushes and answers everything that was appended, then writes the
    /// checkpoints.
    pub(crate) async fn stop(&self) {
        join_all(self.dirs.working().map(|dir| self.stop_in(dir))).await;
    }

    async fn stop_in(&self, dir: &LogDir) {
        dir.cycles.wake();
        dir.all_flushed.notified().await;
        dir.close_journal().await;
        let until = self.cx.rt.now().after(SAVE_TIME_MAX);
        let closing = self.replicas_in(dir).into_iter().map(|id| self.save_log(id, until));
        stream::iter(closing).buffer_unordered(limits::PARTITIONS_OPENING_MAX).collect::<Vec<()>>().await;
        // If this fails, the next start just has to scan more of the logs.
        let _saved = self.write_checkpoint(dir).await;
    }

    /// Saves the state of a log, so that the next start need not read the log. Begins no step after `until`.
    async fn save_log(&self, id: PartitionId, until: Monotonic) {
        let next = |closing: bool| {
            if self.cx.rt.now() >= until {
                return None;
            }
            let table = &mut *self.replicas.table_mut();
            let log = &mut table.get_mut(id)?.log;
            if closing {
                log.start_closing();
            }
            log.maintenance_plan(self.cx.monotonic_ms())
        };
        let mut plan = next(true);
        while let Some(step) = plan {
            let done = step.execute().await;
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
