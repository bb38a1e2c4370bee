//! Decides when a log is compacted, and which of its segments.

use std::rc::Rc;

use model::epochs::EpochCache;

use super::filter::{AbortedRanges, Filter};
use super::latest::{KeyHasher, LatestOffsets};
use model::log::CompactionConfig;

use super::{Compaction, CompactionPlan, Source};
use crate::log::Log;
use crate::log::segment::Segment;

/// A compaction has the abort entries of this many segments loaded. Further ones without theirs wait for the next.
const LOADED_MAX: usize = 8;

/// What a compaction must know about the partition's other replicas.
#[derive(Clone, Copy, Debug)]
pub struct Replicated {
    /// Only records below this offset are compacted.
    pub high_watermark: i64,
    /// All replicas, in sync or not, have flushed up to this offset. Tombstones and markers from there on stay.
    pub everywhere_end: i64,
}

impl Log {
    /// Rolls the active segment if its first record has waited longer than `lag_max_ms`, because the active segment is
    /// never compacted. Returns whether it did: maintenance must then seal the segment. `now_ms` is wall-clock time.
    pub fn roll_for_compaction(&mut self, now_ms: i64) -> bool {
        let Some(config) = self.config.compaction else { return false };
        let active = self.segments.active();
        let age_ms = active.age_ms(now_ms);
        let is_due = age_ms > config.lag_max_ms && self.may_roll_by_time() && !self.segments.is_sealing_late();
        if is_due {
            self.roll(now_ms);
            self.retention.wants_active_file = true;
        }
        is_due
    }

    /// Returns how urgently the log needs compaction: its dirty ratio, plus 1 if uncompacted records have waited longer
    /// than `lag_max_ms`. `None`: no compaction is due. `now_ms` is wall-clock time.
    pub fn compaction_due(&mut self, now_ms: i64, high_watermark: i64) -> Option<f64> {
        let config = self.config.compaction?;
        let count = self.compactable(&config, now_ms, high_watermark);
        let first_dirty = self.first_dirty();
        if first_dirty >= count {
            return None;
        }
        let bytes = |from: usize| self.segments.range(from..count).map(|segment| segment.bytes).sum::<u64>() as f64;
        let share = bytes(first_dirty) / bytes(0).max(1.0);
        if self.segments[first_dirty].begun.is_some_and(|begun| begun.age_ms(now_ms) > config.lag_max_ms) {
            return Some(1.0 + share);
        }
        (share > config.dirty_ratio_min).then_some(share)
    }

    /// The memory that the keys of the next compaction can use, at most `bytes_max`.
    pub fn compaction_keys_bytes(&self, bytes_max: usize) -> usize {
        let from_offset = self.compacted.current.compacted_end.max(self.segments[0].base_offset);
        let records = usize::try_from(self.flush.files_end_offset() - from_offset).unwrap_or(0);
        LatestOffsets::bytes_for(records, bytes_max)
    }

