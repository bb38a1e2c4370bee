//! What a leader knows of missing and damaged objects of its partition. Pure.
//!
//! *Invariants*: anything may raise a suspicion, but only an examination (`tiering::mend`) ends one, or declares a loss.

use std::ops::Range;

use metadata::image::Tier;
use metadata::limits::FLAWS_MAX;
use model::Monotonic;
use runtime::Backoff;
use tier::Offsets;

/// Beyond this number of ranges, the suspicions also cover intact offsets, and further losses are reported later.
const RANGES_MAX: usize = 256;

#[derive(Default)]
pub(crate) struct Flaws {
    /// Suspected or proven.
    known: Offsets,
    /// Yet to be examined.
    pending: Offsets,
    /// In neither the store nor the log, and not given up.
    lost: Offsets,
    /// What the operator has given up; `None` until the first refresh.
    accepted: Option<Offsets>,
    retries: u32,
    retry_at: Option<Monotonic>,
}

impl Flaws {
    /// Returns whether that is news.
    pub(crate) fn suspect(&mut self, offset: i64) -> bool {
        let is_new = !self.known.contains(offset);
        if is_new {
            self.suspect_all(std::iter::once(offset..offset + 1));
        }
        is_new
    }

    fn suspect_all(&mut self, ranges: impl Iterator<Item = Range<i64>>) {
        for range in ranges {
            self.known.insert(range.clone());
            self.pending.insert(range);
        }
        self.known.widen_to(RANGES_MAX);
        self.pending.widen_to(RANGES_MAX);
    }

    /// Takes over the flaws of an earlier leader, and has losses examined again: the objects may have been put back.
    pub(crate) fn refresh(&mut self, tier: &Tier, accepted: Offsets, now: Monotonic, backoff: Backoff) {
        if self.accepted.is_none() {
            self.known.extend(Offsets::from_bounds(&tier.flaws).iter());
        }
        for offsets in [&mut self.known, &mut self.pending, &mut self.lost] {
            offsets.keep_within(tier.start_offset..tier.end_offset);
        }
        if self.accepted.as_ref() != Some(&accepted) || self.known.is_empty() {
            self.accepted = Some(accepted);
            self.retries = 0;
            self.retry_at = None;
        } else if self.pending.is_empty() && *self.retry_at.get_or_insert(now.after(backoff.after(self.retries))) <= now
        {
            self.retries += 1;
            self.retry_at = None;
        } else {
            return;
        }
        self.pending.extend(self.known.iter());
    }

    /// The offset to examine next. The newest come first, because they hold up local retention.
    pub(crate) fn next(&self) -> Option<i64> {
        self.pending.iter().next_back().map(|range| range.end - 1)
    }

    /// Leaves offsets to the next retry, so that one object that cannot be read holds up no other.
    pub(crate) fn defer(&mut self, offsets: Range<i64>) {
        self.pending.remove(offsets);
    }

    pub(crate) fn lost(&self) -> &Offsets {
        &self.lost
    }

    pub(crate) fn reach_beyond(&self, offset: i64) -> bool {
        self.known.iter().next_back().is_some_and(|last| last.end > offset)
    }

    /// The value for [`Tier::flaws`].
    pub(crate) fn summary(&self) -> Vec<i64> {
        let mut known = self.known.clone();
        known.widen_to(FLAWS_MAX);
        known.to_bounds()
    }

    /// Those of `flawed` that are below the log's start, and not given up.
    pub(crate) fn beyond_repair(&self, flawed: &Offsets, local_start_offset: i64) -> Offsets {
        let mut lost = flawed.clone();
        lost.remove(local_start_offset..i64::MAX);
        self.accepted.iter().flat_map(Offsets::iter).for_each(|accepted| lost.remove(accepted));
        lost
    }

    /// Notes what an examination has found. Unless some are `lost`, the `flawed` offsets are mended.
    pub(crate) fn on_examined(&mut self, examined: Range<i64>, flawed: &Offsets, lost: &Offsets) {
        for offsets in [&mut self.known, &mut self.pending, &mut self.lost] {
            offsets.remove(examined.clone());
        }
        if !lost.is_empty() {
            self.known.extend(flawed.iter());
            self.known.widen_to(RANGES_MAX);
            self.lost.extend(lost.iter());
            self.lost = self.lost.iter().take(RANGES_MAX).collect();
        }
        // Objects seldom go alone.
        for (edge, neighbour) in [(examined.start, examined.start - 1), (examined.end - 1, examined.end)] {
            if flawed.contains(edge) && !self.known.contains(neighbour) {
                self.pending.insert(neighbour..neighbour + 1);
            }
        }
    }

    /// Notes the `holes` that are left in lists that were made again.
    pub(crate) fn on_relisted(&mut self, relisted: &Offsets, holes: &Offsets) {
        relisted.iter().for_each(|range| self.lost.remove(range));
        self.suspect_all(holes.iter());
    }
}
