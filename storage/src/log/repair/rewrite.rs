//! Writes the new version of one segment, under a temporary name.
//!
//! *Invariants*: every batch is checked just before it is written. Once an offset is missing, nothing more is written,
//! but the other holes are still tried, so that the operator learns of all missing offsets at once.

use std::ops::Range;
use std::path::PathBuf;
use std::rc::Rc;

use records::batch;

use super::fill::Filler;
use super::splice::Conflict;
use super::{Donor, RepairError, STEP_BYTES, Sources};
use crate::disk::DiskError;
use crate::log::aborts::{self, AbortFiles, Traces};
use crate::log::compact::{CompactError, Output, Progress, ProgressChange};
use crate::log::deleted::Deleted;
use crate::log::file::{FileState, SegmentFile, segment_name};
use crate::log::files::{LogFiles, StoredSegment};
use crate::log::replace::{Author, Replacement};
use crate::log::segment::Segment;
use crate::log::walk::{Part, Walk};
use crate::staged_file::TEMPORARY_SUFFIX;

pub(super) struct Rewrite<'a> {
    pub(super) files: &'a LogFiles,
    pub(super) segment: &'a StoredSegment,
    /// Batches with any of these offsets are taken from other replicas, even if they are intact.
    pub(super) distrusted: Range<i64>,
    /// The progress of the log without its distrusted batches.
    pub(super) progress: Progress,
    /// May batches for accepted offsets bring deleted keys back?
    pub(super) is_forced: bool,
}

pub(super) enum Failure {
    Conflict(Conflict),
    Error(RepairError),
}

impl<E: Into<CompactError>> From<E> for Failure {
    fn from(error: E) -> Failure {
        Failure::Error(RepairError::Io(error.into()))
    }
}

/// A new segment that is whole and durable.
pub(super) struct Written {
    segment: Segment,
    temporary: PathBuf,
    old: Rc<SegmentFile>,
    end_offset: i64,
    traces: Traces,
    has_transactions: bool,
}

impl Written {
    pub(super) fn into_replacement(self, files: &LogFiles, change: ProgressChange) -> Replacement {
        let Written { segment, temporary, old, end_offset, traces, has_transactions } = self;
        let abort_files = if has_transactions { AbortFiles::void(segment.base_offset) } else { AbortFiles::default() };
        let author = Author::Repair(Rc::clone(&files.claim), change, traces);
        Replacement { segment, temporary, old: vec![old], end_offset, deleted: Deleted::default(), author, abort_files }
    }
}

