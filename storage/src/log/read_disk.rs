//! Reads from segment files. Every batch is checked before it is served.
//!
//! *Which core*: the log's; the log can be used while a read runs.
//! *Invariants*: a batch is served only if its length, magic, CRC, offset and leader epoch are right; a read that
//! begins with any other fails.
//! *Not here*: choosing the segment and the limit (read).

use std::cell::Cell;
use std::ops::Range;

use bytes::BufMut;
use futures_util::future::{join_all, try_join_all};
use model::LeaderEpoch;
use model::injected::Fault;
use records::batch::{self, BatchHeader, CRC_START, HEADER_BYTES, SharedBatches};
use records::checksum;
use smallvec::SmallVec;

use super::cache::{PAGE_BYTES, Page, ReadCache, Source};
use super::read::{Cursor, Pause, ReadDone, ReadError};
use super::sparse::IndexEntry;
use crate::disk::DiskErrorReason;

/// Maximum size of a read, unless a single batch is larger.
const READ_BYTES_MAX: usize = 8 << 20;
/// Number of bytes that a read checks between two calls to `pause`: about 10 us of work.
const PAUSE_EVERY_BYTES: usize = 64 << 10;
const READ_AHEAD_BYTES_MAX: u64 = 4 << 20;

/// Where a read begins its search for the first wanted batch: at that batch or an earlier one.
#[derive(Clone, Copy, Debug)]
pub(super) enum Start {
    Beginning,
    At {
        base_offset: i64,
        position: u64,
    },
    Indexed(IndexEntry),
    /// At the position that the segment's index files give.
    IndexFile,
}

pub(super) struct DiskRead {
    pub(super) cache: ReadCache,
    /// The segment file. Below `source.end` it has flushed batches and nothing else.
    pub(super) source: Source,
    pub(super) start: Start,
    pub(super) from_offset: i64,
    /// The read returns no record at this offset or above.
    pub(super) end_offset: i64,
    pub(super) bytes_max: usize,
    pub(super) at_least_one: bool,
    pub(super) batch_bytes_max: usize,
    /// The segment's leader epochs with their start offsets, as far as they are known.
    pub(super) epochs: SmallVec<(LeaderEpoch, i64), 2>,
    /// Were the index files missing or wrong?
    pub(super) wants_index: Cell<bool>,
    pub(super) stops_at_memory: Fault,
}

/// The pages that a sequential reader will want next. They are read while the reader handles the current ones.
#[derive(Clone)]
pub struct ReadAhead {
    cache: ReadCache,
    source: Source,
    pages: Range<u64>,
}

impl ReadAhead {
    /// Reads ahead up to twice the size of this read, from `position` on: while the reader gets the first half, the
    /// disk reads the second. `None` if the cache has all of it already, or has no room.
    fn after(read: &DiskRead, position: u64) -> Option<ReadAhead> {
        let bytes = 2 * (read.bytes_max as u64).min(READ_AHEAD_BYTES_MAX / 2);
        let end = (position + bytes).min(read.source.end);
        let mut pages = position / PAGE_BYTES..end.div_ceil(PAGE_BYTES);
        while !pages.is_empty() && read.cache.holds(&read.source, pages.start) {
            pages.start += 1;
        }
        let (cache, source) = (read.cache.clone(), read.source.clone());
        let is_worth_it = !pages.is_empty() && cache.has_room_ahead(&source);
        is_worth_it.then_some(ReadAhead { cache, source, pages })
    }
    /// Reads into the cache, all pages at the same time.
    pub async fn execute(self) {
        let pages = self.pages.clone().map(|index| self.cache.read_ahead(&self.source, index));
        join_all(pages).await;
    }
}

impl std::fmt::Debug for ReadAhead {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ReadAhead({}, {:?})", self.source.file.path().display(), self.pages)
    }
}

/// The adjacent pages that a read holds at the moment.
struct Pages {
    first: u64,
    pages: Vec<Page>,
}

