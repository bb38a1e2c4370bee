//! Tests of the windows of replication streams.

use net::stream::sim::SimNetOptions;

use crate::script::{Cluster, LEADER};
use crate::world::{MS, SECOND};

const BATCH_BYTES: usize = 500_000;

/// The follower's only shard has a stream from each of the leader's 30 shards, as it has in a cluster of 31 brokers. The
/// round trip is 100 ms.
#[test]
fn one_busy_partition_has_most_of_a_whole_window_in_flight_beside_many_quiet_streams() {
    let net = SimNetOptions {
        latency_min_ns: 50 * MS,
        latency_max_ns: 50 * MS,
        slow_one_in: 0,
        refused_one_in: 0,
        pieces_one_in: 0,
        window_bytes: 32 << 20,
        ..SimNetOptions::default()
    };
    let mut cluster = Cluster::ready_on(1, &[30, 1], net, |_| {});
    cluster.create_topic(60, &[1, 2], &[]);
    cluster.pass(2 * SECOND);
    let (leader, follower) = (cluster.metrics(1).expect("it runs"), cluster.metrics(2).expect("it runs"));
    assert!(leader.shards.iter().all(|shard| (1..=2 << 20).contains(&shard.send_windows.get())));

    let value = vec![7; BATCH_BYTES];
    let batches = Vec::from_iter((0..48).map(|_| cluster.begin_produce(1, 0, &[&value], LEADER))).len() as i64;
    let mut in_flight_max = 0;
    cluster.until("the follower has all batches", |it| {
        let [_, high_watermark, _] = it.offsets(1, 0).expect("it is open");
        let sent: u64 = leader.shards.iter().map(|shard| shard.replicated_out.get()).sum();
        in_flight_max = in_flight_max.max(sent as i64 - high_watermark * BATCH_BYTES as i64);
        assert!(follower.shards[0].granted_windows.get() <= limits::REPLICA_BYTES_PER_SHARD_MAX as i64);
        high_watermark == batches
    });
    assert!((12 << 20..16 << 20).contains(&in_flight_max), "{in_flight_max} bytes were in flight");
}

#[test]
fn a_quiet_partition_passes_a_flood_that_has_filled_the_window() {
    const QUIET: i32 = 0;
    const FLOODED: [i32; 3] = [1, 2, 3];
    let net = SimNetOptions { slow_one_in: 0, refused_one_in: 0, window_bytes: 32 << 20, ..SimNetOptions::default() };
    let mut cluster = Cluster::ready_on(1, &[1, 1, 1], net, |broker| broker.window_bytes_max = Some(1 << 20));
    cluster.create_topic(4, &[1, 2], &[]);
    (0..4).for_each(|partition| cluster.produce_batch(1, partition, 1));
    let end = |cluster: &Cluster, partition| cluster.offsets(2, partition).map_or(0, |[.., end]| end);
    cluster.until("the follower lists its replicas", |it| (0..4).all(|partition| end(it, partition) == 1));

    cluster.cut_one_way(2, 1);
    for partition in FLOODED.repeat(2) {
        cluster.produce(1, partition, &vec![7; BATCH_BYTES], LEADER).expect("it leads");
    }
    cluster.produce(1, QUIET, b"quiet", LEADER).expect("it leads");
    cluster.until("the follower has the quiet record, although no ack gets through", |it| end(it, QUIET) == 2);
    assert!(FLOODED.iter().all(|partition| end(&cluster, *partition) < 3), "the window holds the flood back");
    cluster.heal();
    (0..4).for_each(|partition| cluster.until_equal(partition));
}
