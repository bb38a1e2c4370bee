//! Tests of how a copy shares its follower's link with new records.

use net::stream::sim::SimNetOptions;

use crate::script::{ALL, Cluster, LEADER};
use crate::world::{Crash, MS};

const PARTITIONS: i32 = 9;
/// The partition that has no backlog.
const QUIET: i32 = 0;
const BATCH_BYTES: usize = 250_000;

/// Broker 3 returns to `batches` in the memory of 8 shards, and receives a KiB in `ns_per_kib`.
fn with_returning_follower(batches: usize, ns_per_kib: u64, latency_ns: u64) -> Cluster {
    let net = SimNetOptions {
        latency_min_ns: latency_ns,
        latency_max_ns: latency_ns,
        slow_one_in: 0,
        refused_one_in: 0,
        window_bytes: 4 << 20,
        ..SimNetOptions::default()
    };
    let mut cluster = Cluster::ready_on(1, &[8, 1, 8], net, |_| {});
    cluster.create_topic(PARTITIONS, &[1, 3], &[("min.insync.replicas", "1")]);
    (0..PARTITIONS).for_each(|partition| cluster.produce_batch(1, partition, 1));
    cluster.crash(3, Crash::Kill);
    cluster.until("broker 3 has left", |it| (0..PARTITIONS).all(|partition| it.isr(partition) == [1]));
    let value = vec![7; BATCH_BYTES];
    for partition in (1..PARTITIONS).cycle().take(batches) {
        cluster.produce(1, partition, &value, LEADER).expect("it leads");
    }
    cluster.world.net.limit_rate(cluster.world.ip(cluster.machine(3)), ns_per_kib);
    cluster.start(3);
    cluster
}

/// How many batches of the backlog broker 3 has received.
fn copied(cluster: &Cluster) -> u64 {
    let shards = &cluster.metrics(3).expect("it runs").shards;
    shards.iter().map(|shard| shard.replicated_in.get()).sum::<u64>() / BATCH_BYTES as u64
}

#[test]
fn new_records_wait_for_one_chunk_of_a_copy_that_fills_the_link() {
    // A batch takes 20 ms at 100 Mbit/s.
    let mut cluster = with_returning_follower(40, 81_920, MS / 10);
    cluster.until("broker 3 is in sync with the quiet partition", |it| it.isr(QUIET).len() == 2);
    let (begun_ns, left, mut waits_ns) = (cluster.now_ns(), 40 - copied(&cluster), Vec::new());
    while copied(&cluster) < 40 {
        let sent_ns = cluster.now_ns();
        cluster.produce(1, QUIET, b"live", ALL).expect("both are in sync");
        waits_ns.push(cluster.now_ns() - sent_ns);
    }
    assert!(waits_ns.len() > 10 && waits_ns.iter().all(|wait_ns| *wait_ns < 40 * MS), "{waits_ns:?}");
    assert!(cluster.now_ns() - begun_ns < left * 25 * MS, "the copy gets less than four fifths of the link");
}

#[test]
fn a_fast_link_soon_has_many_chunks_on_the_wire() {
    let mut cluster = with_returning_follower(64, 1, MS * 9 / 10);
    cluster.until("the copy has begun", |it| copied(it) > 0);
    let begun_ns = cluster.now_ns();
    cluster.until("the copy has ended", |it| copied(it) == 64);
    let time_ns = cluster.now_ns() - begun_ns;
    assert!(time_ns < 40 * MS, "one chunk at a time takes 64 ms, and this copy {time_ns} ns");
}

#[test]
fn a_copy_goes_on_after_its_streams_have_broken_with_chunks_on_the_wire() {
    let mut cluster = with_returning_follower(16, 81_920, MS / 10);
    cluster.until("the copy has begun", |it| copied(it) > 1);
    cluster.reset(1, 3);
    (0..PARTITIONS).for_each(|partition| cluster.until_equal(partition));
}
