//! A view of one led partition, from which follows which steps of tiered storage are due. It runs one of them.
//!
//! *Invariants*: no step uses a store that is not confirmed to be the cluster's.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use mesh::message::Isolation;
use metadata::image::Tier;
use metrics::PartitionMetrics;
use model::{BrokerId, LeaderEpoch, PartitionId, TopicId};
use storage::log::{ClosedSegment, Outline, ReadError};
use tier::retain::{self, Limits};
use tier::{Attempt, Folder, FolderOwners, Remover, TierError};

use super::Tiering;
use super::access::{AccessRefusal, WriteRequest};
use crate::remote::Remote;
use crate::replicas::{LeaderTiering, Leading, LocalReplica, Role, TierStep};

const INTERVALS_AFTER_REFUSED_SWEEP: u32 = 24;
const INTERVALS_AFTER_WASTED_UPLOADS_MAX: u64 = 64;

/// The state of a partition that this shard leads, as of the beginning of a step.
pub(super) struct Job<'a> {
    pub(super) tiering: &'a Tiering,
    pub(super) remote: &'a Remote,
    pub(super) id: PartitionId,
    /// The topic's folder in the store. The job keeps it, because the topic may be purged from the metadata during the step.
    topic_folder: TopicId,
    pub(super) leader_epoch: LeaderEpoch,
    /// The partition's tier. Its number is 0 if the partition has none yet.
    pub(super) tier: Arc<Tier>,
    pub(super) log: Outline,
    pub(super) log_start_offset: i64,
    pub(super) last_stable_offset: i64,
    /// Total and local retention; `None` after tiering was switched off.
    pub(super) limits: Option<(Limits, Limits)>,
    /// Whether closed segments are uploaded: false with `remote.log.copy.disable`.
    is_upload_enabled: bool,
    /// Whether this cluster may also remove objects written by the clusters that it descends from (the topic's config
    /// `remote.log.delete.inherited`).
    pub(super) deletes_inherited: bool,
    /// The uploaded records below this offset should be deleted from the local disks, because a replica's disk is full.
    pub(super) evict_below: i64,
    /// The partition's tier as it was when unused objects were last removed from the store.
    pub(super) swept: Option<Arc<Tier>>,
    /// Whether the partition's folder in the store is being listed, page by page, to find objects that nothing refers
    /// to.
    is_listing: bool,
    /// Whether the leader knows that this cluster is registered in the store as one of the topic's [`FolderOwners`].
    is_owner: bool,
    has_failed_at_gap: bool,
    /// The next mend examines the objects of this offset.
    pub(super) suspect: Option<i64>,
    /// Whether a flaw keeps the uploaded records on the disks.
    pub(super) is_held: bool,
    /// The current wall-clock time minus the deletion delay: objects that have been unused since then may be removed.
    delayed_ms: i64,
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

impl From<AccessRefusal> for Failure {
    fn from(refusal: AccessRefusal) -> Failure {
        match refusal {
            AccessRefusal::TooEarly => Failure::Outdated,
            AccessRefusal::Absent(broker) => Failure::Absent(broker),
            AccessRefusal::Tier(error) => Failure::Tier(error),
        }
    }
}

/// Whether the store may lack records that the replicas still have. The leader knows that before its tier does.
pub(super) fn is_held(tier: &Tier, replica: &LocalReplica) -> bool {
    tier.holds_local_records()
        || matches!(&replica.role, Role::Leader(it) if it.tiering.flaws.reach_beyond(tier.local_start_offset))
}

