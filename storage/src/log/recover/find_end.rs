//! Scans a log's newest segments to find where the log ends, and adds their batches to the recovered state.
//!
//! *Invariants*: the scan changes no batch. It fails if the log ends below the recovery point or the high watermark.

use std::rc::Rc;

use model::transaction::Marker;
use records::batch::BatchHeader;

use super::{CleanEnd, KEPT_BYTES_MAX, Recovery, partial_block};
use crate::disk::DiskError;
use crate::log::aborts::Paging;
use crate::log::file::{FileState, SegmentFile};
use crate::log::index_files::skip_to;
use crate::log::open::OpenError;
use crate::log::remains::Remains;
use crate::log::scan::{Scanned, Scanner, Stop};
use crate::log::segment::{Begun, Segment};
use crate::log::sparse::SparseIndex;
use crate::log::tail::FLUSH_BYTES_MAX;

impl Recovery<'_> {
    /// Scans the log to its end, beginning with the segment that holds `end_offset`. Older segments are added without a
    /// scan.
    pub(super) async fn scan_to_log_end(&mut self) -> Result<(), OpenError> {
        let from_offset = self.end_offset;
        let listed = self.found.segments.clone();
        let mut has_prepared = self.found.has_prepared;
        let first = listed.partition_point(|(base, _)| *base <= from_offset).saturating_sub(1);
        for (base_offset, bytes) in &listed[..first.min(listed.len())] {
            let has_files = self.found.indexes.binary_search(base_offset).is_ok();
            let file = self.file(*base_offset, FileState::Named);
            file.is_sealed.set(true);
            let empty = self.empty_segment(file);
            let has_no_timestamp = has_files && self.found.without_timestamps.binary_search(base_offset).is_ok();
            self.segments.push_back(Segment {
                bytes: *bytes,
                flushed_bytes: *bytes,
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
            } else if std::mem::take(&mut has_prepared) && self.prepared_file_continues_log(rest.len() == 0).await? {
                self.report.took_prepared = true;
                stop = Some(self.scan_segment(self.file(self.end_offset, FileState::Prepared), from_offset).await?);
            } else {
                break;
            }
        }
        if let Some((base_offset, _)) = rest.next() {
            let reason = format!("the log ends at offset {}, but a segment begins at {base_offset}", self.end_offset);
            return Err(self.corruption_error(reason));
        }
        self.check_no_records_lost(stop.as_ref())?;
        if let Some(Stop::Bad(reason)) = stop {
            self.report.torn = Some(reason);
        }
        Ok(())
    }

    async fn scan_segment(&mut self, file: Rc<SegmentFile>, from_offset: i64) -> Result<Stop, OpenError> {
        self.close_scanned_segment();
        let base_offset = file.base_offset.get();
        let handle = file.take_over().await?;
        let file_bytes = handle.size().await?;
        let mut scanner = Scanner::new(handle, file_bytes, 0, base_offset);
        let mut segment = self.empty_segment(Rc::clone(&file));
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
        if is_indexed && let Some(header) = self.skip_clean_last_batch(&mut scanner, from_offset).await? {
            // The batch's CRC was not checked, so its header's timestamp is ignored. The loaded index already has that
            // timestamp.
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

    /// Skips the batch at the scanner's position without checking its CRC, if it ends at `end_offset` and only zeros
    /// follow it, as after a clean stop. That batch may be large; it is durable, and readers will check it.
    async fn skip_clean_last_batch(
        &mut self,
        scanner: &mut Scanner,
        end_offset: i64,
    ) -> Result<Option<BatchHeader>, DiskError> {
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

    /// Closes the file of the segment that was scanned last, because a log may have more segments than there are
    /// descriptors. Also drops the segment's index if the indexes kept so far take too much memory; sealing rebuilds
    /// it.
    fn close_scanned_segment(&mut self) {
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
            && !self.config.injected.forget_producers.is_on()
            && let Some(entry) = self.producers.apply(header, marker, self.now_ms)
        {
            self.aborts.insert(entry);
        }
        self.end_offset = header.end_offset();
        self.report.batches += u64::from(header.base_offset >= self.known.recovery_point);
    }

    /// Whether `prepared.log` begins with the next batch of the log. If it does not, it must hold only zeros or the
    /// remains of a torn write, and any other batch in it is an error. That error is raised only if `scanned_all` says
    /// that the scan has reached all named segments. Otherwise the damage is where the scan has stopped, and the caller
    /// reports that place, so that a repair can begin there.
    async fn prepared_file_continues_log(&mut self, scanned_all: bool) -> Result<bool, OpenError> {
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
        match rest.stray.filter(|_| scanned_all) {
            Some(position) => {
                let reason = format!("a batch that is not the one at offset {}, which comes next", self.end_offset);
                Err(OpenError::Corrupt { path: file.path(), position, reason })
            }
            None => Ok(false),
        }
    }

    /// Fails if the log ends below the recovery point or the high watermark: then durable or acknowledged records are
    /// missing.
    fn check_no_records_lost(&self, stop: Option<&Stop>) -> Result<(), OpenError> {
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
                return Err(self.corruption_error(reason));
            }
        }
        Ok(())
    }

    /// The error for a log that is corrupt where the scan ended.
    fn corruption_error(&self, reason: String) -> OpenError {
        match self.segments.back() {
            Some(last) => OpenError::Corrupt { path: last.file.path(), position: last.bytes, reason },
            None => OpenError::Corrupt { path: self.dir.to_path_buf(), position: 0, reason },
        }
    }

    fn empty_segment(&self, file: Rc<SegmentFile>) -> Segment {
        let base_offset = file.base_offset.get();
        let seen_ms = self.first_seen.get(&base_offset).copied().unwrap_or(self.now_ms);
        let aborts =
            if self.aborts_on_disk.binary_search(&base_offset).is_ok() { Paging::OnDisk } else { Paging::InMemory };
        Segment { aborts, ..Segment::empty(file, self.config.index_interval_bytes, seen_ms) }
    }
}
