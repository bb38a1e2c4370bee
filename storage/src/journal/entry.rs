//! An entry: the data that one flush cycle puts into the journal, and its format.
//!
//! *Which core*: any.
//! *Invariants*: an entry is valid as a whole or not at all. It consists of *shares*, each of which holds data for one
//! segment and the position of that data in the segment.
//!
//! ```text
//! 0 "CHRTURN1"   8 secret u64   16 number u64   24 length u32 (all bytes)   28 crc32c u32 (of all others)   32 shares
//! share: 0 topic id, 16 bytes   16 partition i32   20 base offset of the segment i64   28 position u64
//!        36 length u32   40 bytes
//! all big-endian; zeros up to the next block
//! ```

use std::ops::Range;

use bytes::BufMut;
use crc32c::{crc32c, crc32c_append};
use model::{PartitionId, TopicId};
use records::checksum;
use uuid::Uuid;

use super::{ENTRY_BYTES_MAX, Lease};
use crate::disk::{BLOCK_BYTES, IoBuffer};

const MAGIC: &[u8; 8] = b"CHRTURN1";
pub(super) const HEADER_BYTES: usize = 32;
pub const SHARE_HEADER_BYTES: usize = 40;
/// The most bytes that the logs' data in one entry may take, including the header before each log's data.
pub const ENTRY_ROOM_BYTES: usize = ENTRY_BYTES_MAX - HEADER_BYTES;
/// Entries above this size are padded to a multiple of it.
const GRAIN_BYTES: usize = 64 << 10;

pub struct Entry {
    number: u64,
    lease: Lease,
    buffer: IoBuffer,
    length: usize,
    /// The checksum of the shares up to the index `summed`.
    crc: u32,
    summed: usize,
}

/// The data of one log in a journal entry, as replay reads it: bytes to write at a position of one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SegmentWrite {
    pub(super) partition: PartitionId,
    /// The base offset of the segment.
    pub(super) segment: i64,
    /// Where the bytes belong in the segment's file.
    pub(super) position: u64,
    /// Where the bytes lie in the journal's file.
    pub(super) bytes: Range<usize>,
}

/// An entry's sequence number and its location in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EntryHeader {
    pub(super) number: u64,
    /// Position just past the entry, excluding padding. The following entry begins at `next`.
    pub(super) end: usize,
    pub(super) next: usize,
}

impl Entry {
    /// An empty entry, with memory for `likely_bytes`.
    pub(super) fn new(number: u64, lease: Lease, likely_bytes: usize) -> Entry {
        Entry { number, lease, buffer: buffer_for(likely_bytes), length: HEADER_BYTES, crc: 0, summed: HEADER_BYTES }
    }
    pub fn number(&self) -> u64 {
        self.number
    }
    /// The lease that a log must hold if it has data in this entry.
    pub fn lease(&self) -> &Lease {
        &self.lease
    }
    pub fn is_empty(&self) -> bool {
        self.length == HEADER_BYTES
    }
    /// Adds `pieces`, of `bytes` in all, for `position` in the segment whose base offset is `segment`. Returns false if
    /// the entry is full.
    pub(crate) fn add<'a>(
        &mut self,
        partition: PartitionId,
        segment: i64,
        position: u64,
        bytes: usize,
        pieces: impl IntoIterator<Item = &'a [u8]>,
    ) -> bool {
        let end = self.length + SHARE_HEADER_BYTES + bytes;
        if end > ENTRY_BYTES_MAX {
            return false;
        }
        if end > self.buffer.len() {
            let smaller = std::mem::replace(&mut self.buffer, buffer_for(end));
            self.buffer[..self.length].copy_from_slice(&smaller[..self.length]);
        }
        let mut share = &mut self.buffer[self.length..end];
        share.put_slice(partition.topic_id.0.as_bytes());
        share.put_i32(partition.partition);
        share.put_i64(segment);
        share.put_u64(position);
        share.put_u32(bytes as u32);
        self.length += SHARE_HEADER_BYTES;
        pieces.into_iter().for_each(|piece| self.append(piece));
        assert_eq!(self.length, end, "the pieces have another size");
        true
    }
    /// Copies `piece` to the end of the entry. The checksum of a small piece is computed later, together with its
    /// neighbours.
    fn append(&mut self, piece: &[u8]) {
        let (before, place) = self.buffer[..self.length + piece.len()].split_at_mut(self.length);
        self.length += piece.len();
        if piece.len() < checksum::ONE_PASS_BYTES_MIN {
            return place.copy_from_slice(piece);
        }
        self.crc = checksum::copy(crc32c_append(self.crc, &before[self.summed..]), place, piece);
        self.summed = self.length;
    }
    /// The space that the entry takes in its file. Only the blocks with its bytes are written.
    pub(super) fn padded_bytes(&self) -> usize {
        padded(self.length)
    }
    pub(super) fn into_buffer(self, secret: u64) -> IoBuffer {
        let Entry { number, mut buffer, length, crc, summed, .. } = self;
        let mut header = &mut buffer[..];
        header.put_slice(MAGIC);
        header.put_u64(secret);
        header.put_u64(number);
        header.put_u32(length as u32);
        let crc = checksum::joined(crc32c(&buffer[..28]), crc, summed - HEADER_BYTES);
        let crc = crc32c_append(crc, &buffer[summed..length]);
        buffer[28..HEADER_BYTES].copy_from_slice(&crc.to_be_bytes());
        buffer.trim(length.next_multiple_of(BLOCK_BYTES));
        buffer[length..].fill(0);
        buffer
    }
}

