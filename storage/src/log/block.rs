//! A block: batches that can be served without their log. Tiered storage keeps records in this form.
//!
//! *Invariants*: a block has every aborted transaction that overlaps its batches.
//! *Not here*: the checksum of a block, which is in the index of its upload (the crate `tier`).
//!
//! ```text
//! batches | for each aborted transaction: producer id, first offset, marker offset (i64) | their number (u32)
//! ```

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use model::{LeaderEpoch, ProducerId};
use records::batch::{self, BatchHeader, SharedBatches};

use super::times::{Query, TimePlan};
use super::{Aborted, FoundOffset, Log, ReadDone};
use crate::index::AbortEntry;

const ABORT_BYTES: usize = 24;

/// A block that is about to be stored.
pub struct NewBlock {
    pub pieces: Vec<Bytes>,
    pub offsets: Range<i64>,
    pub batch_bytes: usize,
    pub max_timestamp: i64,
    pub last_epoch: LeaderEpoch,
}

impl Log {
    /// As [`Log::aborted`], for [`NewBlock::of`].
    pub fn abort_entries(&self, offsets: Range<i64>) -> Vec<AbortEntry> {
        self.aborts.entries().overlapping(offsets).copied().collect()
    }
}

impl NewBlock {
    /// A block without records, which leads consumers past as many of `offsets` as one batch can cover.
    pub fn gap(offsets: Range<i64>, last_epoch: LeaderEpoch) -> NewBlock {
        let offsets = offsets.start..offsets.end.min(offsets.start.saturating_add(batch::GAP_OFFSETS_MAX));
        let mut bytes = Vec::new();
        BatchHeader::gap(offsets.clone(), last_epoch).write(&[], &mut bytes);
        let batch_bytes = bytes.len();
        bytes.put_u32(0);
        NewBlock { pieces: vec![bytes.into()], offsets, batch_bytes, max_timestamp: -1, last_epoch }
    }

    /// Takes the first of several stored blocks, for when the list of their positions is lost. `None` if it is damaged.
    pub async fn split_from(blocks: &mut Bytes) -> Option<NewBlock> {
        let header_at = |position: usize| Some(batch::batches(blocks.get(position..)?).next()?.ok()?.0);
        let start_offset = header_at(0)?.base_offset;
        let (mut batch_bytes, mut next_offset) = (0, start_offset);
        while let Some(header) = header_at(batch_bytes).filter(|header| header.base_offset == next_offset) {
            (batch_bytes, next_offset) = (batch_bytes + header.batch_bytes, header.end_offset());
        }
        // The trailer ends with its own length, and the next block goes on at the next offset.
        let (_, end) = (0_u32..).zip((batch_bytes + 4..=blocks.len()).step_by(ABORT_BYTES)).find(|&(count, end)| {
            blocks[end - 4..end] == count.to_be_bytes()
                && (end == blocks.len() || header_at(end).is_some_and(|next| next.base_offset == next_offset))
        })?;
        let (block, mut records) = (blocks.split_to(end), SharedBatches::default());
        records.push_part(&block, 0..batch_bytes);
        let summary =
            NewBlock::of(start_offset, &ReadDone { records, next_offset, ..ReadDone::default() }, &[]).await?;
        Some(NewBlock { pieces: vec![block], ..summary })
    }

    /// The block for a read from `start_offset`; `None` if that has returned nothing.
    pub async fn of(start_offset: i64, read: &ReadDone, aborts: &[AbortEntry]) -> Option<NewBlock> {
        let (records, offsets) = (&read.records, start_offset..read.next_offset);
        let last_epoch = records.headers().last()?.leader_epoch;
        let mut trailer = Vec::new();
        for entry in aborts.iter().filter(|entry| entry.first_offset < offsets.end) {
            [entry.producer_id.0, entry.first_offset, entry.marker_offset].iter().for_each(|it| trailer.put_i64(*it));
        }
        trailer.put_u32((trailer.len() / ABORT_BYTES) as u32);
        // An older release has stored headers without a max timestamp.
        let max_timestamp = match records.headers().all(|header| header.max_timestamp >= 0) {
            true => records.headers().map(|header| header.max_timestamp).max()?,
            false => Block { batches: records.joined(), aborts: Bytes::new() }.max_timestamp(start_offset).await,
        };
        let pieces = records.pieces().iter().cloned().chain([trailer.into()]).collect();
        Some(NewBlock { pieces, offsets, batch_bytes: records.len(), max_timestamp, last_epoch })
    }
}

