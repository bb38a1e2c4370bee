//! Decides when a consumer group's committed offsets may move to the copy.
//!
//! *Invariants*: an offset that a group has here is never lowered, and none is raised once the group has gone on here.

use std::cmp::Ordering;
use std::collections::BTreeMap;

/// A group in one cluster. `P` names a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group<P> {
    pub members: usize,
    /// The committed offsets that no open transaction can change.
    pub offsets: BTreeMap<P, i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Commit the source's offsets in the partitions that have none here, without their leader epochs: the copy has other ones.
    Commit,
    /// Commit all of the source's offsets: the group has gone on there, and not here. A consumer that assigns its
    /// partitions itself is no member, so it can be moved while it still runs.
    Raise,
    /// The group has the source's offsets here already.
    Moved,
    /// It has other offsets here, most likely because it has moved and gone on.
    HasOffsets,
    MembersInSource,
    MembersHere,
}

pub fn judge<P: Ord>(source: &Group<P>, here: &Group<P>) -> Verdict {
    let has = |order| {
        source.offsets.iter().any(|(it, theirs)| here.offsets.get(it).map(|ours| ours.cmp(theirs)) == Some(order))
    };
    match () {
        () if source.members > 0 => Verdict::MembersInSource,
        () if source.offsets == here.offsets => Verdict::Moved,
        () if here.members == 0 && has(Ordering::Less) && !has(Ordering::Greater) => Verdict::Raise,
        () if source.offsets.keys().all(|it| here.offsets.contains_key(it)) => Verdict::HasOffsets,
        () if here.members > 0 => Verdict::MembersHere,
        () => Verdict::Commit,
    }
}

/// Whether the group would repeat records here, or has no offset where the source has one.
pub fn is_unmoved<P: Ord>(source: &BTreeMap<P, i64>, here: &BTreeMap<P, i64>) -> bool {
    source.iter().any(|(partition, offset)| here.get(partition).is_none_or(|ours| ours < offset))
}

/// Whether the copy has all records before a committed offset. A consumer would otherwise find its offset out of range,
/// and reset it. An offset that lies beyond the source's end is as wrong there as here.
pub fn is_reached(committed: i64, source_high_watermark: i64, copy_high_watermark: i64) -> bool {
    copy_high_watermark >= committed.min(source_high_watermark)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_moves_only_forwards_and_only_while_it_is_empty() {
        let group =
            |members, offsets: &[i64]| Group { members, offsets: offsets.iter().copied().enumerate().collect() };
        assert_eq!(judge(&group(0, &[7]), &group(0, &[])), Verdict::Commit);
        assert_eq!(judge(&group(0, &[7]), &group(1, &[7])), Verdict::Moved);
        assert_eq!(judge(&group(0, &[7]), &group(0, &[9])), Verdict::HasOffsets);
        assert_eq!(judge(&group(0, &[7, 8]), &group(0, &[9])), Verdict::Commit);
        assert_eq!(judge(&group(0, &[7, 8]), &group(0, &[5, 8])), Verdict::Raise);
        assert_eq!(judge(&group(0, &[7, 8]), &group(0, &[5, 9])), Verdict::HasOffsets);
        assert_eq!(judge(&group(0, &[7]), &group(1, &[5])), Verdict::HasOffsets);
        assert_eq!(judge(&group(1, &[7]), &group(0, &[])), Verdict::MembersInSource);
        assert_eq!(judge(&group(0, &[7]), &group(1, &[])), Verdict::MembersHere);
    }

    #[test]
    fn an_offset_beyond_the_copy_waits_for_the_records_that_the_source_has() {
        assert!(!is_reached(7, 10, 6) && is_reached(7, 10, 7));
        assert!(!is_reached(99, 10, 9) && is_reached(99, 10, 10));
    }
}