/// Allocates a buffer of at least `length` bytes. Sizes are powers of two, because a freed buffer is reused only for a
/// request of the same size.
fn buffer_for(length: usize) -> IoBuffer {
    IoBuffer::for_new_records(length.next_power_of_two().max(BLOCK_BYTES))
}

/// Space that an entry of `length` bytes takes in its file.
fn padded(length: usize) -> usize {
    if length > GRAIN_BYTES {
        length.next_multiple_of(GRAIN_BYTES)
    } else {
        length.next_power_of_two().max(BLOCK_BYTES)
    }
}

fn crc(entry: &[u8]) -> u32 {
    crc32c_append(crc32c(&entry[..28]), &entry[HEADER_BYTES..])
}

fn array<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}

/// Reads the header of the entry at position `at`. Returns `None` if no complete entry begins there.
pub(super) fn read_head(file: &[u8], at: usize, secret: u64) -> Option<EntryHeader> {
    let header: [u8; HEADER_BYTES] = array(file, at)?;
    if !header.starts_with(MAGIC) || header[8..16] != secret.to_be_bytes() {
        return None;
    }
    let length = u32::from_be_bytes(array(&header, 24)?) as usize;
    if !(HEADER_BYTES..=ENTRY_BYTES_MAX).contains(&length) {
        return None;
    }
    let entry = file.get(at..at + length)?;
    let is_whole = u32::from_be_bytes(array(&header, 28)?) == crc(entry);
    let number = u64::from_be_bytes(array(&header, 16)?);
    is_whole.then_some(EntryHeader { number, end: at + length, next: at + padded(length) })
}

/// Parses the per-segment parts of the entry at `at..end`. Returns `None` if they do not fill the entry exactly, which
/// never happens for an entry that the journal wrote.
pub(super) fn parse_segment_writes(file: &[u8], at: usize, end: usize) -> Option<Vec<SegmentWrite>> {
    let mut writes = Vec::new();
    let mut at = at + HEADER_BYTES;
    while at < end {
        let topic_id = TopicId(Uuid::from_bytes(array(file, at)?));
        let partition = PartitionId { topic_id, partition: i32::from_be_bytes(array(file, at + 16)?) };
        let start = at + SHARE_HEADER_BYTES;
        let share = SegmentWrite {
            partition,
            segment: i64::from_be_bytes(array(file, at + 20)?),
            position: u64::from_be_bytes(array(file, at + 28)?),
            bytes: start..start + u32::from_be_bytes(array(file, at + 36)?) as usize,
        };
        at = share.bytes.end;
        writes.push(share);
    }
    (at == end).then_some(writes)
}
