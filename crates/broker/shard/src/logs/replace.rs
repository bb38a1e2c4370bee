//! Puts the segments that a compaction or a repair has written into place.

use std::rc::Rc;
use std::time::Duration;

use futures_lite::future::or;
use model::PartitionId;
use storage::log::{CompactError, Compaction, Log, Replacement};

use super::Logs;

/// How often a replacement that waits starts the log's maintenance again.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Logs {
    /// Waits until maintenance has put a replacement into place, and returns the rest of its compaction.
    pub(crate) async fn install(
        self: &Rc<Self>,
        id: PartitionId,
        replacement: Replacement,
    ) -> Result<Option<Compaction>, CompactError> {
        let queued = self.replicas.table_mut().get_mut(id).map(|replica| replica.log.replace(replacement));
        let keep_maintaining = async {
            while self.runs_with(id, |log| log.is_offline().is_none()) {
                or(self.maintain_at_once(id), self.cx.rt.sleep(POLL_INTERVAL)).await;
                self.cx.rt.sleep(POLL_INTERVAL).await;
            }
            Err(CompactError::Stopped)
        };
        or(queued.ok_or(CompactError::Stopped)?, keep_maintaining).await
    }

    /// Is the shard not stopping, the partition still here, and does `holds` hold for its log?
    pub(crate) fn runs_with(&self, id: PartitionId, holds: impl Fn(&Log) -> bool) -> bool {
        !self.cx.is_stopping() && self.replicas.table().get(id).is_some_and(|replica| holds(&replica.log))
    }
}
