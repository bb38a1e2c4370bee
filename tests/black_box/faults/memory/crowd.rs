//! Long tests of a broker among thousands of clients, some of which misbehave. They print their figures.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use api::TABLE;
use kafka_protocol::messages::ApiVersionsRequest;
use rand::RngExt;
use rand::seq::IndexedRandom;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use uuid::Uuid;

use super::requests::{ask, budget_mib, send_unread};
use crate::support::background::Stop;
use crate::support::broker::{Broker, Options};
use crate::support::cgroup::Cgroup;
use crate::support::cluster::Cluster;
use crate::support::expensive::{self, Expensive};
use crate::support::latency::while_producing;
use crate::support::load::{LIMIT, create_topic, delete_topic};
use crate::support::members::Group;
use crate::support::pump::{Pump, producer_config};
use crate::support::wire::{FETCH_VERSION, Wire, batch, fetch_request};
use crate::support::{eventually, number_from_environment, random_from_environment};

const SECOND: Duration = Duration::from_secs(1);
/// What one request may take of three shards with 512 MiB.
const DECODED_BYTES_MAX: usize = (16 << 20) - 1024;

fn expensive_requests(topic_id: Uuid, decoded_bytes: usize) -> Vec<Expensive> {
    TABLE.iter().flat_map(|api| expensive::requests(api, topic_id, decoded_bytes)).collect()
}

#[test]
#[ignore = "takes half an hour: cargo xtask crowd"]
fn a_small_broker_keeps_its_memory_and_its_leaderships_among_misbehaving_clients() {
    let minutes = number_from_environment("CHRONIK_CROWD_MINUTES").unwrap_or(1);
    let cgroup = Cgroup::with_mib(512);
    let options = |node| if node == 1 { cgroup.confine(Options::default()) } else { Options::default() };
    let cluster = Cluster::build(&[3, 1, 1], options).started();
    let (all, small) = (&cluster.bootstrap(), &cluster[1].bootstrap());
    let topic_id = expensive::prepare(all, |topic, value| {
        (0..3).for_each(|partition| cluster.produce(1, topic, partition, -1, value))
    });
    ["pumped", "in-transactions"].into_iter().for_each(|topic| create_topic(all, topic, 6, &[]));
    cluster[1].connect().create_topic_on("news", &[1, 2, 3], &[("retention.ms", "-1")]);
    let (pump, mut group) = (Pump::start(all, "pumped", 6, 1), Group::new(all, "pumped", 6, "range"));
    pump.set_pause(Duration::from_millis(20));
    let requests =
        [DECODED_BYTES_MAX, 60 << 10, 2 * DECODED_BYTES_MAX].map(|bytes| expensive_requests(topic_id, bytes));
    let epochs = || {
        let topics = cluster.metadata(2).topics.into_iter();
        let lasting = topics
            .filter(|it| it.name.as_ref().is_some_and(|name| ["pumped", "news", "large"].contains(&name.as_str())));
        BTreeMap::from_iter(lasting.map(|it| (it.name, it.partitions.iter().map(|it| it.leader_epoch).sum::<i32>())))
    };
    let (before, stop, received) = (epochs(), &Stop::default(), &AtomicUsize::new(0));
    let rounds = || (0..).take_while(|_| !stop.is_requested());
    let (mut slowest, end) = (Duration::ZERO, Instant::now() + 60 * minutes * SECOND);
    scope(|scope| {
        let _guard = stop.on_drop();
        (0..1_000).for_each(|_| drop(scope.spawn(|| consume(small, rounds(), received))));
        scope.spawn(|| misbehave(small, rounds(), &requests));
        scope.spawn(|| run_transactions(all, rounds()));
        scope.spawn(|| rounds().for_each(|round| come_and_go(all, round, &group)));
        let mut producer = Wire::connect(small);
        producer.set_limit(LIMIT);
        for round in (0..).take_while(|_| Instant::now() < end) {
            let (records, begun) = (batch(&[&vec![7; if round % 60 == 30 { 1_000_000 } else { 500 }]]), Instant::now());
            assert_eq!(producer.produce("news", 0, -1, records).error_code, 0);
            slowest = slowest.max(begun.elapsed());
            pump.assert_sound();
            sleep(SECOND);
        }
    });
    let records: i64 = pump.finish().iter().sum();
    group.check_committed();
    assert_eq!(epochs(), before, "leaders have changed");
    let (peak, budgets) =
        (cluster[1].peak_resident_mib().expect("it runs"), budget_mib(&cluster[1], "limit", |_| true));
    println!(
        "peak: {peak:.0} MiB, budgets: {budgets:.0} MiB; slowest produce: {slowest:.1?}; {records} records pumped"
    );
    println!("consumers have received {received:?} batches");
    assert!(peak <= 1.25 * budgets);
}

