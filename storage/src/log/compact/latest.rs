//! The newest offset of each key that a compaction has seen.
//!
//! *Invariants*: the table allocates all its memory when it is created, and no more than its limit.
//! *Why* 128-bit hashes instead of keys: keys may have any length, and a collision is practically impossible. The hash
//! is seeded with a secret, so that a producer cannot construct a collision.

use std::hash::{DefaultHasher, Hasher};

use hashbrown::HashMap;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct KeyHash(u64, u64);

#[derive(Clone, Debug)]
pub(super) struct KeyHasher([DefaultHasher; 2]);

impl KeyHasher {
    pub(super) fn new(secret: u128) -> KeyHasher {
        let begun_with = |number: u8| {
            let mut hasher = DefaultHasher::new();
            hasher.write_u128(secret);
            hasher.write_u8(number);
            hasher
        };
        KeyHasher([begun_with(0), begun_with(1)])
    }
    pub(super) fn hash(&self, key: &[u8]) -> KeyHash {
        let [first, second] = self.0.clone().map(|mut hasher| {
            hasher.write(key);
            hasher.finish()
        });
        KeyHash(first, second)
    }
}

/// Each slot of a hash map takes one extra byte.
const SLOT_BYTES: usize = size_of::<(KeyHash, i64)>() + 1;

/// The number of slots in a hash map is a power of two. One slot in eight stays free.
fn slots_within(bytes: usize) -> usize {
    (bytes / SLOT_BYTES).checked_ilog2().map_or(0, |log| 1 << log)
}

#[derive(Debug)]
pub(super) struct LatestOffsets {
    offsets: HashMap<KeyHash, i64, foldhash::fast::FixedState>,
    keys_max: usize,
}

impl LatestOffsets {
    /// A table for `keys` keys, or for as many as fit into `bytes_max`.
    pub(super) fn new(keys: usize, bytes_max: usize) -> LatestOffsets {
        let keys_max = keys.min((slots_within(bytes_max) / 8 * 7).max(1));
        LatestOffsets { offsets: HashMap::with_capacity_and_hasher(keys_max, Default::default()), keys_max }
    }
    /// The smallest limit, up to `bytes_max`, with which a table takes as many of `keys` as with `bytes_max`.
    pub(super) fn bytes_for(keys: usize, bytes_max: usize) -> usize {
        let slots = keys.div_ceil(7).checked_next_power_of_two().map_or(usize::MAX, |eighth| eighth.saturating_mul(8));
        slots.min(slots_within(bytes_max)) * SLOT_BYTES
    }
    /// Sets the newest offset of a key; the caller must pass offsets in ascending order. Returns false if there is no
    /// room for another key.
    pub(super) fn put(&mut self, key: KeyHash, offset: i64) -> bool {
        if let Some(latest) = self.offsets.get_mut(&key) {
            *latest = offset;
            return true;
        }
        let has_room = self.offsets.len() < self.keys_max;
        if has_room {
            self.offsets.insert(key, offset);
        }
        has_room
    }
    pub(super) fn get(&self, key: KeyHash) -> Option<i64> {
        self.offsets.get(&key).copied()
    }
    pub(super) fn bytes(&self) -> usize {
        self.offsets.allocation_size()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_offset_map_stays_within_its_memory_limit() {
        let hasher = KeyHasher::new(7);
        for bytes_max in [0, 1_000, 100_000, 1 << 20] {
            let mut latest = LatestOffsets::new(usize::MAX, bytes_max);
            let taken = latest.bytes();
            assert!(taken <= bytes_max.max(256), "{taken} of {bytes_max}");
            let keys = (0..i64::MAX).take_while(|key| latest.put(hasher.hash(&key.to_be_bytes()), *key)).count();
            assert!(keys >= bytes_max / 60, "{keys} keys in {bytes_max} bytes");
            assert_eq!(latest.bytes(), taken, "it never grows");
            assert!(latest.put(hasher.hash(&0_i64.to_be_bytes()), 7), "a key that is there needs no room");
            assert_eq!(latest.get(hasher.hash(&0_i64.to_be_bytes())), Some(7));
        }
        assert!(LatestOffsets::new(10, 1 << 20).bytes() < 1_000, "few keys need little");
    }

    #[test]
    fn the_estimate_of_memory_is_enough_and_not_twice_as_much() {
        for keys in [1, 7, 8, 1_000, 3_584, 3_585, usize::MAX] {
            let bytes = LatestOffsets::bytes_for(keys, 1 << 20);
            let keys_max = |bytes| LatestOffsets::new(keys, bytes).keys_max;
            assert_eq!(keys_max(bytes), keys_max(1 << 20), "{keys} keys");
            assert!(keys == 1 || keys_max(bytes / 2) < keys_max(bytes), "{keys} keys");
        }
    }
}
