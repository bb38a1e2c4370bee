//! The tail of a log in memory: all unflushed batches, and the most recently flushed ones.
//!
//! *Which core*: the log's.
//! *Invariants*: chunks hold whole batches in order and without a gap, up to the log's end; only the last chunk may
//! still grow; memory that was given to a write never changes again: the next chunk begins with a copy of its partial
//! last block. After the last batch, an open chunk may hold any bytes; sealing zeros them up to the end of the block,
//! because a write takes whole blocks.
//! *Not here*: files and flushing (flush), older batches (read).
//! *Why* one buffer: an append copies a batch once, and flushes and replication use that copy. Consumers share another one.

mod shared;

use std::borrow::Cow;
use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use smallvec::{SmallVec, smallvec};

use super::file::SegmentFile;
use crate::batch::{self, BatchHeader, HEADER_BYTES};
use crate::disk::{BLOCK_BYTES, IoBuffer};
use shared::LastRead;

/// Maximum number of bytes that one flush writes, unless a single batch is larger. A larger write would only make all
/// clients of the flush cycle wait longer.
pub(super) const FLUSH_BYTES_MAX: usize = (2 << 20) + (64 << 10);
/// Minimum distance between two entries of `Chunk::marks`.
const MARK_INTERVAL_BYTES: usize = 4096;

/// Consecutive runs of whole batches. Only a run that begins with a gap batch is a copy.
pub(super) type Runs<'a> = SmallVec<[Cow<'a, [u8]>; 4]>;

enum Memory {
    Open(IoBuffer),
    Sealed(Rc<IoBuffer>),
    /// Placeholder while an open chunk is being sealed.
    Moving,
}

