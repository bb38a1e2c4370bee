//! An ordered map whose versions share their content: a clone only increments a reference count, and an insertion
//! copies at most one chunk and the list of chunks.
//!
//! *Which core*: any; a published version never changes.
//! *Invariants*: keys are strictly ascending, within a chunk and from chunk to chunk; no chunk is empty or has more
//! than [`CHUNK_ENTRIES_MAX`] entries.
//! *Why* not a library's persistent map: two levels suffice for some 100,000 entries (the list of chunks then has 16
//! KiB), they need little code, and callers can look keys up with their own comparison, which topic names need.

use std::cmp::Ordering;
use std::sync::Arc;

const CHUNK_ENTRIES_MAX: usize = 64;
/// A chunk with fewer entries than this is merged with the next chunk, if their entries fit into a single chunk.
const CHUNK_ENTRIES_MIN: usize = 16;

type Chunk<K, V> = Arc<Vec<(K, V)>>;

#[derive(Clone, Debug)]
pub struct OrderedMap<K, V> {
    chunks: Arc<Vec<Chunk<K, V>>>,
    len: usize,
}

impl<K, V> Default for OrderedMap<K, V> {
    fn default() -> Self {
        OrderedMap { chunks: Arc::new(Vec::new()), len: 0 }
    }
}

impl<K, V> OrderedMap<K, V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The entries, ordered by key.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        self.chunks.iter().flat_map(|chunk| chunk.iter().map(|(key, value)| (key, value)))
    }

    /// The values, ordered by key.
    pub fn values(&self) -> impl DoubleEndedIterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// Finds the entry for which `order` returns `Equal`. `order` compares a key with the wanted one, and must agree
    /// with the order of the keys.
    pub fn find(&self, order: impl Fn(&K) -> Ordering) -> Option<(&K, &V)> {
        let (chunk, slot) = self.search(order).ok()?;
        let (key, value) = &self.chunks[chunk][slot];
        Some((key, value))
    }

    /// The keys for which `order` returns `Equal`; see [`OrderedMap::find`].
    pub(crate) fn equal_range(&self, order: impl Fn(&K) -> Ordering) -> impl Iterator<Item = &K> {
        let (chunk, slot) = self.partition_point(|key| order(key).is_lt());
        let first = self.chunks.get(chunk).map_or(&[][..], |entries| &entries[slot..]);
        let later = self.chunks.iter().skip(chunk + 1).flat_map(|entries| entries.iter());
        first.iter().chain(later).map(|(key, _)| key).take_while(move |key| order(key).is_eq())
    }

    /// The last entry for which `holds` is true. It must be true for all keys up to some point, and for none after it.
    pub(crate) fn last_while(&self, holds: impl Fn(&K) -> bool) -> Option<&(K, V)> {
        let (chunk, slot) = self.partition_point(holds);
        self.chunks.get(chunk)?.get(slot.checked_sub(1)?)
    }

    /// The (chunk, slot) just behind the entry that [`OrderedMap::last_while`] returns.
    fn partition_point(&self, holds: impl Fn(&K) -> bool) -> (usize, usize) {
        let chunk = self.chunks.partition_point(|chunk| holds(&chunk[0].0)).saturating_sub(1);
        (chunk, self.chunks.get(chunk).map_or(0, |entries| entries.partition_point(|(key, _)| holds(key))))
    }

    /// Whether both are the same version of the same map. Different versions may still have equal content.
    pub(crate) fn same_version(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.chunks, &other.chunks)
    }

    /// Returns the key's (chunk, slot), or as an error the place where the key would be inserted.
    fn search(&self, order: impl Fn(&K) -> Ordering) -> Result<(usize, usize), (usize, usize)> {
        let chunk = self.chunks.partition_point(|chunk| order(&chunk[0].0) != Ordering::Greater).saturating_sub(1);
        match self.chunks.get(chunk).map(|entries| entries.binary_search_by(|(key, _)| order(key))) {
            Some(Ok(slot)) => Ok((chunk, slot)),
            Some(Err(slot)) => Err((chunk, slot)),
            None => Err((0, 0)),
        }
    }
}

