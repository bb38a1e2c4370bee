//! Compacts the logs of topics with `cleanup.policy=compact`, one at a time.
//!
//! *Invariants*: a compaction keeps to the operator's limit of bytes per second, and pauses at least as long as it
//! works, so that producers and consumers hardly notice it. It does not delay the closing of a partition. In a round,
//! each log that is due is compacted once, the most urgent first, so a busy log starves no other.
//! *Not here*: what a compaction does (`storage::log`), how far the replicas have a log's tombstones (`tombstones`).

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use config::broker::BrokerConfig;
use futures_lite::future::or;
use model::{Monotonic, PartitionId};
use storage::log::{CompactError, Compaction, CompactionPlan, Log, Replacement};

use super::age_clock::AgeClock;
use crate::limits;
use crate::shard::Shard;

/// The minimum interval between two searches for logs to compact, regardless of the configuration, because each search
/// visits every log.
const LOOK_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// How often a compaction that pauses checks whether it is still wanted.
const REST_MAX: Duration = Duration::from_millis(100);
/// How long a round waits for the maintenance of a log that it has rolled. A log that takes longer waits a round.
const SEAL_WAIT: Duration = Duration::from_secs(1);
/// How long to wait after a failed compaction before the same log is tried again. The pause doubles with each failure.
const FAILED_PAUSE_MIN: Duration = Duration::from_secs(1);
const FAILED_PAUSE_MAX: Duration = Duration::from_secs(600);

/// The state of the task that compacts a shard's logs.
struct Cleaner {
    shard: Rc<Shard>,
    clock: AgeClock,
    /// The logs whose last compaction failed: the length of the pause, and its end.
    failed: BTreeMap<PartitionId, (Duration, Monotonic)>,
}

/// Runs for as long as the shard lives.
pub(in crate::shard) async fn run(shard: Rc<Shard>) {
    let mut cleaner = Cleaner { shard: shard.clone(), clock: AgeClock::default(), failed: BTreeMap::new() };
    let interval = |broker: &BrokerConfig| Duration::from_millis(broker.log_cleaner_backoff_ms).max(LOOK_INTERVAL_MIN);
    let piece = limits::HOUSEKEEPING_INTERVAL;
    while shard.rest(piece, interval, || !shard.stopping.get()).await {
        while cleaner.round().await {}
    }
}

impl Cleaner {
    fn wall_ms(&mut self) -> i64 {
        self.clock.read(self.shard.rt.now(), self.shard.rt.wall_ms())
    }

    /// Compacts each log that is due. Returns whether any compaction was completed.
    async fn round(&mut self) -> bool {
        let (shard, wall_ms) = (self.shard.clone(), self.wall_ms());
        shard.roll_overdue(wall_ms).await;
        self.failed.retain(|id, _| shard.state.borrow().partitions.contains_key(id));
        let pausing = self.failed.iter().filter(|(_, (_, until))| *until > shard.rt.now());
        let (mut skipped, mut has_compacted) = (pausing.map(|(id, _)| *id).collect(), false);
        while let Some(id) = shard.next_to_compact(self.wall_ms(), &skipped) {
            skipped.insert(id);
            match self.compact(id).await {
                Ok(()) => {
                    self.failed.remove(&id);
                    has_compacted = true;
                }
                Err(CompactError::Stopped) => {}
                Err(error @ CompactError::Flush(_)) => shard.rt.die(&error.to_string()),
                Err(error @ (CompactError::Disk(_) | CompactError::Corrupt { .. })) => self.on_failed(id, &error),
            }
        }
        has_compacted
    }

    fn on_failed(&mut self, id: PartitionId, error: &CompactError) {
        let pause = self.failed.get(&id).map_or(FAILED_PAUSE_MIN, |(pause, _)| FAILED_PAUSE_MAX.min(2 * *pause));
        self.failed.insert(id, (pause, self.shard.rt.now().after(pause)));
        let (name, seconds) = (self.shard.state.borrow().name_of(id), pause.as_secs());
        tracing::warn!("{name}: compaction failed, no record is lost; the next attempt is in {seconds} s: {error}");
    }

    async fn compact(&mut self, id: PartitionId) -> Result<(), CompactError> {
        let (shard, wall_ms) = (self.shard.clone(), self.wall_ms());
        let broker = shard.running(&shard.image()).broker();
        let keys_bytes_max = shard.memory.compaction.min(broker.log_cleaner_dedupe_buffer_size / shard.shards);
        let secret = shard.rt.random_u128();
        let planned = shard.state.borrow_mut().partitions.get_mut(&id).and_then(|replica| {
            let plan = replica.log.compaction_plan(wall_ms, replica.role.replicated(), keys_bytes_max, secret)?;
            Some((plan, replica.at_work.enter()))
        });
        let (plan, _at_work) = planned.ok_or(CompactError::Stopped)?;
        shard.metrics.set_compaction_memory(plan.memory_bytes(), keys_bytes_max);
        let outcome = self.execute(id, plan).await;
        shard.metrics.set_compaction_memory(0, keys_bytes_max);
        outcome
    }

