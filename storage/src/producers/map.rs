//! A map by producer id that grows, shrinks and is copied in small chunks.
//!
//! *Invariants*: each chunk holds the ids from its `first_id` up to that of the next chunk. The first chunk also holds
//! all lower ids. A copy of the map shares each chunk until one of the two changes it.
//! *Why* not one hash map: it moves all its entries when it grows, and a snapshot would have to copy them all at once.
//! *Why* not a tree: most logs have one chunk, so a batch costs them a lookup in one hash map.

use std::sync::Arc;

type Entries<V> = hashbrown::HashMap<i64, V, foldhash::fast::FixedState>;

/// A chunk is split in two when it has this many entries. Each half then just fills a hash map of 512 buckets.
const CHUNK_ENTRIES_MAX: usize = 896;
/// A chunk is shrunk, or merged with its neighbour, when it has room for this many times its entries.
const CAPACITY_TO_LEN_MAX: usize = 4;

#[derive(Clone, Debug)]
pub(super) struct ChunkedMap<V> {
    chunks: Vec<Chunk<V>>,
    len: usize,
}

#[derive(Clone, Debug)]
struct Chunk<V> {
    first_id: i64,
    entries: Arc<Entries<V>>,
}

impl<V> Default for ChunkedMap<V> {
    fn default() -> Self {
        ChunkedMap { chunks: Vec::new(), len: 0 }
    }
}

impl<V: Clone> ChunkedMap<V> {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// Iterates over the entries in no particular order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&i64, &V)> {
        self.chunks.iter().flat_map(|chunk| chunk.entries.iter())
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    fn chunk_index_of(&self, id: i64) -> usize {
        self.chunks.get(1..).map_or(0, |later| later.partition_point(|chunk| chunk.first_id <= id))
    }

    pub(super) fn get(&self, id: &i64) -> Option<&V> {
        self.chunks.get(self.chunk_index_of(*id))?.entries.get(id)
    }

    pub(super) fn get_mut(&mut self, id: &i64) -> Option<&mut V> {
        let index = self.chunk_index_of(*id);
        Arc::make_mut(&mut self.chunks.get_mut(index)?.entries).get_mut(id)
    }

    pub(super) fn get_or_insert_with(&mut self, id: i64, new: impl FnOnce() -> V) -> &mut V {
        if self.chunks.is_empty() {
            self.chunks = vec![Chunk { first_id: id, entries: Arc::default() }];
        }
        let mut index = self.chunk_index_of(id);
        if self.chunks[index].entries.len() >= CHUNK_ENTRIES_MAX {
            let upper = self.chunks[index].split_off_upper_half();
            self.chunks.insert(index + 1, upper);
            index = self.chunk_index_of(id);
        }
        Arc::make_mut(&mut self.chunks[index].entries).entry(id).or_insert_with(|| {
            self.len += 1;
            new()
        })
    }

    /// Removes the entries for which `should_remove` is true, and passes their values to `on_removed`.
    pub(super) fn remove_if(&mut self, should_remove: impl Fn(i64, &V) -> bool, mut on_removed: impl FnMut(i64, V)) {
        self.chunks.retain_mut(|chunk| {
            if chunk.entries.iter().any(|(id, value)| should_remove(*id, value)) {
                let entries = Arc::make_mut(&mut chunk.entries);
                entries.extract_if(|id, value| should_remove(*id, value)).for_each(|(id, value)| on_removed(id, value));
                if entries.capacity() > CAPACITY_TO_LEN_MAX * entries.len() {
                    entries.shrink_to_fit();
                }
            }
            !chunk.entries.is_empty()
        });
        self.chunks.dedup_by(|upper, lower| {
            let merges = CAPACITY_TO_LEN_MAX * (lower.entries.len() + upper.entries.len()) <= CHUNK_ENTRIES_MAX;
            if merges {
                Arc::make_mut(&mut lower.entries).extend(Arc::make_mut(&mut upper.entries).drain());
            }
            merges
        });
        self.chunks.shrink_to_fit();
        self.len = self.chunks.iter().map(|chunk| chunk.entries.len()).sum();
    }

    #[cfg(test)]
    pub(super) fn allocation_size(&self) -> usize {
        self.chunks.iter().map(|chunk| chunk.entries.allocation_size()).sum()
    }
}

impl<V: Clone> Chunk<V> {
    fn split_off_upper_half(&mut self) -> Chunk<V> {
        let mut entries = Vec::from_iter(Arc::make_mut(&mut self.entries).drain());
        let middle = entries.len() / 2;
        entries.select_nth_unstable_by_key(middle, |(id, _)| *id);
        let upper = Chunk { first_id: entries[middle].0, entries: Arc::new(entries.drain(middle..).collect()) };
        self.entries = Arc::new(entries.into_iter().collect());
        upper
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn the_map_and_its_copies_agree_with_plain_maps_through_splits_and_merges() {
        let mut map = ChunkedMap::default();
        let mut plain = BTreeMap::new();
        let mut copies = Vec::new();
        // Rising, falling and scattered ids.
        for (factor, kept_from, kept_each) in
            [(1, 900, 1), (-1, -2_000, 30), (7_919, 0, 3), (-577, 9_999, 1), (3, 0, 9)]
        {
            for id in (0..3_000_i64).map(|number| number * factor % 5_003) {
                *map.get_or_insert_with(id, || id) += 1;
                *plain.entry(id).or_insert(id) += 1;
            }
            copies.push((map.clone(), plain.clone()));
            let goes = |id: i64, _: &i64| id < kept_from || id % kept_each != 0;
            map.remove_if(goes, |id, value| assert_eq!(plain.remove(&id), Some(value)));
            assert!(!plain.iter().any(|(id, value)| goes(*id, value)));
            assert!(map.chunks.len() <= 1 + 2 * CAPACITY_TO_LEN_MAX * map.len() / CHUNK_ENTRIES_MAX);
            copies.push((map.clone(), plain.clone()));
        }
        for (map, plain) in copies {
            assert_eq!(map.len(), plain.len());
            assert!(plain.iter().all(|(id, value)| map.get(id) == Some(value)));
            assert!(map.chunks.iter().all(|chunk| (1..=CHUNK_ENTRIES_MAX).contains(&chunk.entries.len())));
        }
    }
}