pub struct Block {
    batches: Bytes,
    aborts: Bytes,
}

impl Block {
    /// The caller has checked the checksum.
    pub fn from_bytes(bytes: Bytes) -> Option<Block> {
        let (rest, count) = bytes.split_last_chunk()?;
        let batch_bytes = rest.len().checked_sub(u32::from_be_bytes(*count) as usize * ABORT_BYTES)?;
        let block = Block { batches: bytes.slice(..batch_bytes), aborts: bytes.slice(batch_bytes..rest.len()) };
        let is_whole = block.headers().last()?.0.end == batch_bytes;
        is_whole.then_some(block)
    }

    /// The bytes from which the block was made.
    pub fn into_pieces(self) -> Vec<Bytes> {
        let count = (self.aborts.len() / ABORT_BYTES) as u32;
        vec![self.batches, self.aborts, Bytes::copy_from_slice(&count.to_be_bytes())]
    }

    /// Each batch's positions and header.
    fn headers(&self) -> impl Iterator<Item = (Range<usize>, BatchHeader)> {
        let mut end = 0;
        std::iter::from_fn(move || {
            let header = BatchHeader::parse(self.batches.get(end..)?).ok()?;
            end += header.batch_bytes;
            Some((end - header.batch_bytes..end, header))
        })
    }

    /// Reads as [`Log::read_plan`] does. The first batch may exceed `bytes_max` if `first_bytes_max` is given, and is
    /// withheld if it exceeds that too.
    pub fn read(&self, offsets: Range<i64>, bytes_max: usize, first_bytes_max: Option<usize>) -> ReadDone {
        let later = self.headers().skip_while(|(_, header)| header.end_offset() <= offsets.start);
        let mut wanted = later.take_while(|(_, header)| header.end_offset() <= offsets.end);
        let fitting = wanted.next().filter(|(positions, _)| positions.len() <= bytes_max || first_bytes_max.is_some());
        let Some((start, first)) = fitting else {
            return ReadDone { next_offset: offsets.start, ..ReadDone::default() };
        };
        if first_bytes_max.is_some_and(|max| start.len() > max) {
            return ReadDone::withheld(offsets.start, start.len());
        }
        let others = wanted.take_while(|(positions, _)| positions.end - start.start <= bytes_max);
        let (end, last) = others.last().unwrap_or((start.clone(), first));
        let mut records = SharedBatches::default();
        records.push_part(&self.batches, start.start..end.end);
        if first.is_gap() {
            let mut copy = records.pieces().concat();
            batch::begin_gap_at(&mut copy, offsets.start);
            records = copy.into();
        }
        ReadDone { records, next_offset: last.end_offset(), ..ReadDone::default() }
    }

    /// The aborted transactions that may have records among `offsets`.
    pub fn aborted(&self, offsets: Range<i64>) -> Vec<Aborted> {
        let overlapping = self.aborts.as_chunks::<ABORT_BYTES>().0.iter().filter_map(|entry| {
            let mut entry = entry.as_slice();
            let (producer_id, first_offset, marker_offset) =
                (ProducerId(entry.get_i64()), entry.get_i64(), entry.get_i64());
            let overlaps = !offsets.is_empty() && first_offset < offsets.end && marker_offset >= offsets.start;
            overlaps.then_some(Aborted { producer_id, first_offset })
        });
        overlapping.collect()
    }

    /// Each batch's leader epoch and base offset.
    pub fn leader_epochs(&self) -> impl Iterator<Item = (LeaderEpoch, i64)> {
        self.headers().map(|(_, header)| (header.leader_epoch, header.base_offset))
    }

    /// The first record from `start_offset` on that is at or after `timestamp`.
    pub async fn first_since(&self, timestamp: i64, start_offset: i64) -> Option<FoundOffset> {
        TimePlan::in_memory(Query::AtOrAfter(timestamp), start_offset, self.batches.clone()).await
    }

    /// The largest timestamp from `start_offset` on; -1 if there is none.
    pub async fn max_timestamp(&self, start_offset: i64) -> i64 {
        TimePlan::in_memory(Query::Newest, start_offset, self.batches.clone()).await.map_or(-1, |found| found.timestamp)
    }
}
