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

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use config::broker::BrokerConfig;
use futures_lite::future::or;
use model::{Monotonic, PartitionId};
use storage::drive::Work;
use storage::log::{CompactError, CompactionPlan, Log};

use crate::context::Context;
use crate::log_dir::{LogDir, Step};
use crate::logs::Logs;
use crate::replicas::Replicas;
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
    /// The logs whose last compaction failed: the length of the pause, and its end.
    failed: BTreeMap<PartitionId, (Duration, Monotonic)>,
}

impl Cleaner {
    pub(crate) fn new(cx: Rc<Context>, replicas: Rc<Replicas>, logs: Rc<Logs>) -> Cleaner {
        Cleaner { cx, replicas, logs, failed: BTreeMap::new() }
    }

    /// Runs for as long as the shard lives.
    pub(crate) async fn run(mut self) {
        let interval =
            |broker: &BrokerConfig| Duration::from_millis(broker.log_cleaner_backoff_ms).max(CHECK_INTERVAL_MIN);
        while self.pause(interval).await {
            while self.round().await {}
        }
    }

    /// Compacts each log that is due. Returns whether any compaction was completed.
    async fn round(&mut self) -> bool {
        let wall_ms = self.cx.expiry_ms();
        self.roll_overdue(wall_ms).await;
        self.failed.retain(|id, _| self.replicas.is_open(*id));
        let pausing = self.failed.iter().filter(|(_, (_, until))| *until > self.cx.rt.now());
        let mut skipped = pausing.map(|(id, _)| *id).collect();
        let mut has_compacted = false;
        while let Some(id) = self.logs.maintain_and_choose_compaction(self.cx.expiry_ms(), &skipped) {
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
        let name = self.cx.name_of(id);
        let seconds = pause.as_secs();
        tracing::warn!("{name}: compaction failed, no record is lost; the next attempt is in {seconds} s: {error}");
    }

    async fn compact(&self, dir: &LogDir, id: PartitionId) -> Result<(), CompactError> {
        let configured = self.cx.running(&self.cx.image()).own().log_cleaner_dedupe_buffer_size;
        let budget_bytes = configured.min(limits::compaction_bytes(self.cx.rt.memory_bytes()));
        let bytes_max = budget_bytes.min(limits::COMPACTION_BYTES_MAX);
        let keys_bytes = self.logs.compaction_keys_bytes(id, bytes_max).ok_or(CompactError::Stopped)?;
        let turn = Turn::take(&self.cx, keys_bytes, budget_bytes).await.ok_or(CompactError::Stopped)?;
        let compacted = async {
            let wall_ms = self.cx.expiry_ms();
            let secret = self.cx.rt.random_u128();
            let try_plan = || self.logs.plan_compaction(id, wall_ms, keys_bytes, secret);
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
            let goes_on = dir.pace(Work::Compaction, step, limit).await;
            resumed.set(self.cx.rt.now());
            goes_on
        };
        let mut rest = Some(plan.read_keys(&pace).await?);
        while let Some(compaction) = rest {
            let replacement = compaction.write_next(self.cx.expiry_ms(), &pace).await?;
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
        for id in self.logs.roll_for_compaction(wall_ms) {
            or(self.logs.maintain_at_once(id), self.cx.rt.sleep(SEAL_WAIT)).await;
        }
    }
}