impl Memory {
    fn bytes(&self) -> &[u8] {
        match self {
            Memory::Open(buffer) => buffer,
            Memory::Sealed(buffer) => buffer,
            Memory::Moving => &[],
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
    marks: Vec<(i64, usize)>,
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
            memory: Memory::Sealed(Rc::new(block)),
            first: used,
            used,
            base_offset: end_offset,
            end_offset,
            marks: Vec::new(),
        }
    }
    /// Position in the file after the last byte.
    pub(super) fn end_position(&self) -> u64 {
        self.start + self.used as u64
    }
    /// Makes the chunk immutable, and returns its buffer padded to whole blocks for writing.
    fn seal(&mut self) -> Rc<IoBuffer> {
        let sealed = match std::mem::replace(&mut self.memory, Memory::Moving) {
            Memory::Open(mut buffer) => {
                let whole_blocks = self.used.next_multiple_of(BLOCK_BYTES);
                buffer[self.used..whole_blocks].fill(0);
                Rc::new(fitted(buffer, whole_blocks))
            }
            Memory::Sealed(buffer) => buffer,
            Memory::Moving => unreachable!("nothing else moves it"),
        };
        self.memory = Memory::Sealed(Rc::clone(&sealed));
        sealed
    }
    fn is_open(&self) -> bool {
        matches!(self.memory, Memory::Open(_))
    }
    fn capacity(&self) -> usize {
        self.memory.bytes().len()
    }
    fn holds_room_for(&self, bytes: usize) -> bool {
        self.used + bytes <= FLUSH_BYTES_MAX || self.base_offset == self.end_offset
    }
    /// The index of the batch that holds `offset`, which is within the chunk.
    fn find(&self, offset: i64) -> usize {
        let after = self.marks.partition_point(|(base_offset, _)| *base_offset <= offset);
        let mut index = self.marks[after - 1].1;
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
        // Skip ahead using the marks, so that only a few batches are visited one by one.
        let within =
            |(offset, mark): &(i64, usize)| *mark <= index || (*offset <= limit_end && *mark - index <= bytes_max);
        if let Some((offset, mark)) = self.marks[..self.marks.partition_point(within)].last()
            && *mark > index
        {
            (at, end_offset) = (*mark, *offset);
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

/// The chunks of one log.
pub(super) struct Tail {
    chunks: VecDeque<Chunk>,
    /// Memory that the chunks take, in bytes.
    bytes: usize,
    /// Size of the last written chunk: the next one will probably need as much.
    hint_bytes: usize,
    last_read: LastRead,
}

impl Tail {
    pub(super) fn new(last: Option<Chunk>) -> Tail {
        let bytes = last.iter().map(Chunk::capacity).sum();
        Tail { chunks: last.into_iter().collect(), bytes, hint_bytes: BLOCK_BYTES, last_read: LastRead::default() }
    }

    /// First offset that is in memory; the log's end if none is.
    pub(super) fn start_offset(&self, log_end_offset: i64) -> i64 {
        self.chunks.front().map_or(log_end_offset, |chunk| chunk.base_offset)
    }
    /// Copies a batch to the end of the log, which is at `end_position` of `file`. Returns the copy, in which the
    /// caller sets the offset.
    pub(super) fn push(
        &mut self,
        file: &Rc<SegmentFile>,
        end_position: u64,
        header: &BatchHeader,
        batch: &[u8],
    ) -> &mut [u8] {
        let fits = self
            .chunks
            .back()
            .is_some_and(|last| last.is_open() && Rc::ptr_eq(&last.file, file) && last.holds_room_for(batch.len()));
        if !fits {
            self.begin_chunk(file, end_position, header.base_offset, batch.len());
        }
        let last = self.chunks.back_mut().expect("there is an open chunk");
        assert_eq!(last.end_position(), end_position, "the tail ends elsewhere than its segment");
        let (at, end) = (last.used, last.used + batch.len());
        let Memory::Open(buffer) = &mut last.memory else { unreachable!("the last chunk is open") };
        let capacity = buffer.len();
        if end > capacity {
            let mut larger = IoBuffer::uncleared(capacity_for(end, 2 * capacity));
            larger[..at].copy_from_slice(&buffer[..at]);
            self.bytes += larger.len() - capacity;
            *buffer = larger;
        }
        buffer[at..end].copy_from_slice(batch);
        last.used = end;
        last.end_offset = header.end_offset();
        if last.marks.last().is_none_or(|(_, mark)| at - mark >= MARK_INTERVAL_BYTES) {
            last.marks.push((header.base_offset, at));
        }
        &mut buffer[at..end]
    }
    /// Begins an open chunk at the end of the log. It takes over the batches of the last chunk if they all lie in the
    /// partial last block.
    fn begin_chunk(&mut self, file: &Rc<SegmentFile>, end_position: u64, end_offset: i64, room_bytes: usize) {
        let partial = (end_position % BLOCK_BYTES as u64) as usize;
        let start = end_position - partial as u64;
        let mut buffer = IoBuffer::uncleared(capacity_for(partial + room_bytes, self.hint_bytes));
        let (mut first, mut base_offset, mut marks) = (partial, end_offset, Vec::new());
        if partial > 0 {
            let last = self.chunks.back_mut().expect("the partial last block is in memory");
            assert_eq!(last.end_position(), end_position, "the tail ends elsewhere than its segment");
            let shift = (start - last.start) as usize;
            buffer[..partial].copy_from_slice(&last.memory.bytes()[shift..last.used]);
            if last.first >= shift {
                (first, base_offset) = (last.first - shift, last.base_offset);
                marks.extend(last.marks.iter().map(|(offset, at)| (*offset, at - shift)));
                let taken = self.chunks.pop_back().expect("it is there");
                self.bytes -= taken.capacity();
            }
        }
        if let Some(last) = self.chunks.len().checked_sub(1) {
            self.seal(last);
        }
        self.bytes += buffer.len();
        let (memory, file) = (Memory::Open(buffer), Rc::clone(file));
        self.chunks.push_back(Chunk { file, start, memory, first, used: partial, base_offset, end_offset, marks });
    }

    /// Seals the oldest chunk that is not completely flushed, and returns it with its now immutable buffer.
    pub(super) fn next_to_flush(&mut self, flushed_end_offset: i64) -> Option<(&Chunk, Rc<IoBuffer>)> {
        let index = self.chunks.partition_point(|chunk| chunk.end_offset <= flushed_end_offset);
        if index == self.chunks.len() {
            return None;
        }
        let memory = self.seal(index);
        self.hint_bytes = memory.len().min(FLUSH_BYTES_MAX);
        Some((&self.chunks[index], memory))
    }
    fn seal(&mut self, index: usize) -> Rc<IoBuffer> {
        let chunk = &mut self.chunks[index];
        self.bytes -= chunk.capacity();
        let memory = chunk.seal();
        self.bytes += chunk.capacity();
        memory
    }

    /// Drops the oldest flushed chunks until the tail takes at most `bytes_max`. The last chunk always stays, because
    /// the next one needs its partial last block.
    pub(super) fn evict(&mut self, flushed_end_offset: i64, bytes_max: usize) {
        while self.bytes > bytes_max && self.chunks.len() > 1 {
            let first = self.chunks.front().expect("there is more than one");
            if first.end_offset > flushed_end_offset {
                return;
            }
            self.bytes -= first.capacity();
            self.chunks.pop_front();
        }
    }
    /// Frees the spare room of the open chunk. That was sized for a write like the last one, and batches that go into the
    /// journal may keep it open for long.
    pub(super) fn fit_open(&mut self) {
        let Some(Chunk { memory: Memory::Open(buffer), used, .. }) = self.chunks.back_mut() else { return };
        let capacity = capacity_for(*used, 0);
        if capacity < buffer.len() {
            let mut smaller = IoBuffer::uncleared(capacity);
            smaller[..*used].copy_from_slice(&buffer[..*used]);
            self.bytes -= std::mem::replace(buffer, smaller).len() - capacity;
        }
    }
    /// Drops the chunks of the sealed segments below `end_offset`, which a compaction has replaced. They would serve
    /// removed records, and keep the old files open.
    pub(super) fn forget_below(&mut self, end_offset: i64) {
        while let Some(first) = self.chunks.front().filter(|first| first.end_offset <= end_offset) {
            self.bytes -= first.capacity();
            self.chunks.pop_front();
        }
    }
    /// Drops everything except the partial last block. The log must be flushed to its end.
    pub(super) fn shrink(&mut self) {
        let Some(mut last) = self.chunks.pop_back() else { return };
        self.chunks = VecDeque::new();
        let (end_position, shift) = (last.end_position(), last.used - last.used % BLOCK_BYTES);
        if end_position.is_multiple_of(BLOCK_BYTES as u64) {
            self.bytes = 0;
            return;
        }
        if last.capacity() > BLOCK_BYTES {
            let block = IoBuffer::padded(&last.memory.bytes()[shift..last.used]);
            last = Chunk::partial(&last.file, block, end_position, last.end_offset);
        }
        self.bytes = last.capacity();
        self.hint_bytes = BLOCK_BYTES;
        self.chunks.push_back(last);
    }
    /// Memory that the tail takes, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
    /// The same as [`Tail::bytes`], but summed up from the chunks.
    #[cfg(test)]
    pub(super) fn counted_bytes(&self) -> usize {
        self.chunks.iter().map(Chunk::capacity).sum()
    }

    /// The whole batches from the one containing `offset` (which must be in memory) up to `limit_end`, and the offset at
    /// which the next read begins. They take at most `bytes_max`; with `at_least_one`, the first may have any size.
    pub(super) fn read(&self, offset: i64, limit_end: i64, bytes_max: usize, at_least_one: bool) -> (Runs<'_>, i64) {
        let (mut runs, mut next_offset, mut left) = (Runs::new(), offset, bytes_max);
        let first = self.chunks.partition_point(|chunk| chunk.end_offset <= offset);
        for chunk in self.chunks.range(first..).take_while(|chunk| chunk.base_offset < limit_end) {
            let (bytes, start) = (chunk.memory.bytes(), chunk.find(next_offset.max(chunk.base_offset)));
            let (end, end_offset) = chunk.run(start, limit_end, left, at_least_one && runs.is_empty());
            let mut gap = Vec::new();
            if end > start {
                runs.push(bytes[start..end].into());
            } else if runs.is_empty() && batch::write_gap_within(&bytes[start..], offset..limit_end, &mut gap) {
                return (smallvec![gap.into()], limit_end);
            }
            (left, next_offset) = (left.saturating_sub(end - start), next_offset.max(end_offset));
            if end < chunk.used {
                break;
            }
        }
        if let Some(run) = runs.first_mut().filter(|run| BatchHeader::parse(run).is_ok_and(|header| header.is_gap())) {
            batch::begin_gap_at(run.to_mut(), offset);
        }
        (runs, next_offset)
    }
    /// As [`Tail::read`]. Readers of the same batches get one copy, for as long as any of them holds it.
    pub(super) fn read_shared(&mut self, offsets: Range<i64>, bytes_max: usize, at_least_one: bool) -> (Bytes, i64) {
        self.last_read.get(&offsets, bytes_max, at_least_one).unwrap_or_else(|| {
            let (runs, next_offset) = self.read(offsets.start, offsets.end, bytes_max, at_least_one);
            let records = runs.concat();
            drop(runs);
            (self.last_read.share(offsets.start..next_offset, records), next_offset)
        })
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
        let first = self.chunks.partition_point(|chunk| chunk.end_offset <= offset);
        for chunk in self.chunks.range(first..).take_while(|chunk| chunk.base_offset < limit_end) {
            let start = chunk.find(offset.max(chunk.base_offset));
            bytes += chunk.run(start, limit_end, usize::MAX, false).0 - start;
        }
        bytes
    }
}

/// The first `bytes` of a buffer. Trimming frees no memory, so the bytes are copied if they are less than half of the
/// buffer.
fn fitted(mut buffer: IoBuffer, bytes: usize) -> IoBuffer {
    if 2 * bytes >= buffer.len() {
        buffer.trim(bytes);
        return buffer;
    }
    let mut copy = IoBuffer::uncleared(bytes);
    copy.copy_from_slice(&buffer[..bytes]);
    copy
}

/// The size of a new buffer: the larger of `needed` and `wanted`, where `wanted` is limited to [`FLUSH_BYTES_MAX`]. Below
/// that it is a power of two, because only a buffer of the same size can be reused.
fn capacity_for(needed: usize, wanted: usize) -> usize {
    needed.max(needed.max(wanted).next_power_of_two().min(FLUSH_BYTES_MAX)).next_multiple_of(BLOCK_BYTES)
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
mod tests {
    use super::*;
    use crate::data_dir::home::Home;
    use crate::disk::{Disk, SimDisk, SimDiskOptions};
    use crate::log::file::FileState;
    use crate::log::tests::rig::batch;
    use std::path::Path;

    /// A tail, its segment, and where it ends.
    struct Rig {
        tail: Tail,
        file: Rc<SegmentFile>,
        end_position: u64,
        end_offset: i64,
    }

    impl Rig {
        fn new() -> Rig {
            let disk = Disk::Sim(SimDisk::new(1, SimDiskOptions::default()));
            let file = SegmentFile::new(&disk, &Rc::new(Home::at(Path::new("/log"))), 1, 0, FileState::Missing);
            Rig { tail: Tail::new(None), file, end_position: 0, end_offset: 0 }
        }
        fn push(&mut self, bytes: usize) {
            let mut bytes = batch(1, bytes, 5, 7);
            let header = BatchHeader::parse(&bytes).expect("valid");
            let header = BatchHeader { base_offset: self.end_offset, ..header };
            crate::batch::assign(&mut bytes, self.end_offset, header.leader_epoch);
            self.tail.push(&self.file, self.end_position, &header, &bytes);
            (self.end_position, self.end_offset) = (self.end_position + bytes.len() as u64, self.end_offset + 1);
            assert_eq!(self.tail.bytes(), self.tail.counted_bytes());
        }
        /// Writes everything; returns the sizes of the writes.
        fn flush(&mut self) -> Vec<usize> {
            let (mut flushed, mut writes) = (self.tail.start_offset(0), Vec::new());
            while let Some((chunk, memory)) = self.tail.next_to_flush(flushed) {
                writes.push(memory.len());
                flushed = chunk.end_offset;
            }
            assert_eq!(self.tail.bytes(), self.tail.counted_bytes());
            writes
        }
    }

    #[test]
    fn eviction_keeps_most_of_the_allowed_bytes_in_the_tail() {
        let mut rig = Rig::new();
        for _ in 0..5 {
            for _ in 0..50 {
                rig.push(100_001);
            }
            rig.flush();
        }
        rig.tail.evict(rig.end_offset, 4 << 20);
        assert!(rig.tail.bytes() > 2 << 20, "what may stay does: {}", rig.tail.bytes());
    }

    #[test]
    fn readers_of_the_same_batches_share_them_within_their_own_limits() {
        let mut rig = Rig::new();
        (0..3).for_each(|_| rig.push(100_000));
        let (one, _) = rig.tail.read_shared(0..1, 1 << 20, true);
        assert_eq!(rig.tail.read_shared(0..1, 1 << 20, false).0.as_ptr(), one.as_ptr());
        assert_eq!(rig.tail.read_shared(0..3, 10, true).0.as_ptr(), one.as_ptr());
        assert_eq!(rig.tail.read_shared(0..1, 10, false), (Bytes::new(), 0));
        let all = rig.tail.read_shared(0..3, 1 << 20, true);
        assert_eq!(all.1, 3);
        assert_eq!(rig.tail.read_shared(0..3, 250_000, true).1, 2);
        assert_eq!(rig.tail.read_shared(0..1, 1 << 20, true), (one, 1));
    }

    /// Without the padding, recovery could mistake stale bytes after the tail for the next batch.
    #[test]
    fn a_write_is_padded_with_zeros_in_reused_memory() {
        let mut rig = Rig::new();
        for bytes in [300, 5000, 100, 9000, 200_000, 700, 4096] {
            rig.push(bytes);
            let (chunk, memory) = rig.tail.next_to_flush(rig.end_offset - 1).expect("it is not flushed");
            assert_eq!(memory.len(), chunk.used.next_multiple_of(BLOCK_BYTES));
            assert!(memory[chunk.used..].iter().all(|&byte| byte == 0), "after {bytes} bytes");
        }
    }

    #[test]
    fn a_small_write_after_a_large_one_keeps_no_large_memory() {
        let mut rig = Rig::new();
        for _ in 0..20 {
            rig.push(100_000);
        }
        rig.flush();
        rig.push(300);
        let (_, memory) = rig.tail.next_to_flush(rig.end_offset - 1).expect("it is not flushed");
        assert_eq!(memory.len(), BLOCK_BYTES);
        assert!(memory.allocated_bytes() <= 2 * BLOCK_BYTES);
    }
}
