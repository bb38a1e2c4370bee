//! Benchmarks of three of our brokers: metadata commits, replication lag, the cost of idle partitions, a dead leader.
//!
//! Invariants: figures that come from broker metrics are the difference between the values before and after the load.
//!   All replicas are in sync before any load starts.
//! Not here: the outage that producers see when a leader dies (`failover`).
//!
//! Brokers that share a disk wait for each other's flushes. To measure replication lag without that wait, put their
//! data on tmpfs.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::broker::Broker;
use harness::cluster::Cluster;
use harness::poll;
use harness::process::Process;
use serde_json::{Value, json};

use super::histogram::Histogram;
use crate::chronik_bench::{self, Figures};
use crate::clusters;
use crate::statistics::median;
use crate::topics::{LIMIT, Topics};

const PORT: u16 = 27_692;
const NODES: u16 = 3;
/// Number of partitions in benchmarks of a larger cluster.
const MANY: i32 = 3_000;

/// Measures the latency of sequential metadata changes, and the time until a large new topic is visible on all brokers.
pub(crate) fn metadata_commit() -> Result<Value> {
    const TOPICS: usize = 300;
    const LARGE: usize = 5;
    let cluster = three_brokers()?;
    let mut topics = Topics::at(&cluster.brokers[0])?;
    let before = gathered(&cluster, "chronik_raft_commit_latency_ms")?;
    let mut create_ms = Vec::with_capacity(TOPICS);
    for number in 0..TOPICS {
        let begun = Instant::now();
        topics.create(&format!("small-{number}"), 1, NODES)?;
        create_ms.push(begun.elapsed().as_secs_f64() * 1e3);
    }
    let commits = gathered(&cluster, "chronik_raft_commit_latency_ms")?.since(&before);
    let mut seen_ms = 0.0_f64;
    for number in 0..LARGE {
        seen_ms = seen_ms.max(seen_everywhere_ms(&cluster, &mut topics, &format!("large-{number}"), 100)?);
    }
    create_ms.sort_by(f64::total_cmp);
    Ok(json!({
        "commits": commits.count(),
        "commit_p50_ms": commits.quantile(0.5),
        "commit_p99_ms": commits.quantile(0.99),
        "create_p50_ms": median(create_ms.clone()),
        "create_p99_ms": create_ms[TOPICS * 99 / 100],
        "hundred_partitions_seen_max_ms": seen_ms,
    }))
}

/// Creates a topic. Returns the time from the request until every broker names a leader for every partition.
fn seen_everywhere_ms(cluster: &Cluster, topics: &mut Topics, topic: &str, partitions: i32) -> Result<f64> {
    let mut watchers = Topics::at_each(cluster)?;
    let begun = Instant::now();
    topics.create(topic, partitions, NODES)?;
    watchers.iter_mut().try_for_each(|watcher| watcher.await_leaders(topic, partitions, Duration::ZERO))?;
    Ok(begun.elapsed().as_secs_f64() * 1e3)
}

/// Measures follower lag while producing at half of librdkafka's maximum throughput.
pub(crate) fn replication_lag() -> Result<Value> {
    const SECONDS: u64 = 10;
    let cluster = three_brokers()?;
    let reached = rdkafka(&cluster, "reached", "--records 500000 --concurrency 100000")?;
    let reached = reached.number("msgs_per_s")?;
    let rate = (reached / 2.0) as u64;
    let before = gathered(&cluster, "chronik_replication_lag_ms")?;
    let figures = rdkafka(&cluster, "half", &format!("--records {} --rate {rate}", rate * SECONDS))?;
    let lags = gathered(&cluster, "chronik_replication_lag_ms")?.since(&before);
    Ok(json!({
        "reached_msgs_per_s": reached,
        "msgs_per_s": figures.number("msgs_per_s")?,
        "produce_p99_ms": figures.number("p99_ms")?,
        "lags": lags.count(),
        "lag_p50_ms": lags.quantile(0.5),
        "lag_p99_ms": lags.quantile(0.99),
    }))
}

/// Measures the latency of a small topic while one of its in-sync followers catches up with a large topic.
pub(crate) fn catch_up() -> Result<Value> {
    let mut cluster = three_brokers()?;
    let (bootstrap, mut topics) = (cluster.brokers[0].bootstrap(), Topics::at(&cluster.brokers[0])?);
    ["live", "large"].into_iter().try_for_each(|topic| topics.create(topic, 4, NODES))?;
    await_in_sync(&cluster, 8)?;
    let p50_ms =
        || chronik_bench::run(&bootstrap, "--topic live --rate 300 --warm-up 1s --duration 4s")?.number("p50_ms");
    let before_ms = p50_ms()?;
    let away = &mut cluster.brokers[2];
    away.shut_down();
    chronik_bench::run(&bootstrap, "--topic large --records 20000 --message-size 100000 --warm-up 0s")?;
    away.start()?;
    let begun = Instant::now();
    let during_ms = p50_ms()?;
    let behind = cluster.brokers.iter().filter_map(|node| node.metric("chronik_under_replicated_partitions"));
    ensure!(behind.sum::<f64>() > 0.0, "the follower caught up before the end of the measurement");
    await_in_sync(&cluster, 8)?;
    Ok(json!({
        "before_p50_ms": before_ms,
        "during_p50_ms": during_ms,
        "caught_up_s": begun.elapsed().as_secs_f64(),
        "ratio": during_ms / before_ms,
    }))
}

