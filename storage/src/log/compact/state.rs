//! How far a log is compacted, and whether more is due.
//!
//! *Invariants*: the stored offset is never too high. It may be too low: then some segments are compacted again without
//! need.
//!
//! ```text
//! compacted-to: "0\n" (the format), then "<offset>\n"
//! ```

use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use super::filter::Filter;
use super::latest::{KeyHasher, LatestOffsets};
use super::{Compaction, CompactionConfig, Source};
use crate::disk::{Disk, DiskError};
use crate::log::Log;
use crate::log::file::Place;
use crate::log::maintenance::StepError;
use crate::log::segment::Segment;
use crate::log::small;

pub(in crate::log) const CHECKPOINT_NAME: &str = "compacted-to";
const FORMAT: &str = "0";

/// How far a log is compacted: below `end_offset`, no key has two records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::log) struct Compacted {
    pub(in crate::log) end_offset: i64,
}

impl Compacted {
    /// The stored offset; 0 if the file is missing or damaged.
    pub(in crate::log) async fn read(disk: &Disk, dir: &Path) -> Result<Compacted, DiskError> {
        let text = small::read(disk, &dir.join(CHECKPOINT_NAME)).await?.unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let offset =
            text.strip_prefix(FORMAT).and_then(|rest| rest.strip_prefix('\n')?.strip_suffix('\n')?.parse().ok());
        Ok(Compacted { end_offset: offset.unwrap_or(0) })
    }
    pub(in crate::log) async fn store(self, disk: &Disk, dir: &Path) -> Result<(), StepError> {
        let text = format!("{FORMAT}\n{}\n", self.end_offset);
        small::replace(disk, dir, vec![(CHECKPOINT_NAME.to_owned(), text.into_bytes())]).await
    }
}

impl Log {
    /// Returns how urgently the log needs compaction: its dirty ratio, plus 1 if uncompacted records have waited longer
    /// than `lag_max_ms`. `None`: no compaction is due. `now_ms` is wall-clock time.
    pub fn compaction_due(&mut self, now_ms: i64, high_watermark: i64) -> Option<f64> {
        let config = self.config.compaction?;
        let count = self.compactable(&config, now_ms, high_watermark);
        let first_new = (0..count).find(|index| self.segment_end_offset(*index) > self.compacted.end_offset)?;
        let bytes = |from: usize| self.segments.range(from..count).map(|segment| segment.bytes).sum::<u64>() as f64;
        let share = bytes(first_new) / bytes(0).max(1.0);
        // If the time of the segment's first append is unknown, use the age of its newest record.
        let oldest = &self.segments[first_new];
        let age_ms =
            oldest.begun.map(|begun| begun.age_ms(now_ms)).or_else(|| Some(now_ms.saturating_sub(oldest.newest_ms()?)));
        if age_ms.is_some_and(|age_ms| age_ms > config.lag_max_ms) {
            return Some(1.0 + share);
        }
        (share > config.dirty_ratio_min).then_some(share)
    }

    /// Plans a compaction of all eligible segments. Its key table takes at most `keys_bytes_max`; segments whose keys
    /// do not fit must wait for the next compaction. `secret` must be random, so that producers cannot construct two
    /// keys with the same hash.
    pub fn compaction(
        &mut self,
        now_ms: i64,
        high_watermark: i64,
        keys_bytes_max: usize,
        secret: u128,
    ) -> Option<Compaction> {
        let config = self.config.compaction?;
        let count = self.compactable(&config, now_ms, high_watermark);
        let source = |index: usize| {
            let segment = &self.segments[index];
            let (file, end_offset) = (Rc::clone(&segment.file), self.segment_end_offset(index));
            Source { file, bytes: segment.bytes, end_offset, seen_ms: segment.seen_ms }
        };
        let sources: Vec<Source> = (0..count).map(source).collect();
        let end_offset = sources.last()?.end_offset;
        let from_offset = self.compacted.end_offset.max(self.log_start_offset);
        let keys = usize::try_from(end_offset - from_offset).unwrap_or(0);
        Some(Compaction {
            disk: self.disk.clone(),
            dir: Rc::clone(&self.dir),
            sources: sources.into(),
            from_offset,
            segment_bytes: self.config.segment_bytes,
            index_interval_bytes: self.config.index_interval_bytes,
            has_keys: false,
            filter: Arc::new(Filter {
                hasher: KeyHasher::new(secret),
                latest: LatestOffsets::new(keys, keys_bytes_max),
                known_end: end_offset,
                now_ms,
                delete_retention_ms: config.delete_retention_ms,
                producers: self.producers.last_offsets(),
                forgets_latest: self.config.injected.compact_latest,
            }),
        })
    }

    /// How many segments, from the oldest on, may be compacted.
    fn compactable(&mut self, config: &CompactionConfig, now_ms: i64, high_watermark: i64) -> usize {
        let limit = high_watermark.min(self.flushed_end_offset).min(self.recovery_point);
        let is_old = |segment: &Segment| {
            let newest_ms =
                || segment.newest_ms().is_some_and(|newest| now_ms.saturating_sub(newest) >= config.lag_min_ms);
            config.lag_min_ms == 0 || newest_ms()
        };
        let may_be = |index: &usize| {
            let segment = &self.segments[*index];
            segment.has_files && self.segment_end_offset(*index) <= limit && is_old(segment)
        };
        let count = (0..self.segments.len() - 1).take_while(may_be).count();
        // Recovery may replay journal entries into the last segment that has a file, so this segment is not compacted
        // before a later one has a file.
        let is_there = |segment: &Segment| segment.file.place.get() == Place::Named && !segment.file.dir_dirty.get();
        if count == 0 || self.segments.range(count..).any(is_there) {
            return count;
        }
        self.retention.wants_plant = true;
        self.has_chores = true;
        count - 1
    }

    /// A sealed segment whose age matters to compaction but is not known.
    pub(in crate::log) fn undated_for_compaction(&self) -> Option<&Segment> {
        let config = self.config.compaction?;
        let matters = config.lag_min_ms > 0 || config.lag_max_ms < i64::MAX;
        let mut closed = self.segments.iter().take(self.segments.len() - 1);
        closed.find(|segment| matters && segment.has_files && segment.max_timestamp.is_none())
    }
}
