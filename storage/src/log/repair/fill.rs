//! Fills the holes of a segment from other replicas.
//!
//! *Invariants*: a batch is taken only if it has the offsets that are due, and the leader epoch that this log has
//! recorded for them. It then has the same records, whether or not its replica is in sync. Offsets are left out as
//! deleted only as far as the donor's [`Standing`] allows.
//!
//! * A deletion may have reached only one replica, and then have failed. So offsets count as deleted at once only if
//!   the leader or the store has deleted them. The deletion of another in-sync or eligible replica counts when all
//!   replicas have answered, and none has supplied the offsets. The deletion of any other replica never counts.
//! * Offsets that count as deleted become a gap, in which the broker writes the transaction markers again. If a log
//!   with transactions has failed to open, the broker does not know those markers, so it also drops the deleted
//!   records before the gap.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use model::LeaderEpoch;
use model::transaction::{Marker, Outcome, Producer};
use records::batch::{self, BatchHeader};

use super::rewrite::{Failure, Rewrite};
use super::splice::Conflict;
use super::{Donor, Obstacle, RepairError, Sources, Standing, commits, splice};
use crate::index::AbortIndex;
use crate::log::compact::Progress;
use crate::log::files::{Excerpt, LogFiles};

const OTHER_EPOCH: &str = "a replica that has these offsets under another leader epoch. If it is in sync, this replica's \
                           leader-epoch-checkpoint is wrong: replace this replica (docs/operate/recovery.md)";

pub(super) struct Filler<'a> {
    files: &'a LogFiles,
    /// The progress of the log with the batches that were taken so far.
    progress: Progress,
    is_forced: bool,
    missing: Vec<Range<i64>>,
    /// Why a replica that may have missing offsets was not asked.
    no_answer: Option<String>,
    /// What the segment's markers have aborted.
    aborts: AbortIndex,
    /// Whether transactional batches are kept before the hole, and only the markers tell their outcomes.
    pub(super) has_unknown_outcomes: bool,
    /// Set when offsets are left out after records that stay.
    pub(super) has_lost: bool,
}

