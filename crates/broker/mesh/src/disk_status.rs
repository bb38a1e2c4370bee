//! What the shards and the metadata core tell each other about the disks. They poll it, so no message is needed.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use model::ShardId;
use storage::drive::StallWatch;

#[derive(Default)]
pub struct DiskStatus {
    failing_shards: AtomicI64,
    /// For each shard, the directories with writes in flight at its last check.
    watches: Mutex<BTreeMap<ShardId, Vec<StallWatch>>>,
    are_others_better_off: AtomicBool,
    set_aside_count: AtomicU64,
}

impl DiskStatus {
    /// A shard has checked its disks. `has_failed` is the result of its previous check.
    pub fn on_checked(&self, has_failed: bool, fails: bool) {
        self.failing_shards.fetch_add(i64::from(fails) - i64::from(has_failed), Relaxed);
    }

    /// Whether a disk is full or cannot be read, so that other brokers should lead.
    pub fn fails(&self) -> bool {
        self.failing_shards.load(Relaxed) > 0
    }

    pub fn set_watches(&self, shard: ShardId, watches: impl Iterator<Item = StallWatch>) {
        let mut all = self.watches.lock().unwrap_or_else(PoisonError::into_inner);
        let of_shard = all.entry(shard).or_default();
        of_shard.clear();
        of_shard.extend(watches);
    }

    /// The longest time that any shard's watch has measured.
    pub fn longest(&self, time: impl Fn(&StallWatch) -> Duration) -> Duration {
        let all = self.watches.lock().unwrap_or_else(PoisonError::into_inner);
        all.values().flatten().map(time).max().unwrap_or_default()
    }

    pub fn set_others_better_off(&self, are_better_off: bool) {
        self.are_others_better_off.store(are_better_off, Relaxed);
    }

    /// Whether the controller has heard of a stall here, and knows a broker that does not share it.
    pub fn are_others_better_off(&self) -> bool {
        self.are_others_better_off.load(Relaxed)
    }

    pub fn on_set_aside(&self) {
        self.set_aside_count.fetch_add(1, Relaxed);
    }

    /// How often a replica has set records aside.
    pub fn set_aside_count(&self) -> u64 {
        self.set_aside_count.load(Relaxed)
    }
}
