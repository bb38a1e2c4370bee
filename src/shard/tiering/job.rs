//! One step of a leader's work with the store. Each step ends with a commit.
//!
//! *Invariants*: a manifest is committed only on top of the one that it was made from, and only if no mark has come in
//! between: a sweep may remove what is older than a mark.

use std::sync::Arc;

use metadata::image::Tier;
use metrics::PartitionMetrics;
use model::{BrokerId, LeaderEpoch, PartitionId};
use storage::log::{ClosedSegment, Outline, ReadError};
use tier::destroy::{self, Remover};
use tier::retain::{self, Limits};
use tier::{Folder, List, Origin, TierError, Writer};

use super::Tiering;
use crate::message::Isolation;
use crate::shard::replicas::{LocalReplica, continues};

/// A led partition, as of the beginning of a step.
pub(super) struct Job<'a> {
    pub(super) tiering: &'a Tiering,
    pub(super) id: PartitionId,
    pub(super) leader_epoch: LeaderEpoch,
    /// Its number is 0 if the partition has none yet.
    pub(super) tier: Arc<Tier>,
    pub(super) log: Outline,
    pub(super) log_start_offset: i64,
    /// Segments up to here may be uploaded.
    copy_end_offset: i64,
    /// Total and local retention; `None` after tiering was switched off.
    pub(super) limits: Option<(Limits, Limits)>,
    is_sweep_due: bool,
    pub(super) metrics: Arc<PartitionMetrics>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error(transparent)]
    Tier(#[from] TierError),
    #[error("the log cannot be read: {0}")]
    Log(ReadError),
    #[error("broker {} has not written to this broker's store: all must reach the same bucket or directory", .0.0)]
    Absent(BrokerId),
    /// The partition has changed meanwhile, or the controller has not answered.
    #[error("the step is outdated")]
    Outdated,
}

