//! Compacts the logs of topics with `cleanup.policy=compact`, one at a time. The log with the largest share of new
//! records comes first.
//!
//! *Invariants*: a compaction keeps to the operator's limit of bytes per second, and pauses at least as long as it
//! works, so that producers and consumers hardly notice it. It does not delay the closing of a partition.
//! *Not here*: what a compaction does (`storage::log`).

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use storage::log::{CompactError, Compaction};

use super::age_clock::AgeClock;
use crate::config::broker::BrokerConfig;
use crate::limits;
use crate::model::PartitionId;
use crate::rt::Monotonic;
use crate::shard::Shard;

/// The minimum interval between two searches for logs to compact, regardless of the configuration, because each search
/// visits every log.
const LOOK_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// How often a compaction that pauses checks whether it is still wanted.
const REST_MAX: Duration = Duration::from_millis(100);
/// How long to wait after a failed compaction before the same log is tried again.
const FAILED_PAUSE: Duration = Duration::from_secs(600);

/// Runs for as long as the shard lives.
pub(in crate::shard) async fn run(shard: Rc<Shard>) {
    let (mut clock, mut failed) = (AgeClock::default(), BTreeMap::new());
    let interval = |broker: &BrokerConfig| Duration::from_millis(broker.log_cleaner_backoff_ms).max(LOOK_INTERVAL_MIN);
    let piece = Duration::from_millis(limits::HOUSEKEEPING_MS);
    while shard.rest(piece, interval, || !shard.stopping.get()).await {
        let wall_ms = clock.read(shard.rt.now(), shard.rt.wall_ms());
        failed.retain(|_, until| *until > shard.rt.now());
        while let Some(id) = shard.next_to_compact(wall_ms, &failed) {
            if let Err(error) = shard.compact(id, wall_ms).await {
                failed.insert(id, shard.rt.now().after(FAILED_PAUSE));
                if error != CompactError::Stopped {
                    let (name, seconds) = (shard.state.borrow().name_of(id), FAILED_PAUSE.as_secs());
                    tracing::warn!(
                        "{name}: compaction failed, nothing was changed; the next attempt is in {seconds} s: {error}"
                    );
                }
            }
        }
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

    /// The log that needs a compaction most, if any does.
    fn next_to_compact(
        self: &Rc<Self>,
        wall_ms: i64,
        failed: &BTreeMap<PartitionId, Monotonic>,
    ) -> Option<PartitionId> {
        self.update(|state, effects| {
            let mut next: Option<(f64, PartitionId)> = None;
            for (id, replica) in &mut state.partitions {
                if replica.log.config().compaction.is_none() || failed.contains_key(id) || self.stopping.get() {
                    continue;
                }
                let high_watermark = replica.role.offsets().high_watermark().0;
                let urgency = replica.log.compaction_due(wall_ms, high_watermark);
                if let Some(urgency) = urgency.filter(|urgency| next.is_none_or(|(most, _)| *urgency > most)) {
                    next = Some((urgency, *id));
                }
                // Maintenance may first have to find out how old the log's segments are.
                self.maintain_if_due(*id, replica, effects);
            }
            next.map(|(_, id)| id)
        })
    }

    async fn compact(self: &Rc<Self>, id: PartitionId, wall_ms: i64) -> Result<(), CompactError> {
        let broker = self.running(&self.image()).broker();
        let keys_bytes_max = self.memory.compaction.min(broker.log_cleaner_dedupe_buffer_size / self.shards);
        let secret = self.rt.random_u128();
        let planned = self.state.borrow_mut().partitions.get_mut(&id).and_then(|replica| {
            let high_watermark = replica.role.offsets().high_watermark().0;
            Some((replica.log.compaction(wall_ms, high_watermark, keys_bytes_max, secret)?, replica.at_work.enter()))
        });
        let Some((mut compaction, _at_work)) = planned else { return Err(CompactError::Stopped) };
        self.metrics.set_compaction_memory(compaction.memory_bytes(), keys_bytes_max);
        let outcome = self.compact_all(id, &mut compaction).await;
        drop(compaction);
        self.metrics.set_compaction_memory(0, keys_bytes_max);
        outcome
    }

    async fn compact_all(self: &Rc<Self>, id: PartitionId, compaction: &mut Compaction) -> Result<(), CompactError> {
        let rested = Cell::new(self.rt.now());
        let pace = async |bytes: usize| {
            let worked = self.rt.now().since(rested.get());
            let pause = |broker: &BrokerConfig| {
                let bytes_per_second = broker.log_cleaner_io_max_bytes_per_second / self.shards as f64;
                worked.max(Duration::from_secs_f64(bytes as f64 / bytes_per_second))
            };
            let goes_on = self.rest(REST_MAX, pause, || self.is_compacting(id)).await;
            if self.has_producers() {
                self.give_way().await;
            }
            rested.set(self.rt.now());
            goes_on
        };
        loop {
            let replacement = match compaction.next(&pace).await {
                Ok(Some(replacement)) => replacement,
                Ok(None) => return Ok(()),
                Err(CompactError::Flush(error)) => {
                    self.rt.die(&format!("a flush failed, so later flushes cannot be trusted: {error}"));
                }
                Err(error) => return Err(error),
            };
            self.metrics.compacted(replacement.deleted().bytes);
            let step = self.update(|state, effects| {
                let replica = state.partitions.get_mut(&id)?;
                replica.log.replace(replacement);
                self.begin_step(id, replica, effects)
            });
            self.maintain_at_once(id, step).await;
        }
    }

    /// Is the partition still here, its topic still compacted, and the shard not stopping?
    fn is_compacting(&self, id: PartitionId) -> bool {
        let state = self.state.borrow();
        let is_wanted = state.partitions.get(&id).is_some_and(|replica| replica.log.config().compaction.is_some());
        is_wanted && !self.stopping.get()
    }
}
