//! A segment's sparse index in memory: positions of some of its batches by offset, and offsets by timestamp.
//!
//! *Which core*: the log's.
//! *Invariants*: offsets and positions rise strictly, and so do times; at most [`ENTRIES_MAX`] entries of each kind.
//! *Not here*: the format of the index files (`index`), loading and writing them (seal, cache).
//! *Why* thinning: a partition's index must not grow with its segments, and a reader that starts some 100 KiB too early
//! loses less time than one disk access takes. *Why* entries hold a batch's last offset: Kafka's index files do, and
//! Kafka's tools check it.

use crate::index::{OffsetEntry, OffsetIndex, TimeEntry, TimeIndex};

/// An index is thinned before it gets more entries. Its files then take 80 KiB, which a start must read.
const ENTRIES_MAX: usize = 4096;
/// No index is thinned below this many entries. They count as part of their segment.
const ENTRIES_MIN: usize = 4;
/// The memory for one entry of each kind.
const ENTRY_BYTES: usize = size_of::<IndexEntry>() + size_of::<(i64, i64)>();

/// An entry of the offset index: the last offset and the position of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct IndexEntry {
    pub(super) last_offset: i64,
    pub(super) position: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SparseIndex {
    places: Vec<IndexEntry>,
    /// (largest timestamp so far, last offset of the first batch that has it).
    times: Vec<(i64, i64)>,
    interval_bytes: u64,
    next_position: u64,
    /// Largest timestamp so far, and the last offset of the first batch that has it; maybe not in `times` yet.
    newest: Option<(i64, i64)>,
    /// The last batch; maybe not in `places`.
    last: Option<IndexEntry>,
}

impl SparseIndex {
    pub(super) fn new(interval_bytes: u64) -> SparseIndex {
        SparseIndex { interval_bytes: interval_bytes.max(1), ..SparseIndex::default() }
    }

    /// Adds the batch at `position`. Batches must be added in order.
    pub(super) fn add(&mut self, last_offset: i64, position: u64, max_timestamp: i64) {
        if self.newest.is_none_or(|(newest, _)| max_timestamp > newest) {
            self.newest = Some((max_timestamp, last_offset));
        }
        self.last = Some(IndexEntry { last_offset, position });
        if position < self.next_position {
            return;
        }
        self.thin(ENTRIES_MAX - 1);
        self.places.push(IndexEntry { last_offset, position });
        self.note_time();
        self.next_position = position + self.interval_bytes;
    }
    fn note_time(&mut self) {
        if let Some(newest) = self.newest
            && self.times.last().is_none_or(|(time, _)| newest.0 > *time)
        {
            self.times.push(newest);
        }
    }
    /// If there are more than `entries_max` entries of a kind, leaves about half of that, at even distances. A search that
    /// would have used a removed entry just starts earlier.
    fn thin(&mut self, entries_max: usize) {
        if self.places.len().max(self.times.len()) <= entries_max {
            return;
        }
        let step = self.places.last().map_or(0, |last| last.position) / (entries_max as u64 / 2) + 1;
        // The last entry stays: recovery and truncation begin there.
        let last = self.places.pop();
        self.places.dedup_by_key(|place| place.position / step);
        self.places.extend(last);
        self.interval_bytes = self.interval_bytes.max(step);
        // The largest timestamp up to each place stays, which a truncation needs, and the largest of all.
        let places = &self.places;
        self.times.reverse();
        self.times.dedup_by_key(|(_, offset)| places.partition_point(|place| place.last_offset < *offset));
        self.times.reverse();
    }
    /// Thins the index until it takes at most `bytes_max`, or has [`ENTRIES_MIN`] entries.
    pub(super) fn shrink(&mut self, bytes_max: usize) {
        let entries_max = (bytes_max / ENTRY_BYTES).max(ENTRIES_MIN);
        self.thin(entries_max);
        self.places.shrink_to(entries_max);
        self.times.shrink_to(entries_max);
    }
    pub(super) fn bytes(&self) -> usize {
        self.places.capacity() * size_of::<IndexEntry>() + self.times.capacity() * size_of::<(i64, i64)>()
    }
    /// Memory that [`SparseIndex::shrink`] could free.
    pub(super) fn spare_bytes(&self) -> usize {
        self.bytes().saturating_sub(ENTRIES_MIN * ENTRY_BYTES)
    }

    /// Returns the last indexed batch whose last offset is at most `offset`. A search for `offset` can start there.
    pub(super) fn lookup(&self, offset: i64) -> Option<IndexEntry> {
        let after = self.places.partition_point(|place| place.last_offset <= offset);
        after.checked_sub(1).map(|index| self.places[index])
    }
    /// Largest timestamp of any batch, and the last offset of the first that has it.
    pub(super) fn newest(&self) -> Option<(i64, i64)> {
        self.newest
    }
    /// Offset from which to search for the first record at or after `timestamp`: all records before it are older.
    pub(super) fn lookup_time(&self, timestamp: i64) -> Option<i64> {
        let after = self.times.partition_point(|(time, _)| *time <= timestamp);
        after.checked_sub(1).map(|index| self.times[index].1)
    }
    /// Removes the offset entries after `place`, because the caller rescans the segment from there. Keeps all time
    /// entries.
    pub(super) fn restart_at(&mut self, place: IndexEntry) {
        self.places.retain(|known| known.position <= place.position);
        self.last = Some(place);
        self.next_position = place.position + self.interval_bytes;
    }
    /// Removes all entries after `place`, for a truncation of the segment somewhere after it. The caller must re-add
    /// the batches between `place` and the truncation point.
    pub(super) fn truncate(&mut self, place: IndexEntry) {
        self.restart_at(place);
        self.times.retain(|(_, offset)| *offset <= place.last_offset);
        self.newest = self.times.last().copied();
    }

    /// The contents of the index files, for a segment that begins at `base_offset`.
    pub(super) fn to_files(&self, base_offset: i64) -> (OffsetIndex, TimeIndex) {
        let (mut offsets, mut times) = (OffsetIndex::new(base_offset), TimeIndex::new(base_offset));
        // With the last batch, a start finds the end of the log at once.
        for place in self.places.iter().chain(&self.last) {
            offsets.append(OffsetEntry { offset: place.last_offset, position: place.position });
        }
        // A time index cannot hold -1 ("no timestamp"), which only the first entries can have.
        for (timestamp, offset) in self.times.iter().copied().chain(self.newest).filter(|(time, _)| *time >= 0) {
            times.append(TimeEntry { timestamp, offset });
        }
        (offsets, times)
    }
    /// Builds the index from the contents of its files, and thins it if it is too large.
    pub(super) fn from_files(offsets: &OffsetIndex, times: &TimeIndex, interval_bytes: u64) -> SparseIndex {
        let mut read = SparseIndex::new(interval_bytes);
        read.places
            .extend(offsets.iter().map(|entry| IndexEntry { last_offset: entry.offset, position: entry.position }));
        read.times.extend(times.iter().map(|entry| (entry.timestamp, entry.offset)));
        read.shrink(ENTRIES_MAX * ENTRY_BYTES);
        read.newest = read.times.last().copied();
        read.next_position = read.places.last().map_or(0, |last| last.position + read.interval_bytes);
        read
    }
}
