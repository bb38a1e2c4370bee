//! Judges by the metadata whether a directory that is set aside may hold the only copy of a record.
//!
//! *Which core*: any; pure.
//! *Invariants*: when in doubt, it may.

use metadata::image::{Image, Partition};
use model::{BrokerId, PartitionId};
use storage::data_dir::aside::{Aside, Cause};
use storage::destroy::DeleteReason;
use storage::log::detached::Extent;

/// The most that a log takes before its first batch. A larger directory without an intact batch is damaged.
const EMPTY_BYTES_MAX: u64 = 256 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Redundancy {
    MaybeOnly,
    /// At least two replicas in sync have all its committed records, unless they were deleted for a reason.
    Spare,
    Worthless(DeleteReason),
    /// It has no records, but a truncation may be about to put some there.
    Unfinished,
}

impl Redundancy {
    /// `extent` is `None` if the directory has no intact batch.
    pub(super) fn of(aside: &Aside, extent: Option<&Extent>, image: &Image, me: BrokerId) -> Redundancy {
        if aside.topic_id.is_some_and(|id| image.topic(id).is_none() && image.was_deleted(id)) {
            return Redundancy::Worthless(DeleteReason::TopicDeleted);
        }
        let id = aside.topic_id.zip(aside.partition).map(|(topic_id, partition)| PartitionId { topic_id, partition });
        Redundancy::beside(aside, extent, id.and_then(|id| image.partition(id)), me)
    }

    fn beside(aside: &Aside, extent: Option<&Extent>, partition: Option<&Partition>, me: BrokerId) -> Redundancy {
        let lives_elsewhere = |it: &&Partition| it.leader.is_some() && it.isr.iter().any(|broker| *broker != me);
        match (extent, aside.cause, partition.filter(lives_elsewhere)) {
            (Some(extent), Cause::Moving | Cause::Stray, Some(it)) if it.descends_from(extent.last_epoch) => {
                match aside.cause {
                    Cause::Moving if it.isr.contains(&me) => Redundancy::Worthless(DeleteReason::Moved),
                    // A single replica may be damaged, and this copy then has the only intact records.
                    _ if it.isr.len() == 1 => Redundancy::MaybeOnly,
                    _ => Redundancy::Spare,
                }
            }
            (Some(_), ..) => Redundancy::MaybeOnly,
            (None, ..) if aside.bytes.is_none_or(|bytes| bytes > EMPTY_BYTES_MAX) => Redundancy::MaybeOnly,
            (None, Cause::Overruled | Cause::Divergent, _) => Redundancy::Unfinished,
            (None, ..) => Redundancy::Worthless(DeleteReason::Uncommitted),
        }
    }
}

#[cfg(test)]
mod tests {
    use metadata::change::PartitionRecord;
    use model::LeaderEpoch;

    use super::Redundancy::*;
    use super::*;

    const ME: BrokerId = BrokerId(1);

    fn aside(cause: Cause, bytes: u64) -> Aside {
        Aside {
            name: String::new(),
            path: "/".into(),
            cause,
            at_ms: 0,
            topic_id: None,
            partition: None,
            bytes: Some(bytes),
        }
    }

    #[test]
    fn only_a_stray_whose_records_two_replicas_have_inherited_is_spare() {
        let extent = Extent { offsets: 0..10, last_epoch: LeaderEpoch(3) };
        let judged = |cause, record: Option<PartitionRecord>| {
            Redundancy::beside(&aside(cause, 1), Some(&extent), record.as_ref().map(Partition::from).as_ref(), ME)
        };
        let moved = || PartitionRecord { isr: vec![2, 3], leader: 2, leader_epoch: 5, ..Default::default() };
        assert_eq!(judged(Cause::Stray, Some(moved())), Spare);
        assert_eq!(judged(Cause::Moving, Some(moved())), Spare);
        assert_eq!(judged(Cause::Moving, Some(PartitionRecord { leader: -1, ..moved() })), MaybeOnly);
        let in_sync_again = PartitionRecord { isr: vec![2, ME.0], ..moved() };
        assert_eq!(judged(Cause::Moving, Some(in_sync_again)), Worthless(DeleteReason::Moved));
        for cause in [Cause::Absent, Cause::Overruled, Cause::Divergent, Cause::Unidentified] {
            assert_eq!(judged(cause, Some(moved())), MaybeOnly);
        }
        for record in [
            None,
            Some(PartitionRecord { leader: -1, ..moved() }),
            Some(PartitionRecord { isr: vec![2], ..moved() }),
            Some(PartitionRecord { isr: vec![ME.0], leader: ME.0, ..moved() }),
            Some(PartitionRecord { unclean_epoch: 4, ..moved() }),
            Some(PartitionRecord { leader_epoch: 2, ..moved() }),
        ] {
            assert_eq!(judged(Cause::Stray, record.clone()), MaybeOnly, "{record:?}");
        }
    }

    #[test]
    fn a_directory_without_a_batch_goes_unless_it_is_damaged_or_being_filled() {
        let judged = |cause, bytes| Redundancy::beside(&aside(cause, bytes), None, None, ME);
        assert_eq!(judged(Cause::Unidentified, 43), Worthless(DeleteReason::Uncommitted));
        assert_eq!(judged(Cause::Unidentified, 1 << 20), MaybeOnly);
        assert_eq!(judged(Cause::Overruled, 43), Unfinished);
        let unreadable = Aside { bytes: None, ..aside(Cause::Absent, 0) };
        assert_eq!(Redundancy::beside(&unreadable, None, None, ME), MaybeOnly);
    }
}
