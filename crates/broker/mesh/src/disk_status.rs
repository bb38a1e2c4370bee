//! What the shards tell the metadata core about the disks. The metadata core polls it, so no message is needed.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};

#[derive(Default)]
pub struct DiskStatus {
    shards_in_trouble: AtomicI64,
    set_aside_count: AtomicU64,
}

impl DiskStatus {
    /// A shard has checked its disks. `had_trouble` is the result of its previous check.
    pub fn on_checked(&self, had_trouble: bool, has_trouble: bool) {
        self.shards_in_trouble.fetch_add(i64::from(has_trouble) - i64::from(had_trouble), Relaxed);
    }

    /// Whether a disk stalls, is full or cannot be read, so that other brokers should lead.
    pub fn has_trouble(&self) -> bool {
        self.shards_in_trouble.load(Relaxed) > 0
    }

    pub fn on_set_aside(&self) {
        self.set_aside_count.fetch_add(1, Relaxed);
    }

    /// How often a replica has set records aside.
    pub fn set_aside_count(&self) -> u64 {
        self.set_aside_count.load(Relaxed)
    }
}
