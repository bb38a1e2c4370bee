//! Repairs a damaged segment: writes it anew from its own intact batches, with those of other replicas in its holes.
//!
//! *Which core*: the log's; an open log can be used meanwhile.
//! *Invariants*: the new segment replaces the old one only when it has every offset (`replace`). So a repair that
//! fails at any point has changed nothing, and replicas with damage at different offsets repair each other. Only
//! offsets that are deleted, or that all replicas lack and the operator has given up, are left without their records.
//! *Not here*: reaching other replicas, and when to try again (the shard).
//! *Why* by offsets: each replica rolls and compacts on its own, so their files differ.
//!
//! If the replicas are compacted to different offsets, their records may not be mixed (`splice`). The repair then first
//! takes more from the other replica, one segment at a time, until they may.
//!
//! A repair covers up to 2 GiB of consecutive missing segments.

mod commits;
mod fill;
mod rewrite;
mod splice;

use std::ops::Range;
use std::path::Path;

use super::Log;
use super::compact::{CompactError, Progress, ProgressChange};
use super::file::{FileState, parse_segment_name};
use super::files::{Excerpt, LogFiles, StoredSegment};
use super::replace::Replacement;
use super::walk::{Part, Walk};
pub(super) use commits::Outcomes;
use rewrite::{Failure, Rewrite};
use splice::Conflict;

/// The bytes that a repair reads between two calls of its `pace`.
const STEP_BYTES: usize = 128 << 10;

/// Another replica of the partition.
pub trait Donor {
    /// The replica's [`LogFiles::excerpt`]. The error says why it cannot be asked now.
    fn read(&mut self, offsets: Range<i64>) -> impl Future<Output = Result<Excerpt, String>>;

    fn standing(&self) -> Standing;
}

/// How far a repair trusts a *donor*, a replica or store that is asked for the damaged offsets, when the donor answers
/// that it has deleted them. A deletion may have reached only that donor and then have failed, so the other replicas
/// may still need those records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// The donor is the leader or the remote store. If it has deleted the offsets, the repair accepts at once that they
    /// are gone, because every replica takes over this donor's log start offset.
    Decisive,
    /// The donor is an in-sync follower. If it has deleted the offsets, the repair accepts that they are gone only once
    /// all donors have answered, and none has supplied them.
    InSync,
    /// The donor is out of sync. The repair ignores that it has deleted the offsets.
    Stale,
}

/// What a repair may put into holes.
pub struct Sources<'a, D> {
    /// All other replicas, in the order in which they are asked.
    pub donors: &'a mut [D],
    /// The offsets that the operator has given up.
    pub accepted: &'a [Range<i64>],
}

/// Why no replica has supplied some offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// Every replica has answered that it lacks them.
    Lost,
    /// A replica has them, but its copy might bring deleted keys back.
    Compacted,
    /// A replica that may have them has not answered, for this reason.
    NoAnswer(String),
}

/// Why a segment is not repaired. Nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RepairError {
    #[error("no replica has supplied some offsets")]
    Missing { offsets: Vec<Range<i64>>, obstacle: Obstacle },
    #[error("more is missing than one segment can hold")]
    TooLarge,
    /// The disk has failed, or the repair was stopped.
    #[error(transparent)]
    Io(#[from] CompactError),
}

pub struct Repair {
    base_offset: i64,
    /// The damaged offsets of the segment. Empty until [`Repair::survey`] has checked it.
    holes: Vec<Range<i64>>,
    stage: Stage,
    /// Whether the repair has been widened to fetch undamaged offsets from other replicas too, because those replicas
    /// have compacted the segment differently. A repair widens only once, because the other replicas go on compacting.
    has_widened: bool,
    has_transactions: bool,
    /// Does the log know the outcomes of the segment's transactions without their markers?
    knows_outcomes: bool,
}

/// What the next replacement takes from other replicas, apart from the holes of its segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Holes,
    /// After [`Conflict::Behind`]: everything up to the last hole, oldest first. That is done below `offset`, where the
    /// log is now compacted to `compacted_end`.
    Prefix {
        offset: i64,
        compacted_end: i64,
    },
    /// After [`Conflict::Ahead`]: the offsets from here on whose tombstones this log may have removed, newest first.
    Tombstones {
        from_offset: i64,
    },
    /// As `Holes`, but accepted offsets are taken despite a conflict.
    Forced,
    Done,
}

impl Repair {
    /// Begins the repair of the segment with this base offset.
    pub fn of(base_offset: i64) -> Repair {
        Repair {
            base_offset,
            holes: Vec::new(),
            stage: Stage::Holes,
            has_widened: false,
            has_transactions: false,
            knows_outcomes: false,
        }
    }

