//! Opens a partition's log in its directory.

use std::rc::Rc;

use config::topic::TopicConfig;
use model::{LeaderEpoch, PartitionId};
use replication::offsets::{FlushedEndOffset, HighWatermark, LogEndOffset, LogStartOffset, ReplicaOffsets};
use storage::checkpoints::Checkpoint;
use storage::epoch_journal::EpochChange;
use storage::log::{KnownPoints, Log, LogConfig, LogFiles};

use super::Logs;
use crate::log_dir::{LogDir, NotOpened};

impl Logs {
    /// Opens a log, using the state recorded for it in the last checkpoint and the epoch journal.
    pub(crate) async fn open_log(
        &self,
        dir: &LogDir,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
    ) -> Result<(Log, ReplicaOffsets), NotOpened> {
        let topic = self.cx.image().topic(id.topic_id).cloned();
        let config = self.cx.view.topic_config(id.topic_id);
        let (Some(topic), Some(config)) = (topic, config) else {
            return Err(NotOpened::Failed("its topic is gone".into()));
        };
        dir.do_postponed_writes(id).await?;
        dir.prevent_replay_of_departed(id).await?;
        let home = dir.home(&topic.directory, id).await?;
        if !home.is_made() {
            self.forget_if_removed(dir, id, leader_epoch).await?;
        }
        let config = self.log_config(&config);
        let known = self.known_of(dir, id, leader_epoch);
        let high_watermark = known.high_watermark;
        let mut opened = {
            let memory = &self.replicas.log_memory;
            let _memory = if home.is_made() { Some(memory.reserve_for_recovery().await) } else { None };
            Log::open(&dir.disk, memory.read_cache(), memory.budgets(), home, config, known, self.cx.wall_ms()).await?
        };
        opened.log.reuse_segments(&dir.reuse);
        self.cx.metrics.recovered(opened.report.scanned_bytes, opened.report.torn.is_some());
        if let Some(torn) = &opened.report.torn {
            let name = &topic.name;
            tracing::info!("{name}-{}: truncated an incomplete write at the end of the log: {torn}", id.partition);
        }
        if !self.cx.config.injected.forget_unrecorded_epochs.is_on() {
            dir.recovery.record(id, &opened.unrecorded_epochs, opened.log.recovery_point()).await?;
        }
        dir.works()?;
        dir.recovery.on_opened(id);
        // A change of the configs, such as a promotion, reaches only logs that are open.
        if let Some(config) = self.cx.view.topic_config(id.topic_id) {
            opened.log.set_config(self.log_config(&config));
        }
        let offsets = opened.log.offsets();
        let offsets = ReplicaOffsets::new(
            LogStartOffset(offsets.log_start_offset),
            HighWatermark(high_watermark),
            FlushedEndOffset(offsets.flushed_end_offset),
            LogEndOffset(offsets.log_end_offset),
        );
        Ok((opened.log, offsets))
    }

    /// The files of a log that has failed to open, and their directory.
    pub(crate) async fn files_of_closed(&self, id: PartitionId) -> Result<(LogFiles, Rc<LogDir>), NotOpened> {
        let (image, config) = (self.cx.image(), self.cx.view.topic_config(id.topic_id));
        let (Some(topic), Some(partition), Some(config)) = (image.topic(id.topic_id), image.partition(id), config)
        else {
            return Err(NotOpened::Failed("its topic is gone".into()));
        };
        let (dir, config) = (self.dir_of(id)?, self.log_config(&config));
        let (home, known) = (dir.home(&topic.directory, id).await?, self.known_of(&dir, id, partition.leader_epoch));
        Ok((LogFiles::of_closed(&dir.disk, home, config, &known).await?, dir))
    }

    fn known_of(&self, dir: &LogDir, id: PartitionId, leader_epoch: LeaderEpoch) -> KnownPoints {
        let image = self.cx.image();
        let is_replicated = image.partition(id).is_some_and(|partition| partition.holders().len() > 1);
        let has_donors = is_replicated && !self.cx.config.injected.trust_first_segment.is_on();
        KnownPoints { has_donors, ..dir.recovery.known_of(id, leader_epoch) }
    }

    /// Forgets the records of a log whose directory was removed, so that they are copied from the leader again. Without
    /// a leader on another broker, the checkpoint stays and keeps the log offline: it must not lead without records.
    /// A replica that is being added always begins afresh: the files may still describe an earlier one on this broker.
    async fn forget_if_removed(
        &self,
        dir: &LogDir,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
    ) -> Result<(), NotOpened> {
        let (image, known, me) = (self.cx.image(), dir.recovery.known_of(id, leader_epoch), self.cx.me);
        let Some(partition) = image.partition(id) else { return Ok(()) };
        let is_new = partition.is_new_on(me);
        if !is_new {
            let had_records = known.recovery_point.max(known.high_watermark) > known.log_start_offset;
            if !had_records || !self.cx.expects_restores() || partition.leader.is_none_or(|leader| leader == me) {
                return Ok(());
            }
            let name = self.cx.name_of(id);
            tracing::warn!("{name}: its directory is missing, so its records are copied from the leader again");
        }
        let lsn = dir.recovery.note_epoch(id, EpochChange::Truncate { end_offset: 0 });
        dir.recovery.durable(lsn).await?;
        dir.recovery.on_opened(id);
        // An empty log that begins where its leader's does has no directory either.
        let log_start_offset = if is_new { known.log_start_offset } else { 0 };
        dir.recovery.note(id, Checkpoint { log_start_offset, ..Checkpoint::default() });
        Ok(dir.recovery.save().await?)
    }

    pub(crate) fn log_config(&self, topic: &TopicConfig) -> LogConfig {
        // Recovery must know how long a torn write can be, and only the request limits an imported batch.
        let imported_bytes_max = if topic.is_importing { self.cx.config.broker.socket_request_max_bytes } else { 0 };
        LogConfig {
            segment_bytes: topic.segment_bytes,
            segment_ms: topic.segment_ms,
            segment_jitter_ms: topic.segment_jitter_ms,
            index_interval_bytes: topic.index_interval_bytes as u64,
            retention_ms: topic.tiering.map_or(topic.retention_ms, |tiering| tiering.local_retention_ms),
            retention_bytes: topic.retention_bytes,
            is_tiered: topic.tiering.is_some(),
            is_importing: topic.is_importing,
            compaction: topic.compaction,
            producer_expiration_ms: topic.producer_id_expiration_ms,
            max_batch_bytes: topic.max_message_bytes.max(imported_bytes_max),
            injected: self.cx.config.injected.log,
            ..LogConfig::default()
        }
    }
}
