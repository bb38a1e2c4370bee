//! The members of a share group, their assignments, and the group's id.

use std::collections::BTreeMap;

use groups::{
    ConsumerHeartbeat, Error, GroupConfig, GroupState, GroupType, ListGroups, Memory, OffsetToCommit, ShareHeartbeat,
    TopicOffsets, WriteError,
};
use model::ProducerId;
use model::transaction::Producer;

use super::{CONFIG, assigned, contents, heartbeat, with_topic};
use crate::broker::{Broker, Done};
use crate::random::Random;
use crate::{catalog, requests};

/// Commits an offset to a group, plainly and then in a transaction.
fn commit(broker: &mut Broker, group_id: &str) -> [Result<(), Error>; 2] {
    let partitions = vec![OffsetToCommit { partition: 0, offset: 1, leader_epoch: -1, metadata: "" }];
    let mut request = requests::commit(TopicOffsets { topic: "t", topic_id: broker.topic_id("t"), partitions });
    request.group_id = group_id;
    let producer = Producer { id: ProducerId(1), epoch: 0 };
    let responses = [
        broker.ask(|it, now, ticket, fx| it.commit_offsets(now, ticket, &request, fx)),
        broker.ask(|it, now, ticket, fx| it.commit_in_transaction(now, ticket, (&request, producer), fx)),
    ];
    responses.map(|response| contents!(CommitOffsets, response)[0].partitions[0].result)
}

#[test]
fn assignments_are_even_and_few_partitions_move() {
    for partitions in [1, 2, 3, 5, 12] {
        let (mut broker, mut random) = (with_topic(partitions), Random::new(1));
        let mut members = BTreeMap::<String, (i32, Vec<i32>)>::from([("first".into(), (0, Vec::new()))]);
        for _ in 0..60 {
            let id = random.below(12).to_string();
            if members.remove(&id).is_some() {
                broker.share(&id, -1);
            } else {
                members.insert(id.clone(), (0, Vec::new()));
            }
            let is_shared = members.len() >= partitions as usize;
            let mut moved = 0;
            for round in 0..3 {
                for (id, (member_epoch, owned)) in &mut members {
                    let beat = broker.share(id, *member_epoch);
                    if beat.assignment.is_some() {
                        assert!(round < 2, "a new coordinator changes nothing");
                        let lost = owned.iter().filter(|it| !assigned(&beat).contains(it)).count();
                        // Where partitions are shared, only losing all counts as a move: a second partition comes and
                        // goes with the number of members.
                        moved += if is_shared { usize::from(lost > 0 && lost == owned.len()) } else { lost };
                        *member_epoch = beat.member_epoch;
                        *owned = assigned(&beat);
                    }
                }
                if round == 1 {
                    broker.log = broker.groups.records().collect();
                    broker.fail_over();
                }
            }
            let loads: Vec<_> = members.values().map(|(_, owned)| owned.len()).collect();
            let mut sharers =
                (0..partitions).map(|it| members.values().filter(|(_, owned)| owned.contains(&it)).count());
            assert!(sharers.all(|count| count == members.len().div_ceil(partitions as usize)), "{members:?}");
            let fewest = *loads.iter().min().unwrap();
            assert!(fewest > 0 && loads.iter().all(|count| *count <= fewest + 1), "{members:?}");
            assert!(moved <= (partitions as usize).div_ceil(members.len()), "{moved}: {members:?}");
        }
    }
}

#[test]
fn a_member_gets_only_its_own_topics() {
    let mut broker = with_topic(1);
    broker.set_topic("u", 2);
    for (member, topic, count) in [("a", "t", 1), ("b", "u", 2), ("c", "t", 1), ("c", "u", 1), ("d", "gone", 0)] {
        let beat = broker.send(&ShareHeartbeat { topics: Some(vec![topic]), ..heartbeat(member, 0) }).unwrap();
        assert_eq!(assigned(&beat).len(), count);
        assert!(beat.assignment.unwrap().keys().all(|id| *id == broker.id_of(topic)));
    }
}

#[test]
fn a_member_that_misses_responses_gets_its_assignment_again() {
    let mut broker = with_topic(1);
    let first = broker.share("a", 0).member_epoch;
    let records = broker.log.len();
    assert_eq!((broker.share("a", first).assignment, broker.log.len()), (None, records));
    for partitions in [2, 3, 3] {
        broker.set_topic("t", partitions);
        assert_eq!(assigned(&broker.share("a", first)).len(), partitions as usize);
    }
    assert_eq!(broker.send(&heartbeat("a", 99)), Err(Error::FencedMemberEpoch));
}

