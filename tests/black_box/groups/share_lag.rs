//! The lag of a share group, which its coordinator computes from the offsets of leaders on all brokers.

use harness::requests;

use super::coordinator;
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::eventually;

#[test]
fn the_lag_comes_from_every_leader_and_is_unknown_without_one() {
    let mut cluster = Cluster::with(&["offsets.topic.num.partitions=1"]);
    assert_eq!(cluster.create_topic_with(1, "t", 6, 1), 0);
    let leaders = Vec::from_iter((0..6).map(|partition| cluster.await_leader("t", partition)));
    for (partition, leader) in (0..).zip(&leaders) {
        (0..=partition).for_each(|_| cluster.produce(*leader, "t", partition, -1, b"job"));
    }
    let node = coordinator(&cluster, "g");
    let mut wire = cluster[node].connect();
    let start = requests::alter_share_offsets("g", "t", (0..6).map(|partition| (partition, 1)));
    eventually(LIMIT, "the group exists", || (wire.ask(&start, 0).error_code == 0).then_some(()));
    let mut await_lags_without = |dead: Option<i32>| {
        let lags = (0..).zip(&leaders).map(|(lag, leader)| if Some(*leader) == dead { -1 } else { lag });
        eventually(LIMIT, "each partition has its lag", || {
            let topic = wire.ask(&requests::describe_all_share_offsets("g"), 1).groups[0].topics.pop()?;
            topic.partitions.iter().map(|it| it.lag).eq(lags.clone()).then_some(())
        });
    };
    await_lags_without(None);
    let other = node % 3 + 1;
    cluster.kill(&[other]);
    await_lags_without(Some(other));

    let mut repeated = requests::describe_share_offset("g", "t", 0);
    repeated.groups[0].topics.iter_mut().flatten().for_each(|topic| topic.partitions.push(0));
    repeated.groups.extend_from_within(..);
    let groups = wire.ask(&repeated, 1).groups;
    assert_eq!((groups.len(), groups[0].topics[0].partitions.len()), (1, 1));
}
