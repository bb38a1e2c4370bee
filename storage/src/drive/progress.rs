//! Tells a drive that has stalled from one that is busy: a busy drive goes on completing writes.
//!
//! *Which core*: each shard counts its own completions, and any core may watch their sum.
//! *Invariants*: only time in which the watcher ran counts, so a process that was frozen does not blame its drive.
//! *Why* reads do not count: a frozen file system still serves them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures_util::FutureExt;
use model::{Monotonic, ShardId};

/// A watch needs a look this often. Of a longer time between two looks, it counts only this much.
pub const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// A drive may lose one write and complete all others. So this fraction of a write's age counts as a stall, too.
const AGE_PER_STALL: u32 = 5;

#[derive(Default)]
#[repr(align(128))]
struct Counter(AtomicU64);

/// How many writes and flushes a drive has completed for the shards. Cheap to clone. The default value stays at zero.
#[derive(Clone, Default)]
pub struct Progress {
    by_shard: Arc<[Counter]>,
    /// The shard that counts through this value.
    shard: usize,
}

impl Progress {
    pub fn new(shards: usize) -> Progress {
        Progress { by_shard: (0..shards).map(|_| Counter::default()).collect(), shard: 0 }
    }

    pub fn for_shard(&self, shard: ShardId) -> Progress {
        Progress { by_shard: self.by_shard.clone(), shard: shard.0 }
    }

    pub fn completed(&self) -> u64 {
        self.by_shard.iter().map(|counter| counter.0.load(Relaxed)).sum()
    }

    /// Counts a write or a flush when it ends. An error counts too, because the drive has answered.
    pub fn count<F: Future>(&self, operation: F) -> impl Future<Output = F::Output> {
        operation.inspect(|_| {
            if let Some(Counter(counter)) = self.by_shard.get(self.shard) {
                counter.store(counter.load(Relaxed) + 1, Relaxed);
            }
        })
    }
}

/// Measures for how long one writer has waited for a drive that completes nothing.
#[derive(Clone, Default)]
pub struct StallWatch {
    progress: Progress,
    looked: Monotonic,
    completed: u64,
    oldest_begun: Option<Monotonic>,
    /// For how long writes have been in flight while `completed` stood still.
    standstill: Duration,
    oldest_age: Duration,
}

impl StallWatch {
    pub fn new(progress: Progress) -> StallWatch {
        StallWatch { progress, ..StallWatch::default() }
    }

    /// `oldest_begun` is the time at which the writer's oldest write in flight began.
    pub fn look(&mut self, now: Monotonic, oldest_begun: Option<Monotonic>) {
        let (ran, completed) = (now.since(self.looked).min(LOOK_INTERVAL), self.progress.completed());
        let in_flight = oldest_begun.map_or(Duration::ZERO, |begun| now.since(begun));
        let standstill = if completed == self.completed { self.standstill + ran } else { Duration::ZERO };
        let oldest_age = if oldest_begun == self.oldest_begun { self.oldest_age + ran } else { ran };
        (self.standstill, self.oldest_age) = (standstill.min(in_flight), oldest_age.min(in_flight));
        (self.looked, self.completed, self.oldest_begun) = (now, completed, oldest_begun);
    }

    /// For how long the drive had stalled at the last look. A completion ends a standstill at once, without a look.
    pub fn stall(&self) -> Duration {
        let stands_still = !self.standstill.is_zero() && self.progress.completed() == self.completed;
        (self.oldest_age / AGE_PER_STALL).max(if stands_still { self.standstill } else { Duration::ZERO })
    }

    /// For how long the oldest write had been in flight at the last look.
    pub fn oldest_age(&self) -> Duration {
        self.oldest_age
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Monotonic {
        Monotonic(ms * 1_000_000)
    }

    /// The stall in ms, after a look at a write that began at 1,200 ms.
    fn stall_at(watch: &mut StallWatch, ms: u64) -> u128 {
        watch.look(at(ms), Some(at(1_200)));
        watch.stall().as_millis()
    }

    fn complete(progress: &Progress) {
        progress.for_shard(ShardId(1)).count(async {}).now_or_never().unwrap();
    }

    #[test]
    fn a_standstill_counts_from_the_write_and_ends_with_any_shards_completion() {
        let progress = Progress::new(2);
        let watch = &mut StallWatch::new(progress.clone());
        watch.look(at(1_000), None);
        assert_eq!(watch.stall(), Duration::ZERO);
        assert_eq!([1_500, 2_000, 2_500].map(|ms| stall_at(watch, ms)), [300, 800, 1_300]);
        complete(&progress);
        assert_eq!(watch.stall().as_millis(), 260);
    }

    #[test]
    fn a_busy_drive_has_stalled_only_if_one_write_takes_five_times_as_long() {
        let progress = Progress::new(2);
        let watch = &mut StallWatch::new(progress.clone());
        for ms in (1_200..=11_200).step_by(500) {
            complete(&progress);
            assert_eq!(stall_at(watch, ms) >= 2_000, ms == 11_200);
        }
    }

    #[test]
    fn the_time_in_which_the_process_was_frozen_does_not_count() {
        let watch = &mut StallWatch::default();
        assert_eq!([1_200, 60_000, 60_100].map(|ms| stall_at(watch, ms)), [0, 500, 600]);
    }
}
