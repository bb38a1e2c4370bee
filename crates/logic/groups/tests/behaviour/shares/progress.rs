//! The progress of a share group: starts, fencing, replication, resets, topics and budgets.

use groups::{Error, Memory, Response, ShareHeartbeat, UNFINISHED_RANGES_MAX, WriteError};
use model::share::ProgressError::{Fenced, Unavailable, Unknown};
use model::share::{LoadProgress, Progress, StoreProgress};

use super::{assigned, heartbeat, load, partition, with_ranges, with_topic};
use crate::broker::{Broker, Done};
use crate::catalog::id_of;

/// With one member, whose epoch is 1.
fn joined(partitions: i32) -> Broker {
    let mut broker = with_topic(partitions);
    broker.share("a", 0);
    broker
}

/// KAFKA-20742
#[test]
fn added_partitions_start_at_zero_even_if_the_group_was_empty() {
    for (is_faulty, start) in [(false, 0), (true, -1)] {
        let mut broker = joined(1);
        broker.settings.injected.shares.start_added_at_latest = is_faulty.into();
        broker.fail_over();
        broker.set_topic("t", 2);
        broker.share("a", 1);
        broker.share("a", -1);
        broker.set_topic("t", 3);
        broker.fail_over();
        broker.share("b", 0);
        assert_eq!(broker.starts(), [-1, start, start]);
        assert_eq!(broker.read(2, 0).unwrap().progress, (!is_faulty).then(|| Progress::starting_at(0)));
        assert_eq!(broker.read(3, 0), Err(Unknown));
    }
}

#[test]
fn an_empty_group_gets_its_start_in_added_partitions_once_the_budget_allows() {
    for misses_growth in [false, true] {
        let (mut broker, id) = (with_topic(1), id_of("t", 0));
        broker.seek(0, 4).unwrap();
        broker.metadata.partition_counts.borrow_mut().insert(id.into(), 3);
        let unlimited = std::mem::replace(&mut broker.memory_limit, broker.groups.memory());
        if misses_growth {
            broker.fail_over()
        } else {
            broker.call(|it, now, _| it.on_topic_grown(now, id))
        }
        broker.advance_to(5_000);
        assert_eq!(broker.starts(), [4]);
        broker.memory_limit = unlimited;
        broker.advance_to(10_000);
        assert_eq!(broker.starts(), [4, 0, 0]);
    }
}

#[test]
fn a_load_fences_earlier_leaders_at_later_coordinators_too() {
    for (is_faulty, result) in [(false, Err(Fenced)), (true, Ok(()))] {
        let mut broker = joined(1);
        broker.settings.injected.shares.accept_old_leader = is_faulty.into();
        let (old, new) = (broker.lead(0, 1, 1), broker.lead(0, 2, 2));
        broker.fail_over();
        assert_eq!((broker.store(&old), broker.read(0, 1)), (result, Err(Fenced)));
        broker.store(&new).unwrap();
        assert_eq!(broker.read(0, 3).unwrap().progress, Some(new.progress));
    }
}

#[test]
fn each_write_of_a_batch_has_its_own_result_and_a_late_one_undoes_nothing() {
    let mut broker = joined(2);
    let (late, other) = (broker.lead(0, 0, 1), broker.lead(1, 0, 0));
    let writes = vec![
        StoreProgress { number: 2, progress: Progress::starting_at(9), ..late.clone() },
        late.clone(),
        StoreProgress { group_id: "h".into(), ..other.clone() },
        StoreProgress { progress: Progress { end_offset: 7, ..with_ranges(1) }, ..other.clone() },
        other,
    ];
    assert_eq!(broker.store_all(writes), [Ok(()), Err(Fenced), Err(Unknown), Err(Fenced), Ok(())]);
    assert_eq!((broker.store(&late), broker.starts()), (Err(Fenced), vec![9, 7]));
}

#[test]
fn no_answer_shows_what_is_not_replicated() {
    let mut broker = joined(2);
    let write = broker.lead(0, 0, 1);
    broker.replicates = false;
    let stored = broker.request(|it, _, ticket, fx| it.store_progress(ticket, vec![write], fx));
    assert_eq!(broker.unanswered(), [stored]);
    broker.time_out();
    assert_eq!(broker.done.last(), Some(&Done::Answered(stored, Response::StoreProgress(vec![Err(Unavailable)]))));
    let waiting = [
        broker.request(|it, _, ticket, fx| it.load_progress(ticket, &load(0, 0), fx)),
        broker.request(|it, _, ticket, fx| it.describe_share_offsets(ticket, "g", fx)),
        broker.request(|it, _, ticket, fx| it.load_progress(ticket, &load(1, 0), fx)),
    ];
    // A heartbeat says nothing of the progress, and does not wait for it.
    broker.share("a", 1);
    assert_eq!(broker.unanswered(), waiting);
    broker.fail_over_without_unreplicated();
    assert_eq!((broker.unanswered(), broker.starts()), (vec![], vec![-1, -1]));
}

#[test]
fn resets_and_deletions_need_an_empty_group_and_fence_its_leaders() {
    type Reset = fn(&mut Broker) -> Result<(), Error>;
    let resets: [(Reset, _); 4] = [
        (|it| it.seek(0, 3), 3),
        (|it| it.seek(0, -1), -1),
        (|it| it.forget_topic().map(drop), -1),
        (Broker::delete_share, -1),
    ];
    for (reset, start) in resets {
        let mut broker = joined(1);
        let write = broker.lead(0, 0, 1);
        broker.store(&write).unwrap();
        assert_eq!(reset(&mut broker), Err(Error::NonEmptyGroup));
        broker.share("a", -1);
        reset(&mut broker).unwrap();
        broker.share("a", 0);
        broker.read(0, 0).unwrap();
        assert_eq!((broker.store(&StoreProgress { number: 9, ..write }), broker.starts()), (Err(Fenced), vec![start]));
    }
}

