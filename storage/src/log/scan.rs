//! Scans a segment file batch by batch, checks each batch, and uses bounded memory.
//!
//! *Which core*: the log's.
//! *Invariants*: a batch is accepted only if its length, CRC, offset and leader epoch are right; at most one window of
//! the file is in memory, whatever the file contains.
//! *Not here*: what the end of the scan means (recover), reads for clients (read).

use model::LeaderEpoch;
use model::epochs::EpochCache;
use model::transaction::Marker;
use records::batch::{self, BatchHeader, CRC_START, HEADER_BYTES};

use crate::disk::{BLOCK_BYTES, DiskError, File, IoBuffer};
use crate::drive::{DriveHandle, Work};

/// Minimum and maximum size of the read window. Each window is twice as large as the previous one. A rarely used log
/// needs only small ones: it holds just a few batches and the least space that is allocated after them.
const WINDOW_BYTES_MIN: usize = 64 << 10;
pub(super) const WINDOW_BYTES_MAX: usize = 1 << 20;
/// The maximum for a scan beside producers, whose writes may have to wait behind its reads.
const BACKGROUND_WINDOW_BYTES_MAX: usize = 256 << 10;

/// Why a scan ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Stop {
    /// The file ends, right after a batch.
    EndOfFile,
    /// Zeros where a batch would begin.
    Zeros,
    /// Something that is not a valid next batch of this log.
    Bad(String),
}

pub(super) enum Scanned {
    Batch(BatchHeader),
    Stop(Stop),
}

pub(super) struct Scanner {
    file: File,
    file_bytes: u64,
    window: Option<(u64, IoBuffer)>,
    window_bytes: usize,
    pub(super) position: u64,
    /// The base offset that the next batch must have.
    pub(super) expected: i64,
    /// The lowest leader epoch that the next batch may have.
    pub(super) epoch: Option<LeaderEpoch>,
    /// The highest leader epoch that the next batch may have. It is checked because the CRC does not cover the epoch.
    pub(super) newest_epoch: Option<LeaderEpoch>,
    /// The leader epochs of the batches, if they are known before the scan. Each batch must have exactly its own.
    pub(super) epochs: EpochCache,
    /// Is this a search for damage? It reads less at a time, and takes blocks that the device cannot read for zeros.
    pub(super) seeks_damage: bool,
    /// The drive whose budget for background work the scanner's reads wait for. By default, they do not wait.
    pub(super) drive: DriveHandle,
    pub(super) work: Work,
}

impl Scanner {
    pub(super) fn new(file: File, file_bytes: u64, position: u64, expected: i64) -> Scanner {
        Scanner {
            file,
            file_bytes,
            window: None,
            window_bytes: WINDOW_BYTES_MIN,
            position,
            expected,
            epoch: None,
            newest_epoch: None,
            epochs: EpochCache::default(),
            seeks_damage: false,
            drive: DriveHandle::default(),
            work: Work::Repair,
        }
    }
    pub(super) fn file_bytes(&self) -> u64 {
        self.file_bytes
    }
    /// Returns the batch at [`Scanner::position`], and moves the position past it.
    pub(super) async fn next(&mut self) -> Result<Scanned, DiskError> {
        let left = self.file_bytes.saturating_sub(self.position);
        if left == 0 {
            return Ok(Scanned::Stop(Stop::EndOfFile));
        }
        let head = self.bytes_at(self.position, (HEADER_BYTES as u64).min(left) as usize).await?;
        if head.iter().all(|&byte| byte == 0) {
            return Ok(Scanned::Stop(Stop::Zeros));
        }
        let header = match BatchHeader::parse(head) {
            Ok(header) => header,
            Err(error) => return Ok(Scanned::Stop(Stop::Bad(error.to_string()))),
        };
        if let Some(reason) = self.misfit(&header, left) {
            return Ok(Scanned::Stop(Stop::Bad(reason)));
        }
        let crc = self.crc(self.position + CRC_START as u64, header.batch_bytes - CRC_START).await?;
        if crc != header.crc {
            let reason = format!("the batch's CRC-32C is {crc:#010x}, its header says {:#010x}", header.crc);
            return Ok(Scanned::Stop(Stop::Bad(reason)));
        }
        self.position += header.batch_bytes as u64;
        self.expected = header.end_offset();
        self.epoch = Some(header.leader_epoch);
        Ok(Scanned::Batch(header))
    }