/// Consecutive batches that have been checked, as parts of pages.
#[derive(Default)]
struct Taken {
    parts: Vec<(Page, Range<usize>)>,
    bytes: usize,
}

impl Taken {
    fn is_empty(&self) -> bool {
        self.bytes == 0
    }
    fn push(&mut self, page: &Page, part: Range<usize>) {
        self.bytes += part.len();
        match self.parts.last_mut() {
            Some((_, last)) if last.end == part.start => last.end = part.end,
            _ => self.parts.push((page.clone(), part)),
        }
    }
    /// A gap batch at the beginning is cut so that it begins at `offset`.
    fn share_from(self, offset: i64) -> SharedBatches {
        let mut batches = SharedBatches::default();
        self.parts.into_iter().for_each(|(page, part)| batches.push_part(&page.buffer, part));
        if batches.headers().next().is_some_and(|first| first.is_gap() && first.base_offset < offset) {
            let mut copy = batches.pieces().concat();
            batch::begin_gap_at(&mut copy, offset);
            return copy.into();
        }
        batches
    }
}

impl DiskRead {
    pub(super) async fn execute(self, pause: Option<Pause<'_>>) -> Result<ReadDone, ReadError> {
        let bytes_max = self.bytes_max.min(READ_BYTES_MAX);
        let mut pages = Pages { first: 0, pages: Vec::new() };
        let (mut position, mut expected) = self.find_start(&mut pages).await?;
        let (mut records, mut paused_at) = (Taken::default(), 0);
        while expected < self.end_offset {
            // The intact batches before damage are served. The next read begins at the damage, and reports it.
            let header = match self.header(&mut pages, position, expected).await {
                Err(ReadError::Corrupt { .. }) if !records.is_empty() => break,
                header => header?,
            };
            if header.last_offset() >= self.from_offset {
                let fits = records.bytes + header.batch_bytes <= bytes_max;
                if header.end_offset() > self.end_offset {
                    if records.is_empty() {
                        // The batch seems to reach beyond the limit. If its header is damaged, that must be reported:
                        // otherwise the reader would wait forever for the limit to rise.
                        self.check(&mut pages, position, &header).await?;
                        let mut gap = Vec::new();
                        if !self.stops_at_memory.is_on()
                            && batch::write_gap_within(
                                &pages.header_at(position),
                                self.from_offset..self.end_offset,
                                &mut gap,
                            )
                        {
                            return Ok(ReadDone {
                                records: gap.into(),
                                next_offset: self.end_offset,
                                ..ReadDone::default()
                            });
                        }
                    }
                    break;
                }
                if !(fits || self.at_least_one && records.is_empty()) {
                    break;
                }
                if records.is_empty() {
                    if header.batch_bytes > self.batch_bytes_max {
                        return Ok(ReadDone::withheld(self.from_offset, header.batch_bytes));
                    }
                    let wanted = bytes_max.max(header.batch_bytes) as u64;
                    if pause.is_none() {
                        self.load(&mut pages, position, wanted.min(self.source.end - position)).await?;
                    }
                }
                match self.check(&mut pages, position, &header).await {
                    Err(ReadError::Corrupt { .. }) if !records.is_empty() => break,
                    checked => checked?,
                }
                pages.parts(position, header.batch_bytes).for_each(|(page, part)| records.push(page, part));
                if let Some(pause) = pause.filter(|_| records.bytes - paused_at >= PAUSE_EVERY_BYTES) {
                    paused_at = records.bytes;
                    pause().await;
                }
            }
            (position, expected) = (position + header.batch_bytes as u64, header.end_offset());
        }
        let records = records.share_from(self.from_offset);
        let next_offset = expected.max(self.from_offset);
        let cursor = (!records.is_empty()).then_some(Cursor { key: self.source.key, offset: expected, position });
        let wants_index = self.wants_index.get().then_some(self.source.key);
        let is_sequential = matches!(self.start, Start::At { .. }) && cursor.is_some();
        let ahead = if is_sequential { ReadAhead::after(&self, position) } else { None };
        Ok(ReadDone { records, next_offset, cursor, wants_index, ahead, withheld_bytes: None })
    }

