//! KIP-848 groups whose records need several batches, and whose assignor must pause.

use groups::{ConsumerHeartbeat, GroupConfig, GroupState, GroupType, Response, Settings, WriteError};

use super::broker::{Broker, Done};
use super::catalog::{heartbeat, subscription};
use super::requests;

fn join(broker: &mut Broker, member_id: &str) {
    let (topics, owned) = (Some(vec!["t"]), Some(Default::default()));
    let request = ConsumerHeartbeat { rebalance_timeout_ms: 60_000, topics, owned, ..heartbeat(member_id, 0) };
    broker.beat(&request, &GroupConfig::default());
}

/// The size of each batch since the last call.
fn batches(broker: &mut Broker) -> Vec<usize> {
    let bytes = |record: &groups::Record| record.key.len() + record.value.as_ref().map_or(0, |value| value.len());
    let written = std::mem::take(&mut broker.done).into_iter().filter_map(|done| match done {
        Done::Wrote(_, records) => Some(records.iter().map(bytes).sum()),
        _ => None,
    });
    written.collect()
}

#[test]
fn targets_and_tombstones_that_exceed_a_batch_are_written_in_several() {
    let mut broker = Broker::new(Settings::default());
    let ids: Vec<String> = (0..90).map(|number| format!("{number:010000}")).collect();
    ids.iter().for_each(|id| join(&mut broker, id));
    broker.topics.set(broker.id_of("t"), 90);
    batches(&mut broker);
    for round in 0..8 {
        if round == 2 {
            broker.refusals.push_back(WriteError::NotEnoughReplicas);
        }
        broker.advance_to(broker.now_ms + 10);
        join(&mut broker, &ids[0]);
    }
    let sizes = batches(&mut broker);
    assert!(sizes.len() >= 4 && sizes.iter().all(|bytes| *bytes < 300_000), "{sizes:?}");
    ids.iter().for_each(|id| join(&mut broker, id));
    let group = broker.consumer_group("g").unwrap();
    let mut assigned: Vec<_> = group.members.iter().flat_map(|member| &member.assignment[0].partitions).collect();
    assigned.sort_unstable();
    assert!(group.state == GroupState::Stable && assigned.into_iter().copied().eq(0..90));

    batches(&mut broker);
    broker.advance_to(60_000);
    let sizes = batches(&mut broker);
    assert!(sizes.len() > 1 && sizes.iter().all(|bytes| *bytes < 300_000), "{sizes:?}");
    assert_eq!((broker.state("g"), broker.groups.memory().members), (Some(GroupState::Empty), 0));
}

#[test]
fn members_that_join_together_share_one_run_of_the_assignor() {
    let mut broker = Broker::new(Settings::default());
    broker.topics.set(broker.id_of("t"), 1_000);
    (0..100).for_each(|number| join(&mut broker, &number.to_string()));
    let group = broker.consumer_group("g").unwrap();
    // The group exists only after the first join, so the pause begins with the second.
    assert_eq!((group.state, group.group_epoch, group.assignment_epoch), (GroupState::Assigning, 101, 3));
    broker.advance_to(10);
    join(&mut broker, "0");
    let group = broker.consumer_group("g").unwrap();
    assert_eq!(group.assignment_epoch, 101);
    assert!(group.members.iter().all(|member| member.target[0].partitions.len() == 10));
}

/// Joins with a member id of 10,000 bytes.
fn join_classic(broker: &mut Broker, number: usize) {
    broker.join(&requests::join(&subscription(&["t"], None), &format!("{number:010000}"), 1));
}

#[test]
fn a_group_becomes_classic_only_if_that_fits_into_a_batch() {
    for (members, expected) in [(19, GroupType::Classic), (21, GroupType::Consumer)] {
        let mut broker = Broker::new(Settings::default());
        join(&mut broker, "new");
        (0..members).for_each(|number| join_classic(&mut broker, number));
        broker.beat(&heartbeat("new", -1), &GroupConfig::default());
        join_classic(&mut broker, members);
        let is_joined = matches!(broker.done.last(), Some(Done::Answered(_, Response::Join(Ok(_)))));
        assert_eq!((broker.listed("g").unwrap().group_type, is_joined), (expected, expected == GroupType::Consumer));
        assert!(batches(&mut broker).into_iter().all(|bytes| bytes < 1 << 20));
    }
}

#[test]
fn a_member_whose_records_are_too_large_learns_which_setting_to_raise() {
    let mut broker = Broker::new(Settings::default());
    broker.refusals.push_back(WriteError::TooLarge);
    join(&mut broker, "new");
    let Some(Done::Answered(_, Response::ConsumerHeartbeat(Err(refusal)))) = broker.done.last() else { panic!() };
    assert!(refusal.message.as_ref().unwrap().contains("max.message.bytes"));
}
