//! Compacts the logs of topics with `cleanup.policy=compact`, one at a time, when it is this shard's turn.
//!
//! *Invariants*: a compaction keeps to its share of the operator's limit of bytes per second, and pauses at least as
//! long as it works, so that producers and consumers hardly notice it. It does not delay the closing of a partition. In
//! a round, each log that is due is compacted once, the most urgent first, so a busy log starves no other.
//! *Not here*: what a compaction does (`storage::log`), how far the replicas have a log's tombstones
//! (`replicas::tombstones`).
//!
//! A compaction that fails, for example on a full disk, loses no records. The broker tries again after 1 second, and
//! the pause doubles with each failure, up to 10 minutes. `max.compaction.lag.ms` makes a compaction due even after a
//! restart. A compaction has at most 66 files open, and loses its turn after 10 seconds without progress.

mod turn;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use config::broker::BrokerConfig;
use futures_lite::future::or;
use model::{Monotonic, PartitionId};
use storage::log::{CompactError, CompactionPlan, Log};

use crate::age_clock::AgeClock;
use crate::context::Context;
use crate::log_dir::{Class, LogDir, Step};
use crate::logs::Logs;
use crate::replicas::{LocalReplica, Replicas};
use turn::Turn;

/// The minimum interval between two searches for logs to compact, regardless of the configuration, because each search
/// visits every log.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// How long a round waits for the maintenance of a log that it has rolled. A log that takes longer waits a round.
const SEAL_WAIT: Duration = Duration::from_secs(1);
/// How long to wait after a failed compaction before the same log is tried again. The pause doubles with each failure.
const FAILED_PAUSE_MIN: Duration = Duration::from_secs(1);
const FAILED_PAUSE_MAX: Duration = Duration::from_secs(600);

/// The state of the task that compacts a shard's logs.
pub(crate) struct Cleaner {
    cx: Rc<Context>,
    replicas: Rc<Replicas>,
    logs: Rc<Logs>,
    clock: RefCell<AgeClock>,
    /// The logs whose last compaction failed: the length of the pause, and its end.
    failed: BTreeMap<PartitionId, (Duration, Monotonic)>,
}

impl Cleaner {
    pub(crate) fn new(cx: Rc<Context>, replicas: Rc<Replicas>, logs: Rc<Logs>) -> Cleaner {
        Cleaner { cx, replicas, logs, clock: RefCell::default(), failed: BTreeMap::new() }
    }

    /// Runs for as long as the shard lives.
    pub(crate) async fn run(mut self) {
        let interval =
            |broker: &BrokerConfig| Duration::from_millis(broker.log_cleaner_backoff_ms).max(CHECK_INTERVAL_MIN);
        while self.pause(interval).await {
            while self.round().await {}
        }
    }

    fn wall_ms(&self) -> i64 {
        self.clock.borrow_mut().read(self.cx.rt.now(), self.cx.rt.wall_ms())
    }

    /// Compacts each log that is due. Returns whether any compaction was completed.
    async fn round(&mut self) -> bool {
        let wall_ms = self.wall_ms();
        self.roll_overdue(wall_ms).await;
        self.failed.retain(|id, _| self.replicas.table().get(*id).is_some());
        let pausing = self.failed.iter().filter(|(_, (_, until))| *until > self.cx.rt.now());
        let (mut skipped, mut has_compacted) = (pausing.map(|(id, _)| *id).collect(), false);
        while let Some(id) = self.next_to_compact(self.wall_ms(), &skipped) {
            skipped.insert(id);
            let Ok(dir) = self.logs.dir_of(id) else { continue };
            match self.compact(&dir, id).await {
                Ok(()) => {
                    self.failed.remove(&id);
                    has_compacted = true;
                }
                Err(CompactError::Stopped) => {}
                Err(error @ CompactError::Flush(_)) => dir.fail(error),
                Err(error @ (CompactError::Disk(_) | CompactError::Corrupt { .. })) => self.on_failed(id, &error),
            }
        }
        has_compacted
    }

    fn on_failed(&mut self, id: PartitionId, error: &CompactError) {
        self.replicas.look_for_damage(id);
        let pause = self.failed.get(&id).map_or(FAILED_PAUSE_MIN, |(pause, _)| FAILED_PAUSE_MAX.min(2 * *pause));
        self.failed.insert(id, (pause, self.cx.rt.now().after(pause)));
        let (name, seconds) = (self.cx.name_of(id), pause.as_secs());
        tracing::warn!("{name}: compaction failed, no record is lost; the next attempt is in {seconds} s: {error}");
    }

