//! A segment's indexes, Kafka's `.index` and `.timeindex`. They give the position of an offset, and the largest
//! timestamp up to an offset.
//!
//! *Which core*: that of the log's shard; also tools.
//! *Invariants*: in an offset index, offsets and positions rise strictly. In a time index, timestamps rise strictly,
//! and offsets never fall. The number of entries is bounded. A file that breaks these rules is refused as a whole: an
//! index can always be rebuilt.
//! *Not here*: when the files are written, and what is kept in memory of the active segment (`log`); the third
//! index, of aborted transactions (`aborts`).
//! *Why* an entry pairs a batch's *last* offset with its start position: Kafka's tools expect that. Lookups are still
//! correct: an entry at or below the target offset never points past the batch that holds the target.
//!
//! ```text
//! .index      offset minus the segment's base offset u32 | position u32                big-endian, 8 bytes an entry
//! .timeindex  timestamp i64 | offset minus the segment's base offset u32               big-endian, 12 bytes an entry
//! ```

mod aborts;
mod offsets;
mod times;

use records::batch::BatchHeader;

pub use aborts::{AbortEntry, AbortIndex, AbortIndexError};
pub use offsets::{OffsetEntry, OffsetIndex};
pub use times::{TimeEntry, TimeIndex};

/// Maximum number of entries in an index: as many offset entries as fit Kafka's default `segment.index.bytes` (10 MiB).
pub(crate) const ENTRIES_MAX: usize = (10 << 20) / 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IndexError {
    /// The file ends within an entry.
    #[error("{bytes} bytes are no whole number of entries of {entry_bytes}")]
    Partial { bytes: usize, entry_bytes: usize },
    #[error("{0} entries are more than any index has")]
    TooMany(usize),
    /// An entry is not above the one before it.
    #[error("entry {0} does not lie beyond the one before it")]
    NotRising(usize),
    #[error("entry {0} lies outside the segment")]
    Outside(usize),
}

/// Builds both indexes of a segment from its batches. Like Kafka, adds an entry to each after every `interval_bytes`.
#[derive(Clone, Debug)]
pub struct IndexBuilder {
    interval_bytes: u64,
    bytes_since_entry: u64,
    newest: Option<TimeEntry>,
    offsets: OffsetIndex,
    times: TimeIndex,
}

impl IndexBuilder {
    pub fn new(base_offset: i64, interval_bytes: u64) -> IndexBuilder {
        IndexBuilder {
            interval_bytes,
            bytes_since_entry: 0,
            newest: None,
            offsets: OffsetIndex::new(base_offset),
            times: TimeIndex::new(base_offset),
        }
    }

    /// Adds the next batch of the segment, which begins at byte `position`. If an index has no room for an entry, the
    /// entry is left out; readers then scan more, and nothing else changes.
    pub fn add(&mut self, batch: &BatchHeader, position: u64) {
        let offset = batch.last_offset();
        if self.newest.is_none_or(|newest| batch.max_timestamp > newest.timestamp) {
            self.newest = Some(TimeEntry { timestamp: batch.max_timestamp, offset });
        }
        if self.bytes_since_entry > self.interval_bytes {
            self.offsets.append(OffsetEntry { offset, position });
            self.append_newest();
            self.bytes_since_entry = 0;
        }
        self.bytes_since_entry += batch.batch_bytes as u64;
    }

    fn append_newest(&mut self) {
        // -1 means "no timestamp".
        if let Some(newest) = self.newest.filter(|newest| newest.timestamp >= 0) {
            self.times.append(newest);
        }
    }

    /// Returns the indexes of the complete segment. The time index ends with the segment's largest timestamp.
    pub fn finish(mut self) -> (OffsetIndex, TimeIndex) {
        self.append_newest();
        (self.offsets, self.times)
    }
}

/// Converts an offset to its stored form, relative to the segment's base offset. Returns `None` if the result is out of
/// range: as in Kafka, it must be below 2^31.
fn relative(base_offset: i64, offset: i64) -> Option<u32> {
    offset
        .checked_sub(base_offset)
        .and_then(|relative| i32::try_from(relative).ok())
        .and_then(|r| u32::try_from(r).ok())
}

/// Splits a file into entries, applying the checks that are common to both kinds of index.
fn entries<const N: usize>(bytes: &[u8]) -> Result<&[[u8; N]], IndexError> {
    let (entries, rest) = bytes.as_chunks::<N>();
    if !rest.is_empty() {
        return Err(IndexError::Partial { bytes: bytes.len(), entry_bytes: N });
    }
    if entries.len() > ENTRIES_MAX {
        return Err(IndexError::TooMany(entries.len()));
    }
    Ok(entries)
}

#[cfg(test)]
mod tests;
