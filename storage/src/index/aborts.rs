//! The aborted transactions of a log, and Kafka's `.txnindex`, which holds those whose markers lie in one segment.
//!
//! *Invariants*: marker offsets rise strictly, and stable offsets never fall.
//! No transaction begins below the `stable_offset` of an earlier entry, so
//! a search can stop there.
//! *Why* a trailer: unlike the other indexes, this one is no hint. A reader that misses an entry takes aborted records
//! for committed ones. Kafka's tools ignore the trailer, because it is shorter than an entry.
//!
//! ```text
//! per entry: version i16 = 0 | producer_id i64 | first_offset i64 | marker_offset i64 | stable_offset i64
//! trailer:   start_offset i64 | end_offset i64 | count u32 | crc32c u32 of all before it              big-endian
//! ```
//! The file has the entries of all markers from `start_offset` to `end_offset`.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::{Buf, BufMut};
use model::ProducerId;

const ENTRY_BYTES: usize = 34;
const TRAILER_BYTES: usize = 24;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortEntry {
    pub producer_id: ProducerId,
    pub first_offset: i64,
    pub marker_offset: i64,
    /// The last stable offset of the log up to this marker.
    pub stable_offset: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AbortIndexError {
    #[error("its length does not fit its count of entries")]
    Length,
    #[error("its CRC-32C is wrong")]
    Crc,
    #[error("entry {0} makes no sense")]
    Entry(usize),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AbortIndex {
    entries: VecDeque<AbortEntry>,
}

impl AbortIndex {
    /// Adds an entry, or lowers the first offset of the one with the same marker. Returns whether anything changed.
    pub fn insert(&mut self, mut entry: AbortEntry) -> bool {
        let index = self.index_of(entry.marker_offset);
        match self.entries.get_mut(index) {
            Some(known) if known.marker_offset == entry.marker_offset => {
                if known.first_offset <= entry.first_offset {
                    return false;
                }
                known.first_offset = entry.first_offset;
            }
            next => {
                let stable_max = next.map_or(i64::MAX, |next| next.first_offset.min(next.stable_offset));
                entry.stable_offset = entry.stable_offset.min(stable_max);
                self.entries.insert(index, entry);
            }
        }
        let earlier = self.entries.range_mut(..index).rev();
        let stable_max = entry.first_offset.min(entry.stable_offset);
        for earlier in earlier.take_while(|earlier| earlier.stable_offset > stable_max) {
            earlier.stable_offset = stable_max;
        }
        true
    }

    /// The entries whose markers have one of these offsets.
    pub fn marked_in(&self, offsets: Range<i64>) -> impl Iterator<Item = &AbortEntry> {
        let later = self.entries.range(self.index_of(offsets.start)..);
        later.take_while(move |entry| entry.marker_offset < offsets.end)
    }

    /// The transactions that begin before the end of `offsets`, and do not end before their start.
    pub fn overlapping(&self, offsets: Range<i64>) -> impl Iterator<Item = &AbortEntry> {
        let mut is_over = offsets.is_empty();
        let later = self.entries.range(self.index_of(offsets.start)..);
        later
            .take_while(move |entry| !std::mem::replace(&mut is_over, entry.stable_offset >= offsets.end))
            .filter(move |entry| entry.first_offset < offsets.end)
    }

    /// Removes the entries whose markers have one of these offsets.
    pub(crate) fn remove(&mut self, offsets: Range<i64>) {
        let start = self.index_of(offsets.start);
        self.entries.drain(start..self.index_of(offsets.end).max(start));
        self.release_spare();
    }

    /// Removes the transactions that begin and end within `offsets`. Returns whether there were any.
    pub(crate) fn remove_within(&mut self, offsets: Range<i64>) -> bool {
        let (mut kept_end, end) = (self.index_of(offsets.start), self.index_of(offsets.end));
        let marked = kept_end..end;
        for index in marked {
            if self.entries[index].first_offset < offsets.start {
                self.entries.swap(kept_end, index);
                kept_end += 1;
            }
        }
        self.entries.drain(kept_end..end);
        self.release_spare();
        kept_end < end
    }

    /// Adds the transactions of `other` that begin and end within `offsets`.
    pub(crate) fn restore_within(&mut self, offsets: Range<i64>, other: &AbortIndex) {
        // Inserting each in the middle would move the later entries again and again. The first of those stays, because it
        // limits the stable offsets.
        let mut later = self.entries.split_off((self.index_of(offsets.end) + 1).min(self.entries.len()));
        for entry in other.marked_in(offsets.clone()).filter(|entry| entry.first_offset >= offsets.start) {
            self.insert(*entry);
        }
        self.entries.append(&mut later);
    }

    fn release_spare(&mut self) {
        if self.entries.capacity() > 2 * self.entries.len() {
            self.entries.shrink_to_fit();
        }
    }

    /// The number of entries whose markers have this offset or a higher one.
    pub(crate) fn count_from(&self, offset: i64) -> usize {
        self.entries.len() - self.index_of(offset)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.entries.capacity() * size_of::<AbortEntry>()
    }

    fn index_of(&self, marker_offset: i64) -> usize {
        self.entries.partition_point(|entry| entry.marker_offset < marker_offset)
    }

    /// The file for the markers with these offsets.
    pub fn to_bytes(&self, offsets: Range<i64>) -> Vec<u8> {
        let mut out = Vec::new();
        for entry in self.marked_in(offsets.clone()) {
            out.put_i16(0);
            for field in [entry.producer_id.0, entry.first_offset, entry.marker_offset, entry.stable_offset] {
                out.put_i64(field);
            }
        }
        let count = out.len() / ENTRY_BYTES;
        out.put_i64(offsets.start);
        out.put_i64(offsets.end);
        out.put_u32(count as u32);
        out.put_u32(crc32c::crc32c(&out));
        out
    }

    /// Reads a file. Also returns the offsets for which it is complete.
    pub fn from_bytes(bytes: &[u8]) -> Result<(AbortIndex, Range<i64>), AbortIndexError> {
        let (entries, trailer) = bytes.split_last_chunk::<TRAILER_BYTES>().ok_or(AbortIndexError::Length)?;
        let mut trailer = &trailer[..];
        let offsets = trailer.get_i64()..trailer.get_i64();
        if u64::from(trailer.get_u32()) * ENTRY_BYTES as u64 != entries.len() as u64 {
            return Err(AbortIndexError::Length);
        }
        if trailer.get_u32() != crc32c::crc32c(&bytes[..bytes.len() - 4]) {
            return Err(AbortIndexError::Crc);
        }
        let (mut index, mut left) = (AbortIndex::default(), offsets.clone());
        for (number, mut fields) in entries.chunks(ENTRY_BYTES).enumerate() {
            let version = fields.get_i16();
            let [id, first_offset, marker_offset, stable_offset] = std::array::from_fn(|_| fields.get_i64());
            if version != 0 || !left.contains(&marker_offset) || first_offset >= marker_offset {
                return Err(AbortIndexError::Entry(number));
            }
            left.start = marker_offset + 1;
            index.insert(AbortEntry { producer_id: ProducerId(id), first_offset, marker_offset, stable_offset });
        }
        Ok((index, offsets))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In any order, and with stable offsets that know nothing of the other transactions.
    fn index() -> AbortIndex {
        let mut index = AbortIndex::default();
        for (id, first_offset, marker_offset) in [(1, 4, 6), (2, 9, 12), (3, 7, 8), (2, 2, 12), (1, 14, 15)] {
            let (producer_id, stable_offset) = (ProducerId(id), marker_offset + 1);
            index.insert(AbortEntry { producer_id, first_offset, marker_offset, stable_offset });
        }
        index
    }

    #[test]
    fn a_search_stops_early_and_misses_nothing() {
        let index = index();
        for (start, end) in (0..17).flat_map(|start| (start + 1..18).map(move |end| (start, end))) {
            let all = index.entries.iter().filter(|it| it.marker_offset >= start && it.first_offset < end);
            assert!(index.overlapping(start..end).eq(all), "{start}..{end}");
        }
    }

    #[test]
    fn a_file_that_is_cut_or_changed_is_refused() {
        let bytes = index().to_bytes(0..20);
        assert_eq!(AbortIndex::from_bytes(&bytes), Ok((index(), 0..20)));
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 4;
            assert!(AbortIndex::from_bytes(&changed).is_err() && AbortIndex::from_bytes(&bytes[..at]).is_err());
        }
    }
}