    /// Moves past the next batch without reading its records, if it ends at `end_offset`, and if the file's data seems to
    /// end with it. That confirms its length in place of the CRC, once the caller has found only zeros after it.
    pub(super) async fn pass_last(&mut self, end_offset: i64) -> Result<Option<BatchHeader>, DiskError> {
        let left = self.file_bytes - self.position;
        let header = BatchHeader::parse(self.peek(self.position, HEADER_BYTES).await?).ok();
        let Some(header) = header.filter(|it| self.misfit(it, left).is_none() && it.end_offset() == end_offset) else {
            return Ok(None);
        };
        let end = self.position + header.batch_bytes as u64;
        let around = HEADER_BYTES + (self.file_bytes - end).min(HEADER_BYTES as u64) as usize;
        let (before, after) = self.peek(end - HEADER_BYTES as u64, around).await?.split_at(HEADER_BYTES);
        if before.iter().all(|byte| *byte == 0) || after.iter().any(|byte| *byte != 0) {
            return Ok(None);
        }
        (self.position, self.expected, self.epoch) = (end, end_offset, Some(header.leader_epoch));
        Ok(Some(header))
    }

    /// The marker in the batch that the scan has just passed, if it is one.
    pub(super) async fn marker(&mut self, header: &BatchHeader) -> Result<Option<Marker>, DiskError> {
        if !header.may_be_marker() {
            return Ok(None);
        }
        Ok(batch::read_marker(self.bytes_at(self.position - header.batch_bytes as u64, header.batch_bytes).await?))
    }

    /// Returns the reason why `header` is not valid for the next batch, or `None` if it is valid.
    fn misfit(&self, header: &BatchHeader, left: u64) -> Option<String> {
        if header.base_offset != self.expected {
            return Some(format!("a batch at offset {}, {} comes next", header.base_offset, self.expected));
        }
        if header.last_offset_delta < 0 {
            return Some(format!("a last offset delta of {}", header.last_offset_delta));
        }
        let known = self.epochs.epoch_at(header.last_offset());
        if let Some(epoch) = known.filter(|epoch| *epoch != header.leader_epoch) {
            return Some(format!(
                "leader epoch {:?}, but {epoch:?} wrote offset {}",
                header.leader_epoch, self.expected
            ));
        }
        // A repair that does not know the epoch of lost offsets gives their gap the lowest one.
        let has_fallen = !header.is_gap() && self.epoch.is_some_and(|epoch| header.leader_epoch < epoch);
        if header.leader_epoch.0 < 0 || known.is_none() && has_fallen {
            return Some(format!("leader epoch {:?} after {:?}", header.leader_epoch, self.epoch));
        }
        if let Some(newest) = self.newest_epoch.filter(|newest| header.leader_epoch > *newest) {
            return Some(format!("leader epoch {:?}, but {newest:?} is the newest there is", header.leader_epoch));
        }
        if header.batch_bytes as u64 > left {
            return Some(format!("a batch of {} bytes, {left} before the file ends", header.batch_bytes));
        }
        None
    }

