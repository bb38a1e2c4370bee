//! How much memory a shard's cached records may take. Pure.
//!
//! *Invariants*: pinned records never take all the room, because the budgets for requests and for the journal pay for
//! them too. The budget grows only into free memory, and only if readers miss records that it has evicted.
//! *Why* not a fixed part of a large machine: consumers that keep up gain nothing from it, while each append would go to
//! cold memory outside the pool of huge pages.

/// The budget begins to shrink after this many calls of [`TailBudget::resize`] in which no reader missed an evicted
/// record.
const RESIZES_BEFORE_DECAY: usize = 60;
/// A shrinking budget releases its growth divided by this number in each call of [`TailBudget::resize`].
const DECAY_DIVISOR: usize = 16;

/// The memory limit for the newest records of a shard's logs: a fixed base, and growth that follows the readers' need.
#[derive(Default)]
pub(in crate::replicas) struct TailBudget {
    base_bytes: usize,
    grown_bytes: usize,
    is_memory_short: bool,
    /// The size of the records that readers have not found in memory since the last resize.
    cache_miss_bytes: usize,
    /// The size of the records that were evicted from logs with readers, minus what the budget has grown by since. The
    /// budget grows by at most this much at the next resize, because more memory would not have prevented other misses.
    evicted_bytes: usize,
    resizes_without_miss: usize,
}

impl TailBudget {
    pub(super) fn new(base_bytes: usize) -> TailBudget {
        TailBudget { base_bytes, ..TailBudget::default() }
    }

    /// The limit for cached records, given that `pinned_bytes` of records cannot be evicted. Both kinds together get
    /// three quarters of the base size, but cached records get at least one quarter, and all of the budget's growth.
    /// The last quarter is for records that are being received or sent, which are not counted. While memory is short,
    /// each quarter shrinks to a sixteenth.
    pub(super) fn cached_bytes_max(&self, pinned_bytes: usize) -> usize {
        let quarter = self.base_bytes / if self.is_memory_short { 16 } else { 4 };
        (3 * quarter).saturating_sub(pinned_bytes).max(quarter) + self.grown_bytes
    }

    pub(in crate::replicas) fn grown_bytes(&self) -> usize {
        self.grown_bytes
    }

    pub(super) fn on_missed(&mut self, bytes: usize) {
        self.cache_miss_bytes += bytes;
    }

    pub(super) fn on_evicted(&mut self, bytes: usize) {
        self.evicted_bytes = (self.evicted_bytes + bytes).min(self.base_bytes + self.grown_bytes);
    }

    /// Adapts the budget to the readers' misses, and must be called regularly. The budget may grow by `spare_bytes` or,
    /// if that is negative, must release that much of its growth. Returns how much of the spare memory the budget has
    /// taken.
    pub(in crate::replicas) fn resize(&mut self, spare_bytes: isize, is_memory_short: bool) -> usize {
        let before = self.grown_bytes;
        let lacking = std::mem::take(&mut self.cache_miss_bytes).min(self.evicted_bytes);
        self.evicted_bytes -= lacking;
        self.resizes_without_miss = if lacking == 0 { self.resizes_without_miss + 1 } else { 0 };
        let unneeded =
            if self.resizes_without_miss > RESIZES_BEFORE_DECAY { before.div_ceil(DECAY_DIVISOR) } else { 0 };
        self.grown_bytes = (before + lacking - unneeded).min(before.saturating_add_signed(spare_bytes));
        self.is_memory_short = is_memory_short;
        self.grown_bytes.saturating_sub(before)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pinned_records_leave_a_quarter_to_cached_ones() {
        assert_eq!([0, 20, 200].map(|pinned| TailBudget::new(64).cached_bytes_max(pinned)), [48, 28, 16]);
    }

    #[test]
    fn growth_needs_evictions_misses_and_free_memory() {
        let grown = |(evicted, missed, spare)| {
            let mut budget = TailBudget::new(64);
            budget.on_evicted(evicted);
            budget.on_missed(missed);
            budget.resize(spare, false)
        };
        assert_eq!([(9, 9, 99), (0, 9, 99), (9, 0, 99), (9, 9, 4), (9, 9, -4)].map(grown), [9, 0, 0, 4, 0]);
    }
}
