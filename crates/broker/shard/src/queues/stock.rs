//! The batches of one read, from which several fetches of a share group are served.
//!
//! *Why* a read is kept: fetches take a few hundred records each, and often end inside a batch. The log and the store
//! then still see one sequential reader, and each batch is checked once.
//! *Why* the broker drops aborted batches: a share fetch has no list of aborted transactions.
//! *Why* it looks into compacted batches: librdkafka never acknowledges a response whose offsets all lack records.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use mesh::message::{Fetched, Isolation};
use queues::Delivery;
use records::batch::RecordRuns;
use records::compression::Decoder;
use runtime::local::Budget;

use super::cut::CachedDecompressedRecords;
use crate::reads::Limit;

/// Reading batches into a [`BatchStock`] stops once this many bytes were decompressed. Compacted batches are
/// decompressed to find out which of their offsets still have records.
const DECOMPRESSED_BYTES_MAX: usize = 4 << 20;
/// The most ranges of consecutive offsets that a [`BatchStock`] lists for compacted batches, whose offsets have gaps.
/// Offsets after the last such range are left for the next read, even in the middle of a batch.
const RUNS_MAX: usize = 8_192;

/// The batches of one read from the log, from which several fetches of a share group are served.
pub(super) struct BatchStock {
    pub(super) offsets: Range<i64>,
    pub(super) isolation: Isolation,
    /// The offsets of the batches that have records for consumers. A compacted batch has an entry for each run of
    /// consecutive offsets.
    pub(super) batches: Vec<Range<i64>>,
    /// For each entry of `batches`, where its batch is in `bytes`.
    positions: Vec<Range<usize>>,
    pub(super) bytes: Bytes,
    /// Decompressed records of the latest batch that was cut down to a fetch's records, kept for the next fetches.
    pub(super) decompressed: RefCell<Option<CachedDecompressedRecords>>,
    /// The position in `bytes` of a batch that is too large to decompress, and so is sent whole.
    pub(super) oversized_batch_position: Cell<Option<usize>>,
    pub(super) held_bytes: usize,
}

/// The records of one batch that a fetch has locked.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct LockedPortion {
    /// Where the batch is in [`BatchStock::bytes`].
    pub(super) positions: Range<usize>,
    pub(super) offsets: Vec<Range<i64>>,
}

impl BatchStock {
    /// Builds the stock from the read `fetched`, and lists the offsets that have records for consumers. A compacted
    /// batch must be decompressed for that, which takes a permit from `decoders`. `pause` is awaited between its
    /// pieces, so that other tasks can run.
    pub(super) async fn new(
        offset: i64,
        isolation: Isolation,
        fetched: &Fetched,
        decoders: &Budget,
        pause: impl AsyncFn(),
    ) -> BatchStock {
        let mut batches = Vec::<Range<i64>>::new();
        let mut positions = Vec::new();
        let mut position = 0;
        let mut aborts = fetched.aborted.iter().peekable();
        let mut aborting = BTreeSet::new();
        let bytes = fetched.records.joined();
        let mut decompressed_bytes = 0;
        let mut decoder = None;
        let mut runs_left = RUNS_MAX;
        let mut offsets = offset..fetched.next_offset.min(fetched.end_offset(isolation));
        for header in fetched.records.headers() {
            if decompressed_bytes >= DECOMPRESSED_BYTES_MAX {
                offsets.end = offsets.end.min(header.base_offset);
                break;
            }
            while let Some(abort) = aborts.next_if(|abort| abort.first_offset < header.end_offset()) {
                aborting.insert(abort.producer_id.0);
            }
            let is_aborted = header.is_transactional() && aborting.contains(&header.producer_id.0);
            if header.is_control() {
                aborting.remove(&header.producer_id.0);
            } else if header.record_count > 0 && !is_aborted {
                let whole = header.base_offset..header.end_offset();
                let place = position..position + header.batch_bytes;
                let mut runs = None;
                if i64::from(header.record_count) < whole.end - whole.start {
                    let (decoder, _) = match &mut decoder {
                        Some(taken) => taken,
                        none => none.insert((Decoder::default(), decoders.acquire(1).await)),
                    };
                    // The search is boxed, so that the task of each fetch stays small.
                    let mut search = RecordRuns::new(&bytes[place.clone()], offset, runs_left, decoder).map(Box::new);
                    while let Some(piece_bytes) = search.as_deref_mut().and_then(RecordRuns::read_piece) {
                        decompressed_bytes += piece_bytes;
                        pause().await;
                    }
                    runs = search.and_then(|search| search.finish());
                    runs_left -= runs.as_ref().map_or(0, Vec::len);
                }
                match runs {
                    Some(runs) => batches.extend(runs),
                    None => batches.push(whole),
                }
                positions.resize(batches.len(), place);
            }
            if let Some(last) = batches.last().filter(|_| runs_left == 0) {
                offsets.end = offsets.end.min(last.end);
                break;
            }
            position += header.batch_bytes;
        }
        let held_bytes = fetched.records.held_bytes() + 2 * batches.capacity() * size_of::<Range<i64>>();
        BatchStock {
            offsets,
            isolation,
            batches,
            positions,
            bytes,
            decompressed: RefCell::default(),
            oversized_batch_position: Cell::new(None),
            held_bytes,
        }
    }

    /// The offsets from `offset` on whose batches fit into `limit`. The error is the size of a first batch that does not.
    pub(super) fn within(&self, offset: i64, limit: Limit) -> Result<Range<i64>, usize> {
        let index = self.index_of(offset);
        let Some(first) = self.positions.get(index) else { return Ok(offset..self.offsets.end) };
        if first.len() > limit.bytes.max(limit.first_batch_bytes.unwrap_or(0)) {
            return Err(first.len());
        }
        let fitting =
            self.positions[index..].partition_point(|it| it.end - first.start <= limit.bytes.max(first.len()));
        Ok(offset..self.batches.get(index + fitting).map_or(self.offsets.end, |next| next.start))
    }