impl<K: Ord + Clone, V: Clone> OrderedMap<K, V> {
    pub fn get(&self, key: &K) -> Option<&V> {
        self.find(|probe| probe.cmp(key)).map(|(_, value)| value)
    }

    /// Sets a key's value; returns the previous one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let place = self.search(|probe| probe.cmp(&key));
        let chunks = Arc::make_mut(&mut self.chunks);
        match place {
            Ok((chunk, slot)) => Some(std::mem::replace(&mut Arc::make_mut(&mut chunks[chunk])[slot].1, value)),
            Err((chunk, slot)) => {
                if chunks.is_empty() {
                    chunks.push(Chunk::default());
                }
                let entries = Arc::make_mut(&mut chunks[chunk]);
                entries.insert(slot, (key, value));
                if entries.len() > CHUNK_ENTRIES_MAX {
                    let upper = entries.split_off(split_at(slot, entries.len()));
                    chunks.insert(chunk + 1, Arc::new(upper));
                }
                self.len += 1;
                None
            }
        }
    }

    pub fn remove(&mut self, key: &K) -> Option<V> {
        let (chunk, slot) = self.search(|probe| probe.cmp(key)).ok()?;
        let chunks = Arc::make_mut(&mut self.chunks);
        let entries = Arc::make_mut(&mut chunks[chunk]);
        let (_, value) = entries.remove(slot);
        let left = entries.len();
        self.len -= 1;
        if left == 0 {
            chunks.remove(chunk);
        } else if left < CHUNK_ENTRIES_MIN
            && chunks.get(chunk + 1).is_some_and(|next| left + next.len() <= CHUNK_ENTRIES_MAX)
        {
            let next = chunks.remove(chunk + 1);
            Arc::make_mut(&mut chunks[chunk]).extend(next.iter().cloned());
        }
        Some(value)
    }
}

/// Returns the slot at which to split an overfull chunk. This is normally the middle. If the new entry is the last,
/// only that entry is split off, so that inserting keys in order produces full chunks.
fn split_at(inserted: usize, len: usize) -> usize {
    if inserted + 1 == len { len - 1 } else { len / 2 }
}

impl<K: PartialEq, V: PartialEq> PartialEq for OrderedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.same_version(other) || (self.len == other.len && self.iter().eq(other.iter()))
    }
}

impl<K: Ord + Clone, V: Clone> FromIterator<(K, V)> for OrderedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = OrderedMap::default();
        for (key, value) in entries {
            map.insert(key, value);
        }
        map
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn the_map_behaves_like_a_btree_map_and_keeps_older_versions(
            steps in proptest::collection::vec((any::<bool>(), 0u16..400, any::<u8>()), 0..1500)
        ) {
            let (mut map, mut model) = (OrderedMap::default(), BTreeMap::new());
            let mut older: Vec<(OrderedMap<u16, u8>, BTreeMap<u16, u8>)> = Vec::new();
            for (step, (insert, key, value)) in steps.into_iter().enumerate() {
                if insert {
                    prop_assert_eq!(map.insert(key, value), model.insert(key, value));
                } else {
                    prop_assert_eq!(map.remove(&key), model.remove(&key));
                }
                prop_assert_eq!(map.len(), model.len());
                prop_assert_eq!(map.get(&key), model.get(&key));
                if step % 100 == 0 {
                    older.push((map.clone(), model.clone()));
                }
            }
            older.push((map, model));
            for (map, model) in older {
                prop_assert!(map.iter().eq(model.iter()));
                prop_assert!(map.chunks.iter().all(|chunk| !chunk.is_empty() && chunk.len() <= CHUNK_ENTRIES_MAX));
            }
        }
    }

    #[test]
    fn an_insertion_into_many_copies_one_chunk() {
        let map: OrderedMap<u32, u32> = (0..10_000).map(|key| (key, key)).collect();
        let mut changed = map.clone();
        changed.insert(5_000, 0);
        let shared = map.chunks.iter().zip(changed.chunks.iter()).filter(|(a, b)| Arc::ptr_eq(a, b)).count();
        assert_eq!(shared, map.chunks.len() - 1);
        assert!(map.chunks.len() < 10_000 / 50, "keys in order fill their chunks");
    }
}
