//! A deleted key stays deleted on a replica that was away, however long that was.

use super::topic::Topic;
use crate::support::cluster::{Backup, Cluster, LIMIT};
use crate::support::eventually;

/// A cluster whose topic has a value of the key "victim", and the topic's preferred leader, which is stopped.
fn with_a_stopped_replica() -> (Cluster, Topic, i32) {
    let mut cluster = Cluster::with(&["log.cleaner.backoff.ms=100"]);
    let mut topic = Topic::create(&cluster.bootstrap(), "table", &[]);
    topic.write_segment(&[("victim", Some(1))]);
    let node = cluster.metadata(1).topics[0].partitions[0].replica_nodes[0].0;
    assert!(cluster[node].stop(LIMIT).success());
    (cluster, topic, node)
}

fn compact(cluster: &mut Cluster, topic: &mut Topic) {
    let running = cluster.running();
    topic.compact_on(&running.iter().map(|node| &cluster[*node]).collect::<Vec<_>>());
}

fn compact_until_the_tombstone_is_gone(cluster: &mut Cluster, topic: &mut Topic) {
    eventually(4 * LIMIT, "the tombstone expires", || {
        compact(cluster, topic);
        (!topic.records_of("victim").contains(&true)).then_some(())
    });
    assert_eq!(topic.records_of("victim").len(), 0, "the old value is back");
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn a_tombstone_waits_for_a_replica_that_is_away() {
    let (mut cluster, mut topic, node) = with_a_stopped_replica();
    topic.write_segment(&[("victim", None)]);
    (0..3).for_each(|_| compact(&mut cluster, &mut topic));
    assert_eq!(topic.records_of("victim"), [true]);
    cluster[node].launch();
    cluster.elect_preferred(node, topic.name);
    assert_eq!(topic.records_of("victim").last(), Some(&true));
    compact_until_the_tombstone_is_gone(&mut cluster, &mut topic);
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn a_replica_that_is_restored_after_a_tombstone_has_gone_copies_the_log_anew() {
    let (mut cluster, mut topic, node) = with_a_stopped_replica();
    let backup = Backup::of(&cluster, node);
    cluster[node].launch();
    topic.write_segment(&[("victim", None)]);
    compact_until_the_tombstone_is_gone(&mut cluster, &mut topic);
    // The other follower may be a compaction behind the leader.
    compact(&mut cluster, &mut topic);

    assert!(cluster[node].stop(LIMIT).success());
    backup.restore(&cluster);
    cluster[node].launch();
    cluster.elect_preferred(node, topic.name);
    assert_eq!(topic.records_of("victim").len(), 0, "the old value is back");
}
