//! The tail of a log in memory: all unflushed batches, and the most recently flushed ones.
//!
//! *Which core*: the log's.
//! *Invariants*: chunks hold whole batches in order and without a gap, up to the log's end; only the last chunk may
//! still be filled; memory that was given to a write or a reader never changes again: the next chunk begins with a copy of its partial
//! last block. After the last batch, an open chunk may hold any bytes; sealing zeros them up to the end of the block,
//! because a write takes whole blocks.
//! *Not here*: files and flushing (flush), older batches (read), which chunks stay (`eviction`).
//! *Why* chunks are never enlarged: an append copies a batch once, and writes, followers and consumers all use that copy.
//! One write takes several chunks.

mod eviction;

use std::borrow::Cow;
use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use records::batch::{self, BatchError, BatchHeader, HEADER_BYTES, SharedBatches};
use smallvec::SmallVec;

use super::file::SegmentFile;
use crate::disk::{BLOCK_BYTES, Blocks, IoBuffer};
use eviction::ReaderActivity;
pub use eviction::TailUsage;

/// Maximum number of bytes that one flush writes, unless a single batch is larger. A larger write would only make all
/// clients of the flush cycle wait longer.
pub(super) const FLUSH_BYTES_MAX: usize = (2 << 20) + (64 << 10);
/// A chunk is larger than this only for a batch that needs it.
const CHUNK_BYTES_MAX: usize = 128 << 10;
/// A search for an offset checks this many of the newest chunks before it falls back to a binary search.
const LINEAR_SEARCH_CHUNKS: usize = 8;
/// Minimum distance between two entries of `Chunk::sparse_index`.
const INDEX_INTERVAL_BYTES: usize = 4096;

/// Consecutive runs of whole batches. Only a run that begins with a gap batch is a copy.
pub(super) type Runs<'a> = SmallVec<Cow<'a, [u8]>, 4>;

enum Memory {
    Open(IoBuffer),
    Sealed(Bytes),
}

impl Memory {
    fn bytes(&self) -> &[u8] {
        match self {
            Memory::Open(buffer) => buffer,
            Memory::Sealed(buffer) => buffer,
        }
    }
}

/// A contiguous part of one segment in memory.
pub(super) struct Chunk {
    pub(super) file: Rc<SegmentFile>,
    /// Position in the file of the first byte; a multiple of the block size.
    pub(super) start: u64,
    memory: Memory,
    /// Index of the first whole batch. The bytes before it belong to older batches, and are there to complete the
    /// block.
    first: usize,
    used: usize,
    pub(super) base_offset: i64,
    pub(super) end_offset: i64,
    /// Base offset and index of some of the batches, so that a search need not visit every batch.
    sparse_index: SmallVec<(i64, usize), 4>,
    /// The sum of the capacities of all earlier chunks, including dropped ones. With this running total, one
    /// subtraction gives the memory of any range of chunks.
    earlier_chunks_bytes: usize,
    /// When the chunk got its last batch, as a number that the shard assigns and never decreases. The shard evicts the
    /// chunks with the lowest stamps first. `None` from an append until the next [`super::Log::stamp_tail`].
    last_append_stamp: Option<u64>,
}

