//! KIP-848 groups whose records need several batches, and whose assignor must pause.

use groups::{ConsumerHeartbeat, GroupConfig, GroupState, Settings, WriteError};

use super::broker::{Broker, Done};
use super::catalog::heartbeat;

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
