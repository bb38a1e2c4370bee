//! Tests that a share group which begins at the end of a log is assigned a partition only once its start offset is
//! stored.

use groups::{ShareHeartbeat, ShareHeartbeatOutcome};
use model::LeaderEpoch;
use model::share::{FirstOffset, Progress, ProgressError, ShareConfig, Start};

use super::{CONFIG, assigned, contents, heartbeat, partition, with_topic};
use crate::broker::Broker;

fn join(broker: &mut Broker, starts: impl IntoIterator<Item = (i32, Start)>) -> ShareHeartbeatOutcome {
    join_with(broker, starts, true)
}

fn join_with(
    broker: &mut Broker,
    starts: impl IntoIterator<Item = (i32, Start)>,
    are_starts_confirmed: bool,
) -> ShareHeartbeatOutcome {
    let starts = starts.into_iter().map(|(index, start)| (partition(index), start)).collect();
    let request = ShareHeartbeat { starts, are_starts_confirmed, ..heartbeat("a", 0) };
    let config = ShareConfig { first_offset: FirstOffset::Latest, ..CONFIG };
    let topics = broker.topics.clone();
    let response = broker.ask(|it, now, ticket, fx| it.share_heartbeat(now, ticket, &request, &topics, &config, fx));
    contents!(ShareHeartbeat, response).unwrap()
}

fn at(offset: i64) -> Start {
    Start::Found(Progress::reset_to(offset, LeaderEpoch(3)))
}

#[test]
fn each_partition_waits_for_its_own_leader_and_keeps_its_first_start() {
    let broker = &mut with_topic(3);
    assert_eq!(join(broker, []).awaiting_start_offsets, [0, 1, 2].map(partition));
    let beat = join(broker, [(0, at(7)), (1, Start::Deferred)]).beat;
    assert_eq!((assigned(&beat), beat.heartbeat_interval_ms), (vec![0, 1], 200));
    broker.fail_over();
    broker.set_topic("t", 4);
    let beat = join(broker, [(0, at(8)), (2, at(9))]).beat;
    assert_eq!((assigned(&beat), beat.heartbeat_interval_ms), (vec![0, 1, 2, 3], 5_000));
    assert_eq!(broker.starts(), [7, -1, 9, 0]);
    assert_eq!(broker.read(0, 2), Err(ProgressError::Fenced));
}

#[test]
fn starts_that_exceed_a_batch_are_stored_over_several_heartbeats() {
    let broker = &mut with_topic(4_000);
    join(broker, []);
    for is_complete in [false, true] {
        broker.advance_to(broker.now_ms + 200);
        let answer = join(broker, (0..4_000).map(|index| (index, at(5))));
        assert_eq!(answer.awaiting_start_offsets.is_empty(), is_complete);
        assert_eq!(assigned(&answer.beat).len(), broker.starts().into_iter().filter(|start| *start == 5).count());
    }
}

#[test]
fn a_start_that_was_found_without_a_controller_counts_once_the_config_is_confirmed() {
    let broker = &mut with_topic(2);
    join(broker, []);
    for offset in [7, 17] {
        let answer = join_with(broker, [(0, at(offset)), (1, at(offset))], false);
        assert_eq!((answer.awaiting_start_offsets.len(), broker.starts()), (2, vec![-1, -1]));
    }
    join(broker, [(0, at(27)), (1, at(3))]);
    assert_eq!(broker.starts(), [7, 3]);
}