impl<'a> Job<'a> {
    pub(super) fn of(tiering: &'a Tiering, id: PartitionId, delayed_ms: i64) -> Option<Job<'a>> {
        let (table, now_ms) = (tiering.replicas.table(), tiering.now_ms());
        let replica = table.get(id).filter(|replica| replica.role.serves())?;
        let (config, offsets) = (tiering.cx.view.topic_config(id.topic_id)?, replica.role.offsets());
        let limits = config.tiering.map(|it| {
            let total = Limits { ms: config.retention_ms, bytes: config.retention_bytes, now_ms };
            (total, Limits { ms: it.local_retention_ms, bytes: it.local_retention_bytes, now_ms })
        });
        let copies = config.tiering.is_some_and(|it| it.copies);
        Some(Job {
            tiering,
            id,
            leader_epoch: replica.role.leader_epoch(),
            tier: replica.tier.clone().unwrap_or_default(),
            log: limits.map(|_| replica.log.outline(offsets.high_watermark().0, now_ms)).unwrap_or_default(),
            log_start_offset: offsets.log_start().0,
            copy_end_offset: if copies { tiering.replicas.readable_end(replica, Isolation::ReadCommitted) } else { 0 },
            limits,
            is_sweep_due: replica.tier.as_ref().is_some_and(|tier| tier.mark.at_ms <= delayed_ms),
            metrics: replica.metrics.clone(),
        })
    }

    pub(super) fn backlog(&self) -> impl Iterator<Item = &ClosedSegment> {
        let later = self.log.closed.iter().skip_while(|segment| segment.offsets.end <= self.tier.end_offset);
        later.take_while(|segment| segment.offsets.end <= self.copy_end_offset)
    }

    /// Whether the log begins beyond the tier's end.
    pub(super) fn has_gap(&self) -> bool {
        self.limits.is_some() && self.log_start_offset > self.tier.end_offset
    }

    /// The total retention, if it needs a new manifest.
    fn expiry(&self) -> Option<Limits> {
        self.limits.map(|(total, _)| total).filter(|total| retain::needs_manifest(&self.tier, &self.log, *total))
    }

    pub(super) fn is_due(&self) -> bool {
        self.has_gap() || self.is_sweep_due || self.expiry().is_some() || self.backlog().next().is_some()
    }

    /// Without a controller, the step could not be committed.
    pub(super) fn may_begin(&self) -> bool {
        let Tiering { cx, replicas, .. } = self.tiering;
        let is_rested = replicas.table_mut().leading(self.id).is_some_and(|it| it.wasted_uploads.1 <= cx.rt.now());
        is_rested && cx.image().controller().is_some()
    }

    /// Returns whether the next step may follow at once.
    pub(super) async fn run(self) -> Result<bool, Failure> {
        let (remote, last) = (&self.tiering.replicas.remote, &self.metrics.tier.write_error);
        let report = |step: &str, failure: &Failure| {
            if !matches!(failure, Failure::Outdated) {
                remote.report(&self.metrics, last, format_args!("cannot {step}: {failure}"));
            }
        };
        let (step, outcome) = match self.expiry() {
            _ if self.has_gap() => ("continue the uploaded records", Some(self.close_gap().await)),
            Some(limits) => ("apply retention", Some(self.expire(limits).await)),
            None if self.backlog().next().is_some() => ("upload", Some(self.upload().await)),
            None => ("", None),
        };
        // A busy partition always has a backlog, and a full store takes no upload. So a sweep waits for neither.
        let swept = if self.is_sweep_due && !self.has_gap() { self.sweep().await } else { Ok(()) };
        let swept = swept.inspect_err(|failure| report("remove unused objects", failure));
        let has_stepped = outcome.transpose().inspect_err(|failure| report(step, failure))?.is_some();
        last.clear_if(|_| swept.is_ok());
        if has_stepped { Ok(true) } else { swept.map(|()| false) }
    }

    pub(super) fn folder(&self) -> Result<Folder, TierError> {
        self.tiering.replicas.remote.folder(self.id)
    }

    pub(super) fn writer(&self) -> Writer {
        let cx = &self.tiering.cx;
        Writer::new(&cx.image(), self.id.topic_id, self.tier.number + 1, cx.rt.random_u64())
    }

    pub(super) async fn commit(&self, change: impl Fn(&Tier, &LocalReplica) -> Option<Tier>) -> Result<(), Failure> {
        let is_committed = self.tiering.replicas.change_tier((self.id, self.leader_epoch), change).await;
        if is_committed { Ok(()) } else { Err(Failure::Outdated) }
    }

    /// Has the next summary of deleted records include those that retention has deleted below `start_offset`.
    pub(super) fn log_deleted(&self, start_offset: i64) {
        if let Some(replica) = self.tiering.replicas.table_mut().get_mut(self.id) {
            replica.log.count_expired(start_offset - self.tier.start_offset);
        }
    }

    /// The log has deleted records while it was not tiered, or the metadata is older than the log.
    async fn close_gap(&self) -> Result<(), Failure> {
        let (tier, offset) = (&*self.tier, self.log_start_offset);
        let is_original = self.tiering.cx.image().history().lineage() == 0;
        let has_history = tier.start_offset < tier.local_start_offset;
        let next = match is_original && !has_history {
            true => tier.trimmed(offset),
            false => match self.find_newer().await? {
                Some(newer) => newer,
                None if tier.stored.is_none() => tier.trimmed(offset),
                // The older records stay, and uploads go on after the gap.
                None if self.backlog().next().is_some() => return self.upload().await,
                None => return Err(TierError::Lost(tier.end_offset..offset).into()),
            },
        };
        self.commit(|current, _| (current.number == tier.number).then(|| Tier { mark: current.mark, ..next.clone() }))
            .await
    }

    /// The tier of the oldest manifest that reaches the log. A newer one may be of a cluster that has gone on beside
    /// this one.
    async fn find_newer(&self) -> Result<Option<Tier>, Failure> {
        let (folder, offset) = (self.folder()?, self.log_start_offset);
        // An empty tier may have been switched off, which has deleted what the earlier manifests name.
        let known = if self.tier.stored.is_some() { 0 } else { self.tier.number };
        for name in
            folder.manifests().await?.into_iter().filter(|it| it.writer.number > known && it.end_offset >= offset)
        {
            let stored = folder.summarize(name).await?;
            let (number, start_offset, end_offset) = (name.writer.number, stored.start_offset, name.end_offset);
            let tier = Tier { number, local_start_offset: offset, end_offset, stored: Some(stored), ..*self.tier };
            let replica = self.tiering.replicas.led(self.id, Some(self.leader_epoch)).map_err(|_| Failure::Outdated)?;
            if continues(&replica.log, &tier) && start_offset <= offset {
                let is_committed = end_offset <= replica.role.offsets().high_watermark().0;
                return is_committed.then(|| Some(tier.trimmed(start_offset))).ok_or(Failure::Outdated);
            }
        }
        Ok(None)
    }

    async fn expire(&self, limits: Limits) -> Result<(), Failure> {
        let folder = self.folder()?;
        let mut manifest = folder.manifest_of(&self.tier).await?;
        folder.expire(&mut manifest, limits, self.log.bytes_from(self.tier.end_offset)).await?;
        let start_offset = manifest.start_offset;
        self.publish(self.writer(), manifest).await.map(|()| self.log_deleted(start_offset))
    }

    /// Stores a manifest, and commits it.
    pub(super) async fn publish(&self, writer: Writer, mut manifest: List) -> Result<(), Failure> {
        let (Tiering { cx, replicas, .. }, base) = (self.tiering, &*self.tier);
        manifest.origin = cx.image().topic(self.id.topic_id).map(|topic| Origin {
            cluster_id: cx.image().cluster_id().to_owned(),
            topic: topic.name.to_string(),
            partitions: topic.partition_count(),
            configs: (*topic.configs).clone(),
            written_ms: cx.rt.wall_ms(),
        });
        let start_offset = manifest.start_offset;
        let end_offset = manifest.entries.last().map_or(base.end_offset, |last| last.end_offset);
        let stored = self.folder()?.write_manifest(writer, manifest, replicas.remote.page_entries()).await?;
        self.commit(|tier, replica| {
            let is_unchanged = (tier.end_offset, &tier.stored, tier.mark) == (base.end_offset, &base.stored, base.mark);
            // Tiering may have been off for a moment, in which the log has deleted records by itself.
            let is_kept = replica.role.offsets().log_start().0 <= self.log_start_offset.max(tier.local_start_offset);
            (is_unchanged && is_kept)
                .then(|| Tier { end_offset, stored: stored.clone(), ..*tier }.trimmed(start_offset))
        })
        .await
    }

    async fn sweep(&self) -> Result<(), Failure> {
        let (cx, folder, topic) = (&self.tiering.cx, self.folder()?, self.id.topic_id);
        let names = folder.names().await?;
        let image = cx.image();
        let tier = image.tier(self.id).filter(|tier| tier.mark == self.tier.mark).ok_or(Failure::Outdated)?;
        let deletes_inherited = cx.view.topic_config(topic).is_some_and(|config| config.deletes_inherited);
        let tier = if cx.config.injected.sweep_referenced { &Tier { stored: None, ..**tier } } else { &**tier };
        folder.sweep(names, tier, &Remover { image: &image, topic, deletes_inherited }).await?;
        self.commit(|tier, _| Some(Tier { mark: destroy::mark(tier, self.tiering.now_ms()), ..tier.clone() })).await
    }
}
