//! Checks that the indexes and the leader-epoch checkpoint are consistent with the segments.
//!
//! Invariants: a file may lack entries for parts of the log; it is bad only if it contradicts the log. The broker can
//! rebuild all of these files from the log.

use model::epochs::EpochCache;
use records::batch::BatchHeader;
use storage::index::{OffsetEntry, OffsetIndex, TimeEntry, TimeIndex};

/// Name of the file that maps each leader epoch to its first offset.
pub(crate) const EPOCHS_NAME: &str = "leader-epoch-checkpoint";

/// The fields of a batch that index entries refer to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct IndexedBatch {
    position: u64,
    last_offset: i64,
    max_timestamp: i64,
}

/// The batches found in one segment. The segment's indexes are checked against them.
#[derive(Clone, Debug)]
pub(crate) struct Places {
    base_offset: i64,
    places: Vec<IndexedBatch>,
    end_offset: i64,
    bytes: u64,
}

impl Places {
    /// Creates an empty list for the segment that begins at `base_offset`.
    pub(crate) fn new(base_offset: i64) -> Places {
        Places { base_offset, places: Vec::new(), end_offset: base_offset, bytes: 0 }
    }

    /// Adds the segment's next batch.
    pub(crate) fn add(&mut self, position: usize, header: &BatchHeader) {
        let (position, last_offset, max_timestamp) = (position as u64, header.last_offset(), header.max_timestamp);
        self.places.push(IndexedBatch { position, last_offset, max_timestamp });
        self.end_offset = header.end_offset();
        self.bytes = position + header.batch_bytes as u64;
    }

    /// Checks the contents of the segment's `.index`, and returns the first fault as an error.
    pub(crate) fn check_offsets(&self, bytes: &[u8]) -> Result<(), String> {
        let index = OffsetIndex::from_bytes(self.base_offset, self.bytes, bytes).map_err(|error| error.to_string())?;
        let is_right = |entry: &OffsetEntry| {
            let found = self.places.binary_search_by_key(&entry.position, |place| place.position);
            found.is_ok_and(|found| self.places[found].last_offset == entry.offset)
        };
        match index.iter().enumerate().find(|(_, entry)| !is_right(entry)) {
            Some((number, OffsetEntry { offset, position })) => {
                Err(format!("entry {number}: no batch that ends with offset {offset} begins at byte {position}"))
            }
            None => Ok(()),
        }
    }

    /// Checks the contents of the segment's `.timeindex`, and returns the first fault as an error.
    pub(crate) fn check_times(&self, bytes: &[u8]) -> Result<(), String> {
        let index =
            TimeIndex::from_bytes(self.base_offset, self.end_offset, bytes).map_err(|error| error.to_string())?;
        let is_right = |entry: &TimeEntry| {
            let found = self.places.binary_search_by_key(&entry.offset, |place| place.last_offset);
            found.is_ok_and(|found| self.places[found].max_timestamp == entry.timestamp)
        };
        match index.iter().enumerate().find(|(_, entry)| !is_right(entry)) {
            Some((number, TimeEntry { timestamp, offset })) => {
                Err(format!("entry {number}: no batch with timestamp {timestamp} ends with offset {offset}"))
            }
            None => Ok(()),
        }
    }
}

/// Checks a batch's leader epoch against the leader-epoch checkpoint. The checkpoint is written after the log and may
/// lack the newest epochs, so a batch may have a higher epoch than the checkpoint says, but never a lower one.
pub(crate) fn check_epoch(epochs: &EpochCache, header: &BatchHeader) -> Result<(), String> {
    match epochs.epoch_at(header.base_offset) {
        Some(said) if said > header.leader_epoch => {
            let (offset, found) = (header.base_offset, header.leader_epoch.0);
            Err(format!("epoch {} wrote offset {offset}, it says; the batch there has epoch {found}", said.0))
        }
        _ => Ok(()),
    }
}
