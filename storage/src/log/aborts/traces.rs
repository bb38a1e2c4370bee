//! Finds the transactions of a repaired segment, or of one whose `.txnindex` is damaged.
//!
//! *Why*: replicas compact on their own. Another replica's batches may hold aborted records that this log never had, or
//! lack a marker that it had.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use model::ProducerId;
use model::epochs::EpochCache;
use model::transaction::{Marker, Outcome};
use records::batch::{self, BatchHeader};

use super::LogAborts;
use crate::disk::DiskError;
use crate::index::{AbortEntry, AbortIndex};
use crate::log::files::{LogFiles, StoredSegment};
use crate::log::walk::{Part, Walk};
use crate::producers::ProducerTable;

/// The transactions that have batches in a new segment.
#[derive(Default)]
pub(in crate::log) struct Traces {
    /// The offset of the first transactional batch.
    pub(in crate::log) start_offset: Option<i64>,
    /// The first offset of each transaction whose marker was not found yet.
    open: BTreeMap<ProducerId, i64>,
    aborted: Vec<AbortEntry>,
    /// The offsets of the segment's markers.
    markers: BTreeSet<i64>,
}

impl Traces {
    /// Adds the segment's next batch.
    pub(in crate::log) fn add(&mut self, header: &BatchHeader, batch: &[u8]) {
        if !header.is_transactional() {
            return;
        }
        self.start_offset.get_or_insert(header.base_offset);
        if let Some(marker) = batch::read_marker(batch) {
            self.markers.insert(header.base_offset);
            self.end(&marker, header);
        } else {
            self.begin(header);
        }
    }

    /// The aborted transactions that have batches and their markers in a segment. `None`: it is damaged.
    pub(super) async fn aborts_within(
        segment: &StoredSegment,
        epochs: &EpochCache,
    ) -> Result<Option<AbortIndex>, DiskError> {
        let mut traces = Traces::default();
        let mut walk = Walk::begin(segment, epochs, segment.offsets.start).await?;
        while let Some(part) = walk.next().await? {
            let Part::Batch(header) = part else { return Ok(None) };
            match walk.marker(&header).await? {
                Some(marker) => traces.end(&marker, &header),
                None => traces.begin(&header),
            }
        }
        let mut aborts = AbortIndex::default();
        traces.aborted.into_iter().for_each(|entry| _ = aborts.insert(entry));
        Ok(Some(aborts))
    }

    fn begin(&mut self, header: &BatchHeader) {
        if header.is_transactional() && !header.is_control() {
            self.open.entry(header.producer_id).or_insert(header.base_offset);
        }
    }

    fn end(&mut self, marker: &Marker, header: &BatchHeader) {
        let producer_id = marker.producer.id;
        let marker_offset = header.base_offset;
        if let Some(first_offset) = self.open.remove(&producer_id).filter(|_| marker.outcome == Outcome::Abort) {
            // This is only an upper bound of the last stable offset. `AbortIndex::insert` lowers it if a later abort
            // entry shows that another transaction was still open here.
            let stable_offset = header.end_offset();
            self.aborted.push(AbortEntry { producer_id, first_offset, marker_offset, stable_offset });
        }
    }

    /// Forgets all open transactions. Call this when the scan reaches a range of lost offsets. The transactions'
    /// markers may have been in that range, so a later marker of the same producer may belong to another transaction.
    pub(in crate::log) fn on_loss(&mut self) {
        self.open.clear();
    }

    /// Reads the segments after the new one, until each of its transactions has ended.
    pub(in crate::log) async fn follow(&mut self, later: &LogFiles) -> Result<(), DiskError> {
        for segment in &later.segments {
            if self.open.is_empty() || segment.offsets.is_empty() {
                break;
            }
            let mut walk = Walk::begin(segment, &later.epochs, segment.offsets.start).await?;
            while !self.open.is_empty() {
                match walk.next().await? {
                    Some(Part::Batch(header)) => {
                        if let Some(marker) = walk.marker(&header).await? {
                            self.end(&marker, &header);
                        }
                    }
                    Some(Part::Hole(_)) => self.on_loss(),
                    None => break,
                }
            }
        }
        Ok(())
    }
}

impl LogAborts {
    /// Updates the abort entries and the open transactions after a repair has replaced the segment with these offsets.
    /// `traces` has the transactions of the new segment.
    pub(in crate::log) fn on_repaired(&mut self, offsets: Range<i64>, traces: Traces, producers: &mut ProducerTable) {
        let markers = self.entries.marked_in(offsets).map(|entry| entry.marker_offset);
        let gone: Vec<i64> = markers.filter(|offset| !traces.markers.contains(offset)).collect();
        gone.into_iter().for_each(|offset| self.entries.remove(offset..offset + 1));
        if let Some(start_offset) = traces.start_offset {
            producers.note_transactions_from(start_offset);
        }
        for entry in traces.aborted {
            if self.entries.insert(entry) {
                self.stale_txnindex_end_offset = self.stale_txnindex_end_offset.max(entry.marker_offset + 1);
            }
        }
        for (id, first_offset) in traces.open {
            // A later marker is not flushed yet.
            if producers.last_marker_offset(id).is_none_or(|offset| offset < first_offset) {
                producers.reopen(id, first_offset);
            }
        }
    }
}