    async fn compact(&self, dir: &LogDir, id: PartitionId) -> Result<(), CompactError> {
        let configured = self.cx.running(&self.cx.image()).own().log_cleaner_dedupe_buffer_size;
        let budget_bytes = configured.min(limits::compaction_bytes(self.cx.rt.memory_bytes()));
        let bytes_max = budget_bytes.min(limits::COMPACTION_BYTES_MAX);
        let keys_bytes = self.replicas.table().get(id).map(|replica| replica.log.compaction_keys_bytes(bytes_max));
        let keys_bytes = keys_bytes.ok_or(CompactError::Stopped)?;
        let turn = Turn::take(&self.cx, keys_bytes, budget_bytes).await.ok_or(CompactError::Stopped)?;
        let compacted = async {
            let (wall_ms, secret) = (self.wall_ms(), self.cx.rt.random_u128());
            let try_plan = || {
                let table = &mut *self.replicas.table_mut();
                let replica = table.get_mut(id)?;
                let plan = replica.log.compaction_plan(wall_ms, replica.role.replicated(), keys_bytes, secret)?;
                Some((plan, replica.at_work.enter()))
            };
            let mut planned = try_plan();
            if planned.is_none() {
                // Abort entries may have to be loaded first.
                or(self.logs.maintain_at_once(id), self.cx.rt.sleep(SEAL_WAIT)).await;
                planned = try_plan();
            }
            let (plan, _at_work) = planned.ok_or(CompactError::Stopped)?;
            self.cx.metrics.set_compaction_memory(plan.memory_bytes(), bytes_max);
            self.execute(dir, id, plan, &turn).await
        };
        let outcome = or(compacted, turn.keep()).await;
        self.cx.metrics.set_compaction_memory(0, bytes_max);
        turn.end();
        outcome
    }

    async fn execute(
        &self,
        dir: &LogDir,
        id: PartitionId,
        plan: CompactionPlan,
        turn: &Turn<'_>,
    ) -> Result<(), CompactError> {
        // After a crash, a reader that stops at a lower high watermark would miss a key whose newer value lies above it.
        if dir.recovery.high_watermark_of(id) < plan.high_watermark_min() {
            self.logs.write_checkpoint(dir).await?;
        }
        let resumed = Cell::new(self.cx.rt.now());
        let pace = async |bytes: usize| {
            let step = Step { time: self.cx.rt.now().since(resumed.get()), bytes, is_urgent: false };
            let limit = |broker: &BrokerConfig| {
                turn.on_progress();
                self.logs
                    .runs_with(id, Log::wants_compaction)
                    .then(|| turn.share_of(broker.log_cleaner_io_max_bytes_per_second))
            };
            let goes_on = dir.pace(Class::Compaction, step, limit).await;
            resumed.set(self.cx.rt.now());
            goes_on
        };
        let mut rest = Some(plan.read_keys(&pace).await?);
        while let Some(compaction) = rest {
            let replacement = compaction.write_next(self.wall_ms(), &pace).await?;
            let removed_bytes = replacement.deleted().bytes;
            rest = self.logs.install(id, replacement).await?;
            self.cx.metrics.compacted(removed_bytes);
        }
        Ok(())
    }

    /// Sleeps for the configured `pause`, which operators may change meanwhile. Returns false if the broker stops.
    async fn pause(&self, pause: impl Fn(&BrokerConfig) -> Duration) -> bool {
        let begun = self.cx.rt.now();
        while !self.cx.is_stopping() {
            let left = begun.after(pause(&self.cx.running(&self.cx.image()).own())).since(self.cx.rt.now());
            if left.is_zero() {
                return true;
            }
            self.cx.rt.sleep(left.min(limits::HOUSEKEEPING_INTERVAL)).await;
        }
        false
    }

    /// Rolls and seals the active segments whose records have waited for `max.compaction.lag.ms`.
    async fn roll_overdue(&self, wall_ms: i64) {
        let rolled: Vec<PartitionId> = {
            let table = &mut *self.replicas.table_mut();
            let overdue = table.filter_mut(is_compacted).filter(|_| !self.cx.is_stopping());
            overdue.filter_map(|replica| replica.log.roll_for_compaction(wall_ms).then_some(replica.id)).collect()
        };
        for id in rolled {
            or(self.logs.maintain_at_once(id), self.cx.rt.sleep(SEAL_WAIT)).await;
        }
    }

    /// The log that needs a compaction most, if any does.
    fn next_to_compact(&self, wall_ms: i64, skipped: &BTreeSet<PartitionId>) -> Option<PartitionId> {
        self.replicas.update(|table, effects| {
            let mut next: Option<(f64, PartitionId)> = None;
            for replica in table.filter_mut(is_compacted) {
                if self.cx.is_stopping() {
                    continue;
                }
                replica.release_tombstones(replica.id);
                let high_watermark = replica.role.offsets().high_watermark().0;
                // A repair needs the claim on the segments, and each new compaction would take it first.
                if !skipped.contains(&replica.id)
                    && !self.replicas.damage.has(replica.id)
                    && let Some(urgency) = replica.log.compaction_due(wall_ms, high_watermark)
                    && next.is_none_or(|(most, _)| urgency > most)
                {
                    next = Some((urgency, replica.id));
                }
                // Maintenance may first have to find out how old the log's segments are.
                self.logs.maintain_if_due(replica, effects);
            }
            next.map(|(_, id)| id)
        })
    }
}

fn is_compacted(replica: &LocalReplica) -> bool {
    replica.log.config().compaction.is_some()
}