    /// Groups the offsets of `deliveries`, from `from_offset` on, by the batches that have them.
    pub(super) fn group_by_batch(&self, deliveries: &[Delivery], from_offset: i64) -> Vec<LockedPortion> {
        let mut portions = Vec::<LockedPortion>::new();
        for Delivery { offsets, .. } in deliveries.iter().filter(|it| it.offsets.end > from_offset) {
            let start = offsets.start.max(from_offset);
            for index in self.index_of(start)..=self.index_of(offsets.end - 1) {
                let positions = self.positions[index].clone();
                let locked = start.max(self.batches[index].start)..offsets.end.min(self.batches[index].end);
                match portions.last_mut().filter(|last| last.positions == positions) {
                    Some(last) => last.offsets.push(locked),
                    None => portions.push(LockedPortion { positions, offsets: Vec::from([locked]) }),
                }
            }
        }
        portions
    }

    fn index_of(&self, offset: i64) -> usize {
        self.batches.partition_point(|batch| batch.end <= offset)
    }
}

#[cfg(test)]
mod tests {
    use futures_lite::future::block_on;
    use model::transaction::{Marker, Outcome, Producer};
    use model::{LeaderEpoch, ProducerId};
    use records::batch::{self, BatchBuilder, BatchHeader, Compression, NewRecord};
    use records::compression::compress;
    use storage::log::Aborted;

    use super::*;

    fn stock(offset: i64, isolation: Isolation, fetched: &Fetched) -> BatchStock {
        block_on(BatchStock::new(offset, isolation, fetched, &Budget::new(1), async || {}))
    }

    /// One compressed batch with `count` records, at the even offsets.
    fn compacted(count: i32, value: &[u8]) -> Fetched {
        let varint = |out: &mut Vec<u8>, number: usize| {
            let mut rest = 2 * number;
            while rest > 127 {
                out.push(rest as u8 | 128);
                rest >>= 7;
            }
            out.push(rest as u8);
        };
        let mut records = Vec::new();
        let mut batch = Vec::new();
        let end = 2 * i64::from(count);
        for index in 0..count as usize {
            let mut fields = Vec::new();
            [0, 0, 2 * index, 0, value.len()].into_iter().for_each(|number| varint(&mut fields, number));
            varint(&mut records, fields.len() + value.len() + 1);
            records.extend([&fields[..], value, &[0]].concat());
        }
        let model = BatchBuilder::new(0).compression(Compression::Zstd).with(NewRecord::value(b"")).build();
        BatchHeader { record_count: count, last_offset_delta: 2 * count - 1, ..BatchHeader::parse(&model).unwrap() }
            .write(&compress(Compression::Zstd, &records), &mut batch);
        Fetched { records: batch.into(), high_watermark: end, ..Fetched::unknown(end) }
    }

    #[test]
    fn offsets_that_compaction_has_emptied_are_left_out_of_a_large_batch() {
        let fetched = compacted(2, &vec![0; DECOMPRESSED_BYTES_MAX]);
        let stock = stock(0, Isolation::ReadUncommitted, &fetched);
        assert_eq!(stock.batches, [0..1, 2..3]);
        let portions = stock.group_by_batch(&[0..1, 2..3].map(|offsets| Delivery { offsets, count: 1 }), 0);
        assert_eq!(portions, [LockedPortion { positions: 0..fetched.records.len(), offsets: vec![0..1, 2..3] }]);
    }

    #[test]
    fn a_batch_with_too_many_runs_is_continued_by_the_next_stock() {
        let fetched = compacted(RUNS_MAX as i32 + 2, b"");
        let cut = 2 * RUNS_MAX as i64 - 1;
        let [first, next] = [0, cut].map(|offset| stock(offset, Isolation::ReadUncommitted, &fetched));
        assert_eq!((first.offsets, first.batches.len()), (0..cut, RUNS_MAX));
        assert_eq!((next.offsets, next.batches), (cut..cut + 5, vec![cut + 1..cut + 2, cut + 3..cut + 4]));
    }

    #[test]
    fn markers_gaps_and_aborted_batches_are_left_out() {
        let producer = |id| Producer { id: ProducerId(id), epoch: 0 };
        let data = |id| BatchBuilder::new(0).in_transaction(producer(id)).with(NewRecord::value(b"v")).build();
        let end = |outcome| batch::marker(&Marker { producer: producer(1), coordinator_epoch: 0, outcome }, 0);
        let gap = batch::gaps(0..1).next().unwrap().1;
        let mut log = [data(1), end(Outcome::Commit), data(1), data(2), data(1), end(Outcome::Abort), gap, data(1)];
        (0..).zip(&mut log).for_each(|(offset, bytes)| batch::assign(bytes, offset, LeaderEpoch(0)));
        let aborted = vec![Aborted { producer_id: ProducerId(1), first_offset: 2 }];
        let fetched = Fetched { records: log.concat().into(), aborted, last_stable_offset: 8, ..Fetched::unknown(8) };
        let stock = stock(0, Isolation::ReadCommitted, &fetched);
        assert_eq!(stock.batches, [0..1, 3..4, 7..8]);
        assert_eq!(stock.within(1, Limit { bytes: 100, first_batch_bytes: None }), Ok(1..7));
        let portions = stock.group_by_batch(&[0..1, 7..8].map(|offsets| Delivery { offsets, count: 1 }), 0);
        assert!(portions.into_iter().map(|it| &stock.bytes[it.positions]).eq([&log[0][..], &log[7]]));
    }
}