    /// Calls `visit` for each batch, starting at the batch containing `from_offset`, until `visit` returns `Some`. Each
    /// batch is fully validated first.
    pub(super) async fn search<T>(
        &self,
        mut visit: impl FnMut(&BatchHeader, &[u8]) -> Option<T>,
    ) -> Result<Option<T>, ReadError> {
        let mut pages = Pages { first: 0, pages: Vec::new() };
        let (mut position, mut expected) = self.find_start(&mut pages).await?;
        let mut bytes = Vec::new();
        while expected < self.end_offset {
            let header = self.header(&mut pages, position, expected).await?;
            if header.end_offset() > self.end_offset {
                break;
            }
            bytes.clear();
            self.check(&mut pages, position, &header).await?;
            pages.slices(position, header.batch_bytes).for_each(|slice| bytes.extend_from_slice(slice));
            if header.last_offset() >= self.from_offset
                && let Some(found) = visit(&header, &bytes)
            {
                return Ok(Some(found));
            }
            (position, expected) = (position + header.batch_bytes as u64, header.end_offset());
        }
        Ok(None)
    }
    /// Position and base offset of the batch at which the read begins.
    async fn find_start(&self, pages: &mut Pages) -> Result<(u64, i64), ReadError> {
        match self.start {
            Start::Beginning => Ok((0, self.source.file.base_offset.get())),
            Start::At { base_offset, position } => Ok((position, base_offset)),
            Start::Indexed(place) => {
                let header = self.parse(pages, place.position).await?;
                if header.last_offset() != place.last_offset {
                    let (found, wanted) = (header.last_offset(), place.last_offset);
                    let reason = format!("a batch that ends with offset {found}, its index says {wanted}");
                    return Err(self.corrupt(place.position, reason));
                }
                Ok((place.position, header.base_offset))
            }
            Start::IndexFile => {
                let index = self.cache.index(&self.source).await?;
                let Some(place) = index.as_ref().and_then(|index| index.lookup(self.from_offset)) else {
                    self.wants_index.set(index.is_none());
                    return Ok((0, self.source.file.base_offset.get()));
                };
                match self.parse(pages, place.position).await {
                    Ok(header) if header.last_offset() == place.last_offset => Ok((place.position, header.base_offset)),
                    // Either the index or the batch is wrong. A read from the segment's beginning shows which.
                    Ok(_) | Err(ReadError::Corrupt { .. }) => {
                        self.cache.forget_index(&self.source);
                        self.wants_index.set(true);
                        pages.clear();
                        Ok((0, self.source.file.base_offset.get()))
                    }
                    Err(error) => Err(error),
                }
            }
        }
    }
    async fn parse(&self, pages: &mut Pages, position: u64) -> Result<BatchHeader, ReadError> {
        let left = self.source.end.saturating_sub(position);
        if left < HEADER_BYTES as u64 {
            return Err(self.corrupt(position, format!("{left} bytes are left where a batch should begin")));
        }
        self.load(pages, position, HEADER_BYTES as u64).await?;
        BatchHeader::parse(&pages.header_at(position)).map_err(|error| self.corrupt(position, error.to_string()))
    }
    /// The header at `position`, where the batch at offset `expected` must begin.
    async fn header(&self, pages: &mut Pages, position: u64, expected: i64) -> Result<BatchHeader, ReadError> {
        let header = self.parse(pages, position).await?;
        let left = self.source.end - position;
        let known = self.epochs.iter().rev().find(|(_, start)| *start <= header.last_offset());
        let reason = if header.base_offset != expected {
            format!("a batch at offset {}, {expected} comes next", header.base_offset)
        } else if header.last_offset_delta < 0 || header.batch_bytes as u64 > left {
            format!("a batch of {} bytes with a last offset delta of {}", header.batch_bytes, header.last_offset_delta)
        } else if let Some((epoch, _)) = known.filter(|(epoch, _)| *epoch != header.leader_epoch) {
            format!("leader epoch {:?}, but {epoch:?} wrote offset {expected}", header.leader_epoch)
        } else {
            return Ok(header);
        };
        Err(self.corrupt(position, reason))
    }

