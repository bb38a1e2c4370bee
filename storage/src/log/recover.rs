//! Recovery: determines which batches are valid, and where the log ends.
//!
//! *Which core*: the log's.
//! *Invariants*: a file is scanned only once all writes to it have landed, even those of a killed process. Durable
//! batches are never removed: the log is corrupt if a bad batch lies below the recovery point or the high watermark, or
//! if a valid batch lies further than one write after the first bad one. Recovery ends with a flush, because batches
//! that can be read may not be durable.
//! *Not here*: searching the bytes after the log's end (remains).
//!
//! Recovery loads the log's saved state (`saved_state`), scans the batches after it (`find_end`), and then erases a
//! torn write and flushes the files.
//!
//! Recovery at startup notices missing segments at either end of a log. It also notices truncation or damage in the
//! parts of the newest segments that it reads. After a crash, damage in the last seconds of records looks like a torn
//! write. The broker truncates the log there, and copies the rest from the leader. In a partition with one replica,
//! the broker treats missing oldest segments as deleted, and logs a warning.

mod find_end;
mod saved_state;

use std::collections::VecDeque;
use std::rc::Rc;

use model::epochs::EpochCache;
use records::batch::{BatchHeader, HEADER_BYTES};

use super::file::{FileState, PREPARED_NAME, SegmentFile};
use super::first_seen::{self, FirstSeen};
use super::open::{Found, KnownPoints, OpenError, RecoveryReport};
use super::remains::Remains;
use super::save::Saved;
use super::scan::Scanner;
use super::segment::{Begun, Segment};
use super::tail::{Chunk, FLUSH_BYTES_MAX};
use super::{LogBudgets, LogConfig, next_key};
use crate::data_dir::home::Home;
use crate::destroy::{self, DeleteReason};
use crate::disk::{BLOCK_BYTES, Disk, DiskError, IoBuffer};
use crate::index::AbortIndex;
use crate::producers::ProducerTable;

/// Recovery keeps about this much of the indexes of scanned segments.
pub(super) const KEPT_BYTES_MAX: usize = 128 << 10;

/// The state of a running recovery, and its result once it has finished.
pub(super) struct Recovery<'a> {
    disk: &'a Disk,
    budgets: &'a LogBudgets,
    dir: &'a Rc<Home>,
    config: &'a LogConfig,
    known: &'a KnownPoints,
    found: Found,
    now_ms: i64,
    /// Snapshots that are damaged, or lie beyond the log's end. They show that there were producers: without a valid
    /// snapshot, the producers' state is rebuilt from the batches.
    useless_snapshots: Vec<i64>,
    /// The files of aborted transactions cannot be trusted, so the whole log is read.
    rebuilds_aborts: bool,
    /// The file of leader epochs is damaged or lost, so the whole log is read.
    rebuilds_epochs: bool,
    /// Batches from this offset on are added to the producer table.
    producers_from: i64,
    /// The scanner of the last segment, at the log's end.
    scanner: Option<Scanner>,
    clean_end: Option<CleanEnd>,
    /// The memory of the indexes of the segments that were scanned before the last one.
    index_bytes: usize,
    /// The base offsets of the segments whose abort entries were not kept in memory, ascending.
    aborts_on_disk: Vec<i64>,
    pub(super) segments: VecDeque<Segment>,
    pub(super) first_seen: FirstSeen,
    pub(super) saved: Saved,
    pub(super) producers: ProducerTable,
    pub(super) aborts: AbortIndex,
    pub(super) epochs: EpochCache,
    pub(super) end_offset: i64,
    pub(super) last_block: Option<Chunk>,
    pub(super) report: RecoveryReport,
}

/// Records that the scan has found only zeros after the last batch, so that recovery need not check the file's end
/// again.
struct CleanEnd {
    /// The partial last block.
    block: Option<IoBuffer>,
}