impl Rewrite<'_> {
    /// Returns the new segment, and the progress of the log with it.
    pub(super) async fn execute<D: Donor>(
        &self,
        sources: &mut Sources<'_, D>,
        pace: &impl AsyncFn(usize) -> bool,
    ) -> Result<(Written, Progress), Failure> {
        let StoredSegment { file: old, offsets, seen_ms, .. } = self.segment;
        if offsets.end - 1 - offsets.start > i64::from(i32::MAX) {
            return Err(Failure::Error(RepairError::TooLarge));
        }
        let file = old.sibling(offsets.start, FileState::Named);
        let temporary = old.dir.join(format!("{}.repair{TEMPORARY_SUFFIX}", segment_name(offsets.start, "log")));
        let mut traces = Traces::default();
        let written = async {
            old.dir.make(&old.disk).await?;
            let segment = Segment::empty(file, self.files.config.index_interval_bytes, *seen_ms);
            let mut output = Output::create(&old.disk, &temporary, segment).await?;
            let progress = self.write(&mut output, &mut traces, sources, pace).await?;
            Ok((output.end().await?, progress))
        };
        let (segment, progress) = match written.await {
            Ok(written) => written,
            Err(failure @ Failure::Error(RepairError::Io(CompactError::Flush(_)))) => return Err(failure),
            Err(failure) => {
                old.disk.remove_if_there(&temporary).await?;
                return Err(failure);
            }
        };
        let has_transactions = self.segment.has_transactions || traces.start_offset.is_some();
        Ok((
            Written { segment, temporary, old: Rc::clone(old), end_offset: offsets.end, traces, has_transactions },
            progress,
        ))
    }

    async fn write<D: Donor>(
        &self,
        output: &mut Output,
        traces: &mut Traces,
        sources: &mut Sources<'_, D>,
        pace: &impl AsyncFn(usize) -> bool,
    ) -> Result<Progress, Failure> {
        let mut walk = Walk::begin(self.segment, &self.files.epochs, self.segment.offsets.start).await?;
        let aborts = match self.files.outcomes.as_ref().and_then(|known| known.aborts_of(self.segment)) {
            Some(aborts) => aborts,
            None => aborts::of_segment(&self.segment.file, self.segment.offsets.start).await?,
        };
        let (mut filler, mut batches) = (Filler::new(self, aborts), Vec::new());
        loop {
            let mut wanted = self.copy_own(&mut walk, &mut batches).await?;
            let kept = batches.split_off(wanted.at);
            loop {
                self.add(output, traces, &mut batches, &filler, pace).await?;
                if std::mem::take(&mut filler.has_lost) {
                    traces.on_loss();
                }
                if wanted.offsets.is_empty() {
                    break;
                }
                filler.has_unknown_outcomes = self.has_unknown_outcomes(traces);
                wanted.offsets.start = filler.fill(wanted.offsets.clone(), sources, &mut batches, pace).await?;
            }
            batches = kept;
            if walk.offsets().is_empty() {
                self.add(output, traces, &mut batches, &filler, pace).await?;
                return filler.end();
            }
        }
    }

    /// Copies the segment's next batches, for one step or up to the first batch after some that must be replaced.
    async fn copy_own(&self, walk: &mut Walk, out: &mut Vec<u8>) -> Result<Wanted, DiskError> {
        let mut wanted = Wanted { offsets: 0..0, at: out.len() };
        while let Some(part) = walk.next().await? {
            let offsets = match part {
                Part::Batch(header) if self.trusts(header.base_offset..header.end_offset()) => {
                    walk.copy(&header, out).await?;
                    if !wanted.offsets.is_empty() {
                        break;
                    }
                    wanted.at = out.len();
                    if out.len() >= STEP_BYTES {
                        break;
                    }
                    continue;
                }
                Part::Batch(header) => header.base_offset..header.end_offset(),
                Part::Hole(hole) => hole,
            };
            wanted.offsets = if wanted.offsets.is_empty() { offsets } else { wanted.offsets.start..offsets.end };
        }
        Ok(wanted)
    }

    /// Only an open log knows the outcomes of its transactions. `traces` are those of the batches written so far.
    fn has_unknown_outcomes(&self, traces: &Traces) -> bool {
        let mut earlier = self.files.segments.iter().take_while(|it| it.offsets.start < self.segment.offsets.start);
        self.files.outcomes.is_none()
            && self.distrusted.is_empty()
            && (traces.start_offset.is_some() || earlier.any(|it| it.has_transactions))
    }

    /// Deleted batches are not kept: the log has forgotten their leader epochs, and so cannot check them.
    fn trusts(&self, batch: Range<i64>) -> bool {
        batch.end > self.files.log_start_offset
            && (batch.end <= self.distrusted.start || batch.start >= self.distrusted.end)
    }

    async fn add(
        &self,
        output: &mut Output,
        traces: &mut Traces,
        batches: &mut Vec<u8>,
        filler: &Filler<'_>,
        pace: &impl AsyncFn(usize) -> bool,
    ) -> Result<(), Failure> {
        // A large batch was read from the disk a second time, after the walk had checked it.
        for batch in batch::batches(batches) {
            let corrupt = |reason| CompactError::Corrupt { path: self.segment.file.path(), position: 0, reason };
            let (header, batch) = batch.map_err(|error| corrupt(error.to_string()))?;
            traces.add(&header, batch);
        }
        if output.segment.bytes + batches.len() as u64 > i32::MAX as u64 {
            return Err(Failure::Error(RepairError::TooLarge));
        }
        if filler.is_whole() {
            output.add(batches).await?;
        }
        let goes_on = pace(batches.len()).await;
        batches.clear();
        if goes_on { Ok(()) } else { Err(CompactError::Stopped.into()) }
    }
}

/// Offsets that other replicas must supply.
struct Wanted {
    offsets: Range<i64>,
    /// Where their batches belong among those that were copied.
    at: usize,
}
