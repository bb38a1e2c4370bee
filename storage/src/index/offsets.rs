//! A segment's offset index (`.index`), which maps offsets to positions in the file.

use super::{ENTRIES_MAX, IndexError, entries, relative};

/// A batch's last offset, and the position at which the batch begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetEntry {
    pub offset: i64,
    /// Position of the batch's first byte in the segment.
    pub position: u64,
}

/// A sparse, sorted index of a segment's batches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetIndex {
    base_offset: i64,
    /// (offset minus the base offset, position).
    entries: Vec<(u32, u32)>,
}

impl OffsetIndex {
    pub fn new(base_offset: i64) -> OffsetIndex {
        OffsetIndex { base_offset, entries: Vec::new() }
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = OffsetEntry> + ExactSizeIterator + '_ {
        self.entries.iter().map(|&entry| self.entry(entry))
    }

    fn entry(&self, (offset, position): (u32, u32)) -> OffsetEntry {
        OffsetEntry { offset: self.base_offset.saturating_add(i64::from(offset)), position: u64::from(position) }
    }

    /// Adds the next entry. Returns false, and changes nothing, if there is no room for it, or if it is not above the
    /// last one.
    pub fn append(&mut self, entry: OffsetEntry) -> bool {
        let Some(offset) = relative(self.base_offset, entry.offset) else { return false };
        let Ok(position) = i32::try_from(entry.position) else { return false };
        let position = position as u32;
        let rises = self.entries.last().is_none_or(|last| last.0 < offset && last.1 < position);
        let has_room = self.entries.len() < ENTRIES_MAX;
        if rises && has_room {
            self.entries.push((offset, position));
        }
        rises && has_room
    }

    /// Returns the position from which to scan for `offset`: the start of the batch that holds the offset, or of an
    /// earlier batch. Returns 0 if no entry is at or below `offset`.
    pub fn lookup(&self, offset: i64) -> u64 {
        let after = self.entries.partition_point(|&entry| self.entry(entry).offset <= offset);
        after.checked_sub(1).map_or(0, |index| u64::from(self.entries[index].1))
    }

    /// Call this when the segment was truncated: removes the entries of batches that end at or beyond `end_offset`.
    pub fn truncate_to(&mut self, end_offset: i64) {
        let kept = self.entries.partition_point(|&entry| self.entry(entry).offset < end_offset);
        self.entries.truncate(kept);
    }

    /// The contents of the index file.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.entries
            .iter()
            .flat_map(|(offset, position)| [offset.to_be_bytes(), position.to_be_bytes()])
            .flatten()
            .collect()
    }

    /// Decodes the index file of a segment that begins at `base_offset` and has `segment_bytes` bytes.
    pub fn from_bytes(base_offset: i64, segment_bytes: u64, bytes: &[u8]) -> Result<OffsetIndex, IndexError> {
        let mut index = OffsetIndex::new(base_offset);
        let encoded = entries::<8>(bytes)?;
        index.entries.reserve_exact(encoded.len());
        for (number, [a, b, c, d, position @ ..]) in encoded.iter().enumerate() {
            let offset = u32::from_be_bytes([*a, *b, *c, *d]);
            let position = u32::from_be_bytes(*position);
            let is_inside =
                u64::from(position) < segment_bytes && offset <= i32::MAX as u32 && position <= i32::MAX as u32;
            if !is_inside || base_offset.checked_add(i64::from(offset)).is_none() {
                return Err(IndexError::Outside(number));
            }
            if !index.append(index.entry((offset, position))) {
                return Err(IndexError::NotRising(number));
            }
        }
        Ok(index)
    }
}