    pub fn base_offset(&self) -> i64 {
        self.base_offset
    }

    /// Checks the segment, and returns its damaged offsets. Without any, the repair is over.
    ///
    /// `pace` is called with a number of bytes after they were read. It may wait, and returns false to stop the repair.
    pub async fn survey(
        &mut self,
        files: &LogFiles,
        pace: &impl AsyncFn(usize) -> bool,
    ) -> Result<&[Range<i64>], CompactError> {
        if let Some(segment) = self.segment_in(files) {
            self.has_transactions = segment.has_transactions || files.may_lack_abort_files;
            self.knows_outcomes = files.outcomes.is_some();
            let mut walk = Walk::begin(segment, &files.epochs, self.base_offset).await?;
            let mut bytes = 0;
            while let Some(part) = walk.next().await? {
                match part {
                    Part::Batch(header) => {
                        bytes += header.batch_bytes;
                        self.has_transactions |= header.is_transactional();
                    }
                    Part::Hole(hole) => {
                        self.holes.push(hole.start.max(files.log_start_offset.min(hole.end - 1))..hole.end)
                    }
                }
                if bytes >= STEP_BYTES && !pace(std::mem::take(&mut bytes)).await {
                    return Err(CompactError::Stopped);
                }
            }
            segment.file.is_suspect.set(!self.holes.is_empty());
        }
        if self.holes.is_empty() {
            self.stage = Stage::Done;
        }
        Ok(&self.holes)
    }

    /// Whether a transaction may change its outcome if the operator accepts the loss of offsets with this obstacle.
    pub fn risks_outcomes(&self, obstacle: &Obstacle) -> bool {
        match obstacle {
            Obstacle::Lost => self.has_transactions && !self.knows_outcomes,
            Obstacle::Compacted => self.has_transactions,
            Obstacle::NoAnswer(_) => false,
        }
    }

    /// Is the segment whole, once the last replacement is in place?
    pub fn is_done(&self) -> bool {
        self.stage == Stage::Done
    }

    /// Writes the next replacement. The caller installs it, and passes new `files` to the next call.
    pub async fn write_next<D: Donor>(
        &mut self,
        files: &LogFiles,
        mut sources: Sources<'_, D>,
        pace: &impl AsyncFn(usize) -> bool,
    ) -> Result<Replacement, RepairError> {
        // Retention may have removed the segment.
        self.segment_in(files).ok_or(CompactError::Stopped)?;
        match self.write_stage(files, &mut sources, pace).await {
            // An accepted loss may be left over from earlier damage, so it is the last resort, once all have answered.
            Err(RepairError::Missing { obstacle: Obstacle::Compacted, .. }) if !sources.accepted.is_empty() => {
                for donor in sources.donors.iter_mut() {
                    donor.read(self.holes[0].clone()).await.map_err(|why| self.missing(Obstacle::NoAnswer(why)))?;
                }
                self.stage = Stage::Forced;
                self.has_widened = true;
                self.write_stage(files, &mut sources, pace).await
            }
            written => written,
        }
    }

    /// Writes the replacement of the current stage, or of a later one that avoids a conflict.
    async fn write_stage<D: Donor>(
        &mut self,
        files: &LogFiles,
        sources: &mut Sources<'_, D>,
        pace: &impl AsyncFn(usize) -> bool,
    ) -> Result<Replacement, RepairError> {
        loop {
            let rewrite = self.plan(files).ok_or_else(|| self.missing(Obstacle::Compacted))?;
            let may_widen = !self.has_widened;
            self.has_widened |= self.stage != Stage::Holes;
            match (rewrite.execute(sources, pace).await, self.stage) {
                (Ok((output, progress)), _) => {
                    let after = self.advance(files, &rewrite, progress);
                    return Ok(output.into_replacement(files, ProgressChange { before: files.progress, after }));
                }
                (Err(Failure::Conflict(Conflict::Behind)), Stage::Holes) if may_widen => {
                    self.stage = Stage::Prefix { offset: i64::MIN, compacted_end: i64::MAX };
                }
                (Err(Failure::Conflict(Conflict::Ahead { from_offset })), Stage::Holes) if may_widen => {
                    self.stage = Stage::Tombstones { from_offset };
                }
                (Err(Failure::Error(error)), Stage::Holes | Stage::Forced) => return Err(error),
                // These offsets need not be damaged here: the holes are what is missing.
                (Err(Failure::Error(RepairError::Missing { obstacle, .. })), _) => {
                    return Err(self.missing(if obstacle == Obstacle::Lost { Obstacle::Compacted } else { obstacle }));
                }
                (Err(Failure::Conflict(_)), _) => return Err(self.missing(Obstacle::Compacted)),
                (Err(Failure::Error(error)), _) => return Err(error),
            }
        }
    }