fn consume(bootstrap: &str, rounds: impl Iterator<Item = u32>, received: &AtomicUsize) {
    let (mut wire, mut offset) = (Wire::connect(bootstrap), 0);
    for _ in rounds {
        let fetch = fetch_request("news", [0], offset, 1).with_min_bytes(1).with_max_wait_ms(2_000);
        let partition = wire.ask(&fetch, FETCH_VERSION).responses.remove(0).partitions.remove(0);
        assert_eq!(partition.error_code, 0);
        if partition.records.is_some_and(|records| !records.is_empty()) {
            offset += 1;
            received.fetch_add(1, Relaxed);
        }
    }
}

/// Keeps up to 600 connections that have sent expensive requests, or a part of one, and read nothing.
fn misbehave(bootstrap: &str, rounds: impl Iterator<Item = u32>, requests: &[Vec<Expensive>]) {
    let (mut random, mut unread) = (random_from_environment("CHRONIK_CROWD_SEED"), [const { Vec::new() }; 12]);
    for round in rounds {
        let frame =
            &requests.choose(&mut random).and_then(|all| all.choose(&mut random)).expect("there are some").frame;
        let bytes = match random.random_range(0..4) {
            0 => frame[..frame.len() - 1].to_vec(),
            _ => frame.repeat((100_000 / frame.len()).clamp(1, 50)),
        };
        unread[round as usize % 12] =
            Vec::from_iter((0..50).map(|_| send_unread(bootstrap, &bytes).expect("it listens")));
        sleep(2 * SECOND);
    }
}

fn run_transactions(bootstrap: &str, rounds: impl Iterator<Item = u32>) {
    let producer: BaseProducer =
        producer_config(bootstrap, &[("transactional.id", "id"), ("message.timeout.ms", "60000")])
            .create()
            .expect("valid");
    producer.init_transactions(LIMIT).expect("it starts");
    for round in rounds {
        producer.begin_transaction().expect("it begins");
        producer.send(BaseRecord::<(), _>::to("in-transactions").payload("value")).expect("there is room");
        producer.flush(LIMIT).expect("it is stored");
        let ended = if round % 3 == 0 { producer.abort_transaction(LIMIT) } else { producer.commit_transaction(LIMIT) };
        ended.expect("it ends");
    }
}

fn come_and_go(bootstrap: &str, round: u32, group: &Group) {
    let (topic, _members) = (format!("passing-{round}"), [group.join(), group.join()]);
    create_topic(bootstrap, &topic, 20, &[]);
    group.advance_each(300);
    delete_topic(bootstrap, &topic);
}

