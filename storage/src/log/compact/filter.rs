//! Decides which records of a batch stay.
//!
//! *Invariants*: as in Kafka, the newest record of each key stays. If it is a tombstone, it stays until its batch's
//! delete horizon has passed; the first compaction that finds the tombstone sets that horizon (KIP-534). Unlike in Kafka,
//! it also stays until every replica has it. Records without a key are removed. The last five batches of each producer
//! stay, even without records, so that a new replica recognises a retry of any of them. Batches keep their offsets,
//! producer fields and codec.
//!
//! Aborted records are removed, and supersede nothing. Committed batches lose their transactional flag. No batch then
//! needs its marker, so markers go as tombstones do, except the last one of each producer, which has its epochs.
//! *Why* not keep the flag, as Kafka does: then whether a marker may go would depend on which of its transaction's
//! records a replica has left, and a repair could not mix the batches of two replicas.
//! *Not here*: I/O. This code runs on another thread than the log.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::sync::OnceLock;

use model::injected::LogFaults;
use model::{LeaderEpoch, ProducerId};
use records::batch::{BadBatch, BatchHeader, DECOMPRESSED_BYTES_MAX, DELETE_HORIZON, HEADER_BYTES, batches};
use records::compression::compress;
use records::{Record, Records};

use super::latest::{KeyHasher, LatestOffsets};
use crate::index::AbortEntry;
use crate::producers::FrozenProducers;

pub(super) struct Filter {
    pub(super) hasher: KeyHasher,
    pub(super) latest: LatestOffsets,
    /// `latest` covers the records below this offset. Records at or above it are always kept.
    pub(super) known_end: i64,
    pub(super) aborted: AbortedRanges,
    /// Tombstones and markers at or above this offset stay, whatever their age.
    pub(super) tombstones_end: i64,
    pub(super) delete_retention_ms: i64,
    pub(super) producers: FrozenProducers,
    /// The last offsets of the batches from which the producers' state can be rebuilt
    /// ([`FrozenProducers::last_offsets`]). They are collected on first use, so that the filter's thread does that work
    /// and not the shard.
    pub(super) producer_last_offsets: OnceLock<HashSet<i64>>,
    pub(super) injected: LogFaults,
}

/// For each producer, the offsets of its aborted transactions, ascending.
pub(super) struct AbortedRanges(HashMap<ProducerId, Vec<Range<i64>>>);

impl AbortedRanges {
    pub(super) fn of<'a>(entries: impl Iterator<Item = &'a AbortEntry>) -> AbortedRanges {
        let mut ranges: HashMap<_, Vec<_>> = HashMap::new();
        for entry in entries {
            ranges.entry(entry.producer_id).or_default().push(entry.first_offset..entry.marker_offset);
        }
        AbortedRanges(ranges)
    }
    fn contain(&self, header: &BatchHeader) -> bool {
        header.is_transactional()
            && self.0.get(&header.producer_id).is_some_and(|ranges| {
                let next = ranges.get(ranges.partition_point(|range| range.end <= header.base_offset));
                next.is_some_and(|range| range.start <= header.base_offset)
            })
    }
}

/// The offsets of consecutive batches from which compaction has removed all records. They are written as one empty
/// batch.
#[derive(Clone, Debug, Default)]
pub(super) struct Gap(Option<(Range<i64>, LeaderEpoch)>);

impl Gap {
    /// Adds a batch whose records are all removed. If the batch cannot extend the present gap, that gap is written to
    /// `out` and a new one begins.
    fn add(&mut self, header: &BatchHeader, out: &mut Vec<u8>) {
        let is_one = |(offsets, epoch): &&mut (Range<i64>, LeaderEpoch)| {
            *epoch == header.leader_epoch && header.end_offset() - offsets.start <= i64::from(i32::MAX)
        };
        match self.0.as_mut().filter(is_one) {
            Some((offsets, _)) => offsets.end = header.end_offset(),
            None => {
                self.end(out);
                self.0 = Some((header.base_offset..header.end_offset(), header.leader_epoch));
            }
        }
    }
    pub(super) fn end(&mut self, out: &mut Vec<u8>) {
        if let Some((offsets, epoch)) = self.0.take() {
            BatchHeader::gap(offsets, epoch).write(&[], out);
        }
    }
}

/// What the filter carries from one piece of log to the next.
#[derive(Default)]
pub(super) struct Carried {
    /// The gap at the end of the piece.
    pub(super) gap: Gap,
    /// How many records were removed so far.
    pub(super) deleted: u64,
    /// A batch could not be decoded. It may hold old values of any key, so no later tombstone may go.
    pub(super) keeps_tombstones: bool,
}

