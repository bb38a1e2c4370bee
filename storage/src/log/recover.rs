//! Recovery: determines which batches are valid, and where the log ends.
//!
//! *Which core*: the log's.
//! *Invariants*: a file is scanned only once all writes to it have landed, even those of a killed process. Durable
//! batches are never removed: the log is corrupt if a bad batch lies below the recovery point or the high watermark, or
//! if a valid batch lies further than one write after the first bad one. Recovery ends with a flush, because batches
//! that can be read may not be durable.
//! *Not here*: searching the bytes after the log's end (remains).
//!
//! Recovery at startup notices missing segments at either end of a log. It also notices truncation or damage in the
//! parts of the newest segments that it reads. After a crash, damage in the last seconds of records looks like a torn
//! write. The broker truncates the log there, and copies the rest from the leader. In a partition with one replica,
//! the broker treats missing oldest segments as deleted, and logs a warning.

use std::collections::VecDeque;
use std::rc::Rc;

use model::epochs::EpochCache;
use model::transaction::Marker;
use records::batch::{BatchHeader, HEADER_BYTES};

use super::aborts::{self, AbortFiles, Loaded, Paging};
use super::file::{FileState, PREPARED_NAME, SegmentFile, segment_name};
use super::first_seen::{self, FirstSeen};
use super::index_files::skip_to;
use super::maintenance::StepError;
use super::open::{Found, KnownPoints, OpenError, RecoveryReport};
use super::remains::Remains;
use super::save::{EPOCHS_NAME, Saved};
use super::scan::{Scanned, Scanner, Stop};
use super::segment::{Begun, Segment};
use super::sparse::SparseIndex;
use super::tail::{Chunk, FLUSH_BYTES_MAX};
use super::{LogBudgets, LogConfig, next_key, small};
use crate::data_dir::home::Home;
use crate::destroy::{self, DeleteReason};
use crate::disk::{BLOCK_BYTES, Disk, DiskError, IoBuffer};
use crate::index::AbortIndex;
use crate::producers::ProducerTable;

/// Recovery keeps about this much of the indexes of scanned segments.
pub(super) const KEPT_BYTES_MAX: usize = 128 << 10;
/// It keeps abort entries up to this part of their budget, which is charged only when the log is open.
const ABORTS_PART: usize = 256;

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
    /// Batches from this offset on are added to the producer table.
    producers_from: i64,
    /// The scanner of the last segment, at the log's end.
    scanner: Option<Scanner>,
    clean_end: Option<CleanEnd>,
    /// The memory of the indexes of the segments that were scanned before the last one.
    index_bytes: usize,
    /// See [`Loaded::on_disk`].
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

