//! Checks the markers of a partition, and that its `.txnindex` files list the transactions that they abort.
//!
//! Invariants: an entry may begin before the first batch that is left of its transaction, or have none left, because
//! deletion and compaction remove batches.

use std::collections::{BTreeMap, BTreeSet};

use model::ProducerId;
use model::transaction::Outcome;
use records::batch::{BatchHeader, read_marker};
use storage::index::AbortIndex;

/// What the batches so far say about transactions.
#[derive(Default)]
pub(crate) struct Transactions {
    /// The first offset of each open transaction.
    open: BTreeMap<ProducerId, i64>,
    /// The producer of each abort marker, by its offset.
    abort_markers: BTreeMap<i64, ProducerId>,
    /// The first offset of each aborted transaction that has batches left, by the offset of its marker.
    aborted: BTreeMap<i64, i64>,
}

impl Transactions {
    /// Adds the next batch. Fails for a control batch that is no marker.
    pub(crate) fn add(&mut self, header: &BatchHeader, batch: &[u8]) -> Result<(), &'static str> {
        // Kafka's compaction leaves the header of a marker, and an import copies it.
        if header.is_control() && header.record_count == 0 {
            return Ok(());
        }
        if header.is_control() {
            let marker = read_marker(batch).ok_or("a control batch that is no transaction marker")?;
            let first_offset = self.open.remove(&header.producer_id);
            if marker.outcome == Outcome::Abort {
                self.abort_markers.insert(header.base_offset, header.producer_id);
                self.aborted.extend(first_offset.map(|first_offset| (header.base_offset, first_offset)));
            }
        } else if header.is_transactional() {
            self.open.entry(header.producer_id).or_insert(header.base_offset);
        }
        Ok(())
    }

    /// Checks the `.txnindex` of the segment that was added last, and that ends at `end_offset`.
    pub(crate) fn check_index(&self, bytes: &[u8], end_offset: i64) -> Result<(), String> {
        let (index, mut offsets) = AbortIndex::from_bytes(bytes).map_err(|error| error.to_string())?;
        offsets.end = offsets.end.min(end_offset).max(offsets.start);
        let mut listed = BTreeSet::new();
        for entry in index.marked_in(offsets.clone()) {
            let (id, marker_offset) = (entry.producer_id, entry.marker_offset);
            if self.abort_markers.get(&marker_offset) != Some(&id) {
                return Err(format!("offset {marker_offset} is no abort marker of producer {}", id.0));
            }
            if self.aborted.get(&marker_offset).is_none_or(|first_offset| entry.first_offset <= *first_offset) {
                listed.insert(marker_offset);
            }
        }
        match self.aborted.range(offsets).find(|(marker_offset, _)| !listed.contains(marker_offset)) {
            Some((marker, first)) => Err(format!("it lacks the aborted transaction from offset {first} to {marker}")),
            None => Ok(()),
        }
    }
}
