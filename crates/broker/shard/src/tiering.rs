//! Runs tiered storage for the partitions that this shard leads: applies retention, uploads segments, and sweeps unused
//! objects from the store (`docs/internals/tiering.md`).
//!
//! *Invariants*: the check of all partitions never waits for the store, so disks are freed during an outage too. It
//! queues the work that needs the store, and a partition has one such job at a time. Nothing waits for a job.
//! *Not here*: committing a tier (`replicas::tiers`), reads (`reads::tiered`).

mod job;
mod mend;
mod presence;
mod purge;
mod signs;
mod upload;

use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use futures_lite::future::or;
use futures_util::stream::{self, StreamExt};
use metadata::image::Tier;
use model::{BrokerId, Monotonic, PartitionId};
use runtime::Backoff;
use runtime::local::Pulse;
use tier::{TierError, retain};

use super::age_clock::AgeClock;
use super::context::Context;
use super::logs::Logs;
use super::replicas::{Leading, LocalReplica, Replicas};
use job::{Failure, Job};

const JOBS_AT_ONCE: usize = 4;
/// Partitions that are checked together. Their commits share one request to the controller.
const CHECKS_AT_ONCE: usize = 256;
const LOGS_MAINTAINED_AT_ONCE: usize = 4;
/// How long a failed read is shown as a trouble if no consumer tries again.
const READ_ERROR_SHOWN: Duration = Duration::from_secs(120);
const PAUSE_AFTER_FAILURE_MAX: Duration = Duration::from_secs(1);
const PAUSE_INTERVALS_MAX: u64 = 64;

pub(super) struct Tiering {
    cx: Rc<Context>,
    replicas: Rc<Replicas>,
    logs: Rc<Logs>,
    started_at: Monotonic,
    clock: RefCell<AgeClock>,
    queue: RefCell<VecDeque<PartitionId>>,
    /// The partitions whose jobs wait or run.
    busy: RefCell<BTreeSet<PartitionId>>,
    queued: Pulse,
    /// The brokers that are known to use this broker's store.
    present: RefCell<BTreeSet<BrokerId>>,
}

impl Tiering {
    /// Starts tasks that run for as long as the shard lives.
    pub(super) fn start(cx: Rc<Context>, replicas: Rc<Replicas>, logs: Rc<Logs>) {
        let (clock, queue, busy, queued, present) = Default::default();
        let (rt, tiering) = (
            cx.rt.clone(),
            Rc::new(Tiering { started_at: cx.rt.now(), cx, replicas, logs, clock, queue, busy, queued, present }),
        );
        rt.spawn(tiering.replicas.clone().commit_tiers());
        rt.spawn(tiering.clone().announce());
        (0..JOBS_AT_ONCE).for_each(|_| rt.spawn(tiering.clone().run_jobs()));
        if tiering.cx.id.0 == 0 {
            let mut signed_at = rt.now();
            let sign = async move |it: &Tiering| it.keep_signed(&mut signed_at).await;
            rt.spawn(tiering.clone().as_controller("write to the store", sign));
            rt.spawn(tiering.clone().as_controller("remove the objects of a deleted topic", Tiering::purge_all));
        }
        rt.spawn(tiering.check_regularly());
    }

