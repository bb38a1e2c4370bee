//! Lists the segments of a log that has failed to open, and finds where it must end.
//!
//! *Invariants*: the log ends where recovery would let it end without the damage: never below its checkpoint, and only
//! the remains of a torn write are left out.

use std::ops::Range;
use std::rc::Rc;

use model::epochs::EpochCache;

use super::{LogFiles, StoredSegment};
use crate::data_dir::home::Home;
use crate::disk::{BLOCK_BYTES, Disk, DiskError};
use crate::log::compact::Progress;
use crate::log::file::{FileState, SegmentFile};
use crate::log::open::Found;
use crate::log::reuse::cut_left;
use crate::log::save::EPOCHS_NAME;
use crate::log::scan::Scanner;
use crate::log::tail::FLUSH_BYTES_MAX;
use crate::log::walk::scanner_near;
use crate::log::{KnownPoints, LogConfig, next_key, small};

impl LogFiles {
    /// The files of a log for which [`crate::log::Log::open`] has failed. The arguments are the same.
    pub async fn of_closed(disk: &Disk, home: Home, config: LogConfig, known: &KnownPoints) -> Result<Self, DiskError> {
        let dir = Rc::new(home);
        let found = Found::new(&if dir.is_made() { cut_left(disk, &dir, &known.durable()).await? } else { Vec::new() });
        let segment = |base_offset, bytes, state| StoredSegment {
            file: SegmentFile::new(disk, &dir, next_key(), base_offset, state),
            offsets: base_offset..base_offset,
            bytes,
            index: None,
            seen_ms: 0,
            has_transactions: found.abort_indexes.binary_search(&base_offset).is_ok(),
        };
        let named = found.segments.iter().map(|(base_offset, bytes)| segment(*base_offset, *bytes, FileState::Named));
        let missing = found.missing_start(known).filter(|_| known.has_donors);
        let end_min = known.durable().end_offset;
        let missing = missing.map(|offsets| segment(base_of_missing(offsets, known), 0, FileState::Missing));
        let mut segments: Vec<StoredSegment> = missing.into_iter().chain(named).collect();
        if found.has_prepared
            && let Some(base_offset) = first_offset(&segment(0, 0, FileState::Prepared).file).await?
            && segments.last().is_none_or(|last| last.offsets.start < base_offset)
        {
            segments.push(segment(base_offset, u64::MAX, FileState::Prepared));
        }
        if segments.is_empty() {
            segments.push(segment(base_of_missing(known.log_start_offset..end_min, known), 0, FileState::Missing));
        }

        let text = small::read(disk, &dir.join(EPOCHS_NAME)).await?;
        let mut epochs = known.epochs(text.and_then(|text| EpochCache::from_text(&text).ok()).unwrap_or_default());
        let log_start_offset = known.log_start_offset.max(segments[0].offsets.start);
        epochs.truncate_from_start(log_start_offset);

        let mut end_offset = log_end(&segments[segments.len() - 1], &epochs, end_min, &config).await?;
        for segment in segments.iter_mut().rev() {
            segment.offsets.end = std::mem::replace(&mut end_offset, segment.offsets.start);
        }
        let progress = Progress::read(disk, &dir).await?;
        Ok(LogFiles {
            segments,
            epochs,
            log_start_offset,
            progress,
            config,
            claim: Rc::default(),
            outcomes: None,
            may_lack_abort_files: known.has_transactions || !found.abort_indexes.is_empty(),
        })
    }
}

/// The base offset for a segment in place of missing ones. The log start may lie within a batch, which the segment must
/// hold as a whole, so it begins as early as a segment can.
fn base_of_missing(offsets: Range<i64>, known: &KnownPoints) -> i64 {
    let is_exact = offsets.is_empty() || offsets.start > known.log_start_offset;
    (offsets.end - i64::from(i32::MAX)).max(if is_exact { offsets.start } else { 0 })
}

/// The base offset of the file's first batch, if that is intact.
pub(in crate::log) async fn first_offset(file: &SegmentFile) -> Result<Option<i64>, DiskError> {
    let handle = file.open_apart().await?;
    let bytes = handle.size().await?;
    let mut scanner = Scanner::new(handle, bytes, 0, 0);
    let Some(header) = scanner.header_at(0).await? else { return Ok(None) };
    scanner.expected = header.base_offset;
    Ok(scanner.next_intact(Some(header.end_offset())).await?.map(|header| header.base_offset))
}

async fn log_end(
    last: &StoredSegment,
    epochs: &EpochCache,
    end_min: i64,
    config: &LogConfig,
) -> Result<i64, DiskError> {
    if last.file.place.get() == FileState::Missing {
        return Ok(end_min.max(last.offsets.start));
    }
    let mut scanner = scanner_near(last, epochs, end_min).await?;
    let write_bytes = (FLUSH_BYTES_MAX.max(config.max_batch_bytes) + BLOCK_BYTES) as u64;
    // Offset and position of each hole that may be the beginning of a torn write.
    let mut torn = Vec::new();
    loop {
        let (offset, position) = (scanner.expected, scanner.position);
        let Some(header) = scanner.next_intact(None).await? else {
            return Ok(torn.first().map_or(offset.max(end_min), |(offset, _)| *offset));
        };
        if header.base_offset != offset && offset >= end_min {
            torn.push((offset, position));
        }
        let begins_at = scanner.position - header.batch_bytes as u64;
        torn.retain(|(_, position)| begins_at <= position + write_bytes);
    }
}