/// Measures the CPU time that 3,000 unused partitions cost, with a replica on each broker.
pub(crate) fn idle_cluster() -> Result<Value> {
    const IDLE: Duration = Duration::from_secs(20);
    let cluster = with_many_partitions()?;
    // Wait for the brokers to finish the background work caused by creating the partitions.
    thread::sleep(IDLE);
    let cpu_seconds =
        |cluster: &Cluster| -> Result<Vec<f64>> { cluster.brokers.iter().map(|node| node.cpu_seconds()).collect() };
    let before = cpu_seconds(&cluster)?;
    thread::sleep(IDLE);
    let after = cpu_seconds(&cluster)?;
    let percent: Vec<f64> =
        before.iter().zip(&after).map(|(before, after)| (after - before) / IDLE.as_secs_f64() * 100.0).collect();
    Ok(json!({
        "cpu_percent_max": percent.iter().copied().fold(0.0, f64::max),
        "cpu_percent_median": median(percent),
        "resident_mib_each": cluster.sum(Process::resident_mib)? / f64::from(NODES),
    }))
}

/// Kills a broker that leads a third of 3,000 partitions. Measures the time until every partition has an active leader
/// on one of the remaining brokers.
pub(crate) fn dead_leader() -> Result<Value> {
    let mut cluster = with_many_partitions()?;
    let led = |nodes: &[Broker]| nodes.iter().map(|node| node.metric("chronik_led_partitions")).sum::<Option<f64>>();
    let nodes = &mut cluster.brokers;
    let lost = led(&nodes[..1]).context("no metrics")?;
    let begun = Instant::now();
    nodes[0].kill_if_running();
    poll(LIMIT, Duration::from_millis(5), "every partition has a leader", || {
        Ok((led(&nodes[1..]) == Some(f64::from(MANY))).then_some(()))
    })?;
    Ok(json!({ "lost": lost, "led_again_ms": begun.elapsed().as_secs_f64() * 1e3 }))
}

/// Starts three brokers with [`MANY`] partitions, each with an in-sync replica on every broker.
fn with_many_partitions() -> Result<Cluster> {
    const TOPICS: i32 = 30;
    let cluster = three_brokers()?;
    let mut topics = Topics::at(&cluster.brokers[0])?;
    for number in 0..TOPICS {
        topics.create(&format!("many-{number}"), MANY / TOPICS, NODES)?;
    }
    await_in_sync(&cluster, MANY)?;
    Ok(cluster)
}

/// Runs librdkafka with batches of 16 KiB, on a topic of four partitions with a replica on every broker.
fn rdkafka(cluster: &Cluster, topic: &str, more: &str) -> Result<Figures> {
    let nodes = u16::try_from(cluster.brokers.len())?;
    Topics::at(&cluster.brokers[0])?.create(topic, 4, nodes)?;
    let load = "--partitions 4 --message-size 256 --warm-up 0s --linger-ms 1 --batch-bytes 16384";
    chronik_bench::run(&cluster.bootstrap(), &format!("--topic {topic} {load} {more}"))
}

fn three_brokers() -> Result<Cluster> {
    clusters::under_test(PORT, NODES, &[])
}

/// Waits until this number of partitions have leaders, and all replicas are in sync.
fn await_in_sync(cluster: &Cluster, partitions: i32) -> Result<()> {
    let sum = |series: &str| cluster.brokers.iter().map(|node| node.metric(series)).sum::<Option<f64>>();
    poll(LIMIT, Duration::from_millis(200), "every replica is in sync", || {
        let is_led = sum("chronik_led_partitions") == Some(f64::from(partitions));
        Ok((is_led && sum("chronik_under_replicated_partitions") == Some(0.0)).then_some(()))
    })
}

/// A histogram metric, summed over all brokers.
fn gathered(cluster: &Cluster, family: &str) -> Result<Histogram> {
    let mut sum = Histogram::default();
    for node in &cluster.brokers {
        let page = node.admin_get("/metrics").context("no metrics")?;
        sum.add(&Histogram::parse(&page, family).with_context(|| format!("no {family}"))?);
    }
    Ok(sum)
}