impl<'a> Recovery<'a> {
    pub(super) fn new(
        disk: &'a Disk,
        budgets: &'a LogBudgets,
        dir: &'a Rc<Home>,
        config: &'a LogConfig,
        known: &'a KnownPoints,
        found: Found,
        now_ms: i64,
    ) -> Recovery<'a> {
        Recovery {
            disk,
            budgets,
            dir,
            config,
            known,
            found,
            now_ms,
            useless_snapshots: Vec::new(),
            rebuilds_aborts: false,
            rebuilds_epochs: false,
            producers_from: 0,
            scanner: None,
            clean_end: None,
            index_bytes: 0,
            aborts_on_disk: Vec::new(),
            segments: VecDeque::new(),
            first_seen: FirstSeen::new(),
            saved: Saved::default(),
            producers: ProducerTable::default(),
            aborts: AbortIndex::default(),
            epochs: EpochCache::default(),
            end_offset: 0,
            last_block: None,
            report: RecoveryReport::default(),
        }
    }

    pub(super) async fn run(&mut self) -> Result<(), OpenError> {
        if self.found.has_first_seen {
            self.first_seen = first_seen::read(self.disk, self.dir).await?;
        }
        loop {
            self.load_saved_state().await?;
            self.scan_to_log_end().await?;
            // A snapshot beyond the log's end includes batches that are gone: a truncation of the log was interrupted.
            match self.found.snapshots.pop_if(|offset| *offset > self.end_offset) {
                Some(offset) => self.useless_snapshots.push(offset),
                None => break,
            }
        }
        self.epochs.truncate_from_end(self.end_offset + 1);
        self.read_missing_epochs().await?;
        self.rebuilds_aborts |= self.has_only_segment_files() && self.producers.transactions_start().is_some();
        // An interrupted truncation may have left a file with entries beyond the end. It must be kept up to date.
        let files = &self.found.abort_indexes;
        if let Some(base_offset) = if self.rebuilds_aborts { files.first() } else { files.last() } {
            self.producers.note_transactions_from(*base_offset);
        }
        self.saved.snapshots = std::mem::take(&mut self.found.snapshots);
        self.saved.bytes_since = self.report.scanned_bytes;
        self.finish().await?;
        self.correct_epoch_checkpoint().await?;
        self.replace_useless_snapshots().await
    }

    /// Scans records again whose leader epochs are not known. Replicas need those to find where their logs diverge.
    ///
    /// If the file of epochs is lost, the whole log is read. A sound file may only lack the epochs of records that were
    /// trimmed, until a crash undid that. Of those, a follower needs only the last record's.
    async fn read_missing_epochs(&mut self) -> Result<(), OpenError> {
        let (start_offset, end_offset) = (self.known.log_start_offset, self.end_offset);
        let bases = || self.found.segments.iter().map(|(base, _)| *base).filter(|base| *base < end_offset);
        let Some(first_base) = bases().next().filter(|_| end_offset > start_offset) else { return Ok(()) };
        let lacks = |offset| self.epochs.epoch_at(offset).is_none();
        let is_file_empty = self.saved.epochs.as_ref().is_none_or(|saved| saved.entries().is_empty());
        self.rebuilds_epochs |= is_file_empty && lacks(first_base.max(start_offset));
        let last_base = bases().next_back().filter(|_| lacks(end_offset - 1));
        let Some(scan_offset) = self.rebuilds_epochs.then_some(first_base).or(last_base) else { return Ok(()) };
        self.load_saved_state().await?;
        let without_records = std::mem::take(&mut self.epochs);
        self.end_offset = self.end_offset.min(scan_offset);
        self.scan_to_log_end().await?;
        without_records.entries().iter().for_each(|(epoch, start_offset)| self.epochs.assign(*epoch, *start_offset));
        self.epochs.truncate_from_end(self.end_offset + 1);
        Ok(())
    }

    /// Overwrites the bytes after the log's end with zeros, flushes the scanned segments, and reads the partial last
    /// block.
    async fn finish(&mut self) -> Result<(), OpenError> {
        if self.found.has_prepared && !self.report.took_prepared {
            self.remove(PREPARED_NAME).await?;
        }
        for name in std::mem::take(&mut self.found.leftovers) {
            self.remove(&name).await?;
        }
        let (Some(last), Some(mut scanner)) = (self.segments.back(), self.scanner.take()) else {
            let file = self.file(self.end_offset, FileState::Missing);
            self.segments.push_back(Segment::empty(file, self.config.index_interval_bytes, self.now_ms));
            return Ok(());
        };
        let file = Rc::clone(&last.file);
        let end_position = last.bytes;
        let is_dated = last.begun.is_some();
        // A torn write begins before the first bad byte, so its remains end within the length of one write after that
        // byte.
        let write_bytes = FLUSH_BYTES_MAX.max(self.config.max_batch_bytes) + BLOCK_BYTES;
        let (block, rest) = match self.clean_end.take() {
            Some(CleanEnd { block }) => (block, Remains::default()),
            None => {
                (partial_block(&mut scanner).await?, Remains::examine(&mut scanner, write_bytes as u64, None).await?)
            }
        };
        if let Some(position) = rest.stray {
            let reason = format!(
                "the log would end at byte {end_position}, but a valid batch follows, so the data between them is damaged"
            );
            return Err(OpenError::Corrupt { path: file.path(), position, reason });
        }
        if end_position > 0 && !is_dated {
            // The scan began after the first batch, or that batch has no timestamp.
            let first = BatchHeader::parse(scanner.peek(0, HEADER_BYTES).await?).ok();
            let last = self.segments.back_mut().expect("it was there just now");
            last.begun = first.and_then(|first| Begun::found(first.max_timestamp, self.now_ms));
        }
        let handle = file.open().await?;
        self.report.cut_bytes = rest.nonzero_end.saturating_sub(end_position);
        if self.report.cut_bytes > 0 && !self.config.injected.keep_torn_tail.is_on() {
            let kept = block.as_deref().unwrap_or_default();
            destroy::range(&handle, kept, end_position..rest.nonzero_end, DeleteReason::Uncommitted).await?;
        }
        // If the scan found no batch above the recovery point and the high watermark, all batches are durable already.
        let has_new_batches = self.report.batches > 0 && self.end_offset > self.known.high_watermark;
        let flushes = has_new_batches || self.report.cut_bytes > 0;
        for segment in self.segments.iter_mut().filter(|segment| !segment.file.is_sealed.get()) {
            if flushes {
                segment.file.open().await?.flush().await?;
            }
            segment.file.close();
            segment.flushed_bytes = segment.bytes;
        }
        // The file may have holes after its last block, left by the crash. The next write allocates that space
        // again.
        let file_end = if self.report.cut_bytes > 0 { handle.size().await? } else { scanner.file_bytes() };
        let blocks_end =
            end_position.next_multiple_of(BLOCK_BYTES as u64).min(file_end - file_end % BLOCK_BYTES as u64);
        file.allocated_end.set(blocks_end);
        self.last_block = block.map(|block| Chunk::partial(&file, block, end_position, self.end_offset));
        Ok(())
    }

    fn file(&self, base_offset: i64, place: FileState) -> Rc<SegmentFile> {
        SegmentFile::cached(&self.budgets.files, self.disk, self.dir, next_key(), base_offset, place)
    }
    async fn remove(&self, name: &str) -> Result<(), DiskError> {
        self.disk.remove_if_there(&self.dir.join(name)).await
    }
}

/// As [`read_block`], for a segment that ends at the scanner's position.
async fn partial_block(scanner: &mut Scanner) -> Result<Option<IoBuffer>, DiskError> {
    match scanner.position % BLOCK_BYTES as u64 {
        0 => Ok(None),
        used => Ok(Some(IoBuffer::padded(scanner.peek(scanner.position - used, used as usize).await?))),
    }
}

/// The partial last block of a segment that ends at `end_position`, filled up with zeros; `None` if the last block is
/// full.
pub(super) async fn read_block(file: &Rc<SegmentFile>, end_position: u64) -> Result<Option<IoBuffer>, DiskError> {
    let used = (end_position % BLOCK_BYTES as u64) as usize;
    if used == 0 {
        return Ok(None);
    }
    let read = file.open().await?.read_at(end_position - used as u64, BLOCK_BYTES).await?;
    Ok(Some(IoBuffer::padded(&read[..used])))
}