    /// Loads the batch at `position`, and checks its CRC.
    async fn check(&self, pages: &mut Pages, position: u64, header: &BatchHeader) -> Result<(), ReadError> {
        self.load(pages, position, header.batch_bytes as u64).await?;
        let crc = pages.slices(position + CRC_START as u64, header.batch_bytes - CRC_START).fold(0, checksum::append);
        if crc != header.crc {
            let reason = format!("the batch's CRC-32C is {crc:#010x}, its header says {:#010x}", header.crc);
            return Err(self.corrupt(position, reason));
        }
        Ok(())
    }

    /// Loads the pages that hold `bytes` bytes from `position`, all at the same time, and drops the pages before them.
    async fn load(&self, pages: &mut Pages, position: u64, bytes: u64) -> Result<(), ReadError> {
        let last = (position + bytes - 1) / PAGE_BYTES;
        pages.forget_before(position / PAGE_BYTES);
        let missing = pages.end()..last + 1;
        let loads = missing.map(|index| self.cache.page(&self.source, index));
        let loaded = try_join_all(loads).await.map_err(|error| match error.reason {
            // Retention has removed the file since the plan was made.
            DiskErrorReason::NotFound => ReadError::OutOfRange,
            DiskErrorReason::NoSpace | DiskErrorReason::Exhausted(_) => ReadError::Disk(error),
            DiskErrorReason::Io(_) => {
                self.source.file.is_suspect.set(true);
                ReadError::Disk(error)
            }
        })?;
        pages.pages.extend(loaded);
        if pages.end_position() < position + bytes {
            return Err(self.corrupt(pages.end_position(), "the file is shorter than it was".to_owned()));
        }
        Ok(())
    }

    fn corrupt(&self, position: u64, reason: String) -> ReadError {
        // The next read must go to the disk again.
        self.cache.forget(&self.source, position);
        self.source.file.is_suspect.set(true);
        ReadError::Corrupt { path: self.source.file.path(), position, reason }
    }
}

impl Pages {
    fn clear(&mut self) {
        *self = Pages { first: 0, pages: Vec::new() };
    }
    fn end(&self) -> u64 {
        self.first + self.pages.len() as u64
    }
    fn end_position(&self) -> u64 {
        // In a file that has lost its end, any page may be short.
        let whole = self.pages.iter().take_while(|page| page.bytes().len() as u64 == PAGE_BYTES).count();
        (self.first + whole as u64) * PAGE_BYTES + self.pages.get(whole).map_or(0, |page| page.bytes().len() as u64)
    }
    fn forget_before(&mut self, index: u64) {
        let count = index.saturating_sub(self.first).min(self.pages.len() as u64);
        self.pages.drain(..count as usize);
        self.first = if self.pages.is_empty() { index.max(self.first) } else { self.first + count };
    }
    /// The `bytes` bytes at `position`, one part for each page. The pages must be loaded.
    fn parts(&self, position: u64, bytes: usize) -> impl Iterator<Item = (&Page, Range<usize>)> {
        let end = position + bytes as u64;
        (position / PAGE_BYTES..end.div_ceil(PAGE_BYTES)).map(move |index| {
            let within = |position: u64| position.saturating_sub(index * PAGE_BYTES).min(PAGE_BYTES) as usize;
            (&self.pages[(index - self.first) as usize], within(position)..within(end))
        })
    }
    fn slices(&self, position: u64, bytes: usize) -> impl Iterator<Item = &[u8]> {
        self.parts(position, bytes).map(|(page, part)| &page.bytes()[part])
    }
    fn header_at(&self, position: u64) -> [u8; HEADER_BYTES] {
        let mut header = [0; HEADER_BYTES];
        let mut room = &mut header[..];
        self.slices(position, HEADER_BYTES).for_each(|slice| room.put_slice(slice));
        header
    }
}
