//! Runs tiered storage for the partitions that this shard leads: applies retention, uploads segments, checks and mends
//! the uploads, and sweeps unused objects from the store (`docs/internals/tiering.md`).
//!
//! *Invariants*: the check of all partitions never waits for the store, so full disks are freed during an outage too.
//! It queues the steps that need the store (`lanes`). Nothing waits for a step.
//! `access` decides whether a step may write or remove objects.
//! *Not here*: committing a tier (`replicas::tiers`), reads (`reads::tiered`).

mod access;
mod evict;
mod gap;
mod identity;
mod inherit;
mod job;
mod lanes;
mod leftovers;
mod mend;
mod presence;
mod publish;
mod purge;
mod scrub;
mod signs;
mod sweep;
mod upload;
mod verify;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use config::topic::loss;
use futures_lite::future::or;
use futures_util::stream::{self, StreamExt};
use model::{Monotonic, PartitionId, TopicId};
use runtime::Backoff;
use tier::TierError;

use super::context::Context;
use super::logs::Logs;
use super::replicas::Replicas;
use access::StoreAccess;
use job::Job;
use lanes::Lanes;

/// Partitions that are checked together. Their commits share one request to the controller.
const CHECKS_AT_ONCE: usize = 256;
const LOGS_MAINTAINED_AT_ONCE: usize = 4;
/// How long a failed read is shown as a trouble if no consumer tries again.
const READ_ERROR_SHOWN: Duration = Duration::from_secs(120);
/// Task intervals after which a lost upload is looked for again, at the latest.
const INTERVALS_UNTIL_RETRY_MAX: u64 = 720;

pub(super) struct Tiering {
    cx: Rc<Context>,
    replicas: Rc<Replicas>,
    logs: Rc<Logs>,
    access: StoreAccess,
    lanes: Lanes,
    /// For each topic whose objects an earlier cluster may have written, whether this cluster has written any of its
    /// current manifests. This is a cache, which is cleared before each regular check of all partitions.
    written_topics: RefCell<BTreeMap<TopicId, bool>>,
    /// When the store failed to answer a check before an eviction, unless one has succeeded since.
    unreadable_at: Cell<Option<Monotonic>>,
    /// When a disk last waited for an eviction.
    short_of_space_at: Cell<Option<Monotonic>>,
}

impl Tiering {
    /// Starts tasks that run for as long as the shard lives.
    pub(super) fn start(cx: Rc<Context>, replicas: Rc<Replicas>, logs: Rc<Logs>) {
        let rt = cx.rt.clone();
        let tiering = Rc::new(Tiering {
            access: StoreAccess::new(cx.clone(), replicas.clone()),
            cx,
            replicas,
            logs,
            lanes: Lanes::default(),
            written_topics: RefCell::default(),
            unreadable_at: Cell::new(None),
            short_of_space_at: Cell::new(None),
        });
        rt.spawn(tiering.replicas.clone().commit_tiers());
        rt.spawn(tiering.clone().announce());
        tiering.start_lanes();
        tiering.start_scrubbers();
        if tiering.cx.id.0 == 0 {
            rt.spawn(tiering.clone().repeat("use the store", async |it: &Tiering| it.check_store_identity().await));
            let mut schedule = signs::SignOfLifeSchedule { last_regular_sign_at: rt.now(), checked_term_id: None };
            let sign = async move |it: &Tiering| it.renew_sign_of_life(&mut schedule).await;
            rt.spawn(tiering.clone().repeat("write to the store", sign));
            let mut leftovers = leftovers::PurgeLeftovers::default();
            let purge = async move |it: &Tiering| it.purge_all(&mut leftovers).await;
            rt.spawn(tiering.clone().repeat("remove the objects of a deleted topic", purge));
        }
        rt.spawn(tiering.check_regularly());
    }

    /// Most pauses are multiples of the task interval, so that one setting speeds up all of them.
    fn intervals(&self, count: u32) -> Duration {
        self.replicas.remote.task_interval().saturating_mul(count)
    }

    /// Pauses that double, from one task interval up to `intervals_max` of them.
    fn backoff(&self, intervals_max: u64) -> Backoff {
        let interval_ms = self.cx.config.broker.remote_log_manager_task_interval_ms;
        Backoff::from_millis(interval_ms, interval_ms.saturating_mul(intervals_max))
    }

