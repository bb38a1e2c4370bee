//! The list of a log's segments, and the state machine through which every change of that list goes.
//!
//! *Which core*: the log's.
//! *Invariants*: the list is never empty, and each segment begins where the one before it ends. Only this file adds or
//! removes a segment. A compaction and a truncation exclude each other. Retention and DeleteRecords remove no segment
//! that a compaction has yet to rewrite. A compaction has one replacement at a time.
//! *Not here*: the files. `retain`, `replace` and `truncate` change them, and then report here.
//! *Why* so strict: a tombstone may go only after the older values of its key are gone. So a compaction must replace
//! segments oldest first, and must end as soon as it cannot replace one.
//!
//! ```text
//!        begin_truncation          claim                 queue
//! Truncation <------ None ------------> Compaction ------------> Compaction with a replacement
//!      |             ^  ^                 |     ^                           |
//!      '-------------'  '-----------------'     '---------------------------'
//!       end_truncation   the claim is dropped      take_replacement, install
//!
//! push:       at the end, unless a truncation runs
//! pop_oldest: at the beginning, unless a truncation runs or the segment is claimed
//! ```

use std::cell::Cell;
use std::collections::VecDeque;
use std::ops::Deref;
use std::rc::{Rc, Weak};

use super::file::SegmentFile;
use super::replace::Replace;
use super::segment::Segment;
use crate::destroy::DeleteReason;

/// Oldest first. Batches are appended to the last segment.
pub(super) struct Segments {
    list: VecDeque<Segment>,
    change: Change,
    /// Oldest first.
    outdated: VecDeque<Outdated>,
}

/// A segment that has left the list, and whose files must still be removed: its file, its size, and why.
type Outdated = (Rc<SegmentFile>, u64, DeleteReason);

/// The change that is under way.
enum Change {
    None,
    /// It lasts as long as its claim, so a compaction that fails or is dropped cannot leave the list locked.
    Compaction {
        claim: Weak<Claim>,
        /// A new segment that waits for maintenance.
        queued: Option<Box<Replace>>,
    },
    Truncation {
        to_offset: i64,
    },
}

/// A compaction's hold on the segments that it has yet to rewrite. A repair counts as a compaction here.
#[derive(Default)]
pub(super) struct Claim {
    /// The segments below this offset are rewritten, and may be removed.
    from_offset: Cell<i64>,
    /// A truncation waits for the compaction to end.
    is_revoked: Cell<bool>,
}

impl Claim {
    pub(super) fn is_revoked(&self) -> bool {
        self.is_revoked.get()
    }
}

impl Deref for Segments {
    type Target = VecDeque<Segment>;

    fn deref(&self) -> &VecDeque<Segment> {
        &self.list
    }
}

impl Segments {
    pub(super) fn new(list: VecDeque<Segment>) -> Segments {
        assert!(!list.is_empty(), "a log has a segment");
        Segments { list, change: Change::None, outdated: VecDeque::new() }
    }

    /// The segments, for updating what is known about them. The list itself cannot be changed this way.
    pub(super) fn iter_mut(&mut self) -> impl DoubleEndedIterator<Item = &mut Segment> {
        self.list.iter_mut()
    }
    /// The last segment, to which batches are appended.
    #[inline]
    pub(super) fn active(&self) -> &Segment {
        self.list.back().expect("a log has a segment")
    }
    pub(super) fn active_mut(&mut self) -> &mut Segment {
        self.list.back_mut().expect("a log has a segment")
    }

    /// All segments but the active one, oldest first.
    pub(super) fn closed(&self) -> impl Iterator<Item = &Segment> {
        self.list.range(..self.list.len() - 1)
    }
    /// The index of the segment that holds `offset`, or will hold it.
    #[inline]
    pub(super) fn index_holding(&self, offset: i64) -> usize {
        self.list.partition_point(|segment| segment.base_offset <= offset).saturating_sub(1)
    }
    /// The offset at which the segment with this index ends.
    #[inline]
    pub(super) fn end_offset_of(&self, index: usize, log_end_offset: i64) -> i64 {
        self.list.get(index + 1).map_or(log_end_offset, |next| next.base_offset)
    }

    /// Adds a new active segment.
    pub(super) fn push(&mut self, segment: Segment) {
        assert!(self.truncating_to().is_none(), "a roll during a truncation");
        self.list.push_back(segment);
    }

