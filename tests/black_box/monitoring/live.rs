//! A real Prometheus watches a cluster that works, and then fails step by step.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use harness::broker::ADMIN_OFFSET;
use rdkafka::consumer::{BaseConsumer, Consumer};

use super::prometheus::Prometheus;
use super::{dashboard_queries, names};
use crate::support::broker::{Broker, Options, cli};
use crate::support::clients::{program, run, succeed};
use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::pump::Pump;
use crate::support::store::{Store, await_reported};
use crate::support::wire::{SET, TOPIC};
use crate::support::{eventually, load};

/// Released names that break Prometheus' conventions for units and suffixes. They stay; no new one may join them.
const UNCONVENTIONAL: [&str; 11] = [
    "chronik_background_paused_us_total",
    "chronik_failover_loss_ms",
    "chronik_flush_turn_ms",
    "chronik_flush_write_ms",
    "chronik_produce_ms",
    "chronik_produce_stage_ms",
    "chronik_raft_commit_latency_ms",
    "chronik_raft_election_count",
    "chronik_raft_follower_lag_ms",
    "chronik_raft_leader_count",
    "chronik_replication_lag_ms",
];

fn assert_conventional_names(broker: &Broker) {
    let response = eventually(LIMIT, "/metrics answers", || broker.admin_get("/metrics"));
    let (_, page) = response.split_once("\r\n\r\n").expect("a head and a body");
    let complaints = run(program("promtool").args(["check", "metrics"]), page.as_bytes(), LIMIT).stderr;
    assert!(complaints.lines().all(|line| line.starts_with("chronik_")), "{complaints}");
    assert_eq!(names(&complaints, "chronik_"), BTreeSet::from(UNCONVENTIONAL));
}

/// Waits until each query has returned data once, and runs `meanwhile` between the attempts.
fn await_data(prometheus: &Prometheus, queries: Vec<String>, meanwhile: impl Fn()) {
    let fill =
        |query: String| query.replace("$cluster", "main").replace("$instance", ".*").replace("$__rate_interval", "1m");
    let mut empty: Vec<String> = queries.into_iter().map(fill).collect();
    assert!(!empty.is_empty());
    let filled = harness::poll(LIMIT, Duration::from_millis(250), "all queries return data", || {
        meanwhile();
        empty.retain(|query| !prometheus.has_data(query));
        Ok(empty.is_empty().then_some(()))
    });
    assert!(filled.is_ok(), "no data for {empty:#?}");
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn prometheus_fills_the_dashboard_and_raises_the_alerts_of_a_failing_cluster() {
    let options =
        Options::with(&["offsets.topic.num.partitions=3", "group.initial.rebalance.delay.ms=0", "balance.mode=off"]);
    let store = Store::directory();
    let cluster = Cluster::new(3, &store.attach(options));
    // Prometheus takes five seconds to find its targets, so it starts first.
    let prometheus = Prometheus::start(NODES.map(|node| cluster[node].port() + ADMIN_OFFSET));
    let mut cluster = cluster.started();
    await_reported(&cluster[1]);
    load::create_topic(&cluster.bootstrap(), "orders", 3, &[("remote.storage.enable", "true")]);
    cluster[1].connect().create_topic_on("single", &[3], &[]);
    let pump = Pump::start(&cluster.bootstrap(), "orders", 3, 1);
    pump.set_pause(Duration::from_millis(50));
    let mut config = load::config(&cluster.bootstrap());
    config.set("group.id", "readers").set("auto.offset.reset", "earliest").set("auto.commit.interval.ms", "200");
    let consumer: BaseConsumer = config.create().unwrap();
    consumer.subscribe(&["orders"]).unwrap();
    let share = format!("-b {} consume orders -g workers --share -n 1", cluster.bootstrap());
    succeed(Command::new(cli()).args(share.split(' ')));
    // The panel of errors needs one.
    assert_ne!(cluster.create_topic(1, "orders"), 0);

    let (of_alerts, of_brokers) = dashboard_queries().into_iter().partition(|query| query.contains("ALERTS"));
    await_data(&prometheus, of_brokers, || while let Some(Ok(_)) = consumer.poll(Duration::ZERO) {});
    prometheus.await_alerts(&[]);
    assert_conventional_names(&cluster[1]);
    drop(consumer);
    pump.finish();

    // The under-replicated partitions and the fenced broker raise no alerts of their own.
    cluster.kill(&[3]);
    prometheus.await_alerts(&["ChronikBrokerDown", "ChronikPartitionsOffline"]);
    await_data(&prometheus, of_alerts, || ());

    assert_eq!(cluster[1].connect().alter_config((TOPIC, "orders"), SET, "min.insync.replicas", "3").0, 0);
    prometheus.await_alerts(&["ChronikBrokerDown", "ChronikPartitionsOffline", "ChronikUnderMinIsr"]);

    // Only a controller knows which partitions have no leader.
    cluster.kill(&[2]);
    prometheus.await_alerts(&["ChronikBrokerDown", "ChronikNoController", "ChronikUnderMinIsr"]);

    cluster.kill(&[1]);
    prometheus.await_alerts(&["ChronikClusterDown"]);

    cluster.launch(&NODES);
    prometheus.await_alerts(&[]);
}