impl Chunk {
    /// Creates a chunk that holds only the log's partial last block, and serves no batches. The data in `block` ends at
    /// `end_position` of the file.
    pub(super) fn partial(file: &Rc<SegmentFile>, mut block: IoBuffer, end_position: u64, end_offset: i64) -> Chunk {
        let used = (end_position % BLOCK_BYTES as u64) as usize;
        block[used..].fill(0);
        Chunk {
            file: Rc::clone(file),
            start: end_position - used as u64,
            memory: Memory::Sealed(block.freeze()),
            first: used,
            used,
            base_offset: end_offset,
            end_offset,
            sparse_index: SmallVec::new(),
            earlier_chunks_bytes: 0,
            last_append_stamp: Some(0),
        }
    }
    pub(super) fn end_position(&self) -> u64 {
        self.start + self.used as u64
    }
    /// Makes the chunk immutable, and returns all its memory.
    fn seal(&mut self) -> &Bytes {
        self.memory = match std::mem::replace(&mut self.memory, Memory::Sealed(Bytes::new())) {
            Memory::Open(mut buffer) => {
                buffer[self.used..self.used.next_multiple_of(BLOCK_BYTES)].fill(0);
                Memory::Sealed(buffer.freeze())
            }
            sealed @ Memory::Sealed(_) => sealed,
        };
        let Memory::Sealed(memory) = &self.memory else { unreachable!("it was sealed just now") };
        memory
    }
    /// Adds a part of the chunk to `batches`. An open chunk is sealed for that only if little of it is wasted.
    fn share(&mut self, part: Range<usize>, batches: &mut SharedBatches) {
        match self.is_open() && 2 * part.len() < self.capacity().max(8 * BLOCK_BYTES) {
            true => batches.push_copy(&self.memory.bytes()[part]),
            false => batches.push_part(self.seal(), part),
        }
    }
    fn is_open(&self) -> bool {
        matches!(self.memory, Memory::Open(_))
    }
    fn capacity(&self) -> usize {
        self.memory.bytes().len()
    }
    fn cumulative_bytes(&self) -> usize {
        self.earlier_chunks_bytes + self.capacity()
    }
    fn holds_room_for(&self, bytes: usize) -> bool {
        // A chunk is written whole, and recovery allows a larger torn write only for a single batch.
        self.used + bytes <= self.capacity().min(FLUSH_BYTES_MAX)
    }
    /// The index of the batch that holds `offset`, which is within the chunk.
    fn find(&self, offset: i64) -> usize {
        let after = self.sparse_index.partition_point(|(base_offset, _)| *base_offset <= offset);
        let mut index = self.sparse_index[after - 1].1;
        while last_offset(&self.memory.bytes()[index..]) < offset {
            index += batch_bytes(&self.memory.bytes()[index..]);
        }
        index
    }
    /// Finds the longest run of whole batches from `index` on that ends at or below `limit_end` and takes at most
    /// `bytes_max`. Returns the index and the offset at which it ends.
    fn run(&self, index: usize, limit_end: i64, bytes_max: usize, at_least_one: bool) -> (usize, i64) {
        let bytes = self.memory.bytes();
        let (mut at, mut end_offset) = (index, base_offset(&bytes[index..]));
        // Skip ahead using the sparse index, so that only a few batches are visited one by one.
        let within = |(offset, indexed): &(i64, usize)| {
            *indexed <= index || (*offset <= limit_end && *indexed - index <= bytes_max)
        };
        if let Some((offset, indexed)) = self.sparse_index[..self.sparse_index.partition_point(within)].last()
            && *indexed > index
        {
            (at, end_offset) = (*indexed, *offset);
        }
        while at < self.used {
            let (next, last) = (at + batch_bytes(&bytes[at..]), last_offset(&bytes[at..]));
            let fits = next - index <= bytes_max || (at_least_one && at == index);
            if last >= limit_end || !fits {
                break;
            }
            (at, end_offset) = (next, last + 1);
        }
        (at, end_offset)
    }
}

/// A run of whole batches.
enum Found {
    Stored {
        chunk: usize,
        part: Range<usize>,
    },
    /// It begins with a gap batch, which is cut to the offsets that were asked for.
    Changed(Vec<u8>),
}

pub(super) struct Tail {
    chunks: VecDeque<Chunk>,
    /// What has been appended since the last write was planned.
    unwritten_bytes: usize,
    /// The size of the batch that was appended last.
    pub(super) last_batch_bytes: usize,
    readers: ReaderActivity,
}

impl Tail {
    pub(super) fn new(last: Option<Chunk>) -> Tail {
        let chunks = last.into_iter().collect();
        Tail { chunks, unwritten_bytes: 0, last_batch_bytes: 0, readers: ReaderActivity::default() }
    }