    async fn execute(&mut self, id: PartitionId, plan: CompactionPlan) -> Result<(), CompactError> {
        let shard = self.shard.clone();
        let rested = Cell::new(shard.rt.now());
        let pace = async |bytes: usize| {
            let worked = shard.rt.now().since(rested.get());
            let pause = |broker: &BrokerConfig| {
                let bytes_per_second = broker.log_cleaner_io_max_bytes_per_second / shard.shards as f64;
                worked.max(Duration::from_secs_f64(bytes as f64 / bytes_per_second))
            };
            let goes_on = shard.rest(REST_MAX, pause, || shard.runs_with(id, Log::wants_compaction)).await;
            if shard.has_producers() {
                shard.give_way().await;
            }
            rested.set(shard.rt.now());
            goes_on
        };
        let mut rest = Some(plan.read_keys(&pace).await?);
        while let Some(compaction) = rest {
            let replacement = compaction.write_next(self.wall_ms(), &pace).await?;
            let removed_bytes = replacement.deleted().bytes;
            rest = shard.install(id, replacement).await?;
            shard.metrics.compacted(removed_bytes);
        }
        Ok(())
    }
}

impl Shard {
    /// Sleeps for the configured `pause`, in steps of at most `piece` because operators may change the setting
    /// meanwhile. Returns false as soon as `goes_on` returns false.
    async fn rest(
        &self,
        piece: Duration,
        pause: impl Fn(&BrokerConfig) -> Duration,
        goes_on: impl Fn() -> bool,
    ) -> bool {
        let begun = self.rt.now();
        while goes_on() {
            let left = begun.after(pause(&self.running(&self.image()).broker())).since(self.rt.now());
            if left.is_zero() {
                return true;
            }
            self.rt.sleep(left.min(piece)).await;
        }
        false
    }

    /// Rolls and seals the active segments whose records have waited for `max.compaction.lag.ms`.
    async fn roll_overdue(self: &Rc<Self>, wall_ms: i64) {
        let rolled: Vec<PartitionId> = {
            let partitions = &mut self.state.borrow_mut().partitions;
            let overdue = partitions.iter_mut().filter(|_| !self.stopping.get());
            overdue.filter_map(|(id, replica)| replica.log.roll_for_compaction(wall_ms).then_some(*id)).collect()
        };
        for id in rolled {
            or(self.maintain_at_once(id), self.rt.sleep(SEAL_WAIT)).await;
        }
    }

    /// The log that needs a compaction most, if any does.
    fn next_to_compact(self: &Rc<Self>, wall_ms: i64, skipped: &BTreeSet<PartitionId>) -> Option<PartitionId> {
        self.update(|state, effects| {
            let mut next: Option<(f64, PartitionId)> = None;
            for (id, replica) in &mut state.partitions {
                if replica.log.config().compaction.is_none() || self.stopping.get() {
                    continue;
                }
                replica.release_tombstones(*id);
                let high_watermark = replica.role.offsets().high_watermark().0;
                if !skipped.contains(id)
                    && let Some(urgency) = replica.log.compaction_due(wall_ms, high_watermark)
                    && next.is_none_or(|(most, _)| urgency > most)
                {
                    next = Some((urgency, *id));
                }
                // Maintenance may first have to find out how old the log's segments are.
                self.maintain_if_due(*id, replica, effects);
            }
            next.map(|(_, id)| id)
        })
    }

    /// Waits until maintenance has put a replacement into place, and returns the rest of its compaction.
    async fn install(
        self: &Rc<Self>,
        id: PartitionId,
        replacement: Replacement,
    ) -> Result<Option<Compaction>, CompactError> {
        let queued = self.state.borrow_mut().partitions.get_mut(&id).map(|replica| replica.log.replace(replacement));
        let keep_maintaining = async {
            while self.runs_with(id, |log| log.is_offline().is_none()) {
                or(self.maintain_at_once(id), self.rt.sleep(REST_MAX)).await;
                self.rt.sleep(REST_MAX).await;
            }
            Err(CompactError::Stopped)
        };
        or(queued.ok_or(CompactError::Stopped)?, keep_maintaining).await
    }

    /// Is the shard not stopping, the partition still here, and does `holds` hold for its log?
    fn runs_with(&self, id: PartitionId, holds: impl Fn(&Log) -> bool) -> bool {
        !self.stopping.get() && self.state.borrow().partitions.get(&id).is_some_and(|replica| holds(&replica.log))
    }
}