#[test]
fn a_reset_in_a_new_topic_leaves_the_other_partitions_undecided() {
    let mut broker = with_topic(2);
    assert_eq!(
        [broker.seek(2, 0), broker.seek(0, -2)],
        [Error::UnknownTopicOrPartition, Error::InvalidRequest].map(Err)
    );
    assert_eq!(broker.state("g"), None);
    broker.seek(0, 4).unwrap();
    broker.share("a", 0);
    assert_eq!(broker.starts(), [4, -1]);
}

#[test]
fn progress_follows_its_topic_until_that_is_purged() {
    for misses_purge in [false, true] {
        let (mut broker, id) = (with_topic(1), partition(0).topic_id.into());
        broker.seek(0, 4).unwrap();
        broker.on_topic_changed(&broker.metadata.list(id, None));
        broker.fail_over();
        broker.set_topic("t", 1);
        broker.share("a", 0);
        assert_eq!(broker.starts(), [-1], "another topic has the name");
        broker.on_topic_changed(&broker.metadata.list(id, Some("renamed")));
        let new_id = id_of("renamed", 0);
        broker.metadata.first_ids.borrow_mut().insert(new_id.into(), id);
        broker.topics.set(new_id, 1);
        let beat = broker.send(&ShareHeartbeat { topics: Some(vec!["renamed"]), ..heartbeat("b", 0) }).unwrap();
        assert_eq!((beat.assignment, broker.starts()), (Some([(new_id, [0].into())].into()), vec![4, -1]));
        let before = broker.metadata.purge(id);
        broker.refusals.push_back(WriteError::NotEnoughReplicas);
        if misses_purge {
            broker.fail_over()
        } else {
            broker.on_topic_changed(&before)
        }
        broker.advance_to(5_000);
        assert_eq!((broker.read(0, 0), broker.starts()), (Err(Unknown), vec![-1]));
    }
}

#[test]
fn a_full_budget_refuses_what_is_new_but_not_progress() {
    let mut broker = joined(4);
    let unlimited = std::mem::replace(&mut broker.memory_limit, broker.groups.memory());
    broker.set_topic("u", 1);
    for request in [
        heartbeat("b", 0),
        ShareHeartbeat { group_id: "h", ..heartbeat("a", 0) },
        ShareHeartbeat { topics: Some(vec!["u"]), ..heartbeat("a", 1) },
    ] {
        assert_eq!(broker.send(&request), Err(Error::GroupMaxSizeReached));
    }
    broker.set_topic("t", 5);
    assert_eq!(broker.share("a", 1).assignment, None);
    let writes = vec![broker.lead(0, 0, 40), broker.lead(1, 0, 1_000)];
    assert_eq!(broker.store_all(writes), [Ok(()), Err(Unavailable)]);
    broker.memory_limit = Memory::default();
    let writes = vec![broker.lead(0, 0, 40), broker.lead(2, 0, 16)];
    assert_eq!(broker.store_all(writes), [Ok(()); 2]);

    broker.memory_limit = unlimited;
    assert_eq!(assigned(&broker.share("a", 1)).len(), 5);
    broker.share("a", -1);
    broker.delete_share().unwrap();
    assert_eq!(broker.groups.memory(), Memory::default());
}

#[test]
fn ranges_leave_room_for_other_groups_and_for_transactions() {
    let mut broker = joined(3);
    broker.memory_limit.groups = 100_000;
    let mut store = |(index, ranges)| {
        let write = broker.lead(index, 0, ranges);
        broker.store(&write).is_ok()
    };
    assert_eq!([(0, 2_000), (1, 1_000), (0, 0), (1, 1_000), (1, 0)].map(&mut store), [true, false, true, true, true]);
    broker.memory_limit = broker.groups.memory();
    let writes = vec![broker.lead(0, 0, 36), broker.lead(1, 0, 36)];
    assert_eq!(broker.store_all(writes), [Ok(()), Err(Unavailable)]);
}

#[test]
fn the_writes_of_one_request_count_only_against_the_half_of_their_own_group() {
    let mut broker = joined(2);
    broker.send(&ShareHeartbeat { group_id: "other", ..heartbeat("a", 0) }).unwrap();
    broker.memory_limit.groups = 100_000;
    let of_other = broker.lead_with(LoadProgress { group_id: "other".into(), ..load(0, 0) }, 1_500);
    let writes = vec![of_other, broker.lead(0, 0, 1_500), broker.lead(1, 0, 1_000)];
    assert_eq!(broker.store_all(writes), [Ok(()), Ok(()), Err(Unavailable)]);
}

#[test]
fn the_largest_progress_fits_a_batch_and_a_request_fails_with_any_of_its_batches() {
    let mut broker = joined(4);
    for (refusal, result) in [(Some(WriteError::Storage), Err(Unavailable)), (None, Ok(()))] {
        let writes = (0..4).map(|index| broker.lead(index, 0, UNFINISHED_RANGES_MAX)).collect();
        broker.refusals.extend(refusal);
        assert_eq!(broker.store_all(writes), [result; 4]);
    }
    for done in &broker.done {
        let Done::Wrote(_, records) = done else { continue };
        assert!(records.iter().flat_map(|it| &it.value).map(|value| value.len()).sum::<usize>() < 600_000);
    }
    let too_large = broker.lead(0, 0, UNFINISHED_RANGES_MAX + 1);
    assert_eq!(broker.store(&too_large), Err(Fenced));
}