    /// First offset that is in memory; the log's end if none is.
    pub(super) fn start_offset(&self, log_end_offset: i64) -> i64 {
        self.chunks.front().map_or(log_end_offset, |chunk| chunk.base_offset)
    }
    /// The number of chunks that end at or below `offset`. The newest chunks are checked first, because most offsets
    /// are near the log's end. A binary search would touch older chunks, which have left the processor's cache.
    fn chunk_count_below(&self, offset: i64) -> usize {
        let is_below = |chunk: &Chunk| chunk.end_offset <= offset;
        match self.chunks.iter().rev().take(LINEAR_SEARCH_CHUNKS).position(is_below) {
            Some(later) => self.chunks.len() - later,
            None => self.chunks.partition_point(is_below),
        }
    }
    /// Copies a batch to the end of the log, which is at `end_position` of `file`. Returns the copy, in which the
    /// caller sets the offset. If the CRC is wrong, the tail stays as it is.
    pub(super) fn push(
        &mut self,
        file: &Rc<SegmentFile>,
        end_position: u64,
        header: &BatchHeader,
        batch: &[u8],
    ) -> Result<&mut [u8], BatchError> {
        match self.chunks.back_mut().filter(|last| Rc::ptr_eq(&last.file, file) && last.holds_room_for(batch.len())) {
            Some(Chunk { memory: Memory::Open(buffer), used, .. }) => {
                batch::copy_checked(&mut buffer[*used..][..batch.len()], batch)?;
            }
            Some(_) | None => {
                let partial = (end_position % BLOCK_BYTES as u64) as usize;
                let mut buffer = IoBuffer::for_new_records(capacity_for(partial + batch.len(), self.unwritten_bytes));
                batch::copy_checked(&mut buffer[partial..][..batch.len()], batch)?;
                self.begin_chunk(file, end_position, header.base_offset, buffer);
            }
        }
        let last = self.chunks.back_mut().expect("there is an open chunk");
        assert_eq!(last.end_position(), end_position, "the tail ends elsewhere than its segment");
        let at = last.used;
        let end = last.used + batch.len();
        let Memory::Open(buffer) = &mut last.memory else { unreachable!("the last chunk is open") };
        self.unwritten_bytes += batch.len();
        self.last_batch_bytes = batch.len();
        self.readers.on_appended(batch.len());
        last.last_append_stamp = None;
        last.used = end;
        last.end_offset = header.end_offset();
        if last.sparse_index.last().is_none_or(|(_, indexed)| at - indexed >= INDEX_INTERVAL_BYTES) {
            last.sparse_index.push((header.base_offset, at));
        }
        Ok(&mut buffer[at..end])
    }
    /// Begins an open chunk at the end of the log. It takes over the batches of the last chunk if they all lie in the
    /// partial last block.
    fn begin_chunk(&mut self, file: &Rc<SegmentFile>, end_position: u64, end_offset: i64, mut buffer: IoBuffer) {
        let partial = (end_position % BLOCK_BYTES as u64) as usize;
        let start = end_position - partial as u64;
        let mut first = partial;
        let mut base_offset = end_offset;
        let mut sparse_index = SmallVec::new();
        if partial > 0 {
            let last = self.chunks.back_mut().expect("the partial last block is in memory");
            assert_eq!(last.end_position(), end_position, "the tail ends elsewhere than its segment");
            let shift = (start - last.start) as usize;
            buffer[..partial].copy_from_slice(&last.memory.bytes()[shift..last.used]);
            if last.first >= shift {
                first = last.first - shift;
                base_offset = last.base_offset;
                sparse_index.extend(last.sparse_index.iter().map(|(offset, at)| (*offset, at - shift)));
                self.chunks.pop_back();
            }
        }
        if let Some(last) = self.chunks.back_mut() {
            last.seal();
        }
        let earlier_chunks_bytes = self.chunks.back().map_or(0, Chunk::cumulative_bytes);
        let memory = Memory::Open(buffer);
        let file = Rc::clone(file);
        self.chunks.push_back(Chunk {
            file,
            start,
            memory,
            first,
            used: partial,
            base_offset,
            end_offset,
            sparse_index,
            earlier_chunks_bytes,
            last_append_stamp: None,
        });
    }