    fn interval(&self) -> Duration {
        Duration::from_millis(self.cx.config.broker.remote_log_manager_task_interval_ms)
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

    /// Repeats a duty for the whole cluster while this broker is the controller.
    async fn as_controller(self: Rc<Self>, what: &str, mut duty: impl AsyncFnMut(&Tiering) -> Result<(), TierError>) {
        let (cx, mut failed_at) = (&self.cx, None);
        while !cx.is_stopping() {
            cx.rt.sleep(self.interval()).await;
            let is_controller = cx.image().controller() == Some(cx.me);
            if is_controller && let Err(error) = duty(&self).await {
                let text = format!("cannot {what}: {error}");
                self.replicas.remote.warn(&text);
                cx.metrics.store_error.set(text.into(), *failed_at.insert(cx.rt.now()));
            } else {
                cx.metrics.store_error.clear_if(|at| Some(at) == failed_at);
            }
        }
    }

    async fn check_regularly(self: Rc<Self>) {
        while !self.cx.is_stopping() {
            or(self.replicas.remote.needs_space.notified(), self.cx.rt.sleep(self.interval())).await;
            self.replicas.remote.blocks.forget_idle();
            let concerned = |it: &&LocalReplica| it.tier.is_some() || it.log.config().is_tiered;
            let ids = Vec::from_iter(self.replicas.table().iter().filter(concerned).map(|replica| replica.id));
            let delayed_ms = self.delayed_ms();
            for some in ids.chunks(CHECKS_AT_ONCE) {
                stream::iter(some).for_each_concurrent(None, |id| self.check(*id, delayed_ms)).await;
                stream::iter(some).for_each_concurrent(LOGS_MAINTAINED_AT_ONCE, |id| self.maintain(*id)).await;
                self.cx.rt.yield_now().await;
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
        let job = Job::of(self, id, delayed_ms);
        let is_due = job.as_ref().is_some_and(Job::is_due);
        if let Some(replica) = self.replicas.table().get(id) {
            let (metrics, now) = (&replica.metrics.tier, self.cx.rt.now());
            metrics
                .size
                .set(job.as_ref().and_then(|job| job.tier.stored.as_ref()).map_or(0, |it| it.bytes.cast_signed()));
            metrics.backlog.set(job.iter().flat_map(Job::backlog).map(|segment| segment.bytes.cast_signed()).sum());
            metrics.read_error.clear_if(|at| now.since(at) >= READ_ERROR_SHOWN);
            metrics.write_error.clear_if(|_| !is_due);
        }
        let Some(job) = job else { return };
        if job.log.lacks_ages {
            self.replicas.table_mut().get_mut(id).into_iter().for_each(|replica| replica.log.date_segments());
        }
        self.apply_retention(&job).await;
        if is_due && self.busy.borrow_mut().insert(id) {
            self.queue.borrow_mut().push_back(id);
            self.queued.beat();
        }
    }

    /// Raises the start and the local start, as far as that needs no store.
    async fn apply_retention(&self, job: &Job<'_>) {
        let Some((total, local)) = job.limits.filter(|_| !job.has_gap() || job.tier.stored.is_some()) else { return };
        let start_offset = retain::start_offset(&job.tier, &job.log, total);
        let local_start = retain::local_start_offset(&job.tier, &job.log, local).max(job.unwanted_end_offset);
        let change = |tier: &Tier| {
            let mut next = tier.trimmed(start_offset);
            next.local_start_offset = local_start.clamp(next.local_start_offset, next.end_offset);
            (next != *tier).then_some(next)
        };
        if change(&job.tier).is_some() && Box::pin(job.commit(|tier, _| change(tier))).await.is_ok() {
            job.log_deleted(start_offset);
        }
    }

    /// Runs the partition's next step. Each step in a row that uploads and then fails doubles the pause before the
    /// next, because its objects stay in the store for the deletion delay.
    async fn step(&self, id: PartitionId) -> Result<bool, Failure> {
        let job = Job::of(self, id, self.delayed_ms()).filter(|job| job.is_due() && job.may_begin);
        let Some(job) = job else { return Ok(false) };
        let outcome = job.run().await;
        if job.has_uploaded.get()
            && let Some(Leading { tiering, .. }) = self.replicas.table_mut().leading(id)
        {
            tiering.wasted_uploads = if outcome.is_ok() { 0 } else { tiering.wasted_uploads + 1 };
            let interval_ms = self.cx.config.broker.remote_log_manager_task_interval_ms;
            let backoff = Backoff::from_millis(interval_ms, interval_ms.saturating_mul(PAUSE_INTERVALS_MAX));
            // The first failure is free.
            let pause = tiering.wasted_uploads.checked_sub(2).map_or(Duration::ZERO, |pauses| backoff.after(pauses));
            tiering.paused_until = Some(self.cx.rt.now().after(pause));
        }
        outcome
    }

    async fn run_jobs(self: Rc<Self>) {
        while !self.cx.is_stopping() {
            let Some(id) = self.queue.borrow_mut().pop_front() else {
                self.queued.next().await;
                continue;
            };
            let outcome = Box::pin(self.step(id)).await;
            self.cx.rt.yield_now().await;
            // One step at a time, so that a long backlog does not hold up the other partitions.
            if let Ok(true) = outcome {
                self.queue.borrow_mut().push_back(id);
            } else {
                self.busy.borrow_mut().remove(&id);
            }
            // Pause after an error of the store: the other partitions would fail in the same way.
            if let Err(Failure::Tier(TierError::Store(_))) = outcome {
                self.cx.rt.sleep(self.interval().min(PAUSE_AFTER_FAILURE_MAX)).await;
            }
        }
    }
}
