//! Tests of share groups. Some repeat a fault that Kafka has had, and name its ticket.

mod fetches;
mod leaders;
mod logs;
mod losses;
mod members;
mod starts;

use kafka_client::requests;
use model::injected::ShareFaults;

use crate::script::Cluster;
use crate::script::queues::Worker;

const ONE_COORDINATOR: (&str, &str) = ("offsets.topic.num.partitions", "1");

/// These offsets, each with this delivery count.
fn nth(count: i16, offsets: impl IntoIterator<Item = i64>) -> Vec<(i64, i16)> {
    offsets.into_iter().map(|offset| (offset, count)).collect()
}

fn join_at_earliest(cluster: &mut Cluster) {
    cluster.configure_group(&[("share.auto.offset.reset", "earliest")]);
    cluster.join(0);
}

/// A new session with partition 0, which has got these records for the first time.
#[track_caller]
fn holding(cluster: &mut Cluster, broker: i32, offsets: std::ops::Range<i64>) -> Worker {
    let worker = cluster.worker(broker, 0);
    assert_eq!(cluster.take(&worker, (offsets.end - offsets.start) as i32), Ok(nth(1, offsets)));
    worker
}

/// One broker with two shards, an empty topic with these configs, and a group.
fn alone(configs: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster::ready_with(1, &[2], |broker| {
        broker.settings.extend([
            ONE_COORDINATOR,
            ("transaction.state.log.num.partitions", "1"),
            ("log.cleaner.backoff.ms", "100"),
        ]);
    });
    cluster.create_topic(1, &[1], configs);
    join_at_earliest(&mut cluster);
    cluster
}

/// A group, and a topic with one batch of ten records. Also returns the topic's leader, its follower, which is the
/// controller, and the coordinator, which no other broker can replace.
fn apart(faults: ShareFaults) -> (Cluster, [i32; 3]) {
    let mut cluster = Cluster::ready_with(1, &[1, 1, 1], |broker| {
        broker.settings.extend([ONE_COORDINATOR, ("offsets.topic.replication.factor", "1")]);
        broker.injected.broker.shares = faults;
    });
    let [follower, leader, coordinator] = cluster.controller_and_others();
    cluster.coordinator();
    cluster.ask(follower, requests::reassign("__consumer_offsets", 0, Some(&[coordinator])), 1);
    cluster.until("the coordinator has moved", |it| it.coordinator() == coordinator);
    cluster.create_topic(1, &[leader, follower], &[("min.insync.replicas", "1")]);
    cluster.produce_batch(leader, 0, 10);
    join_at_earliest(&mut cluster);
    (cluster, [leader, follower, coordinator])
}
