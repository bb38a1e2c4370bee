//! Damage on several replicas, and the procedures of docs/operate/recovery.md.
//!
//! Not here: repairs under load (`tls::damaged`).

use std::ops::Range;

use harness::broker::Options;
use rdkafka::Message;
use serde_json::json;

use crate::support::broker::Broker;
use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::damage::Segment;
use crate::support::eventually;
use crate::support::load::{Record, create_topic, delete_topic, produce, reader};
use crate::support::manual::Manual;
use crate::support::pump::audit;
use crate::support::replicas::segment_files;

const TOPIC: &str = "orders";
const RECORDS: i64 = 1000;
const SCRUBS_OFTEN: &str = "log.scrub.interval.ms=100";
const TROUBLE: Option<i32> = Some(3);

/// Creates a partition of about 16 segments with batches of 10 records. Record n begins with n.
fn fill(bootstrap: &str) {
    create_topic(bootstrap, TOPIC, 1, &[("internal.segment.bytes", "65536")]);
    let records: Vec<_> = (0..RECORDS).map(|n| Record::of([&n.to_be_bytes()[..], &[b'.'; 1000]].concat())).collect();
    produce(bootstrap, TOPIC, 0, &[("batch.num.messages", "10"), ("enable.idempotence", "true")], &records);
}

fn segment(broker: &Broker, index: usize) -> Segment {
    Segment::open(&segment_files(&broker.partition_dir(TOPIC, 0))[index]).expect("nothing deletes it")
}

fn filled_and_stopped(setting: &str) -> Cluster {
    let mut cluster = Cluster::with(&[setting]);
    fill(&cluster.bootstrap());
    cluster.finish_alike(&[(TOPIC, vec![RECORDS])]);
    cluster
}

/// Waits until the series of a metric add up to `value`.
fn await_metric(broker: &Broker, name: &str, value: f64) {
    eventually(LIMIT, &format!("{name} is {value}"), || {
        let series = broker.scrape().into_iter().filter(|(series, _)| series.starts_with(name));
        (series.map(|(_, value)| value).reduce(|sum, value| sum + value) == Some(value)).then_some(())
    });
}

fn shown(offsets: &Range<i64>) -> String {
    format!("{}-{}", offsets.start, offsets.end - 1)
}

fn assert_read_without(bootstrap: &str, lost: &[Range<i64>]) {
    let consumer = reader(bootstrap, TOPIC, 0, 0);
    for offset in (0..RECORDS).filter(|offset| !lost.iter().any(|lost| lost.contains(offset))) {
        let message = eventually(LIMIT, "the next record comes", || consumer.poll(LIMIT)?.ok());
        assert_eq!(message.offset(), offset);
        assert_eq!(message.payload().expect("a value")[..8], offset.to_be_bytes());
    }
}

#[test]
fn replicas_that_are_all_damaged_at_different_offsets_repair_each_other() {
    let mut cluster = filled_and_stopped("log.scrub.bytes.per.second=0");
    let damaged = NODES.map(|node| segment(&cluster[node], 2));
    damaged.iter().enumerate().for_each(|(index, segment)| _ = segment.damage_batch(index));
    cluster.launch(&NODES);
    audit(&cluster.bootstrap(), TOPIC, 0, 0, RECORDS);
    assert!(damaged.iter().any(Segment::is_replaced), "a read has found the damage");

    Manual::open(&cluster.bootstrap()).run("Checking everything now");
    for node in NODES {
        await_metric(&cluster[node], "chronik_repaired_segments_total", 1.0);
        assert_eq!(cluster[node].metric("chronik_damaged_segments_total"), Some(1.0));
    }
    cluster.finish_alike(&[(TOPIC, vec![RECORDS])]);
}

#[test]
fn offsets_that_no_replica_has_are_reported_and_dropped_only_by_an_operator() {
    let mut cluster = filled_and_stopped(SCRUBS_OFTEN);
    let [lost, ..] = NODES.map(|node| segment(&cluster[node], 2).damage_batch(1));
    cluster.launch(&[1, 2]);
    let page = Manual::open(&cluster.bootstrap()).with("PARTITION", "orders-0");
    let page = page.with("OFFSETS", shown(&lost));
    cluster[1].await_logged(&format!("the repair of the offsets {} waits for broker 3", shown(&lost)));
    let refused = page.try_run("Going on without them", 0);
    assert!(!refused.status.success() && refused.stderr.contains("waiting for broker 3"), "{}", refused.stderr);

    cluster.launch(&[3]);
    for node in NODES {
        await_metric(&cluster[node], "chronik_unrepairable_offsets", (lost.end - lost.start) as f64);
        cluster[node].await_logged(&format!("chronik partition accept-loss orders-0 {}", shown(&lost)));
    }
    let listed = page.try_run("Lost offsets", 0);
    assert_eq!(listed.status.code(), TROUBLE);
    assert_eq!(listed.stdout.matches(&format!("offsets {} are damaged", shown(&lost))).count(), 3, "{}", listed.stdout);
    assert_eq!(page.json("health")["lost_offsets"], json!(1));
    let too_many = shown(&(lost.start..lost.end + 1));
    assert!(
        !page.shell(&format!("chronik partition accept-loss orders-0 {too_many} --yes -b $BROKERS")).status.success()
    );

    page.run("Going on without them");
    assert_read_without(&cluster.bootstrap(), &[lost]);
    NODES.into_iter().for_each(|node| await_metric(&cluster[node], "chronik_logs_damaged", 0.0));
    cluster.finish_alike(&[(TOPIC, vec![RECORDS])]);
}