    /// Must the oldest segment stay until a compaction has rewritten it?
    pub(super) fn is_oldest_claimed(&self) -> bool {
        self.running_claim().is_some_and(|claim| self.list[0].base_offset >= claim.from_offset.get())
    }
    /// Takes the oldest segment out of the list. Its files become [`Segments::next_outdated`].
    pub(super) fn pop_oldest(&mut self, reason: DeleteReason) -> Segment {
        assert!(self.list.len() > 1 && self.truncating_to().is_none(), "the oldest segment is needed");
        let oldest = self.list.pop_front().expect("there is more than one");
        oldest.file.close();
        self.outdated.push_back((Rc::clone(&oldest.file), oldest.bytes, reason));
        oldest
    }
    /// The segment whose files must be removed next, and its end offset.
    pub(super) fn next_outdated(&self) -> Option<(Outdated, i64)> {
        let next = self.outdated.get(1).map_or(&self.list[0].file, |(next, ..)| next);
        Some((self.outdated.front()?.clone(), next.base_offset.get()))
    }
    pub(super) fn outdated_bytes(&self) -> u64 {
        self.outdated.iter().map(|(_, bytes, _)| bytes).sum()
    }
    pub(super) fn on_outdated_removed(&mut self) {
        self.outdated.pop_front();
    }

    /// May a compaction begin? Outdated files must be gone first: after a crash they would be part of the log again,
    /// with old values whose tombstones the compaction has removed.
    pub(super) fn is_settled(&self) -> bool {
        self.outdated.is_empty() && !self.is_changing()
    }
    pub(super) fn is_changing(&self) -> bool {
        self.truncating_to().is_some() || self.running_claim().is_some()
    }
    /// Begins a compaction, which lasts until the claim is dropped.
    pub(super) fn claim(&mut self) -> Rc<Claim> {
        assert!(self.is_settled(), "a compaction during another change");
        let claim = Rc::new(Claim::default());
        self.change = Change::Compaction { claim: Rc::downgrade(&claim), queued: None };
        claim
    }
    /// Is a compaction under way that no truncation waits for?
    pub(super) fn is_claimed(&self) -> bool {
        self.running_claim().is_some_and(|claim| !claim.is_revoked())
    }
    fn running_claim(&self) -> Option<Rc<Claim>> {
        match &self.change {
            Change::Compaction { claim, .. } => claim.upgrade(),
            Change::None | Change::Truncation { .. } => None,
        }
    }
    /// Queues a replacement for maintenance. Drops it if its compaction is not the one under way.
    pub(super) fn queue(&mut self, replace: Replace) {
        if let Change::Compaction { claim, queued } = &mut self.change
            && std::ptr::eq(claim.as_ptr(), replace.claim())
        {
            *queued = Some(Box::new(replace));
        }
    }
    pub(super) fn has_replacement(&self) -> bool {
        matches!(self.change, Change::Compaction { queued: Some(_), .. })
    }
    pub(super) fn take_replacement(&mut self) -> Option<Box<Replace>> {
        let Change::Compaction { queued, .. } = &mut self.change else { return None };
        queued.take()
    }
    /// The index of the first of `files`, if they are those of adjacent segments before the active one.
    pub(super) fn index_of(&self, files: &[Rc<SegmentFile>]) -> Option<usize> {
        let index = self.list.iter().position(|segment| Rc::ptr_eq(&segment.file, &files[0]))?;
        let sealed = self.list.range(index..self.list.len() - 1);
        let same = files.iter().zip(sealed).take_while(|(file, segment)| Rc::ptr_eq(file, &segment.file));
        (same.count() == files.len()).then_some(index)
    }
    /// Puts `segment` in the place of the segments with the files `old`, and releases it from the claim.
    pub(super) fn install(&mut self, claim: &Claim, old: &[Rc<SegmentFile>], segment: Segment) {
        let index = self.index_of(old).expect("claimed segments stay in the list");
        self.list.drain(index + 1..index + old.len());
        self.list[index] = segment;
        claim.from_offset.set(self.list[index + 1].base_offset);
    }

    /// Asks a compaction to end, because a truncation waits. Returns whether there is one.
    pub(super) fn revoke_claim(&self) -> bool {
        self.running_claim().inspect(|claim| claim.is_revoked.set(true)).is_some()
    }
    pub(super) fn begin_truncation(&mut self, to_offset: i64) {
        assert!(self.truncating_to().is_none() && self.running_claim().is_none(), "a truncation during another change");
        self.change = Change::Truncation { to_offset };
    }
    pub(super) fn truncating_to(&self) -> Option<i64> {
        match self.change {
            Change::Truncation { to_offset } => Some(to_offset),
            Change::None | Change::Compaction { .. } => None,
        }
    }
    /// Ends the list with `last`, which is what the truncation has left of the segment with the same base offset.
    pub(super) fn end_truncation(&mut self, mut last: Segment) {
        assert!(self.truncating_to().is_some(), "a truncation ended that had not begun");
        let index = self.list.partition_point(|segment| segment.base_offset < last.base_offset);
        last.begun = self.list[index].begun.filter(|_| last.bytes > 0);
        self.list.truncate(index);
        self.list.push_back(last);
        self.change = Change::None;
    }
}
