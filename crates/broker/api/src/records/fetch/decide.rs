//! What a fetch does with the outcome of one partition. Pure.

use mesh::message::{Fetched, Isolation};

use super::draft::PartitionOutcome;

/// Whether the `earlier` read may go into one response with `later`, which began at its end.
///
/// The joined records must answer the client's own offset, and must not have been deleted. If compaction has run
/// between the two reads, the client could get a value without its tombstone, or an aborted transaction without its
/// marker. That danger does not exist if `earlier` has no records.
pub(super) fn may_join_reads(isolation: Isolation, earlier: &Fetched, later: &Fetched) -> bool {
    // Compaction cannot have removed records at the start of `later` in two cases: `later` began in the log's tail in
    // memory, or it began at the end of what clients may read.
    let is_uncompacted = later.begins_in_tail || later.end_offset(isolation) == earlier.next_offset;
    let is_undeleted = later.log_start_offset <= earlier.first_offset;
    !later.redirects() && is_undeleted && (is_uncompacted || earlier.records.is_empty())
}

/// Whether this outcome lets the fetch wait for more records. Any other outcome must reach the client at once.
pub(super) fn may_wait(outcome: &PartitionOutcome, isolation: Isolation) -> bool {
    outcome.as_ref().is_ok_and(|fetched| fetched.is_at_end(isolation))
}

/// How the session's next fetch gets a partition's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NextFetch {
    /// This response had no room for the partition, so the next fetch reads it before the others.
    DueFirst,
    Due,
    /// The shard delivers them, provided that the client continues where this response ends.
    Subscribed,
}

pub(super) fn next_fetch(outcome: &PartitionOutcome, isolation: Isolation) -> NextFetch {
    let Ok(fetched) = outcome else { return NextFetch::Due };
    if fetched.records.is_empty() && fetched.has_more(isolation) {
        NextFetch::DueFirst
    } else if fetched.is_at_end(isolation) && !fetched.is_loading() && !fetched.is_lagging_follower {
        NextFetch::Subscribed
    } else {
        NextFetch::Due
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use mesh::message::Isolation::{ReadCommitted, ReadUncommitted};
    use mesh::message::{Obstacle, Unread};
    use model::{BrokerId, LeaderEpoch};

    use super::super::draft::PartitionFailure;
    use super::NextFetch::{Due, DueFirst, Subscribed};
    use super::*;

    const DIVERGED: Obstacle = Obstacle::Diverged { leader_epoch: LeaderEpoch(1), end_offset: 3 };
    const ELSEWHERE: Obstacle = Obstacle::PreferredReplica(BrokerId(2));

    /// A read from the disk, in a log of the offsets 0..100 with a transaction that is open from 80 on.
    fn read(offsets: Range<i64>) -> Fetched {
        Fetched {
            log_start_offset: 0,
            last_stable_offset: 80,
            high_watermark: 100,
            records: vec![7; offsets.clone().count()].into(),
            next_offset: offsets.end,
            ..Fetched::unknown(offsets.start)
        }
    }

    fn in_tail(offsets: Range<i64>) -> Fetched {
        Fetched { begins_in_tail: true, ..read(offsets) }
    }

    #[test]
    fn reads_are_joined_only_if_the_log_cannot_have_lost_records_between_them() {
        let only_emptied_batches = Fetched { next_offset: 20, ..read(10..10) };
        let starting_at = |log_start_offset| Fetched { log_start_offset, ..in_tail(20..30) };
        #[rustfmt::skip]
        let cases = [
            ("the later read began in memory", ReadUncommitted, read(10..20), in_tail(20..30), true),
            ("compaction may have run", ReadUncommitted, read(10..20), read(20..30), false),
            ("the earlier read has no records", ReadUncommitted, only_emptied_batches, read(20..30), true),
            ("the log has no later records", ReadUncommitted, read(10..100), read(100..100), true),
            ("the later records are not stable", ReadCommitted, read(10..80), read(80..80), true),
            ("the same reader sees unstable records", ReadUncommitted, read(10..80), read(80..90), false),
            ("the log begins at the client's offset", ReadUncommitted, read(10..20), starting_at(10), true),
            ("the first record was deleted", ReadUncommitted, read(10..20), starting_at(11), false),
            ("the client's log has diverged", ReadUncommitted, read(10..20), in_tail(20..20).stopped_by(DIVERGED), false),
            ("another replica serves", ReadUncommitted, read(10..20), in_tail(20..20).stopped_by(ELSEWHERE), false),
        ];
        for (case, isolation, earlier, later, expected) in cases {
            assert_eq!(may_join_reads(isolation, &earlier, &later), expected, "{case}");
        }
    }

    #[test]
    fn an_outcome_decides_whether_the_fetch_waits_and_how_the_next_one_goes_on() {
        let stopped = |offset, obstacle| Ok(read(offset..offset).stopped_by(obstacle));
        let no_room = Obstacle::NoRoom(Unread::InMemory { bytes: 90 });
        let lagging = Fetched { is_lagging_follower: true, ..read(10..100) };
        #[rustfmt::skip]
        let cases = [
            ("all records", ReadUncommitted, Ok(read(10..100)), true, Subscribed),
            ("no new records", ReadUncommitted, Ok(read(100..100)), true, Subscribed),
            ("all stable records", ReadCommitted, Ok(read(10..80)), true, Subscribed),
            ("some records", ReadUncommitted, Ok(read(10..80)), false, Due),
            ("all records of a lagging follower", ReadUncommitted, Ok(lagging), true, Due),
            ("no room", ReadUncommitted, stopped(10, no_room), false, DueFirst),
            ("a large batch", ReadUncommitted, stopped(10, Obstacle::BatchTooLarge { bytes: 9 }), false, DueFirst),
            ("a download", ReadUncommitted, stopped(10, Obstacle::Loading), true, Due),
            ("a diverged client", ReadUncommitted, stopped(100, DIVERGED), false, Due),
            ("another replica", ReadUncommitted, stopped(100, ELSEWHERE), false, Due),
            ("an error", ReadUncommitted, Err(PartitionFailure::Refused(29)), false, Due),
        ];
        for (case, isolation, outcome, waits, next) in cases {
            assert_eq!((may_wait(&outcome, isolation), next_fetch(&outcome, isolation)), (waits, next), "{case}");
        }
    }
}
