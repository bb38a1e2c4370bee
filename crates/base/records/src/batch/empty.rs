//! Record batches without records, which keep a log's offsets contiguous. Compaction leaves one where it has removed
//! all records of a batch. An import writes one where its source has no batch.
//!
//! *Invariants*: compaction changes no offset, and the batches of a log still follow each other without a gap. A *gap
//! batch* stands for a range of offsets whose records are all gone: it is a header with a record count of 0 and without
//! a producer id. It never crosses the start of a leader epoch, so replicas agree on where leader epochs begin even if
//! their batches differ.
//! *Why* not leave a real gap, as Kafka does: recovery, readers and followers can still treat a missing batch as an
//! error. Also, if a follower's log ends inside a range that the leader has since compacted, the leader can send the
//! rest of the range. Consumers get such batches only where no record follows ([`ForConsumers`]).

use std::ops::Range;

use model::{LeaderEpoch, ProducerId};

use super::{BatchHeader, HEADER_BYTES, SharedBatches};

/// The most offsets that one gap batch stands for.
pub const GAP_OFFSETS_MAX: i64 = i32::MAX as i64;

impl BatchHeader {
    /// Whether this is a gap batch: a placeholder for offsets whose records compaction has removed.
    pub fn is_gap(&self) -> bool {
        self.record_count == 0 && self.producer_id.0 < 0 && !self.is_control()
    }

    /// The header of this batch without its records. It keeps the offsets and the producer's sequence, because the
    /// state of producers is rebuilt from the log.
    pub fn emptied(&self) -> BatchHeader {
        BatchHeader {
            batch_bytes: HEADER_BYTES,
            attributes: 0,
            base_timestamp: -1,
            max_timestamp: -1,
            record_count: 0,
            ..*self
        }
    }

    pub fn gap(offsets: Range<i64>, leader_epoch: LeaderEpoch) -> BatchHeader {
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

/// The gap batches that fill `offsets`, with their headers. The log gives them their leader epoch.
pub fn gaps(offsets: Range<i64>) -> impl Iterator<Item = (BatchHeader, Vec<u8>)> {
    let end = offsets.end;
    offsets.step_by(GAP_OFFSETS_MAX as usize).map(move |start| {
        let header = BatchHeader::gap(start..end.min(start + GAP_OFFSETS_MAX), LeaderEpoch(-1));
        let mut batch = Vec::with_capacity(HEADER_BYTES);
        let crc = header.write(&[], &mut batch);
        (BatchHeader { crc, ..header }, batch)
    })
}

/// If `batches` begins with a gap batch and `offset` lies inside that gap, makes the gap batch begin at `offset`.
pub fn begin_gap_at(batches: &mut [u8], offset: i64) {
    let Ok(header) = BatchHeader::parse(batches) else { return };
    if header.is_gap() && header.base_offset < offset && offset <= header.last_offset() {
        let mut rest = Vec::with_capacity(HEADER_BYTES);
        BatchHeader::gap(offset..header.end_offset(), header.leader_epoch).write(&[], &mut rest);
        batches[..HEADER_BYTES].copy_from_slice(&rest);
    }
}

/// If `batches` begins with a gap batch that reaches beyond the end of `offsets`, writes a gap batch for just these
/// offsets to `out`, and returns true.
pub fn write_gap_within(batches: &[u8], offsets: Range<i64>, out: &mut Vec<u8>) -> bool {
    let gap = BatchHeader::parse(batches).ok().filter(|header| header.is_gap() && header.end_offset() > offsets.end);
    gap.map(|gap| BatchHeader::gap(offsets, gap.leader_epoch).write(&[], out)).is_some()
}

/// What a consumer gets of some batches. Some clients fail on batches without records: kafka-go on two in a row, others
/// on a response that has nothing else.
#[derive(Debug, PartialEq)]
pub enum ForConsumers {
    /// The batches that have records. Empty if there were no batches at all.
    Records(SharedBatches),
    /// No batch has a record. Holds the last batch, which tells a consumer where to go on.
    OnlyOffsets(SharedBatches),
}

impl ForConsumers {
    /// Joins the batches of two consecutive reads that [`ForConsumers::of`] has filtered. Like that filter, it keeps a
    /// batch without records only if there are no records to send.
    pub fn join(mut earlier: SharedBatches, later: SharedBatches) -> SharedBatches {
        let has_records = |batches: &SharedBatches| batches.headers().next().is_some_and(|it| it.record_count > 0);
        if !has_records(&earlier) && !later.is_empty() {
            return later;
        }
        if has_records(&later) {
            earlier.append(later);
        }
        earlier
    }

    /// `batches` must be whole and valid. They are copied only if some of them are left out.
    pub fn of(batches: SharedBatches) -> ForConsumers {
        if batches.headers().all(|header| header.record_count > 0) {
            return ForConsumers::Records(batches);
        }
        let batches = batches.joined();
        let each = || {
            let mut rest = &batches[..];
            std::iter::from_fn(move || {
                let header = BatchHeader::parse(rest).ok()?;
                Some((header.record_count > 0, rest.split_off(..header.batch_bytes)?))
            })
        };
        let kept: Vec<&[u8]> = each().filter_map(|(has_records, batch)| has_records.then_some(batch)).collect();
        match each().last() {
            Some((_, last)) if kept.is_empty() => ForConsumers::OnlyOffsets(last.to_vec().into()),
            Some(_) | None => ForConsumers::Records(kept.concat().into()),
        }
    }
}