#[test]
fn refused_heartbeats_write_nothing() {
    let mut broker = with_topic(1);
    assert_eq!(broker.send(&heartbeat("a", 1)), Err(Error::GroupIdNotFound));
    broker.refusals.push_back(WriteError::NotLeader);
    assert_eq!(broker.send(&heartbeat("a", 0)), Err(Error::NotCoordinator));
    assert_eq!(broker.groups.memory(), Memory::default());
    broker.settings.share_max_size = 1;
    broker.fail_over();
    broker.share("a", 0);
    let records = broker.log.len();
    for (request, error) in [
        (heartbeat("", 0), Error::InvalidRequest),
        (heartbeat(" ", 0), Error::InvalidRequest),
        (ShareHeartbeat { group_id: " ", ..heartbeat("a", 0) }, Error::InvalidRequest),
        (ShareHeartbeat { rack_id: Some(""), ..heartbeat("a", 0) }, Error::InvalidRequest),
        (ShareHeartbeat { topics: Some(Vec::new()), ..heartbeat("a", 0) }, Error::InvalidRequest),
        (heartbeat("a", -2), Error::InvalidRequest),
        (ShareHeartbeat { topics: None, ..heartbeat("a", 0) }, Error::InvalidRequest),
        (heartbeat("b", 1), Error::UnknownMemberId),
        (heartbeat("b", 0), Error::GroupMaxSizeReached),
    ] {
        assert_eq!((broker.send(&request), broker.log.len()), (Err(error), records));
    }
}

#[test]
fn a_partition_is_assigned_only_once_its_start_is_replicated() {
    let mut broker = with_topic(1);
    let member_epoch = broker.share("a", 0).member_epoch;
    broker.set_topic("t", 2);
    broker.refusals.push_back(WriteError::NotEnoughReplicas);
    assert_eq!(broker.send(&heartbeat("a", member_epoch)), Err(Error::CoordinatorNotAvailable));
    broker.replicates = false;
    let (topics, request) = (broker.topics.clone(), heartbeat("a", member_epoch));
    let tickets = [(); 2].map(|()| {
        broker.request(|it, now, ticket, fx| it.share_heartbeat(now, ticket, &request, &topics, &CONFIG, fx))
    });
    assert_eq!(broker.unanswered(), tickets);
    broker.replicate();
    assert_eq!((broker.unanswered(), broker.starts()), (vec![], vec![-1, 0]));
}

#[test]
fn many_topics_are_assigned_over_several_heartbeats() {
    let (mut broker, group_id) = (with_topic(1), &*"g".repeat(16_000));
    let names: Vec<_> = (0..40).map(|at| format!("t{at}")).collect();
    names.iter().for_each(|name| broker.set_topic(name, 1));
    let request =
        ShareHeartbeat { group_id, topics: Some(names.iter().map(|it| &**it).collect()), ..heartbeat("a", 0) };
    let beats = [(); 3].map(|()| broker.send(&request).unwrap());
    assert_eq!(beats.map(|it| (assigned(&it).len(), it.heartbeat_interval_ms)), [(15, 200), (31, 200), (40, 5_000)]);
}

#[test]
fn members_expire_but_progress_does_not() {
    let mut broker = with_topic(1);
    let members = |broker: &mut Broker, at_ms| {
        broker.advance_to(at_ms);
        broker.groups.member_statuses("g").unwrap().len()
    };
    broker.seek(0, 5).unwrap();
    let member_epoch = broker.share("a", 0).member_epoch;
    broker.share("b", 0);
    assert_eq!(members(&mut broker, 44_999), 2);
    broker.share("a", member_epoch);
    assert_eq!(members(&mut broker, 45_000), 1);
    std::assert_matches!(broker.done.last(), Some(Done::Reported(it)) if it.member_ids == ["b".into()]);
    broker.fail_over();
    broker.refusals.push_back(WriteError::NotEnoughReplicas);
    assert_eq!([105_000, 110_000, 30 * 86_400_000].map(|at_ms| members(&mut broker, at_ms)), [1, 0, 0]);
    assert_eq!((broker.state("g"), broker.starts()), (Some(GroupState::Empty), vec![5]));
}

