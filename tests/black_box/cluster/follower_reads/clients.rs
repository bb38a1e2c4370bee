//! Real clients read from a follower while brokers die and replicas move. None skips or repeats a record.

use std::process::Command;
use std::time::Duration;

use harness::process::Process;

use super::{FAR, LEADER, NEAR, TOPIC, rack, start};
use crate::support::broker::Broker;
use crate::support::clients::{build_go, kafka_tool};
use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::pump::Pump;
use crate::support::reader::Reader;
use crate::support::{eventually, temporary_folder};

const POLICIES: [&str; 2] = ["unsafe", "safe"];

#[test]
fn librdkafka_reads_from_a_follower_through_faults_under_the_policy_unsafe() {
    read_with_librdkafka("unsafe");
}

#[test]
fn librdkafka_reads_from_a_follower_through_faults_under_the_policy_safe() {
    read_with_librdkafka("safe");
}

#[test]
#[ignore = "builds other clients: cargo xtask follower-reads"]
fn java_reads_from_a_follower_through_faults() {
    read_with_program(|bootstrap| {
        let source = format!("--bootstrap-server {bootstrap} --topic {TOPIC} --partition 0 --offset 0");
        let settings = format!("--consumer-property client.rack={}", rack(NEAR));
        let format = "--property print.offset=true --property print.value=false";
        kafka_tool("consumer.ConsoleConsumer", &format!("{source} {settings} {format}"))
    });
}

#[test]
#[ignore = "builds other clients: cargo xtask follower-reads"]
fn sarama_reads_from_a_follower_through_faults() {
    read_with_go("sarama");
}

#[test]
#[ignore = "builds other clients: cargo xtask follower-reads"]
fn franz_go_reads_from_a_follower_through_faults() {
    read_with_go("franz-go");
}

fn read_with_librdkafka(policy: &str) {
    let mut cluster = start(policy);
    let reader = Reader::start_with(&cluster.bootstrap(), TOPIC, 1, &[("client.rack", &rack(NEAR))]);
    cause_faults(&mut cluster, |end_offset| reader.await_all(&[end_offset]));
}

fn read_with_go(client: &str) {
    let folder = temporary_folder("go-reader-");
    let binary = build_go("support/go_reader", folder.path());
    read_with_program(|bootstrap| {
        let mut reader = Command::new(&binary);
        reader.args([client, bootstrap, TOPIC, &rack(NEAR)]);
        reader
    });
}

/// Runs a consumer that prints a line `Offset:N` for each record, under each policy. `command` gets the brokers.
fn read_with_program(command: impl Fn(&str) -> Command) {
    for policy in POLICIES {
        let (mut cluster, folder) = (start(policy), temporary_folder("consumer-"));
        let mut consumer = Process::new(command(&cluster.bootstrap()), folder.path().join("log")).expect("a log");
        consumer.start().expect("the consumer runs");
        cause_faults(&mut cluster, |end_offset| {
            let read = harness::poll(2 * LIMIT, 5 * harness::PAUSE, "the consumer reads everything", || {
                assert!(consumer.is_running(), "{policy}: {}", consumer.log_tail());
                Ok((next_offset(&consumer.log()) >= end_offset).then_some(()))
            });
            read.unwrap_or_else(|error| panic!("{policy}: {error}\n{}", consumer.log_tail()));
        });
    }
}

/// Asserts that the printed offsets count up from 0, and returns the next one.
fn next_offset(printed: &str) -> i64 {
    let offsets = printed.split_inclusive('\n').filter_map(|line| line.strip_prefix("Offset:")?.strip_suffix('\n'));
    offsets.fold(0, |next, offset| {
        assert_eq!(offset.parse(), Ok(next), "a record was skipped or repeated");
        next + 1
    })
}

/// Kills the consumer's follower, kills the leader, and takes the follower's replica away. The consumer reads from the
/// follower before each fault. `await_read` waits until the consumer has all records below an offset.
fn cause_faults(cluster: &mut Cluster, mut await_read: impl FnMut(i64)) {
    let pump = Pump::start(&cluster.bootstrap(), TOPIC, 1, 0);
    pump.set_pause(Duration::from_millis(2));
    let mut go_on = |when: &str| {
        println!("reading {when}");
        pump.advance(50);
        await_read(pump.acknowledged());
    };
    go_on("at first");
    await_read_from_follower(cluster);

    for node in [NEAR, LEADER] {
        cluster.kill(&[node]);
        go_on(&format!("without broker {node}"));
        cluster.launch(&[node]);
        cluster.await_in_sync(&NODES);
        cluster.elect_preferred(LEADER, TOPIC);
        await_read_from_follower(cluster);
    }

    for replicas in [&[LEADER, FAR][..], &[LEADER, FAR, NEAR]] {
        cluster.reassign(LEADER, TOPIC, 0, replicas);
        cluster.await_reassigned(LEADER);
        go_on(&format!("with the replicas {replicas:?}"));
    }
    await_read_from_follower(cluster);
    await_read(pump.finish()[0]);
}

/// Waits until the follower has served more bytes of the topic.
fn await_read_from_follower(cluster: &Cluster) {
    let before = served_bytes(&cluster[NEAR]);
    eventually(LIMIT, "the consumer reads from the follower", || (served_bytes(&cluster[NEAR]) > before).then_some(()));
    assert_ne!(cluster.leader(NEAR, TOPIC, 0), Some(NEAR));
}

fn served_bytes(broker: &Broker) -> f64 {
    broker.metric(&format!("chronik_topic_out_bytes_total{{topic=\"{TOPIC}\"}}")).unwrap_or(0.0)
}