/// Only zeros follow the scanner's position.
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
            self.begin().await?;
            self.scan_all().await?;
            // A snapshot beyond the log's end includes batches that are gone: a truncation of the log was interrupted.
            match self.found.snapshots.pop_if(|offset| *offset > self.end_offset) {
                Some(offset) => self.useless_snapshots.push(offset),
                None => break,
            }
        }
        self.epochs.truncate_from_end(self.end_offset + 1);
        self.rebuilds_aborts |= self.is_bare() && self.producers.transactions_start().is_some();
        // An interrupted truncation may have left a file with entries beyond the end. It must be kept up to date.
        let files = &self.found.abort_indexes;
        if let Some(base_offset) = if self.rebuilds_aborts { files.first() } else { files.last() } {
            self.producers.note_transactions_from(*base_offset);
        }
        self.saved.snapshots = std::mem::take(&mut self.found.snapshots);
        self.saved.bytes_since = self.report.scanned_bytes;
        self.finish().await?;
        self.replace_epochs().await?;
        self.replace_snapshots().await
    }

    /// Loads the leader epochs and the newest valid producer snapshot, and sets `end_offset` to where the scan must
    /// begin.
    async fn begin(&mut self) -> Result<(), OpenError> {
        self.report = RecoveryReport::default();
        self.epochs = self.known_epochs().await?;
        self.segments.clear();
        (self.scanner, self.index_bytes, self.aborts_on_disk) = (None, 0, Vec::new());
        let first_offset = self.found.segments.first().map_or(self.known.log_start_offset, |(base, _)| *base);
        let recovery_point = self.known.recovery_point.max(first_offset);
        // If there is no snapshot at all, no producer was known at the recovery point.
        self.producers = ProducerTable::default();
        self.producers_from = if self.must_save() || self.is_bare() { first_offset } else { recovery_point };
        while let Some(offset) = self.found.snapshots.last().copied().filter(|_| !self.config.injected.forget_producers)
        {
            let bytes = self.disk.read_small(&self.dir.join(segment_name(offset, "snapshot"))).await?;
            match ProducerTable::decode(self.disk, bytes).await {
                Ok(table) => {
                    (self.producers, self.producers_from) = (table, offset);
                    break;
                }
                Err(_) => {
                    // The snapshot is damaged: all batches since the previous one, or since the log's beginning, are
                    // read instead.
                    self.found.snapshots.pop();
                    self.useless_snapshots.push(offset);
                    self.producers_from = first_offset;
                }
            }
        }
        self.begin_transactions(first_offset).await?;
        // Without a segment the log is empty. `refuse_to_lose` fails if the log should have records.
        let is_empty = self.found.segments.is_empty();
        self.end_offset =
            if is_empty { first_offset } else { recovery_point.min(self.producers_from).max(first_offset) };
        Ok(())
    }

    /// Loads the aborted transactions below `producers_from`, or gives up the snapshots so that the scan finds them.
    async fn begin_transactions(&mut self, first_offset: i64) -> Result<(), OpenError> {
        self.aborts = AbortIndex::default();
        if self.producers_from < first_offset {
            self.producers.forget_open();
            self.producers.note_gap(first_offset);
        }
        if self.producers_from > first_offset && !self.config.injected.forget_producers {
            match self.load_aborts().await? {
                Ok(loaded) => (self.aborts, self.aborts_on_disk) = (loaded.aborts, loaded.on_disk),
                Err(reason) => {
                    tracing::warn!("{}: {reason}; reading the whole log to find its transactions", self.dir.display());
                    self.useless_snapshots.append(&mut self.found.snapshots);
                    (self.producers, self.producers_from) = (ProducerTable::default(), first_offset);
                    self.rebuilds_aborts = true;
                }
            }
        }
        self.producers.on_high_watermark(self.known.high_watermark);
        Ok(())
    }
    async fn load_aborts(&self) -> Result<Result<Loaded, String>, DiskError> {
        let has_files = self.found.abort_indexes.first().is_some_and(|base_offset| *base_offset < self.producers_from);
        if self.found.snapshots.is_empty() && (has_files || self.known.has_transactions) {
            return Ok(Err("there is no producer snapshot".to_owned()));
        }
        // Compaction may have removed markers since an older snapshot was taken.
        let is_old = self.producers_from < self.known.recovery_point || !self.useless_snapshots.is_empty();
        if is_old && self.found.has_compacted && self.producers.open_transactions() > 0 {
            return Ok(Err("the newest producer snapshot cannot be used".to_owned()));
        }
        let bytes_max = self.budgets.aborts.bytes_max() / ABORTS_PART;
        aborts::load(self.disk, self.dir, &self.found, &self.producers, self.producers_from, bytes_max).await
    }
    /// Are there only segments, as when an operator has deleted all that can be rebuilt? The lack of a snapshot then
    /// proves nothing.
    fn is_bare(&self) -> bool {
        let Found { snapshots, indexes, abort_indexes, .. } = &self.found;
        self.known.recovery_point > 0 && snapshots.is_empty() && indexes.is_empty() && abort_indexes.is_empty()
    }
    /// Must recovery write a new snapshot, because it has not used the newest one?
    fn must_save(&self) -> bool {
        self.rebuilds_aborts || !self.useless_snapshots.is_empty()
    }

    /// Scans the log to its end, beginning with the segment that holds `end_offset`. Older segments are added without a
    /// scan.
    async fn scan_all(&mut self) -> Result<(), OpenError> {
        let from_offset = self.end_offset;
        let (listed, mut has_prepared) = (self.found.segments.clone(), self.found.has_prepared);
        let first = listed.partition_point(|(base, _)| *base <= from_offset).saturating_sub(1);
        for (base_offset, bytes) in &listed[..first.min(listed.len())] {
            let has_files = self.found.indexes.binary_search(base_offset).is_ok();
            let file = self.file(*base_offset, FileState::Named);
            file.is_sealed.set(true);
            let empty = self.segment(file);
            let has_no_timestamp = has_files && self.found.without_timestamps.binary_search(base_offset).is_ok();
            let (bytes, flushed_bytes) = (*bytes, *bytes);
            self.segments.push_back(Segment {
                bytes,
                flushed_bytes,
                index: None,
                has_files,
                max_timestamp: has_no_timestamp.then_some(-1),
                ..empty
            });
        }
        let mut rest = listed[first.min(listed.len())..].iter().copied().peekable();
        if let Some((base_offset, _)) = rest.peek() {
            self.end_offset = *base_offset;
        }
        let mut stop = None;
        loop {
            if let Some((base_offset, _)) = rest.next_if(|(base_offset, _)| *base_offset == self.end_offset) {
                stop = Some(self.scan_segment(self.file(base_offset, FileState::Named), from_offset).await?);
            } else if std::mem::take(&mut has_prepared) && self.prepared_continues(rest.len() == 0).await? {
                self.report.took_prepared = true;
                stop = Some(self.scan_segment(self.file(self.end_offset, FileState::Prepared), from_offset).await?);
            } else {
                break;
            }
        }
        if let Some((base_offset, _)) = rest.next() {
            let reason = format!("the log ends at offset {}, but a segment begins at {base_offset}", self.end_offset);
            return Err(self.corrupt(reason));
        }
        self.refuse_to_lose(stop.as_ref())?;
        if let Some(Stop::Bad(reason)) = stop {
            self.report.torn = Some(reason);
        }
        Ok(())
    }

    async fn scan_segment(&mut self, file: Rc<SegmentFile>, from_offset: i64) -> Result<Stop, OpenError> {
        self.leave_scanned();
        let base_offset = file.base_offset.get();
        let handle = file.take_over().await?;
        let file_bytes = handle.size().await?;
        let mut scanner = Scanner::new(handle, file_bytes, 0, base_offset);
        let mut segment = self.segment(Rc::clone(&file));
        let mut is_indexed = false;
        if from_offset > base_offset && self.found.indexes.binary_search(&base_offset).is_ok() {
            // The scan begins at the last indexed batch below `from_offset`, if that batch is where the index says.
            if let Some(mut index) = SparseIndex::read(&file, file_bytes, self.config.index_interval_bytes).await?
                && let Some(place) = index.lookup(from_offset - 1)
            {
                index.restart_at(place);
                is_indexed = skip_to(&mut segment, &mut scanner, index, place).await?;
            }
        }
        self.segments.push_back(segment);
        self.end_offset = scanner.expected;
        scanner.newest_epoch = self.known.newest_epoch;
        scanner.epoch = self.epochs.epoch_at(scanner.expected - 1).filter(|_| scanner.expected > 0);
        if is_indexed && let Some(header) = self.pass_last(&mut scanner, from_offset).await? {
            // The index has the batch's timestamp, which the CRC has not confirmed here.
            self.on_batch(&BatchHeader { max_timestamp: -1, ..header }, None);
            let stop = if scanner.position == file_bytes { Stop::EndOfFile } else { Stop::Zeros };
            self.scanner = Some(scanner);
            return Ok(stop);
        }
        let scanned_from = scanner.position;
        let stop = loop {
            match scanner.next().await? {
                Scanned::Batch(header) => self.on_batch(&header, scanner.marker(&header).await?),
                Scanned::Stop(stop) => break stop,
            }
        };
        self.report.scanned_bytes += scanner.position - scanned_from;
        self.scanner = Some(scanner);
        Ok(stop)
    }
    /// After a clean stop the index names the last batch, which may be large. It is durable, and readers will check it.
    async fn pass_last(&mut self, scanner: &mut Scanner, end_offset: i64) -> Result<Option<BatchHeader>, DiskError> {
        let before = (scanner.position, scanner.expected, scanner.epoch);
        let Some(header) = scanner.pass_last(end_offset).await? else { return Ok(None) };
        let block = partial_block(scanner).await?;
        if Remains::examine(scanner, scanner.file_bytes(), None).await?.nonzero_end > 0 {
            (scanner.position, scanner.expected, scanner.epoch) = before;
            return Ok(None);
        }
        self.clean_end = Some(CleanEnd { block });
        Ok(Some(header))
    }
    /// The scan moves on to the next segment. A log may have more segments than there are descriptors, or memory for
    /// their indexes, which sealing can rebuild.
    fn leave_scanned(&mut self) {
        self.clean_end = None;
        let (Some(_), Some(segment)) = (self.scanner.take(), self.segments.back_mut()) else { return };
        segment.file.close();
        segment.index.take_if(|_| self.index_bytes > KEPT_BYTES_MAX.min(self.budgets.indexes.bytes_max()));
        self.index_bytes += segment.index_bytes();
    }
    fn on_batch(&mut self, header: &BatchHeader, marker: Option<Marker>) {
        let segment = self.segments.back_mut().expect("it lies in a segment");
        if segment.bytes == 0 {
            segment.begun = Begun::found(header.max_timestamp, self.now_ms);
        }
        segment.grow(header);
        self.epochs.assign(header.leader_epoch, header.base_offset);
        if header.base_offset >= self.producers_from
            && !self.config.injected.forget_producers
            && let Some(entry) = self.producers.apply(header, marker, self.now_ms)
        {
            self.aborts.insert(entry);
        }
        self.end_offset = header.end_offset();
        self.report.batches += u64::from(header.base_offset >= self.known.recovery_point);
    }

    /// Does `prepared.log` begin with the next batch of the log? If not, it may only hold zeros or the remains of a
    /// torn write. `is_last`: the scan has reached all other segments. If not, the damage is where it has ended, and the
    /// caller reports that place, from which a repair begins.
    async fn prepared_continues(&mut self, is_last: bool) -> Result<bool, OpenError> {
        let file = self.file(self.end_offset, FileState::Prepared);
        let handle = file.take_over().await?;
        let bytes = handle.size().await?;
        let mut scanner = Scanner::new(handle, bytes, 0, self.end_offset);
        scanner.newest_epoch = self.known.newest_epoch;
        scanner.epoch = self.epochs.epoch_at(self.end_offset - 1).filter(|_| self.end_offset > 0);
        let Scanned::Stop(_) = scanner.next().await? else { return Ok(true) };
        // `prepared.log` gets its first batch only when all older segments are durable. So a valid batch with an
        // unexpected offset means that earlier records were lost.
        let rest = Remains::examine(&mut scanner, FLUSH_BYTES_MAX as u64, Some(0)).await?;
        match rest.stray.filter(|_| is_last) {
            Some(position) => {
                let reason = format!("a batch that is not the one at offset {}, which comes next", self.end_offset);
                Err(OpenError::Corrupt { path: file.path(), position, reason })
            }
            None => Ok(false),
        }
    }

    /// Fails if the log ends below the recovery point or the high watermark: then durable or acknowledged records are
    /// missing.
    fn refuse_to_lose(&self, stop: Option<&Stop>) -> Result<(), OpenError> {
        let points = [("recovery point", self.known.recovery_point), ("high watermark", self.known.high_watermark)];
        for (name, point) in points {
            if self.end_offset < point {
                let why = match stop {
                    Some(Stop::Bad(reason)) => reason.as_str(),
                    Some(Stop::Zeros) => "zeros where a batch should be",
                    Some(Stop::EndOfFile) => "the file ends",
                    None => "there is no segment",
                };
                let reason = format!("{why}: the log ends at offset {}, below its {name} {point}", self.end_offset);
                return Err(self.corrupt(reason));
            }
        }
        Ok(())
    }
    /// The error for a log that is corrupt where the scan ended.
    fn corrupt(&self, reason: String) -> OpenError {
        match self.segments.back() {
            Some(last) => OpenError::Corrupt { path: last.file.path(), position: last.bytes, reason },
            None => OpenError::Corrupt { path: self.dir.to_path_buf(), position: 0, reason },
        }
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
        let (file, end_position, is_dated) = (Rc::clone(&last.file), last.bytes, last.begun.is_some());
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
            let reason = format!("the log would end at byte {end_position}, but here is a good batch that came later");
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
        if self.report.cut_bytes > 0 && !self.config.injected.keep_torn_tail {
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

    /// The leader epochs from the log's own checkpoint, with the later changes from the epoch journal. A damaged
    /// checkpoint is ignored: then the epochs come from the epoch journal and from the scanned batches.
    async fn known_epochs(&mut self) -> Result<EpochCache, OpenError> {
        let mut epochs = EpochCache::default();
        if self.found.has_epochs {
            let text = self.disk.read_small(&self.dir.join(EPOCHS_NAME)).await?;
            match EpochCache::from_text(&text) {
                Ok(known) => epochs = known,
                Err(error) => tracing::warn!("{}/{EPOCHS_NAME}: {error}", self.dir.display()),
            }
            self.saved.epochs = Some(epochs.clone());
        }
        Ok(self.known.epochs(epochs))
    }
    /// Removes epochs that begin beyond the log's end from the log's checkpoint: they would become wrong entries once
    /// the log has grown beyond their start.
    async fn replace_epochs(&mut self) -> Result<(), OpenError> {
        let known = self.saved.epochs.as_ref().map(EpochCache::entries).unwrap_or_default();
        if known.last().is_some_and(|(_, start_offset)| *start_offset > self.end_offset) {
            let text = (EPOCHS_NAME.to_owned(), self.epochs.to_text().into_bytes());
            small::replace(self.disk, self.dir, vec![text]).await.map_err(StepError::into_disk_error)?;
            self.saved.epochs = Some(self.epochs.clone());
        }
        Ok(())
    }
    /// Removes the useless snapshots, but writes a valid one first: without any snapshot, the next recovery would
    /// assume that there were no producers.
    async fn replace_snapshots(&mut self) -> Result<(), OpenError> {
        if !self.must_save() {
            return Ok(());
        }
        let unsealed = || self.segments.iter().skip_while(|it| it.has_files);
        let ends = unsealed().skip(1).map(|next| next.base_offset).chain([self.end_offset]);
        let offsets = unsealed().zip(ends).filter(|(it, _)| it.aborts.is_loaded()).map(|(it, end)| it.base_offset..end);
        let files = AbortFiles::of(&self.aborts, &self.producers, offsets);
        files.write(self.disk, self.dir).await.map_err(StepError::into_disk_error)?;
        let snapshot = (segment_name(self.end_offset, "snapshot"), self.producers.freeze().encode(self.disk).await);
        small::replace(self.disk, self.dir, vec![snapshot]).await.map_err(StepError::into_disk_error)?;
        self.saved.snapshots.retain(|offset| *offset < self.end_offset);
        self.saved.snapshots.push(self.end_offset);
        for offset in self.useless_snapshots.iter().filter(|offset| **offset != self.end_offset) {
            self.remove(&segment_name(*offset, "snapshot")).await?;
        }
        // Without this flush, a power cut could bring a removed snapshot back, and recovery would trust it once the log
        // has grown beyond its offset.
        Ok(self.disk.sync_dir(self.dir).await?)
    }

    /// The segment in `file`, before any batch of it is known.
    fn segment(&self, file: Rc<SegmentFile>) -> Segment {
        let base_offset = file.base_offset.get();
        let seen_ms = self.first_seen.get(&base_offset).copied().unwrap_or(self.now_ms);
        let aborts =
            if self.aborts_on_disk.binary_search(&base_offset).is_ok() { Paging::OnDisk } else { Paging::InMemory };
        Segment { aborts, ..Segment::empty(file, self.config.index_interval_bytes, seen_ms) }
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
