//! Decides whether records of another replica may be put into a compacted log.
//!
//! Pure. *Invariants*: a log never has a value without the tombstone that deletes it.
//! *Why* that needs care: each replica compacts by itself, so one may have removed a value and its tombstone while
//! another has both. A mix of the two could have only the value. A transactional batch and its marker are such a pair.

use std::ops::Range;

use crate::log::compact::Progress;

/// How the records of another replica could bring a deleted key back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Conflict {
    /// They may lack tombstones or markers for records that this log still has before them.
    Behind,
    /// They may have values whose tombstones this log has removed, from this offset on.
    Ahead { from_offset: i64 },
}

/// The conflict if the log with the progress `ours` took `offsets` from the one with `theirs`.
pub(super) fn conflict(ours: Progress, theirs: Progress, offsets: &Range<i64>) -> Option<Conflict> {
    if offsets.start.max(ours.compacted_end) < offsets.end.min(theirs.replicated_end) {
        return Some(Conflict::Behind);
    }
    let from_offset = offsets.end.max(theirs.compacted_end);
    (from_offset < ours.replicated_end).then_some(Conflict::Ahead { from_offset })
}

/// The progress of the log once it has taken `offsets`.
pub(super) fn spliced(ours: Progress, theirs: Progress, offsets: &Range<i64>) -> Progress {
    let lacks_tombstones = theirs.replicated_end > offsets.start;
    let lacking_end = if lacks_tombstones { offsets.end.min(theirs.replicated_end) } else { 0 };
    Progress {
        compacted_end: ours.compacted_end.min(offsets.start.max(theirs.compacted_end)),
        replicated_end: ours.replicated_end.max(lacking_end),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every position of a value, its tombstone and a hole in a log of six offsets, and every state of two replicas.
    #[test]
    fn without_a_conflict_no_value_outlives_its_tombstone() {
        let pairs = || (0..6).flat_map(|low| (low + 1..7).map(move |high| (low, high)));
        let states =
            || (0..7).flat_map(|end| (0..=end).map(move |it| Progress { compacted_end: end, replicated_end: it }));
        let (mut allowed, mut refused) = (0, 0);
        for ((value, tombstone), (start, end)) in pairs().flat_map(|key| pairs().map(move |hole| (key, hole))) {
            for (ours, theirs) in states().flat_map(|ours| states().map(move |theirs| (ours, theirs))) {
                let origin = |offset| if (start..end).contains(&offset) { theirs } else { ours };
                let has_value = tombstone >= origin(value).compacted_end;
                let has_tombstone = tombstone >= origin(tombstone).replicated_end;
                if conflict(ours, theirs, &(start..end)).is_some() {
                    refused += 1;
                    continue;
                }
                let after = spliced(ours, theirs, &(start..end));
                assert!(
                    has_tombstone || !has_value,
                    "{value} and {tombstone}, {start}..{end} of {theirs:?} in {ours:?}"
                );
                assert!(!has_value || tombstone >= after.compacted_end, "the next compaction would miss the value");
                assert!(has_tombstone || tombstone < after.replicated_end, "the log would hide that it lacks one");
                allowed += 1;
            }
        }
        assert!(allowed > refused, "{allowed} allowed, {refused} refused");
    }
}