    /// CRC-32C of `bytes` from `position`, window by window.
    pub(super) async fn crc(&mut self, position: u64, bytes: usize) -> Result<u32, DiskError> {
        let (mut crc, mut at, end) = (0, position, position + bytes as u64);
        while at < end {
            let piece = self.some_bytes_at(at, (end - at) as usize).await?;
            crc = records::checksum::append(crc, piece);
            at += piece.len() as u64;
        }
        Ok(crc)
    }
    /// Exactly `bytes` bytes from `position`. They must lie within the file and fit into the smallest window.
    pub(super) async fn bytes_at(&mut self, position: u64, bytes: usize) -> Result<&[u8], DiskError> {
        assert!(bytes <= WINDOW_BYTES_MIN - BLOCK_BYTES, "a window holds {bytes} bytes wherever they begin");
        self.load(position, bytes).await?;
        self.peek(position, bytes).await
    }
    /// As [`Scanner::bytes_at`], but reads only the blocks that hold these bytes.
    pub(super) async fn peek(&mut self, position: u64, bytes: usize) -> Result<&[u8], DiskError> {
        if !self.holds(position, bytes) {
            self.read_window(position, bytes, 0).await?;
        }
        let (start, window) = self.window.as_ref().expect("it was just loaded");
        let index = (position - start) as usize;
        Ok(&window[index..index + bytes])
    }
    /// Between 1 and `bytes_max` bytes from `position`, which must lie within the file.
    pub(super) async fn some_bytes_at(&mut self, position: u64, bytes_max: usize) -> Result<&[u8], DiskError> {
        self.load(position, 1).await?;
        let (start, window) = self.window.as_ref().expect("it was just loaded");
        let index = (position - start) as usize;
        Ok(&window[index..window.len().min(index + bytes_max)])
    }
    fn holds(&self, position: u64, bytes: usize) -> bool {
        let end = position + bytes as u64;
        self.window.as_ref().is_some_and(|(start, window)| *start <= position && end <= start + window.len() as u64)
    }
    async fn load(&mut self, position: u64, bytes: usize) -> Result<(), DiskError> {
        if !self.holds(position, bytes) {
            self.read_window(position, bytes, self.window_bytes).await?;
            let bytes_max = if self.seeks_damage { BACKGROUND_WINDOW_BYTES_MAX } else { WINDOW_BYTES_MAX };
            self.window_bytes = (2 * self.window_bytes).min(bytes_max);
        }
        Ok(())
    }
    /// Reads the blocks with `bytes` from `position`, and further ones up to `window_bytes` in all.
    async fn read_window(&mut self, position: u64, bytes: usize, window_bytes: usize) -> Result<(), DiskError> {
        self.window = None;
        let start = position - position % BLOCK_BYTES as u64;
        let end = position + bytes as u64;
        // A few bad blocks at the end of a file must not fill a window of their own: see `read_blocks`.
        let left = (self.file_bytes - start) as usize;
        let ahead = if left <= (2 * window_bytes).min(WINDOW_BYTES_MAX) { left } else { window_bytes };
        let wanted = ahead.max((end - start) as usize).next_multiple_of(BLOCK_BYTES);
        let read = match self.drive.claim(self.work, wanted).run(self.file.read_at(start, wanted)).await {
            Err(error) if self.seeks_damage && !error.is_shortage() => {
                self.read_blocks(start, wanted).await.ok_or(error)
            }
            read => read,
        }?;
        if start + (read.len() as u64) < end {
            let reason = format!("it ends at {}, expected {}", start + read.len() as u64, self.file_bytes);
            return Err(DiskError {
                operation: "read",
                path: self.file.path().to_owned(),
                reason: crate::disk::DiskErrorReason::Io(reason),
            });
        }
        self.window = Some((start, read));
        Ok(())
    }
    /// Reads block by block, with zeros for the blocks that fail. `None`: all fail, so the fault is the disk's.
    async fn read_blocks(&self, start: u64, bytes: usize) -> Option<IoBuffer> {
        let (mut window, mut has_any) = (IoBuffer::zeroed(bytes), false);
        for index in (0..bytes).step_by(BLOCK_BYTES) {
            if let Ok(block) = self.file.read_at(start + index as u64, BLOCK_BYTES).await {
                window[index..index + block.len()].copy_from_slice(&block);
                has_any = true;
            }
        }
        has_any.then_some(window)
    }
}