#[test]
fn an_aged_cluster_repairs_damage_and_goes_on_without_lost_offsets() {
    const AGED: [i32; 3] = [2, 3, 4];
    let options = Options::with(&[SCRUBS_OFTEN, "balance.interval.ms=1000"]);
    let mut cluster = Cluster::new(3, &options).started();
    fill(&cluster.bootstrap());
    cluster.age(4, &options);
    cluster.finish_alike(&[(TOPIC, vec![RECORDS])]);
    segment(&cluster[4], 5).damage_batch(0);
    let [lost, ..] = AGED.map(|node| segment(&cluster[node], 2).damage_batch(1));
    cluster.launch(&AGED);
    for node in AGED {
        await_metric(&cluster[node], "chronik_unrepairable_offsets", (lost.end - lost.start) as f64);
    }
    let page = Manual::open(&cluster.bootstrap()).with("PARTITION", "orders-0");
    page.with("OFFSETS", shown(&lost)).run("Going on without them");
    await_metric(&cluster[4], "chronik_repaired_segments_total", 2.0);
    assert_read_without(&cluster.bootstrap(), &[lost]);
    cluster.finish_alike(&[(TOPIC, vec![RECORDS])]);
}

#[test]
fn a_repair_does_not_wait_for_a_dead_replica_that_is_being_removed() {
    let mut cluster = Cluster::with(&[SCRUBS_OFTEN]);
    fill(&cluster.bootstrap());
    cluster.await_in_sync(&NODES);
    // Broker 3 leaves first, because a repair does wait for a replica that may still lead.
    assert!(cluster[3].stop(LIMIT).success());
    cluster.produce(1, TOPIC, 0, -1, b"without broker 3");
    [1, 2].into_iter().for_each(|node| cluster[node].signal(libc::SIGTERM));
    [1, 2].into_iter().for_each(|node| assert!(cluster[node].wait(LIMIT).success()));
    let [lost, ..] = [1, 2].map(|node| segment(&cluster[node], 2).damage_batch(1));
    cluster.launch(&[1, 2]);
    cluster[1].await_logged(&format!("the repair of the offsets {} waits for broker 3", shown(&lost)));
    cluster.reassign(1, TOPIC, 0, &[1, 2]);
    cluster[1].await_logged(&format!("the offsets {} are lost", shown(&lost)));
}

#[test]
fn a_standalone_broker_goes_on_without_a_missing_segment_and_a_damaged_batch() {
    let mut broker = Broker::start_with(Options::with(&[SCRUBS_OFTEN]));
    fill(&broker.bootstrap());
    assert!(broker.stop(LIMIT).success());
    let missing = segment(&broker, 5).batches[0].0.start..segment(&broker, 6).batches[0].0.start;
    let lost = [missing, segment(&broker, 1).damage_batch(2)];
    std::fs::remove_file(&segment_files(&broker.partition_dir(TOPIC, 0))[5]).expect("the broker is down");
    broker.launch_only();
    // The scrubber finds the batch only once the log is open.
    for offsets in lost.iter().map(shown) {
        broker.await_logged(&format!("the offsets {offsets} are lost"));
        let page = Manual::open(&broker.bootstrap()).with("PARTITION", "orders-0").with("OFFSETS", offsets);
        assert!(page.try_run("Going on without them", 0).stdout.contains("is accepted"));
    }
    assert_read_without(&broker.bootstrap(), &lost);
    assert_eq!(produce(&broker.bootstrap(), TOPIC, 0, &[], &[Record::of("more")]), [RECORDS]);
    broker.kill();
    broker.launch();
    assert_read_without(&broker.bootstrap(), &lost);
}

#[test]
fn the_damage_of_a_deleted_topic_is_not_blamed_on_its_successor() {
    let mut broker = Broker::start_with(Options::with(&[SCRUBS_OFTEN]));
    fill(&broker.bootstrap());
    assert!(broker.stop(LIMIT).success());
    segment(&broker, 1).damage_batch(2);
    broker.launch();
    await_metric(&broker, "chronik_logs_damaged", 1.0);
    delete_topic(&broker.bootstrap(), TOPIC);
    fill(&broker.bootstrap());
    await_metric(&broker, "chronik_logs_damaged", 0.0);
    await_metric(&broker, "chronik_unrepairable_offsets", 0.0);
    assert!(Manual::open(&broker.bootstrap()).try_run("Lost offsets", 0).status.success());
}

#[test]
fn the_scrubber_goes_on_where_it_was_before_a_restart() {
    let mut broker = Broker::start_with(Options::with(&["log.scrub.bytes.per.second=0"]).shards(1));
    fill(&broker.bootstrap());
    assert!(broker.stop(LIMIT).success());
    // Two segments a second.
    let slowly = Options::with(&[SCRUBS_OFTEN, "log.scrub.bytes.per.second=524288"]);
    let mut slow = Broker::start_with(slowly.shards(1).data_dir(broker.data_dir()));
    eventually(LIMIT, "three segments are checked", || {
        slow.metric("chronik_scrub_bytes_total").filter(|bytes| *bytes > 150_000.0)
    });
    // After a kill, recovery may read the segments, and find the damage before the scrubber does.
    assert!(slow.stop(LIMIT).success());
    let sealed = segment_files(&slow.partition_dir(TOPIC, 0)).len() - 1;
    let damaged: Vec<_> = (0..sealed).map(|index| segment(&slow, index).damage_batch(0)).collect();
    slow.launch();
    slow.await_logged("are damaged");
    let log = slow.log();
    let first_found = log.lines().find(|line| line.contains("are damaged")).expect("it was logged");
    assert!(damaged[1..].iter().any(|offsets| first_found.contains(&format!(" {} ", shown(offsets)))), "{first_found}");
}