    /// Plans a compaction of all eligible segments, and claims them until the compaction is dropped. Its key table takes
    /// at most `keys_bytes_max`; segments whose keys do not fit must wait for the next compaction. `secret` must be
    /// random, so that producers cannot construct two keys with the same hash. After `None`, maintenance may have to load
    /// abort entries first.
    pub fn compaction_plan(
        &mut self,
        now_ms: i64,
        replicated: Replicated,
        keys_bytes_max: usize,
        secret: u128,
    ) -> Option<CompactionPlan> {
        let config = self.config.compaction?;
        let injected = self.config.injected;
        let count = self.compactable(&config, now_ms, replicated.high_watermark);
        let first_dirty = self.first_dirty().min(count);
        if !self
            .segments
            .check_or_request_aborts(first_dirty..count.min(first_dirty + LOADED_MAX), &mut self.maintenance)
        {
            return None;
        }
        let count = (first_dirty..count).find(|index| !self.segments[*index].aborts.is_loaded()).unwrap_or(count);
        let source = |index: usize| {
            let segment = &self.segments[index];
            let file = Rc::clone(&segment.file);
            let end_offset = self.segment_end_offset(index);
            let epochs = EpochCache::new(self.epochs_between(segment.base_offset, end_offset));
            Source { file, bytes: segment.bytes, end_offset, seen_ms: segment.seen_ms, epochs }
        };
        let sources: Vec<Source> = (0..count).map(source).collect();
        // Records below the log start count too: the log start may not be durable yet.
        let from_offset = self.compacted.current.compacted_end.max(self.segments[0].base_offset);
        let known_end = sources.last().map(|source| source.end_offset).filter(|end| *end > from_offset)?;
        let tombstones_end = self.compacted.tombstones_end().min(replicated.everywhere_end);
        // Earlier compactions have removed the records of these transactions, and this one may remove their markers.
        self.aborts.remove_compacted(self.compacted.current.compacted_end, first_dirty, &mut self.segments);
        let filter = Filter {
            aborted: AbortedRanges::of(self.aborts.entries().overlapping(i64::MIN..known_end)),
            hasher: KeyHasher::new(secret),
            latest: LatestOffsets::new(usize::try_from(known_end - from_offset).unwrap_or(usize::MAX), keys_bytes_max),
            known_end,
            tombstones_end: if injected.expire_tombstones_alone.is_on() { known_end } else { tombstones_end },
            delete_retention_ms: config.delete_retention_ms,
            producers: self.producers.freeze(),
            producer_last_offsets: Default::default(),
            injected,
        };
        // Only an injected fault plans a compaction during another change.
        let claim = if self.segments.is_settled() { self.segments.claim() } else { Rc::default() };
        let compaction = Compaction {
            disk: self.disk.clone(),
            dir: Rc::clone(&self.dir),
            config: self.config.clone(),
            claim,
            sources: sources.into(),
            filter: filter.into(),
            keeps_tombstones: false,
        };
        // The markers of the compacted records may lie anywhere below the high watermark.
        let high_watermark_min = if self.has_transactions() { replicated.high_watermark } else { known_end };
        Some(CompactionPlan { compaction, from_offset, high_watermark_min })
    }

    /// Must the compaction under way go on? Not if the log is offline, a truncation waits, or the topic is no longer
    /// compacted.
    pub fn wants_compaction(&self) -> bool {
        self.offline.is_none() && self.config.compaction.is_some() && self.segments.is_claimed()
    }

    /// The index of the first segment that is not compacted to its end.
    fn first_dirty(&self) -> usize {
        self.segments.index_holding(self.compacted.current.compacted_end)
    }

    /// How many segments, from the oldest on, may be compacted now.
    fn compactable(&mut self, config: &CompactionConfig, now_ms: i64, high_watermark: i64) -> usize {
        let is_hasty = self.config.injected.install_unfinished_segment.is_on() && self.segments.has_replacement();
        if self.offline.is_some() || !(self.segments.is_settled() || is_hasty) {
            return 0;
        }
        // Not `last_stable_offset`: an open transaction counts even below the log start, which may not be durable yet.
        let limit =
            self.producers.stable_offset(high_watermark).min(self.flush.files_end_offset()).min(self.recovery_point);
        let mut old_count = self.segments.len() - 1;
        if config.lag_min_ms > 0 {
            // Visits all segments, so that ages that begin again do so together.
            for (index, segment) in self.segments.iter_mut().enumerate() {
                if segment.newest_age_ms(now_ms).is_none_or(|age_ms| age_ms < config.lag_min_ms) {
                    old_count = old_count.min(index);
                }
            }
        }
        let may_be = |index: &usize| self.segments[*index].has_files && self.segment_end_offset(*index) <= limit;
        let count = (0..old_count).take_while(may_be).count();
        // A changed config may need ages that are not known yet.
        self.maintenance.note_chores_if(self.undated_for_compaction().is_some());
        self.replaceable(count)
    }

    /// A sealed segment whose age matters to compaction but is not known.
    pub(in crate::log) fn undated_for_compaction(&self) -> Option<&Segment> {
        let config = self.config.compaction?;
        let mut closed = self.segments.closed().enumerate();
        let first_dirty = self.first_dirty();
        let is_undated = |(index, segment): &(usize, &Segment)| {
            let for_min = config.lag_min_ms > 0 && segment.max_timestamp.is_none();
            let for_max = config.lag_max_ms < i64::MAX && *index == first_dirty && segment.begun.is_none();
            segment.has_files && (for_min || for_max)
        };
        closed.find(is_undated).map(|(_, segment)| segment)
    }
}