    fn segment_in<'a>(&self, files: &'a LogFiles) -> Option<&'a StoredSegment> {
        files.segments.iter().find(|segment| segment.offsets.start == self.base_offset)
    }

    fn missing(&self, obstacle: Obstacle) -> RepairError {
        RepairError::Missing { offsets: self.holes.clone(), obstacle }
    }

    /// `None`: the segment that is due cannot be replaced.
    fn plan<'a>(&self, files: &'a LogFiles) -> Option<Rewrite<'a>> {
        let ours = files.progress;
        let (segment, distrusted, progress) = match self.stage {
            Stage::Holes | Stage::Forced | Stage::Done => (self.segment_in(files)?, 0..0, ours),
            Stage::Prefix { offset, compacted_end } => {
                (files.segment_of(offset)?, 0..self.holes.last()?.end, Progress { compacted_end, ..ours })
            }
            Stage::Tombstones { from_offset } => {
                let segment = files.segment_of(ours.replicated_end - 1)?;
                let replicated_end = from_offset.max(segment.offsets.start);
                (segment, from_offset..ours.replicated_end, Progress { replicated_end, ..ours })
            }
        };
        Some(Rewrite { files, segment, distrusted, progress, is_forced: self.stage == Stage::Forced })
    }

    /// Moves on to the stage after `rewrite`, which has left `progress`. Returns the log's new progress.
    fn advance(&mut self, files: &LogFiles, rewrite: &Rewrite<'_>, progress: Progress) -> Progress {
        let mut after = progress;
        let offsets = &rewrite.segment.offsets;
        if let Stage::Prefix { .. } = self.stage {
            let copied_end = offsets.end.min(rewrite.distrusted.end);
            after.compacted_end = progress.compacted_end.min(files.progress.compacted_end.max(copied_end));
        }
        self.stage = match self.stage {
            _ if offsets.start == self.base_offset => Stage::Done,
            Stage::Prefix { .. } => Stage::Prefix { offset: offsets.end, compacted_end: progress.compacted_end },
            Stage::Tombstones { from_offset } if (from_offset + 1..=offsets.start).contains(&after.replicated_end) => {
                self.stage
            }
            Stage::Tombstones { .. } | Stage::Holes | Stage::Forced | Stage::Done => Stage::Holes,
        };
        after
    }
}

impl LogFiles {
    /// The base offsets of the segments that may have kept the log from opening. `path` is that of
    /// [`super::OpenError::Corrupt`].
    pub fn suspects_from(&self, path: &Path) -> Vec<i64> {
        if let Some(oldest) = self.segments.first().filter(|it| it.file.place.get() == FileState::Missing) {
            return vec![oldest.offsets.start];
        }
        let named = path.file_name().and_then(|name| parse_segment_name(name.to_str()?, "log"));
        let bases = self.segments.iter().map(|segment| segment.offsets.start);
        let first = named.or_else(|| bases.clone().nth(self.segments.len().saturating_sub(2))).unwrap_or(0);
        bases.filter(|base_offset| *base_offset >= first).collect()
    }

    /// Does a truncation wait for the repair to end?
    pub fn is_revoked(&self) -> bool {
        self.claim.is_revoked()
    }
}

impl Log {
    /// The base offsets of the segments in which a reader has found damage, or which it could not read.
    pub fn suspects(&self) -> Vec<i64> {
        let suspects = self.segments.iter().filter(|segment| segment.file.is_suspect.get());
        suspects.map(|segment| segment.base_offset).collect()
    }

    /// Claims the segments that can be replaced, if the one that holds `offset` is among them. Otherwise prepares for
    /// that: the caller runs the log's maintenance, and asks again. `now_ms` is wall-clock time.
    pub fn claim_for_repair(&mut self, offset: i64, now_ms: i64) -> Option<LogFiles> {
        if self.offline.is_some() || self.segments.revoke_claim() || !self.segments.is_settled() {
            return None;
        }
        let index = self.segments.index_holding(offset);
        if index == self.segments.len() - 1 && self.segments.active().bytes > 0 {
            self.roll(now_ms);
        }
        let limit = self.recovery_point.min(self.flush.files_end_offset());
        let saved = (0..self.segments.len() - 1).take_while(|index| self.segment_end_offset(*index) <= limit).count();
        let count = self.replaceable(saved);
        self.saved.is_awaited |= saved <= index;
        (index < count && self.segments.check_or_request_repair_aborts(index, &mut self.maintenance)).then(|| {
            let claim = self.segments.claim();
            LogFiles { outcomes: self.outcomes(index), ..self.files(0..count, claim) }
        })
    }
}
