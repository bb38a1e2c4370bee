//! Saves recovery points, high watermarks and log starts, so that the next start need not read all logs.
//!
//! *Invariants*: a checkpoint never claims more than is durable: it is made from offsets that were flushed before.

use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use model::{Monotonic, PartitionId};
use storage::disk::DiskError;

use super::Logs;
use crate::limits;
use crate::shard::replicas::LocalReplica;

/// How long a stopping shard may spend on saving the state of its logs. The next start must read the logs that were not
/// saved. The time is limited because a process that stops too slowly is killed, and the checkpoint is written last:
/// without it, the next start would have to read even more.
const SAVE_TIME_MAX: Duration = Duration::from_secs(3);

impl Logs {
    /// Writes a checkpoint of all partitions of this shard. An error is logged, and the checkpoint is written later:
    /// only callers that need it durable now must handle the error.
    pub(crate) async fn write_checkpoint(&self) -> Result<(), DiskError> {
        let entry = |replica: &LocalReplica| (replica.id, replica.checkpoint());
        // The entry of a log that is being truncated was set by the truncation, and must not be overwritten.
        let entries = self.replicas.table().iter().filter(|replica| !replica.is_truncating).map(entry).collect();
        self.dir.recovery.write_checkpoint(entries).await
    }

    /// Called once the shard is stopping: flushes and answers everything that was appended, then writes the checkpoint.
    pub(crate) async fn stop(&self) {
        self.dir.cycles.wake();
        self.all_flushed.notified().await;
        self.dir.close_journal().await;
        let ids: Vec<PartitionId> = self.replicas.table().ids();
        let until = self.cx.rt.now().after(SAVE_TIME_MAX);
        let closing = ids.into_iter().map(|id| self.save_log(id, until));
        stream::iter(closing).buffer_unordered(limits::PARTITIONS_OPENING_MAX).collect::<Vec<()>>().await;
        // If this fails, the next start just has to scan more of the logs.
        let _saved = self.write_checkpoint().await;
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