impl Filler<'_> {
    pub(super) fn new<'a>(&Rewrite { files, progress, is_forced, .. }: &Rewrite<'a>, aborts: AbortIndex) -> Filler<'a> {
        Filler {
            files,
            progress,
            is_forced,
            missing: Vec::new(),
            no_answer: None,
            aborts,
            has_unknown_outcomes: false,
            has_lost: false,
        }
    }

    /// Has every offset been supplied so far?
    pub(super) fn is_whole(&self) -> bool {
        self.missing.is_empty()
    }

    pub(super) fn end(self) -> Result<Progress, Failure> {
        if self.is_whole() {
            return Ok(self.progress);
        }
        let obstacle = self.no_answer.map_or(Obstacle::Lost, Obstacle::NoAnswer);
        Err(Failure::Error(RepairError::Missing { offsets: self.missing, obstacle }))
    }

    /// Appends batches for the first of `offsets`, or notes them as missing. Returns the offset after them.
    pub(super) async fn fill<D: Donor>(
        &mut self,
        offsets: Range<i64>,
        sources: &mut Sources<'_, D>,
        out: &mut Vec<u8>,
        pace: &impl AsyncFn(usize) -> bool,
    ) -> Result<i64, Failure> {
        if offsets.end <= self.files.log_start_offset || self.files.config.injected.drop_damaged_batches.is_on() {
            return Ok(self.gap(offsets, out));
        }
        let first = offsets.start.max(self.files.log_start_offset);
        let accepted = sources.accepted.iter().find(|accepted| accepted.contains(&first));
        let (mut lacking_end, mut conflict, mut no_answer) = (offsets.end, None, None);
        let mut turns = VecDeque::from_iter((0..sources.donors.len()).map(|index| (index, false)));
        while let Some((index, is_last_resort)) = turns.pop_front() {
            if is_last_resort && no_answer.is_some() {
                break;
            }
            let donor = &mut sources.donors[index];
            let excerpt = match donor.read(first..offsets.end).await {
                Ok(excerpt) => excerpt,
                Err(reason) => {
                    no_answer.get_or_insert(reason);
                    continue;
                }
            };
            let kept_from = kept_from(&excerpt);
            if kept_from > first && donor.standing() != Standing::Decisive && !is_last_resort {
                turns.extend((donor.standing() == Standing::InSync).then_some((index, true)));
                lacking_end = lacking_end.min(kept_from);
                continue;
            }
            let mut batches = Vec::new();
            let end_offset = self.take(&excerpt, offsets.clone(), &mut batches);
            if end_offset <= first {
                // That replica has diverged, and will truncate; or this log's record of its epochs is wrong.
                if batch::batches(&excerpt.batches)
                    .map_while(Result::ok)
                    .any(|(header, _)| !self.is_ours(&header, first))
                {
                    no_answer.get_or_insert_with(|| OTHER_EPOCH.to_owned());
                }
                lacking_end =
                    lacking_end.min(if excerpt.resumes_at > first { excerpt.resumes_at } else { offsets.end });
                continue;
            }
            let (compacted_end, replicated_end) = (excerpt.compacted_end, excerpt.tombstones_complete_from);
            let theirs = Progress { compacted_end, replicated_end };
            // If this log still has records before the deleted offsets, their markers may have been among those.
            let deleted = Some(self.deleted(&excerpt, &offsets))
                .filter(|deleted| !deleted.is_empty() && deleted.start > self.files.log_start_offset);
            let lacks_markers = deleted.is_some() && self.has_unknown_outcomes;
            match lacks_markers.then_some(Conflict::Behind).or(splice::conflict(self.progress, theirs, &offsets)) {
                Some(found) if accepted.is_none() || !self.is_forced => _ = conflict.get_or_insert(found),
                Some(_) | None => {
                    self.progress = splice::spliced(self.progress, theirs, &offsets);
                    if let Some(deleted) = deleted {
                        return self.leave_out(deleted, out, pace).await;
                    }
                    out.append(&mut batches);
                    return Ok(end_offset);
                }
            }
        }
        if let Some(conflict) = conflict {
            return Err(Failure::Conflict(conflict));
        }
        if let Some(accepted) = accepted.filter(|_| no_answer.is_none()) {
            return self.leave_out(offsets.start..lacking_end.min(accepted.end), out, pace).await;
        }
        self.no_answer = self.no_answer.take().or(no_answer);
        match self.missing.last_mut().filter(|last| last.end == first) {
            Some(last) => last.end = lacking_end,
            None => self.missing.push(first..lacking_end),
        }
        Ok(lacking_end)
    }

    /// The first of `offsets`, as far as one of the two logs has deleted them and the excerpt lacks them.
    fn deleted(&self, excerpt: &Excerpt, offsets: &Range<i64>) -> Range<i64> {
        let deleted_end = excerpt.log_start_offset.max(self.files.log_start_offset).min(offsets.end);
        let first = batch::batches(&excerpt.batches).map_while(Result::ok).next();
        offsets.start..first.map_or(deleted_end, |(header, _)| header.base_offset.min(deleted_end)).max(offsets.start)
    }

    /// Appends the excerpt's batches, as far as they fit into `offsets`. Returns the offset after them.
    fn take(&self, excerpt: &Excerpt, offsets: Range<i64>, out: &mut Vec<u8>) -> i64 {
        let mut next = self.gap(self.deleted(excerpt, &offsets), out);
        for (header, bytes) in batch::batches(&excerpt.batches).map_while(Result::ok) {
            let end_offset = header.end_offset().min(offsets.end);
            if !self.is_ours(&header, end_offset - 1) || !(header.base_offset..end_offset).contains(&next) {
                break;
            }
            if header.base_offset == next && header.end_offset() == end_offset {
                out.extend_from_slice(bytes);
            } else if header.is_gap() {
                self.gap(next..end_offset, out);
            } else {
                break;
            }
            next = end_offset;
        }
        next
    }

    /// Whether a batch is of the leader epoch that this log has recorded for `offset`, or does not have that offset.
    fn is_ours(&self, header: &BatchHeader, offset: i64) -> bool {
        let has_offset = (header.base_offset..header.end_offset()).contains(&offset);
        !has_offset || self.files.epochs.epoch_at(offset).is_none_or(|epoch| epoch == header.leader_epoch)
    }

    /// Appends a gap, and in it the markers that were there: consumers would otherwise take aborted records for committed
    /// ones, or the reverse. The markers' epochs are lost, and so are the offsets of commit markers, which take the first
    /// free ones. Returns the end of `offsets`.
    async fn leave_out(
        &mut self,
        offsets: Range<i64>,
        out: &mut Vec<u8>,
        pace: &impl AsyncFn(usize) -> bool,
    ) -> Result<i64, Failure> {
        self.has_lost = true;
        let committed = commits::find_lost(self.files, &offsets, pace).await?;
        let aborted = self.aborts.marked_in(offsets.clone());
        let mut markers: BTreeMap<_, _> =
            aborted.map(|it| (it.marker_offset, (it.producer_id, Outcome::Abort))).collect();
        let free = offsets.clone().filter(|offset| !markers.contains_key(offset));
        let commits = Vec::from_iter(committed.iter().zip(free).map(|(id, offset)| (offset, (*id, Outcome::Commit))));
        markers.extend(commits);
        let mut next = offsets.start;
        for (offset, (id, outcome)) in markers {
            next = self.gap(next..offset, out);
            let producer = Producer { id, epoch: 0 };
            let mut marker = batch::marker(&Marker { producer, coordinator_epoch: 0, outcome }, 0);
            batch::assign(&mut marker, next, self.files.epochs.epoch_at(next).unwrap_or(LeaderEpoch(0)));
            out.append(&mut marker);
            next += 1;
        }
        Ok(self.gap(next..offsets.end, out))
    }

    /// Appends batches without records, one for each leader epoch. Returns the end of `offsets`.
    fn gap(&self, offsets: Range<i64>, out: &mut Vec<u8>) -> i64 {
        let epochs = self.files.epochs.entries();
        let mut start = offsets.start;
        while start < offsets.end {
            // The first known epoch also stands for the deleted offsets before it.
            let is_deleted = start < self.files.log_start_offset;
            let after = epochs.partition_point(|(_, from)| *from <= start).max(usize::from(is_deleted));
            let epoch =
                after.checked_sub(1).and_then(|index| epochs.get(index)).map_or(LeaderEpoch(0), |(epoch, _)| *epoch);
            let end = epochs.get(after).map_or(offsets.end, |(_, from)| offsets.end.min(*from));
            BatchHeader::gap(start..end, epoch).write(&[], out);
            start = end;
        }
        offsets.end
    }
}

/// The offset below which a donor has deleted its records. Its log start may lie within a batch that it still has.
fn kept_from(excerpt: &Excerpt) -> i64 {
    let first = batch::batches(&excerpt.batches).map_while(Result::ok).next().filter(|(header, _)| !header.is_gap());
    first.map_or(i64::MAX, |(header, _)| header.base_offset).min(excerpt.log_start_offset)
}
