//! Tests of what the brokers ask of their drives: a follower's copying, a flood, and the bytes written for a record.

use std::path::Path;

use records::batch::{BatchBuilder, NewRecord};

use crate::client::rpc::{self, PRODUCE_VERSION};
use crate::script::{ALL, Cluster, LEADER, TOPIC};
use crate::world::{Crash, MS, SECOND};

const PARTITIONS: i32 = 17;
/// The partition that has no backlog.
const QUIET: i32 = 0;
const BATCH_BYTES: usize = 250_000;
/// A drive of 50 MB/s.
const NS_PER_KIB: u64 = 20_480;

/// Broker 3 has a slow drive, and returns to a backlog of 40 MB from 8 shards.
fn with_returning_follower() -> Cluster {
    let mut cluster = Cluster::ready(1, &[8, 1, 8]);
    cluster.create_topic(PARTITIONS, &[1, 3], &[("min.insync.replicas", "1")]);
    (0..PARTITIONS).for_each(|partition| _ = cluster.produce(1, partition, b"first", ALL).expect("all are up"));
    cluster.crash(3, Crash::Kill);
    cluster.until("broker 3 has left", |it| (0..PARTITIONS).all(|partition| it.isr(partition) == [1]));
    let value = vec![7; BATCH_BYTES];
    for partition in (1..PARTITIONS).cycle().take(160) {
        cluster.produce(1, partition, &value, LEADER).expect("it leads");
    }
    cluster.disk(3).set_queue_ns_per_kib(NS_PER_KIB);
    cluster.start(3);
    cluster.until("broker 3 is in sync with the quiet partition", |it| it.isr(QUIET).len() == 2);
    cluster
}

fn is_in_sync(cluster: &Cluster) -> bool {
    (0..PARTITIONS).all(|partition| cluster.isr(partition).len() == 2)
}

#[test]
fn a_follower_that_catches_up_delays_producers_little_and_gets_most_of_its_drive() {
    let mut cluster = with_returning_follower();
    let (begun_ns, written_bytes, mut waits_ns) = (cluster.now_ns(), cluster.disk(3).written_bytes(), Vec::new());
    while !is_in_sync(&cluster) {
        let sent_ns = cluster.now_ns();
        cluster.produce(1, QUIET, b"live", ALL).expect("both are in sync");
        waits_ns.push(cluster.now_ns() - sent_ns);
    }
    let busy_ns = (cluster.disk(3).written_bytes() - written_bytes) / 1024 * NS_PER_KIB;
    waits_ns.sort_unstable();
    assert!(waits_ns.len() > 10 && waits_ns[waits_ns.len() / 2] < 25 * MS, "{waits_ns:?}");
    assert!(4 * busy_ns > 3 * (cluster.now_ns() - begun_ns), "the drive was busy for {busy_ns} ns");
}

#[test]
fn a_follower_joins_while_producers_take_most_of_its_drive() {
    let (mut cluster, value) = (with_returning_follower(), vec![7; BATCH_BYTES]);
    let deadline_ns = cluster.now_ns() + 3 * SECOND;
    while !is_in_sync(&cluster) {
        assert!(cluster.now_ns() < deadline_ns, "the copy gets less than a quarter of the drive");
        let pending = [(); 4].map(|()| cluster.begin_produce(1, QUIET, &[&value], ALL));
        pending.into_iter().for_each(|it| _ = cluster.finish(it).expect("both are in sync"));
    }
}

#[test]
fn a_follower_that_stops_while_it_copies_writes_what_it_has_received() {
    let mut cluster = with_returning_follower();
    cluster.begin_stop(3);
    cluster.until_stopped(3);
    cluster.start(3);
    cluster.until("broker 3 is in sync", |it| is_in_sync(it));
    (0..PARTITIONS).for_each(|partition| cluster.until_equal(partition));
}

#[test]
fn a_flood_fills_the_drives_and_makes_only_its_own_clients_wait() {
    const BYTES_PER_SECOND: u64 = 2 << 20;
    const VALUE_BYTES: usize = 100_000;
    /// Their requests would keep a drive busy for longer than a follower may lag.
    const CLIENTS: i32 = 250;
    let mut cluster = Cluster::ready(1, &[2, 2, 2]);
    cluster.create_topic(PARTITIONS, &[1, 2, 3], &[]);
    (0..PARTITIONS).for_each(|partition| _ = cluster.produce(1, partition, b"first", ALL).expect("all are up"));
    // A shard fills its journal with zeros once, when small writes first meet. That is no part of a flood.
    let small = Vec::from_iter((0..PARTITIONS).map(|partition| cluster.begin_produce(1, partition, &[b"small"], ALL)));
    assert!(small.into_iter().all(|answer| cluster.finish(answer).is_ok()));
    let journal_files = |it: &Cluster, broker| it.disk(broker).durable_files(Path::new("/data/journal")).len();
    cluster.until("each shard has two journal files", |it| (1..=3).all(|broker| journal_files(it, broker) == 4));
    (1..=3).for_each(|broker| cluster.disk(broker).set_queue_ns_per_kib(SECOND * 1024 / BYTES_PER_SECOND));
    let epochs =
        |it: &Cluster| Vec::from_iter((0..PARTITIONS).map(|partition| it.partition(partition).partition_epoch));
    let (before, begun_ns, mut waits_ns) = (epochs(&cluster), cluster.now_ns(), Vec::new());
    let flood = (0..CLIENTS).map(|client| {
        cluster.begin(async move |console| {
            let batch = BatchBuilder::new(console.rt.wall_ms()).with(NewRecord::value(&vec![0; VALUE_BYTES]));
            let request =
                rpc::produce(TOPIC, 1 + client % (PARTITIONS - 1), batch.build(), ALL).with_timeout_ms(30_000);
            let mut wire = console.connect(1).await.expect("it listens");
            rpc::produced(wire.ask(&request, PRODUCE_VERSION).await.expect("it answers"))
                .expect("it has one")
                .error_code
        })
    });
    let flood = Vec::from_iter(flood);
    while !flood.iter().all(|answer| answer.is_done()) {
        let sent_ns = cluster.now_ns();
        cluster.produce(1, QUIET, b"live", ALL).expect("all are in sync");
        waits_ns.push(cluster.now_ns() - sent_ns);
        cluster.pass(200 * MS);
    }
    let stored = (CLIENTS as u64 * VALUE_BYTES as u64 * SECOND / (cluster.now_ns() - begun_ns)) as f64;
    assert!(stored > 0.85 * BYTES_PER_SECOND as f64, "{stored} bytes a second");
    assert!(flood.into_iter().all(|answer| answer.take() == Some(0)));
    assert_eq!(epochs(&cluster), before, "no leader and no ISR has changed");
    waits_ns.sort_unstable();
    assert!(waits_ns[waits_ns.len() / 2] < 400 * MS, "{waits_ns:?}");
}

#[test]
fn the_metrics_count_what_the_drive_has_written() {
    let mut cluster = Cluster::ready(1, &[1]);
    cluster.create_topic(1, &[1], &[]);
    cluster.produce(1, 0, &vec![7; BATCH_BYTES], ALL).expect("it leads");
    let metrics = cluster.metrics(1).expect("it runs");
    let counted = || metrics.directories.get().expect("they are open")[0].written.get();
    cluster.until("the batch is counted", |_| counted() > BATCH_BYTES as u64);
    assert!(counted() <= cluster.disk(1).written_bytes());
}
