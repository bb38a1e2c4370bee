//! The batches of one read, from which several fetches of a share group are served.
//!
//! *Why* a read is kept: fetches take a few hundred records each, and often end inside a batch. The log and the store
//! then still see one sequential reader, and each batch is checked once.
//! *Why* the broker drops aborted batches: a share fetch has no list of aborted transactions.
//! *Why* it looks into compacted batches: librdkafka never acknowledges a response whose offsets all lack records.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use mesh::message::{Fetched, Isolation};
use queues::Delivery;
use records::Records;
use records::batch::{self, SharedBatches};

use crate::reads::Limit;

/// A larger batch is sent without the records before and after the locked ones.
const WHOLE_BATCH_BYTES_MAX: usize = 32 << 10;
/// A stock ends once it has decompressed this much. A batch that is larger by itself is offered with all its offsets.
const DECOMPRESSED_BYTES_MAX: usize = 4 << 20;

pub(super) struct Stock {
    pub(super) offsets: Range<i64>,
    pub(super) isolation: Isolation,
    /// The offsets of the batches that have records for consumers. A compacted batch has an entry for each run.
    pub(super) batches: Vec<Range<i64>>,
    /// Where each of these is in `bytes`.
    positions: Vec<Range<usize>>,
    bytes: Bytes,
    pub(super) held_bytes: usize,
}

impl Stock {
    pub(super) fn new(offset: i64, isolation: Isolation, fetched: &Fetched) -> Stock {
        let (mut batches, mut positions, mut position) = (Vec::new(), Vec::new(), 0);
        let (mut aborts, mut aborting) = (fetched.aborted.iter().peekable(), BTreeSet::new());
        let (bytes, mut decompressed_bytes) = (fetched.records.joined(), 0);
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
                let (whole, place) = (header.base_offset..header.end_offset(), position..position + header.batch_bytes);
                let is_compacted = i64::from(header.record_count) < whole.end - whole.start;
                match is_compacted.then(|| runs(&bytes[place.clone()], &mut decompressed_bytes)).flatten() {
                    Some(runs) => batches.extend(runs),
                    None => batches.push(whole),
                }
                positions.resize(batches.len(), place);
            }
            position += header.batch_bytes;
        }
        let held_bytes = fetched.records.held_bytes() + 2 * batches.capacity() * size_of::<Range<i64>>();
        Stock { offsets, isolation, batches, positions, bytes, held_bytes }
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

    /// The batches that have the records of `deliveries`.
    pub(super) fn records(&self, deliveries: &[Delivery]) -> SharedBatches {
        let mut records = SharedBatches::default();
        let Some((first, last)) = deliveries.first().zip(deliveries.last()) else { return records };
        let indexes = |it: &Delivery| self.index_of(it.offsets.start)..=self.index_of(it.offsets.end - 1);
        let mut indexes = Vec::from_iter(deliveries.iter().flat_map(indexes));
        indexes.dedup_by_key(|index| self.positions[*index].start);
        let is_small = |index: usize| self.positions[index].len() <= WHOLE_BATCH_BYTES_MAX;
        let are_joined = |one: &usize, next: &usize| {
            is_small(*one) && is_small(*next) && self.positions[*one].end == self.positions[*next].start
        };
        for run in indexes.chunk_by(are_joined) {
            let part = self.positions[run[0]].start..self.positions[run[run.len() - 1]].end;
            let large = (!is_small(run[0])).then(|| &self.bytes[part.clone()]);
            match large.and_then(|batch| batch::narrowed(batch, first.offsets.start..last.offsets.end)) {
                Some(narrowed) => records.push_copy(&narrowed),
                None => records.push_part(&self.bytes, part),
            }
        }
        records
    }

    fn index_of(&self, offset: i64) -> usize {
        self.batches.partition_point(|batch| batch.end <= offset)
    }
}

/// The offsets at which a batch has records; `None` if it cannot be read within the limit.
fn runs(batch: &[u8], decompressed_bytes: &mut usize) -> Option<Vec<Range<i64>>> {
    let records = Records::of(batch, DECOMPRESSED_BYTES_MAX).ok();
    *decompressed_bytes += records.as_ref().map_or(DECOMPRESSED_BYTES_MAX, Records::bytes);
    let offsets = records?.iter().map(|record| Some(record.ok()?.offset)).collect::<Option<Vec<_>>>()?;
    Some(offsets.chunk_by(|one, next| one + 1 == *next).map(|run| run[0]..run[0] + run.len() as i64).collect())
}

#[cfg(test)]
mod tests {
    use model::transaction::{Marker, Outcome, Producer};
    use model::{LeaderEpoch, ProducerId};
    use records::batch::{BatchBuilder, NewRecord};
    use storage::log::Aborted;

    use super::*;

    #[test]
    fn offsets_that_compaction_has_emptied_are_left_out() {
        const LAST_OFFSET_DELTA: Range<usize> = 23..27;
        let mut batch = BatchBuilder::new(0).with(NewRecord::value(b"a")).with(NewRecord::value(b"b")).build();
        batch[LAST_OFFSET_DELTA].copy_from_slice(&8_i32.to_be_bytes());
        // The second record's offset delta comes before its key, value and headers, in zigzag encoding.
        let delta_at = batch.len() - 5;
        batch[delta_at] = 2 * 6;
        let fetched = Fetched { records: batch.clone().into(), high_watermark: 9, ..Fetched::unknown(9) };
        let stock = Stock::new(0, Isolation::ReadUncommitted, &fetched);
        assert_eq!(stock.batches, [0..1, 6..7]);
        assert_eq!(stock.records(&[0..1, 6..7].map(|offsets| Delivery { offsets, count: 1 })).joined(), batch);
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
        let stock = Stock::new(0, Isolation::ReadCommitted, &fetched);
        assert_eq!(stock.batches, [0..1, 3..4, 7..8]);
        assert_eq!(stock.within(1, Limit { bytes: 100, first_batch_bytes: None }), Ok(1..7));
        let sent = stock.records(&[0..1, 7..8].map(|offsets| Delivery { offsets, count: 1 }));
        assert_eq!(sent.joined(), [&log[0][..], &log[7]].concat());
    }
}
