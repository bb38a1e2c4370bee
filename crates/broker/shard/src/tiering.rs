//! Runs tiered storage for the partitions that this shard leads: applies retention, uploads segments, checks and mends
//! the uploads, and sweeps unused objects from the store (`docs/internals/tiering.md`).
//!
//! *Invariants*: the check of all partitions never waits for the store, so full disks are freed during an outage too.
//! It queues the steps that need the store (`lanes`). Nothing waits for a step.
//! *Not here*: committing a tier (`replicas::tiers`), reads (`reads::tiered`).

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
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use config::topic::loss;
use futures_lite::future::or;
use futures_util::stream::{self, StreamExt};
use model::{BrokerId, Monotonic, PartitionId, TopicId};
use runtime::Backoff;
use tier::TierError;

use super::age_clock::AgeClock;
use super::context::Context;
use super::logs::Logs;
use super::replicas::{LocalReplica, Replicas};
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
    started_at: Monotonic,
    clock: RefCell<AgeClock>,
    lanes: Lanes,
    /// The brokers that are known to use this broker's store.
    present: RefCell<BTreeSet<BrokerId>>,
    /// Whether inherited topics have a manifest of this cluster. Each check of all partitions finds that out anew.
    written_topics: RefCell<BTreeMap<TopicId, bool>>,
    /// When the store failed to answer a check before an eviction, unless one has succeeded since.
    unreadable_at: Cell<Option<Monotonic>>,
    /// When a disk last waited for an eviction.
    short_of_space_at: Cell<Option<Monotonic>>,
}

impl Tiering {
    /// Starts tasks that run for as long as the shard lives.
    pub(super) fn start(cx: Rc<Context>, replicas: Rc<Replicas>, logs: Rc<Logs>) {
        let (clock, lanes, present, written_topics, unreadable_at, short_of_space_at) = Default::default();
        let (rt, started_at) = (cx.rt.clone(), cx.rt.now());
        let tiering = Rc::new(Tiering {
            cx,
            replicas,
            logs,
            started_at,
            clock,
            lanes,
            present,
            written_topics,
            unreadable_at,
            short_of_space_at,
        });
        rt.spawn(tiering.replicas.clone().commit_tiers());
        rt.spawn(tiering.clone().announce());
        tiering.start_lanes();
        tiering.start_scrubbers();
        if tiering.cx.id.0 == 0 {
            let mut seen = None;
            let identify = async move |it: &Tiering| it.identify_store(&mut seen).await;
            rt.spawn(tiering.clone().repeat("use the store", identify));
            let mut schedule = signs::SignSchedule { signed_at: started_at, checked_term_id: None };
            let sign = async move |it: &Tiering| it.keep_signed(&mut schedule).await;
            rt.spawn(tiering.clone().repeat("write to the store", sign));
            let mut leftovers = leftovers::Leftovers::default();
            let purge = async move |it: &Tiering| it.purge_all(&mut leftovers).await;
            rt.spawn(tiering.clone().repeat("remove the objects of a deleted topic", purge));
        }
        rt.spawn(tiering.check_regularly());
    }

    /// Most pauses are multiples of the task interval, so that one setting speeds up all of them.
    fn intervals(&self, count: u32) -> Duration {
        self.replicas.remote.interval().saturating_mul(count)
    }

    /// Pauses that double, from one task interval up to so many.
    fn backoff(&self, intervals_max: u64) -> Backoff {
        let interval_ms = self.cx.config.broker.remote_log_manager_task_interval_ms;
        Backoff::from_millis(interval_ms, interval_ms.saturating_mul(intervals_max))
    }

    fn now_ms(&self) -> i64 {
        self.clock.borrow_mut().read(self.cx.rt.now(), self.cx.rt.wall_ms())
    }

    /// The latest time for which the deletion delay has passed.
    fn delayed_ms(&self) -> i64 {
        if self.has_awaited_signs() { self.now_ms().saturating_sub(self.delay_ms()) } else { i64::MIN }
    }

    fn delay_ms(&self) -> i64 {
        self.cx.running(&self.cx.image()).broker().remote_delete_delay_ms()
    }

    /// Repeats a duty that belongs to no partition.
    async fn repeat(self: Rc<Self>, what: &str, mut duty: impl AsyncFnMut(&Tiering) -> Result<(), TierError>) {
        let (cx, mut failed_at) = (&self.cx, None);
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
            let concerned = |it: &&LocalReplica| it.tier.is_some() || it.log.config().is_tiered;
            let ids = Vec::from_iter(self.replicas.table().iter().filter(concerned).map(|replica| replica.id));
            let delayed_ms = self.delayed_ms();
            for some in ids.chunks(CHECKS_AT_ONCE) {
                stream::iter(some).for_each_concurrent(None, |id| self.check(*id, delayed_ms)).await;
                stream::iter(some).for_each_concurrent(LOGS_MAINTAINED_AT_ONCE, |id| self.maintain(*id)).await;
                self.cx.rt.yield_now().await;
            }
            // The task of the repairs publishes all lost offsets.
            let now_lost = if ids.is_empty() { Vec::new() } else { self.replicas.lost_uploads() };
            if std::mem::replace(&mut lost, now_lost) != lost {
                self.replicas.damage.found.notify();
            }
        }
    }

    /// Runs a log's pending maintenance now. An idle log would otherwise keep its files until the next check of all
    /// logs.
    async fn maintain(&self, id: PartitionId) {
        if self.replicas.table().get(id).is_some_and(|replica| replica.log.has_chores()) {
            self.logs.maintain_at_once(id).await;
        }
    }

    async fn check(&self, id: PartitionId, delayed_ms: i64) {
        self.replicas.trim_to_tier(id);
        self.refresh_flaws(id);
        let job = Job::of(self, id, delayed_ms);
        self.update_metrics(id, job.as_ref());
        let Some(job) = job else { return };
        if job.log.lacks_ages {
            self.replicas.table_mut().get_mut(id).into_iter().for_each(|replica| replica.log.date_segments());
        }
        job.update_without_store().await;
        self.lanes.queue(&job);
    }

    fn refresh_flaws(&self, id: PartitionId) {
        let (image, table) = (self.cx.view.borrow_image(), &mut *self.replicas.table_mut());
        if let (Some(topic), Some(tier), Some(leading)) = (image.topic(id.topic_id), image.tier(id), table.leading(id))
        {
            let accepted = loss::accepted(&topic.configs, id.partition).into_iter().collect();
            leading.tiering.flaws.refresh(tier, accepted, self.cx.rt.now(), self.backoff(INTERVALS_UNTIL_RETRY_MAX));
        }
    }

    fn update_metrics(&self, id: PartitionId, job: Option<&Job<'_>>) {
        let (error, table) = (job.and_then(Job::error), self.replicas.table());
        let Some(replica) = table.get(id) else { return };
        let (metrics, now) = (&replica.metrics.tier, self.cx.rt.now());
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
