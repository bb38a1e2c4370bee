//! Batches without records, which compaction leaves where it removed all records of a batch.
//!
//! *Invariants*: compaction changes no offset, and the batches of a log still follow each other without a gap. A *gap
//! batch* stands for a range of offsets whose records are all gone: it is a header with a record count of 0 and without
//! a producer id. It never crosses the start of a leader epoch, so replicas agree on where leader epochs begin even if
//! their batches differ.
//! *Why* not leave a real gap, as Kafka does: recovery, readers and followers can still treat a missing batch as an
//! error. Also, if a follower's log ends inside a range that the leader has since compacted, the leader can send the
//! rest of the range.

use std::ops::Range;

use super::{BatchHeader, CONTROL, HEADER_BYTES, TRANSACTIONAL};
use crate::ids::{LeaderEpoch, ProducerId};

impl BatchHeader {
    /// Whether this is a gap batch: a placeholder for offsets whose records compaction has removed.
    pub(crate) fn is_gap(&self) -> bool {
        self.record_count == 0 && self.producer_id.0 < 0 && !self.is_control()
    }

    /// The header of this batch without its records. It keeps the offsets and the producer's sequence, because the
    /// state of producers is rebuilt from the log.
    pub(crate) fn emptied(&self) -> BatchHeader {
        BatchHeader {
            batch_bytes: HEADER_BYTES,
            attributes: self.attributes & (TRANSACTIONAL | CONTROL),
            base_timestamp: -1,
            max_timestamp: -1,
            record_count: 0,
            ..*self
        }
    }

    /// A gap batch for these offsets.
    pub(crate) fn gap(offsets: Range<i64>, leader_epoch: LeaderEpoch) -> BatchHeader {
        let last_offset_delta = i32::try_from(offsets.end - offsets.start - 1).expect("a gap within one segment");
        BatchHeader {
            base_offset: offsets.start,
            batch_bytes: HEADER_BYTES,
            leader_epoch,
            crc: 0,
            attributes: 0,
            last_offset_delta,
            base_timestamp: -1,
            max_timestamp: -1,
            producer_id: ProducerId(-1),
            producer_epoch: -1,
            base_sequence: -1,
            record_count: 0,
        }
    }
}

/// If `batches` begins with a gap batch and `offset` lies inside that gap, makes the gap batch begin at `offset`.
pub(crate) fn begin_gap_at(batches: &mut [u8], offset: i64) {
    let Ok(header) = BatchHeader::parse(batches) else { return };
    if header.is_gap() && header.base_offset < offset && offset <= header.last_offset() {
        let mut rest = Vec::with_capacity(HEADER_BYTES);
        BatchHeader::gap(offset..header.end_offset(), header.leader_epoch).write(&[], &mut rest);
        batches[..HEADER_BYTES].copy_from_slice(&rest);
    }
}

/// Whether `batches` contains at least one batch, and all of its batches are empty.
pub fn has_no_record(mut batches: &[u8]) -> bool {
    let is_any = !batches.is_empty();
    while let Ok(header) = BatchHeader::parse(batches) {
        if header.record_count != 0 {
            return false;
        }
        batches = batches.get(header.batch_bytes..).unwrap_or_default();
    }
    is_any
}