    fn now_ms(&self) -> i64 {
        self.cx.expiry_ms()
    }

    /// The current wall-clock time minus the deletion delay: objects that have been unused since then may be removed.
    /// While removals are not allowed after the broker's start, this returns `i64::MIN`, so that no sweep or purge is
    /// due.
    fn delayed_ms(&self) -> i64 {
        if self.access.is_clone_detection_wait_over() {
            self.now_ms().saturating_sub(self.delay_ms())
        } else {
            i64::MIN
        }
    }

    fn delay_ms(&self) -> i64 {
        self.cx.running(&self.cx.image()).broker().remote_delete_delay_ms()
    }

    /// Runs a duty that belongs to no partition once in each task interval. `what` completes the error "cannot …".
    async fn repeat(self: Rc<Self>, what: &str, mut duty: impl AsyncFnMut(&Tiering) -> Result<(), TierError>) {
        let cx = &self.cx;
        let mut failed_at = None;
        while !cx.is_stopping() {
            cx.rt.sleep(self.intervals(1)).await;
            if let Err(error) = duty(&self).await {
                let text = format!("cannot {what}: {error}");
                self.replicas.remote.warn(&text);
                cx.metrics.store_error.set(text.into(), *failed_at.insert(cx.rt.now()));
            } else {
                cx.metrics.store_error.clear_if(|at| Some(at) == failed_at);
            }
        }
    }

    async fn check_regularly(self: Rc<Self>) {
        let mut lost = Vec::new();
        while !self.cx.is_stopping() {
            or(self.replicas.remote.needs_space.notified(), self.cx.rt.sleep(self.intervals(1))).await;
            self.replicas.remote.blocks.forget_idle();
            self.written_topics.take();
            let ids = self.replicas.tiered_ids();
            let delayed_ms = self.delayed_ms();
            for some in ids.chunks(CHECKS_AT_ONCE) {
                stream::iter(some).for_each_concurrent(None, |id| self.check(*id, delayed_ms)).await;
                stream::iter(some)
                    .for_each_concurrent(LOGS_MAINTAINED_AT_ONCE, |id| self.logs.maintain_closed_segments(*id))
                    .await;
                self.cx.rt.yield_now().await;
            }
            // The task of the repairs publishes all lost offsets.
            let now_lost = if ids.is_empty() { Vec::new() } else { self.replicas.lost_uploads() };
            if std::mem::replace(&mut lost, now_lost) != lost {
                self.replicas.damage.found.notify();
            }
        }
    }

    async fn check(&self, id: PartitionId, delayed_ms: i64) {
        self.replicas.trim_to_tier(id);
        self.refresh_flaws(id);
        let job = Job::of(self, id, delayed_ms);
        self.update_metrics(id, job.as_ref());
        let Some(job) = job else { return };
        if job.log.lacks_ages {
            self.logs.request_segment_ages(id);
        }
        job.update_without_store().await;
        self.lanes.queue(&job);
    }

    fn refresh_flaws(&self, id: PartitionId) {
        let image = self.cx.view.borrow_image();
        if let Some(topic) = image.topic(id.topic_id)
            && let Some(tier) = image.tier(id)
            && let Some(mut leader) = self.replicas.leader_tiering(id, None)
        {
            let accepted = loss::accepted(&topic.configs, id.partition).into_iter().collect();
            leader.flaws.refresh(tier, accepted, self.cx.rt.now(), self.backoff(INTERVALS_UNTIL_RETRY_MAX));
        }
    }

    fn update_metrics(&self, id: PartitionId, job: Option<&Job<'_>>) {
        let error = job.and_then(Job::error);
        let Some(partition) = self.replicas.metrics_of(id) else { return };
        let metrics = &partition.tier;
        let now = self.cx.rt.now();
        metrics.size.set(job.and_then(|job| job.tier.stored.as_ref()).map_or(0, |it| it.bytes.cast_signed()));
        metrics.backlog.set(job.into_iter().flat_map(Job::backlog).map(|segment| segment.bytes.cast_signed()).sum());
        metrics.read_error.clear_if(|at| now.since(at) >= READ_ERROR_SHOWN);
        if job.is_none_or(|job| job.deletes_inherited) {
            metrics.keeps_inherited.set(0);
        }
        match error {
            Some(text) => metrics.write_error.set(text, now),
            None => metrics.write_error.clear_if(|_| true),
        }
    }
}
