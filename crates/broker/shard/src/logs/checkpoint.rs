//! Saves recovery points, high watermarks and log starts, so that the next start need not read all logs.
//!
//! *Invariants*: a checkpoint never claims more than is durable: it is made from offsets that were flushed before.

use futures_util::future::join_all;
use model::PartitionId;
use storage::disk::DiskError;

use super::Logs;
use crate::log_dir::LogDir;

impl Logs {
    /// Writes a checkpoint of this shard's partitions in a directory. An error is logged, and the checkpoint is written
    /// later: only callers that need it durable now must handle the error.
    pub(crate) async fn write_checkpoint(&self, dir: &LogDir) -> Result<(), DiskError> {
        let mut entries = Vec::new();
        let mut awaited_starts = Vec::new();
        self.replicas.table_mut().checkpoint(dir.id(), |replica| {
            // The entry of a log that is being truncated was set by the truncation, and must not be overwritten.
            if self.replicas.states.is_truncating(replica.id) {
                return false;
            }
            let checkpoint = replica.checkpoint();
            entries.push((replica.id, checkpoint));
            // Such a log is visited again, in case this checkpoint fails.
            let awaits_start = replica.log.has_trimmed_open_transaction();
            awaited_starts.extend(awaits_start.then_some((replica.id, checkpoint.log_start_offset)));
            !awaits_start
        });
        dir.recovery.write_checkpoint(entries).await.inspect_err(|error| dir.on_write_failed(error))?;
        for (id, log_start_offset) in awaited_starts {
            if let Some(replica) = self.replicas.table_mut().get_mut(id).filter(|replica| dir.holds(replica)) {
                replica.log.on_start_saved(log_start_offset);
            }
            self.replicas.wake_watches(id);
        }
        Ok(())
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
}