    /// The memory of the chunks that are not completely flushed, which is about the size of their writes.
    pub(super) fn unflushed_bytes(&self, flushed_end_offset: i64) -> usize {
        self.chunks.range(self.chunk_count_below(flushed_end_offset)..).map(|chunk| chunk.used).sum()
    }

    /// Seals the oldest chunks that are not completely flushed, as many as one write of `bytes_max` takes, and at least
    /// one. Returns the position and the blocks of that write, and its last chunk.
    pub(super) fn next_to_flush(&mut self, flushed_end_offset: i64, bytes_max: usize) -> Option<(u64, Blocks, &Chunk)> {
        let first = self.chunks.iter().rposition(|chunk| chunk.end_offset <= flushed_end_offset).map_or(0, |it| it + 1);
        let &Chunk { ref file, start, .. } = self.chunks.get(first)?;
        let bytes_max = bytes_max.min(FLUSH_BYTES_MAX) as u64;
        let fits = |it: &&Chunk| Rc::ptr_eq(&it.file, file) && it.end_position() - start <= bytes_max;
        let last = first + self.chunks.range(first + 1..).take_while(fits).count();
        let blocks = (first..=last).map(|index| {
            // The next chunk has the partial last block too.
            let used = self.chunks[index].used;
            let blocks = if index == last { used.div_ceil(BLOCK_BYTES) } else { used / BLOCK_BYTES };
            self.chunks[index].seal().slice(..blocks * BLOCK_BYTES)
        });
        self.unwritten_bytes = 0;
        Some((start, blocks.collect(), &self.chunks[last]))
    }

