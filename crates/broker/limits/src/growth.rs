//! How far the read caches and the logs' tails in memory may grow into free memory, and which shard gives how much of
//! that back.
//!
//! *Which core*: any; pure.

use super::SHORT_OF_MEMORY_PART;

/// The memory of the process at one moment.
#[derive(Clone, Copy, Debug)]
pub struct MemoryLeft {
    /// How much of `total_bytes` the process can still allocate.
    pub left_bytes: u64,
    pub total_bytes: u64,
    /// The bytes by which all shards' read caches and tails have grown beyond their budgets, as they last reported it.
    pub grown_bytes: usize,
}

impl MemoryLeft {
    pub fn is_short(&self) -> bool {
        self.left_bytes < self.total_bytes / SHORT_OF_MEMORY_PART
    }

    /// How much more a cache may grow that has grown by `own_bytes`, or if negative, how much it must give back. Each
    /// of the `shards` may want to grow, but only those that have grown can give memory back.
    pub fn spare_bytes(&self, own_bytes: usize, shards: usize) -> isize {
        // Requests and responses may need half of the memory at any moment.
        let spare = i128::from(self.left_bytes) - i128::from(self.total_bytes / 2);
        let (own, all) = (own_bytes as i128, self.grown_bytes.max(own_bytes).max(1) as i128);
        let share = match spare {
            0.. => spare / shards as i128,
            _ if self.is_short() => -own,
            _ => spare.max(-all) * own / all,
        };
        isize::try_from(share).unwrap_or(isize::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The shares of the first three of 31 shards, in a process with 4,000 bytes whose caches have grown by these.
    fn shares(left_bytes: u64, grown: [usize; 3]) -> [isize; 3] {
        let memory = MemoryLeft { left_bytes, total_bytes: 4_000, grown_bytes: grown.iter().sum() };
        grown.map(|own_bytes| memory.spare_bytes(own_bytes, 31))
    }

    #[test]
    fn the_shards_that_have_grown_give_back_all_that_is_missing() {
        assert_eq!(shares(1_700, [900, 0, 0]), [-300, 0, 0]);
        assert_eq!(shares(1_700, [600, 300, 0]), [-200, -100, 0]);
        assert_eq!(shares(1_700, [60, 30, 0]), [-60, -30, 0]);
    }

    #[test]
    fn all_growth_goes_when_memory_is_short() {
        assert_eq!(shares(200, [3_000, 600, 0]), [-3_000, -600, 0]);
    }

    #[test]
    fn all_shards_together_grow_by_no_more_than_is_spare() {
        assert_eq!(shares(2_310, [900, 0, 0]), [10; 3]);
    }

    #[test]
    fn growth_that_is_not_reported_yet_is_given_back_too() {
        let memory = MemoryLeft { left_bytes: 1_700, total_bytes: 4_000, grown_bytes: 0 };
        assert_eq!(memory.spare_bytes(900, 31), -300);
    }
}
