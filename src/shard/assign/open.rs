//! Opens a partition's log in its directory.
//!
//! *Invariants*: a log is never opened in the directory of another topic's partition. A directory of the same name may
//! belong to a deleted topic: the shard that owned it may not have applied the deletion yet.

use std::time::Duration;

use model::{LeaderEpoch, PartitionId};
use replication::offsets::{FlushedEndOffset, HighWatermark, LogEndOffset, LogStartOffset, ReplicaOffsets};
use storage::checkpoints::Checkpoint;
use storage::data_dir::DataDirError;
use storage::data_dir::home::Home;
use storage::epoch_journal::EpochChange;
use storage::log::Log;

use super::NotOpened;
use crate::shard::Shard;

/// How long to wait until another shard has given up the directory of a deleted topic's partition, and how often to
/// check.
const DIRECTORY_WAIT: Duration = Duration::from_secs(10);
const DIRECTORY_LOOK: Duration = Duration::from_millis(10);

impl Shard {
    /// Opens a log, using the state recorded for it in the last checkpoint and the epoch journal.
    pub(crate) async fn open_log(
        &self,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
    ) -> Result<(Log, ReplicaOffsets), NotOpened> {
        let (topic, config) = (self.image().topic(id.topic_id).cloned(), self.topic_config(id.topic_id));
        let (Some(topic), Some(config)) = (topic, config) else {
            return Err(NotOpened::Failed("its topic is gone".into()));
        };
        let home = self.home(&topic.directory, id).await?;
        if !home.is_made() {
            self.forget_if_removed(id, leader_epoch).await?;
        }
        let config = self.log_config(&config);
        let known = self.recovery.known_of(id, leader_epoch);
        let high_watermark = known.high_watermark;
        let opened = Log::open(&self.disk, &self.read_cache, home, config, known, self.rt.wall_ms()).await?;
        self.metrics.recovered(opened.report.scanned_bytes, opened.report.torn.is_some());
        if let Some(torn) = &opened.report.torn {
            let name = &topic.name;
            tracing::info!("{name}-{}: truncated an incomplete write at the end of the log: {torn}", id.partition);
        }
        if !self.config.injected.forget_unrecorded_epochs {
            self.recovery.record(id, &opened.unrecorded_epochs, opened.log.recovery_point()).await?;
        }
        self.recovery.on_opened(id);
        let offsets = opened.log.offsets();
        let offsets = ReplicaOffsets::new(
            LogStartOffset(offsets.log_start_offset),
            HighWatermark(high_watermark),
            FlushedEndOffset(offsets.flushed_end_offset),
            LogEndOffset(offsets.log_end_offset),
        );
        Ok((opened.log, offsets))
    }

    /// Forgets the records of a log whose directory was removed, so that they are copied from the leader again. Without
    /// a leader on another broker, the checkpoint stays and keeps the log offline: it must not lead without records.
    async fn forget_if_removed(&self, id: PartitionId, leader_epoch: LeaderEpoch) -> Result<(), NotOpened> {
        let (image, known) = (self.image(), self.recovery.known_of(id, leader_epoch));
        let had_records = known.recovery_point.max(known.high_watermark) > known.log_start_offset;
        let leader = image.partition(id).and_then(|partition| partition.leader);
        if !had_records || !self.expects_restores(&image) || leader.is_none_or(|leader| leader == self.me) {
            return Ok(());
        }
        let name = self.state.borrow().name_of(id);
        tracing::warn!("{name}: its directory is missing, so its records are copied from the leader again");
        let mark = self.recovery.note_epoch(id, EpochChange::Truncate { end_offset: 0 });
        self.recovery.durable(mark).await?;
        self.recovery.on_opened(id);
        self.recovery.note(id, Checkpoint::default());
        Ok(self.recovery.save().await?)
    }

    /// Returns the partition's directory. Waits if another shard still has the directory of a deleted topic's partition
    /// with the same name.
    async fn home(&self, topic: &str, id: PartitionId) -> Result<Home, DataDirError> {
        let until = self.rt.now().after(DIRECTORY_WAIT);
        loop {
            match self.data_dir.partition(topic, id).await {
                Err(DataDirError::Occupied(_)) if self.rt.now() < until => self.rt.sleep(DIRECTORY_LOOK).await,
                home => return home,
            }
        }
    }
}