#[test]
#[ignore = "measures: cargo xtask crowd"]
fn a_producer_beside_the_worst_single_client() {
    let cgroup = Cgroup::with_mib(171);
    let broker = Broker::start_with(cgroup.confine(Options::default().shards(1)));
    let topic_id = expensive::prepare(&broker.bootstrap(), |topic, value| {
        drop(broker.connect().produce(topic, 0, -1, batch(&[value])))
    });
    create_topic(&broker.bootstrap(), "t", 1, &[]);
    let mut worst = expensive_requests(topic_id, DECODED_BYTES_MAX);
    worst.sort_by_cached_key(|request| {
        let (answer, seconds) = broker.cpu_seconds_during(|| ask(&mut broker.connect(), &request.frame));
        Reverse(answer.map(|_| Duration::from_secs_f64(seconds)))
    });
    worst.truncate(4);
    let mut smaller = expensive_requests(topic_id, 1 << 20);
    smaller.retain(|request| worst.iter().any(|it| it.description == request.description));
    while_producing(&broker.bootstrap(), "t", |waits| {
        for quota in [None, Some(0.5)] {
            println!("request_percentage: {quota:?}");
            broker.connect().set_quota(&[("client-id", Some(expensive::CLIENT_ID))], "request_percentage", quota);
            for Expensive { description, frame } in worst.iter().chain(&smaller) {
                let (usual, mut wire, mut count) = (waits.p99_ms(), broker.connect(), 0);
                wire.set_limit(10 * LIMIT);
                let beside = waits.p99_ms_during(|| {
                    let end = Instant::now() + 5 * SECOND;
                    while Instant::now() < end {
                        count += ask(&mut wire, frame).map(|_| 1).expect("it is answered");
                    }
                });
                let (ratio, bytes) = (beside / usual, frame.len());
                println!(
                    "p99 x {ratio:.1}: {usual:.1} ms alone, {beside:.1} beside {count} x {bytes} B of {description}"
                );
            }
        }
    });
}

#[test]
#[ignore = "takes minutes, 10 GiB of memory and 20 GB of space: cargo xtask crowd"]
fn a_hundred_thousand_written_partitions_and_twenty_thousand_connections_fit_the_limits_of_the_unit() {
    let unit = include_str!("../../../../packaging/chronik.service");
    let of_unit = unit.lines().find_map(|line| line.strip_prefix("LimitNOFILE=")).expect("the unit has a limit");
    // For a machine whose hard limit is lower. The broker keeps a part of its descriptors for its logs.
    let files = number_from_environment("CHRONIK_CROWD_OPEN_FILES").unwrap_or(of_unit.parse().expect("a number"));
    let connections = 20_000.min(files / 2 - 100);
    println!("{connections} connections, with {files} descriptors");
    let options =
        Options::with(&["connections.max.idle.ms=-1"]).shards(2).launcher(&["prlimit", &format!("--nofile={files}")]);
    let mut broker = Broker::start_with(options);
    let mut idle = Vec::from_iter((0..connections).map(|_| broker.connect()));
    let (topics, begun) = (Vec::from_iter((0..100).map(|number| format!("t{number}"))), Instant::now());
    for topic in &topics {
        create_topic(&broker.bootstrap(), topic, 1_000, &[("retention.ms", "-1")]);
        idle[0].set_limit(LIMIT);
        assert_eq!(idle[0].produce_to_all(topic, 1_000, &batch(&[b"value"])), Some(1_000), "{topic}");
    }
    idle.iter_mut().for_each(|wire| assert_eq!(wire.ask(&ApiVersionsRequest::default(), 0).error_code, 0));
    let (peak, descriptors) =
        (broker.peak_resident_mib().expect("it runs"), broker.descriptors().expect("it runs").len());
    println!("written in {:.0?}; peak: {peak:.0} MiB, {descriptors} descriptors", begun.elapsed());
    broker.kill();
    broker.launch_only();
    let begun = Instant::now();
    for topic in &topics {
        eventually(20 * LIMIT, "all records are served after a kill", || {
            let mut wire = harness::wire::Wire::open(&broker.bootstrap(), "reader").ok()?;
            let response = wire.ask(&fetch_request(topic, 0..1_000, 0, 1 << 20), FETCH_VERSION).ok()?;
            let records = response.responses[0].partitions.iter().flat_map(|partition| &partition.records);
            (records.filter(|records| !records.is_empty()).count() == 1_000).then_some(())
        });
    }
    println!("started and read in {:.0?}", begun.elapsed());
}