    /// The whole batches from the one containing `offset` (which must be in memory) up to `limit_end`, and the offset at
    /// which the next read begins. They take at most `bytes_max`; with `at_least_one`, the first may have any size.
    pub(super) fn read(&self, offset: i64, limit_end: i64, bytes_max: usize, at_least_one: bool) -> (Runs<'_>, i64) {
        let (found, next_offset) = self.find(offset..limit_end, bytes_max, at_least_one);
        let runs = found.into_iter().map(|run| match run {
            Found::Stored { chunk, part } => Cow::Borrowed(&self.chunks[chunk].memory.bytes()[part]),
            Found::Changed(copy) => Cow::Owned(copy),
        });
        (runs.collect(), next_offset)
    }
    /// As [`Tail::read`], for a reader that keeps the batches.
    pub(super) fn share(&mut self, offsets: Range<i64>, bytes_max: usize, at_least_one: bool) -> (SharedBatches, i64) {
        let ((found, next_offset), mut batches) =
            (self.find(offsets, bytes_max, at_least_one), SharedBatches::default());
        for run in found {
            match run {
                Found::Stored { chunk, part } => self.chunks[chunk].share(part, &mut batches),
                Found::Changed(copy) => batches.push_copy(&copy),
            }
        }
        (batches, next_offset)
    }
    fn find(&self, offsets: Range<i64>, bytes_max: usize, at_least_one: bool) -> (SmallVec<Found, 4>, i64) {
        let mut runs = SmallVec::new();
        let mut next_offset = offsets.start;
        let mut left = bytes_max;
        let first = self.chunk_count_below(offsets.start);
        for (chunk, index) in self.chunks.range(first..).take_while(|it| it.base_offset < offsets.end).zip(first..) {
            let bytes = chunk.memory.bytes();
            let start = chunk.find(next_offset.max(chunk.base_offset));
            let (end, end_offset) = chunk.run(start, offsets.end, left, at_least_one && runs.is_empty());
            if runs.is_empty() && BatchHeader::parse(&bytes[start..]).is_ok_and(|header| header.is_gap()) {
                let mut copy = bytes[start..end].to_vec();
                if copy.is_empty() && batch::write_gap_within(&bytes[start..], offsets.clone(), &mut copy) {
                    return (SmallVec::from([Found::Changed(copy)]), offsets.end);
                }
                batch::begin_gap_at(&mut copy, offsets.start);
                runs.extend((end > start).then_some(Found::Changed(copy)));
            } else if end > start {
                runs.push(Found::Stored { chunk: index, part: start..end });
            }
            left = left.saturating_sub(end - start);
            next_offset = next_offset.max(end_offset);
            if end < chunk.used {
                break;
            }
        }
        (runs, next_offset)
    }
    /// The bytes from `position` of `file` to the log's end, which must not be flushed yet.
    pub(super) fn since(&self, file: &Rc<SegmentFile>, mut position: u64) -> impl Iterator<Item = &[u8]> {
        let first = self.chunks.iter().rposition(|chunk| Rc::ptr_eq(&chunk.file, file) && chunk.start <= position);
        self.chunks.range(first.expect("what is not flushed is in memory")..).map(move |chunk| {
            let from = std::mem::replace(&mut position, chunk.end_position());
            &chunk.memory.bytes()[(from - chunk.start) as usize..chunk.used]
        })
    }
    /// Copies whole blocks of `file`; `None` unless the tail has all of them.
    pub(super) fn copy(&self, file: &Rc<SegmentFile>, blocks: Range<u64>) -> Option<IoBuffer> {
        let of_file = |chunk: &Chunk| Rc::ptr_eq(&chunk.file, file);
        let first = self.chunks.iter().rposition(|chunk| of_file(chunk) && chunk.start <= blocks.start)?;
        let (mut copy, mut at) = (IoBuffer::uncleared((blocks.end - blocks.start) as usize), blocks.start);
        for chunk in self.chunks.range(first..).take_while(|chunk| of_file(chunk) && chunk.start < blocks.end) {
            let end = chunk.end_position().min(blocks.end);
            let bytes =
                chunk.memory.bytes().get(at.checked_sub(chunk.start)? as usize..(end - chunk.start) as usize)?;
            copy[(at - blocks.start) as usize..][..bytes.len()].copy_from_slice(bytes);
            at = end;
        }
        (at == blocks.end).then_some(copy)
    }
    /// Number of bytes from the batch containing `offset` up to `limit_end`.
    pub(super) fn bytes_between(&self, offset: i64, limit_end: i64) -> usize {
        let mut bytes = 0;
        let first = self.chunk_count_below(offset);
        for chunk in self.chunks.range(first..).take_while(|chunk| chunk.base_offset < limit_end) {
            let start = chunk.find(offset.max(chunk.base_offset));
            bytes += chunk.run(start, limit_end, usize::MAX, false).0 - start;
        }
        bytes
    }
}

/// The size of a new chunk. The chunks of one write double in size, so they are few, and about half full at least. There
/// are few sizes, because only a buffer of the same size can be reused.
fn capacity_for(needed: usize, unwritten: usize) -> usize {
    match needed {
        ..=CHUNK_BYTES_MAX => (needed + unwritten).next_power_of_two().clamp(BLOCK_BYTES, CHUNK_BYTES_MAX),
        _ => needed.next_multiple_of(needed.next_power_of_two() / 8),
    }
}

fn field<const N: usize>(batch: &[u8], at: usize) -> [u8; N] {
    assert!(batch.len() >= HEADER_BYTES, "a whole batch");
    let mut out = [0; N];
    out.copy_from_slice(&batch[at..at + N]);
    out
}

fn base_offset(batch: &[u8]) -> i64 {
    i64::from_be_bytes(field(batch, 0))
}

fn last_offset(batch: &[u8]) -> i64 {
    base_offset(batch) + i64::from(i32::from_be_bytes(field(batch, 23)))
}

fn batch_bytes(batch: &[u8]) -> usize {
    batch::stated_bytes(batch).expect("a whole batch")
}

#[cfg(test)]
mod tests;
