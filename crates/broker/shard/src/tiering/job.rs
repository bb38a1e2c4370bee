//! Runs the next step of tiered storage for one partition, such as an upload or a sweep. Each step ends by committing
//! the partition's new tier to the metadata.
//!
//! *Invariants*: a manifest is committed only on top of the one that it was made from, or on a tier that deletions have
//! emptied since. The GC horizon must not have moved: a sweep may remove what is older than the horizon.

use std::cell::Cell;
use std::sync::Arc;

use mesh::message::Isolation;
use metadata::image::Tier;
use metrics::PartitionMetrics;
use model::{BrokerId, LeaderEpoch, PartitionId};
use storage::log::{ClosedSegment, Outline, ReadError};
use tier::destroy::{self, Remover};
use tier::retain::{self, Limits};
use tier::{Folder, List, Origin, TierError, Writer};

use super::Tiering;
use crate::replicas::{Leading, LocalReplica, Role};

const INTERVALS_AFTER_REFUSED_SWEEP: u32 = 24;

/// The state of a partition that this shard leads, as of the beginning of a step.
pub(super) struct Job<'a> {
    pub(super) tiering: &'a Tiering,
    pub(super) id: PartitionId,
    pub(super) leader_epoch: LeaderEpoch,
    /// The partition's tier. Its number is 0 if the partition has none yet.
    pub(super) tier: Arc<Tier>,
    pub(super) log: Outline,
    pub(super) log_start_offset: i64,
    /// The end of the records that the leader lacks, or that a disk has no room for.
    pub(super) unwanted_end_offset: i64,
    /// Segments up to here may be uploaded.
    copy_end_offset: i64,
    /// Total and local retention; `None` after tiering was switched off.
    pub(super) limits: Option<(Limits, Limits)>,
    is_sweep_due: bool,
    is_sweep_paused: bool,
    pub(super) has_lost_manifest: bool,
    /// False during a pause, and without a controller that could commit the step.
    pub(super) may_begin: bool,
    pub(super) has_tier_failed: bool,
    /// Whether this step has written records to the store.
    pub(super) has_uploaded: Cell<bool>,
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
        let Role::Leader(Leading { tiering: state, .. }) = &replica.role else { return None };
        let (cx, stored) = (&tiering.cx, replica.tier.as_ref().and_then(|tier| tier.stored.as_ref()));
        let copies = config.tiering.is_some_and(|it| it.copies);
        Some(Job {
            tiering,
            id,
            leader_epoch: replica.role.leader_epoch(),
            tier: replica.tier.clone().unwrap_or_default(),
            log: limits.map(|_| replica.log.outline(offsets.high_watermark().0, now_ms)).unwrap_or_default(),
            log_start_offset: offsets.log_start().0,
            unwanted_end_offset: offsets.log_start().0.max(state.evict_below),
            copy_end_offset: if copies { tiering.replicas.readable_end(replica, Isolation::ReadCommitted) } else { 0 },
            limits,
            has_lost_manifest: stored.is_some_and(|it| state.lost_manifest.as_ref() == Some(&it.manifest)),
            may_begin: state.paused_until <= Some(cx.rt.now()) && cx.view.borrow_image().controller().is_some(),
            is_sweep_due: cx.store.is_some()
                && replica.tier.as_ref().is_some_and(|tier| tier.gc_horizon.at_ms <= delayed_ms),
            is_sweep_paused: state.sweep_paused_until > Some(cx.rt.now()),
            has_tier_failed: replica.has_tier_failed,
            has_uploaded: Cell::new(false),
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

    /// The limits of total retention, if applying them needs a new manifest.
    fn expiry(&self) -> Option<Limits> {
        self.limits.map(|(total, _)| total).filter(|total| retain::needs_manifest(&self.tier, &self.log, *total))
    }

    pub(super) fn is_due(&self) -> bool {
        self.has_gap()
            || self.has_lost_manifest
            || self.is_sweep_due
            || self.expiry().is_some()
            || self.backlog().next().is_some()
    }

    /// Returns whether the next step may follow at once.
    pub(super) async fn run(&self) -> Result<bool, Failure> {
        let (remote, last) = (&self.tiering.replicas.remote, &self.metrics.tier.write_error);
        let report = |step: &str, failure: &Failure| {
            if let (Failure::Tier(error), Some(stored)) = (failure, &self.tier.stored) {
                self.tiering.replicas.on_tier_error(self.id, &stored.manifest, error);
            }
            if !matches!(failure, Failure::Outdated) {
                // Report lost records as a failed read, even if no consumer has asked for them.
                let is_loss = matches!(failure, Failure::Tier(TierError::Damaged { .. }));
                let last = if is_loss { &self.metrics.tier.read_error } else { last };
                self.tiering.replicas.report_tier_failure(
                    self.id,
                    &self.metrics,
                    last,
                    format_args!("cannot {step}: {failure}"),
                );
            }
        };
        remote.check_store().map_err(Failure::from).inspect_err(|failure| report("use the store", failure))?;
        let (step, outcome) = match self.expiry() {
            _ if self.has_gap() => ("continue the uploaded records", Some(self.close_gap().await)),
            _ if self.has_lost_manifest => ("list the uploads again", Some(self.rebuild().await)),
            Some(limits) => ("apply retention", Some(self.expire(limits).await)),
            None if self.backlog().next().is_some() => ("upload", Some(self.upload().await)),
            None => ("", None),
        };
        // Sweep even if uploads are due or fail: a busy partition always has a backlog, and a full store needs the
        // room.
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

    /// Counts the records that retention has deleted below `start_offset`, for the next summary in the broker's log.
    pub(super) fn log_deleted(&self, start_offset: i64) {
        if let Some(replica) = self.tiering.replicas.table_mut().get_mut(self.id) {
            replica.log.count_expired(start_offset - self.tier.start_offset);
        }
    }

    async fn expire(&self, limits: Limits) -> Result<(), Failure> {
        let folder = self.folder()?;
        let mut manifest = folder.manifest_of(&self.tier).await?;
        folder.expire(&mut manifest, limits, self.log.bytes_from(self.tier.end_offset)).await?;
        self.publish(self.writer(), manifest).await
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
            // Commit even if retention has emptied the tier meanwhile. Otherwise the uploads of a log that is at its
            // retention limit would never catch up.
            let is_emptied = (base.end_offset..end_offset).contains(&tier.start_offset) && tier.stored.is_none();
            let is_same = (tier.end_offset, &tier.stored) == (base.end_offset, &base.stored);
            // Tiering may have been off for a moment, in which the log has deleted records by itself.
            let is_kept = replica.role.offsets().log_start().0 <= self.log_start_offset.max(tier.local_start_offset);
            ((is_same || is_emptied) && tier.gc_horizon == base.gc_horizon && is_kept)
                .then(|| Tier { end_offset, stored: stored.clone(), ..*tier }.trimmed(start_offset))
        })
        .await
        .map(|()| self.log_deleted(start_offset))
    }

    async fn sweep(&self) -> Result<(), Failure> {
        let (cx, folder, topic) = (&self.tiering.cx, self.folder()?, self.id.topic_id);
        if self.is_sweep_paused {
            return Err(Failure::Outdated);
        }
        let names = folder.names().await?;
        let signs = self.tiering.signs().await?;
        let image = cx.image();
        let tier =
            image.tier(self.id).filter(|tier| tier.gc_horizon == self.tier.gc_horizon).ok_or(Failure::Outdated)?;
        let deletes_inherited = cx.view.topic_config(topic).is_some_and(|config| config.deletes_inherited);
        let tier = if cx.config.injected.sweep_referenced { &Tier { stored: None, ..**tier } } else { &**tier };
        let swept =
            folder.sweep(names, tier, &Remover { image: &image, topic, signs: &signs, deletes_inherited }).await;
        // Pause the sweeps: these errors last until an operator acts, and a store bills each listing.
        if let Err(TierError::Shared(_) | TierError::Twin(_)) = swept
            && let Some(leading) = self.tiering.replicas.table_mut().leading(self.id)
        {
            leading.tiering.sweep_paused_until =
                Some(cx.rt.now().after(self.tiering.interval() * INTERVALS_AFTER_REFUSED_SWEEP));
        }
        swept?;
        self.commit(|tier, _| {
            Some(Tier { gc_horizon: destroy::gc_horizon(tier, self.tiering.now_ms()), ..tier.clone() })
        })
        .await
    }
}