impl<'a> Job<'a> {
    pub(super) fn of(tiering: &'a Tiering, id: PartitionId, delayed_ms: i64) -> Option<Job<'a>> {
        let now_ms = tiering.now_ms();
        let replica = &*tiering.replicas.serving(id)?;
        let config = tiering.cx.view.topic_config(id.topic_id)?;
        let offsets = replica.role.offsets();
        let limits = config.tiering.map(|it| {
            let total = Limits { ms: config.retention_ms, bytes: config.retention_bytes, now_ms };
            (total, Limits { ms: it.local_retention_ms, bytes: it.local_retention_bytes, now_ms })
        });
        let Role::Leader(Leading { tiering: state, .. }) = &replica.role else { return None };
        let tier = replica.tier.clone().unwrap_or_default();
        Some(Job {
            tiering,
            remote: &tiering.replicas.remote,
            id,
            topic_folder: tiering.replicas.remote.topic_folder(id),
            leader_epoch: replica.role.leader_epoch(),
            log: limits.map(|_| replica.log.outline(offsets.high_watermark().0, now_ms)).unwrap_or_default(),
            log_start_offset: offsets.log_start().0,
            last_stable_offset: replica.readable_end(Isolation::ReadCommitted),
            limits,
            is_upload_enabled: config.tiering.is_some_and(|it| it.copies),
            deletes_inherited: config.deletes_inherited,
            evict_below: state.evict_below,
            swept: state.swept.clone(),
            is_listing: state.listing.is_some(),
            is_owner: state.is_owner,
            has_failed_at_gap: state.errors.contains_key(&TierStep::CloseGap),
            suspect: state.flaws.next().filter(|offset| (tier.start_offset..tier.end_offset).contains(offset)),
            is_held: is_held(&tier, replica),
            delayed_ms,
            has_uploaded: Cell::new(false),
            metrics: replica.metrics.clone(),
            tier,
        })
    }

    /// Calls `with` on the tiering state that the partition's leader keeps between steps. Fails once the job's leader
    /// epoch has ended.
    pub(super) fn state<T>(&self, with: impl FnOnce(&mut LeaderTiering) -> T) -> Result<T, Failure> {
        let mut leader =
            self.tiering.replicas.leader_tiering(self.id, Some(self.leader_epoch)).ok_or(Failure::Outdated)?;
        Ok(with(&mut leader))
    }

    /// The closed segments that are yet to be uploaded.
    pub(super) fn backlog(&self) -> impl Iterator<Item = &ClosedSegment> {
        self.log.closed.iter().filter(|segment| self.is_upload_enabled && segment.offsets.end > self.tier.end_offset)
    }

    /// The segments of the backlog that can be uploaded now, because they end below all open transactions.
    pub(super) fn ready(&self) -> impl Iterator<Item = &ClosedSegment> {
        self.backlog().take_while(|segment| segment.offsets.end <= self.last_stable_offset)
    }

    /// Whether the log begins beyond the tier's end.
    pub(super) fn has_gap(&self) -> bool {
        self.limits.is_some() && self.log_start_offset > self.tier.end_offset
    }

    /// The first offset that the replicas are sure to have.
    pub(super) fn local_start_offset(&self) -> i64 {
        self.log_start_offset.max(self.tier.local_start_offset)
    }

    fn is_due(&self, step: TierStep) -> bool {
        let is_ripe = |tier: &Tier| tier.number > 0 && tier.gc_horizon.at_ms <= self.delayed_ms;
        let is_swept = self.swept.as_ref().is_some_and(|swept| swept.gc_horizon == self.tier.gc_horizon);
        match step {
            TierStep::CloseGap => self.has_gap(),
            // The manifest that closes a gap replaces this one anyway.
            TierStep::Mend => self.suspect.is_some() && (!self.has_gap() || self.has_failed_at_gap),
            _ if self.has_gap() => false,
            TierStep::Expire => {
                self.limits.is_some_and(|(total, _)| retain::needs_manifest(&self.tier, &self.log, total))
            }
            TierStep::Upload => self.ready().next().is_some(),
            TierStep::Inherit => self.has_foreign_manifest() && (!self.is_owner || self.has_written_topic()),
            TierStep::MoveHorizon => is_swept,
            TierStep::Evict => !self.evictable().is_empty(),
            TierStep::Sweep => self.tiering.cx.store.is_some() && is_ripe(&self.tier) && !is_swept,
            TierStep::FindLeftovers => self.is_listing && self.swept.as_deref().is_some_and(is_ripe),
        }
    }

    /// Whether the step is due and not paused, and there is a controller that could commit it.
    pub(super) fn may_begin(&self, step: TierStep) -> bool {
        let cx = &self.tiering.cx;
        self.is_due(step)
            && cx.view.borrow_image().controller().is_some()
            && self.state(|it| it.paused_until.get(&step) <= Some(&cx.rt.now())).unwrap_or(false)
    }

    pub(super) fn pause(&self, step: TierStep, time: Duration) {
        _ = self.state(|it| it.paused_until.insert(step, self.tiering.cx.rt.now().after(time)));
    }

    /// Whether the last run of a step has failed.
    pub(super) fn has_failed(&self, step: TierStep) -> bool {
        self.state(|it| it.errors.contains_key(&step)).unwrap_or(false)
    }

    /// Why a step that is still due has failed.
    pub(super) fn error(&self) -> Option<Arc<str>> {
        let first = self.state(|LeaderTiering { errors, .. }| {
            errors.retain(|step, _| self.is_due(*step));
            errors.values().next().cloned()
        });
        first.ok()?
    }

    pub(super) async fn run(&self, step: TierStep) -> Result<(), Failure> {
        let outcome = self.execute(step).await;
        if step == TierStep::Evict {
            self.on_checked(&outcome).await;
        }
        match &outcome {
            Ok(()) => _ = self.state(|it| it.errors.remove(&step)),
            Err(Failure::Outdated) => {}
            Err(failure) => self.report(step, failure),
        }
        // These errors last until an operator acts, and a store bills each listing.
        if let Err(Failure::Tier(TierError::Shared(_) | TierError::Twin(_))) = outcome {
            self.pause(step, self.tiering.intervals(INTERVALS_AFTER_REFUSED_SWEEP));
        }
        // Pause a step that has uploaded records and then failed twice or more in a row, twice as long each time. Each
        // such failure leaves objects in the store, which cannot be removed until the deletion delay has passed.
        if self.has_uploaded.get() {
            let wasted = self.state(|it| {
                it.wasted_uploads = if outcome.is_ok() { 0 } else { it.wasted_uploads + 1 };
                it.wasted_uploads
            })?;
            if let Some(pauses) = wasted.checked_sub(2) {
                self.pause(step, self.tiering.backoff(INTERVALS_AFTER_WASTED_UPLOADS_MAX).after(pauses));
            }
        }
        outcome
    }

    async fn execute(&self, step: TierStep) -> Result<(), Failure> {
        self.tiering.access.require_cluster_store().await?;
        match step {
            TierStep::CloseGap => Box::pin(self.close_gap()).await,
            TierStep::Mend => Box::pin(self.mend()).await,
            TierStep::Expire => Box::pin(self.expire()).await,
            TierStep::Upload => Box::pin(self.upload()).await,
            TierStep::Inherit => Box::pin(self.inherit()).await,
            TierStep::MoveHorizon => self.move_horizon().await,
            TierStep::Evict => Box::pin(self.evict()).await,
            TierStep::Sweep => Box::pin(self.sweep()).await,
            TierStep::FindLeftovers => Box::pin(self.find_leftovers()).await,
        }
    }

    pub(super) fn report(&self, step: TierStep, failure: &Failure) {
        if let Failure::Tier(error) = failure {
            self.tiering.replicas.on_tier_error(self.id, error);
        }
        let text = format!("cannot {}: {failure}", step.deed());
        self.remote.report(&self.metrics, &text);
        _ = self.state(|it| it.errors.insert(step, text.into()));
    }

    pub(super) fn folder(&self) -> Result<Folder, TierError> {
        self.remote.partition_folder(self.topic_folder, self.id.partition)
    }

    pub(super) fn owner(&self) -> u64 {
        tier::owner(&self.tiering.cx.image(), self.id.topic_id)
    }

    pub(super) async fn owners(&self) -> Result<FolderOwners, Failure> {
        let owners = self.tiering.access.register_as_folder_owner(self.id.topic_id, self.topic_folder).await?;
        self.on_registered_as_owner().map(|()| owners)
    }

    /// Checks that this leader may write to the store, and returns the [`Attempt`] from which the step makes the names
    /// of its new objects.
    pub(super) async fn begin_write_attempt(&self) -> Result<Attempt, Failure> {
        let writer = WriteRequest {
            id: self.id,
            topic_folder: self.topic_folder,
            tier: &self.tier,
            is_registered_owner: self.state(|it| it.is_owner)?,
            waits_for_absent_replicas: !self.has_failed(TierStep::Upload),
        };
        let attempt = self.tiering.access.permit_write(writer).await?;
        self.on_registered_as_owner().map(|()| attempt)
    }

    /// Checks that this leader may remove objects from the store now, and returns the [`Remover`] that decides about
    /// each one.
    pub(super) async fn permit_removal(&self) -> Result<Remover<'a>, Failure> {
        let deletes_inherited = self.deletes_inherited || self.tiering.cx.config.injected.inherit_adoption.is_on();
        let remover =
            self.tiering.access.permit_removal(self.id.topic_id, self.topic_folder, deletes_inherited).await?;
        self.on_registered_as_owner().map(|()| remover)
    }

    /// Notes that this cluster is registered in the store as a writer of the topic's folder ([`FolderOwners`]), so that
    /// later writes need not check that again.
    fn on_registered_as_owner(&self) -> Result<(), Failure> {
        self.state(|it| it.is_owner = true)
    }

    pub(super) async fn commit(&self, change: impl Fn(&Tier, &LocalReplica) -> Option<Tier>) -> Result<(), Failure> {
        let is_committed = self.tiering.replicas.change_tier((self.id, self.leader_epoch), change).await;
        if is_committed { Ok(()) } else { Err(Failure::Outdated) }
    }

    /// Counts the records that retention has deleted below `start_offset`, for the next summary in the broker's log.
    pub(super) fn log_deleted(&self, start_offset: i64) {
        self.tiering.logs.count_expired_in_tier(self.id, start_offset - self.tier.start_offset);
    }
}
