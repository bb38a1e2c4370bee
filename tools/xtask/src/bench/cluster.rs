//! Benchmarks of three of our brokers: metadata commits, replication lag, the cost of idle partitions, a dead leader,
//! and disk throughput compared with one broker.
//!
//! Invariants: figures that come from broker metrics are the difference between the values before and after the load.
//!   All replicas are in sync before any load starts.
//! Not here: the outage that producers see when a leader dies (`failover`).

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::histogram::Histogram;
use crate::chronik_bench::{self, Figures};
use crate::peer::{Node, Peer, metric};
use crate::statistics::median;
use crate::wire::Wire;

const PORT: u16 = 27_692;
const NODES: u16 = 3;
/// Number of partitions in benchmarks of a larger cluster.
const MANY: i32 = 3_000;
/// Longest wait for a cluster to reach an expected state.
const LIMIT: Duration = Duration::from_secs(60);

/// Measures the latency of sequential metadata changes, and the time until a large new topic is visible on all brokers.
pub(crate) fn metadata_commit() -> Result<Value> {
    const TOPICS: usize = 300;
    const LARGE: usize = 5;
    let mut peer = cluster()?;
    let mut asked = Wire::connect(peer.nodes()[0].port())?;
    let before = gathered(&mut peer, "chronik_raft_commit_latency_ms")?;
    let mut create_ms = Vec::with_capacity(TOPICS);
    for number in 0..TOPICS {
        let begun = Instant::now();
        asked.create_topic(&format!("small-{number}"), 1, NODES)?;
        create_ms.push(begun.elapsed().as_secs_f64() * 1e3);
    }
    let commits = gathered(&mut peer, "chronik_raft_commit_latency_ms")?.since(&before);
    let mut seen_ms = 0.0_f64;
    for number in 0..LARGE {
        seen_ms = seen_ms.max(seen_everywhere_ms(&mut peer, &mut asked, &format!("large-{number}"), 100)?);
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
fn seen_everywhere_ms(peer: &mut Peer, asked: &mut Wire, topic: &str, partitions: i32) -> Result<f64> {
    let mut watchers = connect_all(peer)?;
    let begun = Instant::now();
    asked.create_topic(topic, partitions, NODES)?;
    for watcher in &mut watchers {
        while watcher.led_partitions(topic)? < partitions {
            ensure!(begun.elapsed() < LIMIT, "{topic} is not known everywhere");
        }
    }
    Ok(begun.elapsed().as_secs_f64() * 1e3)
}

fn connect_all(peer: &mut Peer) -> Result<Vec<Wire>> {
    peer.nodes().iter().map(|node| Wire::connect(node.port())).collect()
}

/// Measures follower lag while producing at half of librdkafka's maximum throughput.
pub(crate) fn replication_lag() -> Result<Value> {
    const SECONDS: u64 = 10;
    let mut peer = cluster()?;
    let reached = rdkafka(&mut peer, "reached", &["--records", "500000", "--concurrency", "100000"])?;
    let reached = reached.number("msgs_per_s")?;
    let rate = (reached / 2.0) as u64;
    let (records, rate_text) = ((rate * SECONDS).to_string(), rate.to_string());
    let before = gathered(&mut peer, "chronik_replication_lag_ms")?;
    let figures = rdkafka(&mut peer, "half", &["--records", &records, "--rate", &rate_text])?;
    let lags = gathered(&mut peer, "chronik_replication_lag_ms")?.since(&before);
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
    let mut peer = cluster()?;
    let (bootstrap, mut asked) = (peer.nodes()[0].bootstrap(), Wire::connect(peer.first_port())?);
    ["live", "large"].into_iter().try_for_each(|topic| asked.create_topic(topic, 4, NODES))?;
    await_in_sync(&mut peer, 8)?;
    let live = ["--topic", "live", "--rate", "300", "--warm-up", "1s", "--duration", "4s"];
    let p50_ms = || chronik_bench::run(&bootstrap, &live)?.number("p50_ms");
    let before_ms = p50_ms()?;
    let away = &mut peer.nodes()[2];
    away.ask_to_stop();
    away.await_end();
    let large = ["--topic", "large", "--records", "20000", "--message-size", "100000", "--warm-up", "0s"];
    chronik_bench::run(&bootstrap, &large)?;
    away.start_again()?;
    let begun = Instant::now();
    let during_ms = p50_ms()?;
    let behind = peer.nodes().iter().filter_map(|node| metric(node.port(), "chronik_under_replicated_partitions"));
    ensure!(behind.sum::<f64>() > 0.0, "the follower caught up before the end of the measurement");
    await_in_sync(&mut peer, 8)?;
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
    let mut peer = with_many_partitions()?;
    // Wait for the brokers to finish the background work caused by creating the partitions.
    thread::sleep(IDLE);
    let cpu_seconds =
        |peer: &mut Peer| -> Result<Vec<f64>> { peer.nodes().iter().map(|node| node.cpu_seconds()).collect() };
    let before = cpu_seconds(&mut peer)?;
    thread::sleep(IDLE);
    let after = cpu_seconds(&mut peer)?;
    let percent: Vec<f64> =
        before.iter().zip(&after).map(|(before, after)| (after - before) / IDLE.as_secs_f64() * 100.0).collect();
    Ok(json!({
        "cpu_percent_max": percent.iter().copied().fold(0.0, f64::max),
        "cpu_percent_median": median(percent),
        "resident_mib_each": peer.resident_mib()? / f64::from(NODES),
    }))
}

/// Kills a broker that leads a third of 3,000 partitions. Measures the time until every partition has an active leader
/// on one of the remaining brokers.
pub(crate) fn dead_leader() -> Result<Value> {
    let mut peer = with_many_partitions()?;
    let led =
        |nodes: &[Node]| nodes.iter().map(|node| metric(node.port(), "chronik_led_partitions")).sum::<Option<f64>>();
    let nodes = peer.nodes();
    let lost = led(&nodes[..1]).context("no metrics")?;
    let begun = Instant::now();
    nodes[0].kill()?;
    while led(&nodes[1..]) != Some(f64::from(MANY)) {
        ensure!(begun.elapsed() < LIMIT, "not every partition is led");
        thread::sleep(Duration::from_millis(5));
    }
    Ok(json!({ "lost": lost, "led_again_ms": begun.elapsed().as_secs_f64() * 1e3 }))
}

/// Starts three brokers with [`MANY`] partitions, each with an in-sync replica on every broker.
fn with_many_partitions() -> Result<Peer> {
    const TOPICS: i32 = 30;
    let mut peer = cluster()?;
    let mut asked = Wire::connect(peer.nodes()[0].port())?;
    for number in 0..TOPICS {
        asked.create_topic(&format!("many-{number}"), MANY / TOPICS, NODES)?;
    }
    await_in_sync(&mut peer, MANY)?;
    Ok(peer)
}

/// Measures the bytes written to disk per second of broker CPU time under librdkafka load, and reports the ratio of a
/// three-broker cluster to a single broker.
pub(crate) fn cluster_disk() -> Result<Value> {
    let one = disk_mb_per_cpu_s(Peer::chronik(PORT, 1, &[])?)?;
    let three = disk_mb_per_cpu_s(cluster()?)?;
    Ok(json!({ "one_mb_per_cpu_s": one, "three_mb_per_cpu_s": three, "ratio": three / one }))
}

fn disk_mb_per_cpu_s(mut peer: Peer) -> Result<f64> {
    // A first load on another topic warms the brokers up.
    rdkafka(&mut peer, "warm", &["--records", "200000", "--concurrency", "100000"])?;
    let (cpu, bytes) = (peer.cpu_seconds()?, peer.written_bytes()?);
    rdkafka(&mut peer, "load", &["--records", "1500000", "--concurrency", "100000"])?;
    Ok((peer.written_bytes()? - bytes) / 1e6 / (peer.cpu_seconds()? - cpu))
}

/// Runs the load of `versus --load rdkafka`, on a topic of four partitions with a replica on every broker.
fn rdkafka(peer: &mut Peer, topic: &str, more: &[&str]) -> Result<Figures> {
    let nodes = u16::try_from(peer.nodes().len())?;
    Wire::connect(peer.nodes()[0].port())?.create_topic(topic, 4, nodes)?;
    let load = ["--topic", topic, "--partitions", "4", "--message-size", "256", "--warm-up", "0s"];
    let batches = ["--linger-ms", "1", "--batch-bytes", "16384"];
    chronik_bench::run(&peer.bootstrap(), &[&load[..], &batches, more].concat())
}

fn cluster() -> Result<Peer> {
    Peer::chronik(PORT, NODES, &[])
}

/// Waits until this number of partitions have leaders, and all replicas are in sync.
fn await_in_sync(peer: &mut Peer, partitions: i32) -> Result<()> {
    let begun = Instant::now();
    loop {
        let sum = |series: &str| peer.nodes().iter().map(|node| metric(node.port(), series)).sum::<Option<f64>>();
        let (mut sum, wanted) = (sum, f64::from(partitions));
        if sum("chronik_led_partitions") == Some(wanted) && sum("chronik_under_replicated_partitions") == Some(0.0) {
            return Ok(());
        }
        ensure!(begun.elapsed() < LIMIT, "not every replica is in sync");
        thread::sleep(Duration::from_millis(200));
    }
}

/// A histogram metric, summed over all brokers.
fn gathered(peer: &mut Peer, family: &str) -> Result<Histogram> {
    let mut sum = Histogram::default();
    for node in peer.nodes() {
        let page = crate::peer::metrics_page(node.port()).context("no metrics")?;
        sum.add(&Histogram::parse(&page, family).with_context(|| format!("no {family}"))?);
    }
    Ok(sum)
}