#[test]
fn a_member_that_died_before_a_failover_expires_after_the_timeout_of_its_group() {
    let mut broker = with_topic(1);
    let member_epoch = broker.share("alive", 0).member_epoch;
    broker.share("dead", 0);
    broker.fail_over();
    broker.advance_to(5_000);
    broker.share("alive", member_epoch);
    for (at_ms, members) in [(44_999, 2), (45_000, 1)] {
        broker.advance_to(at_ms);
        assert_eq!(broker.groups.member_statuses("g").unwrap().len(), members);
    }
}

#[test]
fn an_id_belongs_to_one_kind_of_group() {
    let mut broker = with_topic(1);
    broker.seek(0, 5).unwrap();
    assert_eq!(commit(&mut broker, "g"), [Err(Error::GroupIdNotFound); 2]);
    let joined = broker.ask(|it, now, ticket, fx| it.join(now, ticket, &requests::join(b"", "c", 1), fx));
    assert_eq!(contents!(Join, joined).unwrap_err().error, Error::InconsistentGroupProtocol);
    let (topics, owned) = (Some(vec!["t"]), Some(BTreeMap::new()));
    let request = ConsumerHeartbeat { rebalance_timeout_ms: 1, topics, owned, ..catalog::heartbeat("a", 0) };
    let (topics, config) = (broker.topics.clone(), GroupConfig::default());
    let beat = broker.ask(|it, now, ticket, fx| it.consumer_heartbeat(now, ticket, &request, &topics, &config, fx));
    assert_eq!(contents!(ConsumerHeartbeat, beat).unwrap_err().error, Error::GroupIdNotFound);

    broker.delete_share().unwrap();
    assert_eq!(commit(&mut broker, "g"), [Ok(()); 2]);
    let errors = [broker.send(&heartbeat("a", 0)).err(), broker.seek(0, 5).err(), broker.forget_topic().err()];
    assert_eq!(errors, [Some(Error::GroupIdNotFound); 3]);
    assert!(broker.starts().is_empty());
}

#[test]
fn operators_see_share_groups_among_the_others() {
    let mut broker = with_topic(2);
    broker.share("a", 0);
    assert_eq!(["f", "h"].map(|id| commit(&mut broker, id)), [[Ok(()); 2]; 2]);
    for (types, expected) in [(vec![], "fgh"), (vec!["Share"], "g"), (vec!["classic"], "fh")] {
        let listed = broker.ask(|it, _, ticket, fx| it.list_groups(ticket, &ListGroups { states: vec![], types }, fx));
        assert_eq!(contents!(ListGroups, listed).unwrap().iter().map(|it| &*it.group_id).collect::<String>(), expected);
    }
    let pages = [None, Some("f"), Some("g")].map(|after| broker.groups.statuses(after, 1).pop().unwrap());
    assert_eq!(pages.each_ref().map(|it| &*it.group_id), ["f", "g", "h"]);
    assert_eq!((pages[1].group_type, pages[1].progress.len()), (GroupType::Share, 2));
    assert_eq!(pages[1].members[0].assigned.partitions(|_| Some("t")), Some(vec![("t", vec![0, 1])]));
    let topics = broker.topics.clone();
    let described = broker.ask(|it, _, ticket, fx| it.describe_share_group(ticket, "g", &topics, fx));
    assert_eq!(contents!(DescribeShareGroup, described).unwrap().members[0].assignment[0].partitions, [0, 1]);
}

#[test]
fn the_assignor_pauses_after_a_large_run_and_leaves_no_targets_of_a_refused_batch() {
    let mut broker = with_topic(1_000);
    broker.share("a", 0);
    // The pause of the first run is not kept, because the group did not exist yet.
    broker.share("a", 1);
    let early = broker.share("b", 0);
    assert_eq!((assigned(&early).len(), early.heartbeat_interval_ms), (0, 200));
    broker.advance_to(200);
    broker.set_topic("t", 1_200);
    broker.refusals.push_back(WriteError::NotEnoughReplicas);
    assert_eq!(broker.send(&heartbeat("a", 1)), Err(Error::CoordinatorNotAvailable));
    assert_eq!(broker.share("b", early.member_epoch).assignment, None);
    broker.advance_to(400);
    assert_eq!(assigned(&broker.share("b", early.member_epoch)).len(), 600);
}