impl Filter {
    /// Notes the keys of a piece of log from `from_offset` on. Returns false if the table is full: `known_end` is then the
    /// offset of the first key that it lacks.
    pub(super) fn learn(&mut self, piece: &[u8], from_offset: i64) -> Result<bool, BadBatch> {
        for batch in batches(piece) {
            let (header, batch) = batch?;
            let is_aborted = self.aborted.contain(&header) && !self.injected.let_aborted_supersede.is_on();
            if header.is_control() || header.last_offset() < from_offset || is_aborted {
                continue;
            }
            let Ok(records) = Records::of(batch, DECOMPRESSED_BYTES_MAX) else { continue };
            // Records after the first damaged one are not read, so they supersede no older ones.
            for record in records.iter().map_while(Result::ok).filter(|record| record.offset >= from_offset) {
                if record.key.is_some_and(|key| !self.latest.put(self.hasher.hash(key), record.offset)) {
                    self.known_end = record.offset;
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Filters a piece of log, and returns the batches that remain.
    pub(super) fn apply(
        &self,
        piece: &[u8],
        now_ms: i64,
        mut carried: Carried,
    ) -> Result<(Vec<u8>, Carried), BadBatch> {
        let mut out = Vec::new();
        for batch in batches(piece) {
            let (header, batch) = batch?;
            let rest = self.rest_of(&header, batch, now_ms, carried.keeps_tombstones);
            carried.keeps_tombstones |= matches!(rest, Rest::Undecoded);
            let count_left = match rest {
                Rest::All | Rest::Undecoded => {
                    carried.gap.end(&mut out);
                    if header.is_transactional() && !header.is_control() {
                        header.outside_transaction().write(&batch[HEADER_BYTES..], &mut out);
                    } else {
                        out.extend_from_slice(batch);
                    }
                    header.record_count
                }
                Rest::Batch(rest, compressed) => {
                    carried.gap.end(&mut out);
                    rest.write(&compressed, &mut out);
                    rest.record_count
                }
                Rest::Nothing => {
                    carried.gap.add(&header, &mut out);
                    0
                }
            };
            carried.deleted += u64::from(header.record_count.abs_diff(count_left));
        }
        Ok((out, carried))
    }

    fn rest_of(&self, header: &BatchHeader, batch: &[u8], now_ms: i64, keeps_tombstones: bool) -> Rest {
        let is_aborted = self.aborted.contain(header);
        let header = &if header.is_control() { *header } else { header.outside_transaction() };
        let producer_last_offsets = self.producer_last_offsets.get_or_init(|| self.producers.last_offsets());
        let is_last_of_producer = producer_last_offsets.contains(&header.last_offset());
        if header.is_control() && is_last_of_producer {
            return Rest::All;
        }
        let without_records = || match is_last_of_producer {
            true => Rest::Batch(header.emptied(), Vec::new()),
            false => Rest::Nothing,
        };
        if header.record_count == 0 || is_aborted {
            return without_records();
        }
        let Ok(records) = Records::of(batch, DECOMPRESSED_BYTES_MAX) else { return Rest::Undecoded };
        let is_expired = !keeps_tombstones && header.delete_horizon_ms().is_some_and(|horizon_ms| now_ms >= horizon_ms);
        // The records are decoded again for each use, because a small batch may have millions of them.
        let stays = |record: Record<'_>| match header.is_control() {
            true => {
                (!is_expired || record.offset >= self.tombstones_end) && !self.injected.remove_markers_early.is_on()
            }
            false => self.stays(&record, is_expired),
        };
        let verdicts = records.iter().map(|record| record.map(stays));
        let Ok(verdicts) = verdicts.collect::<Result<Vec<bool>, _>>() else { return Rest::Undecoded };
        let kept = || records.iter().flatten().zip(&verdicts).filter_map(|(record, stays)| stays.then_some(record));
        let Some(first) = kept().next() else { return without_records() };
        // Beyond `known_end`, the old values of a tombstone's key are not removed yet.
        let lacks_horizon = header.delete_horizon_ms().is_none() && header.end_offset() <= self.known_end;
        let sets_horizon = lacks_horizon && (header.is_control() || kept().any(|record| record.value.is_none()));
        let count = verdicts.iter().filter(|stays| **stays).count();
        if count == verdicts.len() && !sets_horizon {
            return Rest::All;
        }
        let newest_ms = kept().map(|record| record.timestamp).max().expect("there is one");
        let mut rest = BatchHeader { max_timestamp: newest_ms, record_count: count as i32, ..*header };
        if sets_horizon {
            rest.attributes |= DELETE_HORIZON;
            rest.base_timestamp = now_ms.saturating_add(self.delete_retention_ms);
        } else if header.delete_horizon_ms().is_none() {
            rest.base_timestamp = first.timestamp;
        }
        let mut encoded = Vec::with_capacity(batch.len());
        kept().for_each(|record| records::encode_again(&mut encoded, &rest, &record));
        let codec = header.compression().expect("its records were read");
        Rest::Batch(rest, compress(codec, &encoded))
    }

    /// `is_expired`: the delete horizon of the record's batch has passed.
    fn stays(&self, record: &Record<'_>, is_expired: bool) -> bool {
        if record.offset >= self.known_end {
            return true;
        }
        let Some(key) = record.key else { return false };
        let latest = self.latest.get(self.hasher.hash(key));
        let is_latest = latest.is_none_or(|latest| record.offset >= latest && !self.injected.compact_latest.is_on());
        is_latest && (record.value.is_some() || !is_expired || record.offset >= self.tombstones_end)
    }
}

/// What remains of a batch.
enum Rest {
    All,
    /// The batch is damaged or too large, and stays as it is.
    Undecoded,
    /// The new header, and the remaining records in their compressed form.
    Batch(BatchHeader, Vec<u8>),
    Nothing,
}
