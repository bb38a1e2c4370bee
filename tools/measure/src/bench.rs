//! Named benchmarks that run only our broker. Each result is compared with a reference: the hardware's limit, or the
//! same broker under a lighter load.
//!
//! Owns: what each benchmark measures, and the medians of its rounds.
//! Not here: comparison with another broker (`versus`).

mod cluster;
mod groups;
mod histogram;
mod scrub;
mod shards;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};
use harness::cluster::Cluster;
use harness::process::Process;
use project::build;
use project::command::{cargo, output};
use project::install::kafka;
use project::results::{self, Storing};
use serde_json::{Value, json};

use crate::chronik_bench::{self, Figures};
use crate::clusters::{self, Usage};
use crate::runner::{self, Rounds};
use crate::statistics::median;

const PORT: u16 = 27_592;

/// Arguments of `cargo xtask bench`.
#[derive(Args)]
pub(crate) struct Options {
    /// The benchmark to run.
    #[arg(value_enum)]
    name: Name,
    /// Number of rounds; the medians are reported.
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// Print the result without storing it, and allow uncommitted changes.
    #[arg(long)]
    no_store: bool,
}

/// A benchmark.
#[derive(Clone, Copy, ValueEnum)]
enum Name {
    /// What the machine can do: one write and flush, sequential writes, one loopback stream.
    Floor,
    /// One record in flight: time that acks=-1 adds to an empty request, divided by the time of one write and flush.
    OneRecord,
    /// Throughput of 1 MiB batches with the raw client, divided by that of the disk or loopback, whichever is lower.
    LargeBatches,
    /// p99 latency at 50,000 records/s on 1,000 partitions, divided by that on one partition.
    HotPartitions,
    /// 10,000 unused partitions: CPU, memory, and time to start with them.
    IdlePartitions,
    /// The scrubber at its default rate: CPU, for batches of one small record and for large batches.
    Scrub,
    /// 8,000 connections that each send a record a second: memory of each, beyond that for 8 at the same total rate.
    ManyConnections,
    /// 10,000 consumer groups of one member and 10 offsets: memory of each, and time until they are served again after
    /// their coordinator is killed.
    ManyGroups,
    /// 1 to 64 shards: system calls, context switches, messages and flushes for each produce request. Needs perf.
    ManyShards,
    /// Metadata changes of a cluster: p99 commit time, and time until all brokers know a new topic of 100 partitions.
    MetadataCommit,
    /// p99 of the replication lag, at half of the rate that librdkafka reaches.
    ReplicationLag,
    /// Median latency of a small topic while a follower catches up with 2 GB of another, divided by that before.
    CatchUp,
    /// Three brokers with 3,000 unused partitions of three replicas: CPU of each.
    IdleCluster,
    /// A broker that leads 1,000 of 3,000 partitions is killed: time until the others lead them all.
    DeadLeader,
    /// Bytes written to disk per CPU second under librdkafka's load: ratio of three brokers to one.
    ClusterDisk,
}

/// Runs one benchmark, prints its medians, and stores the result.
pub(crate) fn run(options: &Options) -> Result<()> {
    ensure!(options.rounds > 0, "at least one round");
    let store = runner::prepare(Storing::Required.unless(options.no_store))?;
    let measure = match options.name {
        Name::Floor => floor,
        Name::OneRecord => one_record,
        Name::LargeBatches => large_batches,
        Name::HotPartitions => hot_partitions,
        Name::IdlePartitions => idle_partitions,
        Name::Scrub => scrub::scrub,
        Name::ManyConnections => many_connections,
        Name::CatchUp => cluster::catch_up,
        Name::ManyGroups => groups::many_groups,
        Name::ManyShards => shards::many_shards,
        Name::MetadataCommit => cluster::metadata_commit,
        Name::ReplicationLag => cluster::replication_lag,
        Name::IdleCluster => cluster::idle_cluster,
        Name::DeadLeader => cluster::dead_leader,
        Name::ClusterDisk => cluster::cluster_disk,
    };
    let rounds = Rounds::measured(options.rounds).alone(|_| measure())?;
    let medians = medians(&rounds)?;
    println!("{medians:#}");
    // `floor` builds its program during the rounds.
    store.require_same_tree()?;
    let name = options.name.to_possible_value().expect("no name is hidden");
    store.put("bench", json!({ "bench": name.get_name(), "result": { "median": medians, "rounds": rounds } }))
}

/// The median of every numeric figure.
fn medians(rounds: &[Value]) -> Result<Value> {
    let names = rounds[0].as_object().context("a round is an object")?.keys();
    let median_of = |name: &str| median(rounds.iter().filter_map(|round| round[name].as_f64()).collect());
    Ok(names.filter_map(|name| Some((name, median_of(name)?))).collect())
}

fn floor() -> Result<Value> {
    results::last_json(&output(&mut cargo(["bench", "--quiet", "--profile", build::profile(), "--bench", "floor"]))?)
}

fn broker() -> Result<Cluster> {
    clusters::under_test(PORT, 1, &[])
}

fn load(broker: &Cluster, arguments: &str) -> Result<Figures> {
    chronik_bench::run(&broker.bootstrap(), arguments)
}

fn one_record() -> Result<Value> {
    let floor_ms = number(&floor()?, "write_4k_flush_p50_us")? / 1e3;
    let broker = broker()?;
    let figures = load(&broker, "--client raw --concurrency 1 --partitions 1 --probe --duration 10s")?;
    let beyond_ms = figures.number("produce_minus_probe_p50_ms")?;
    Ok(json!({
        "floor_ms": floor_ms,
        "p50_ms": figures.number("p50_ms")?,
        "probe_p50_ms": figures.number("probe_p50_ms")?,
        "produce_minus_probe_p50_ms": beyond_ms,
        "ratio": beyond_ms / floor_ms,
    }))
}

fn large_batches() -> Result<Value> {
    let floor = floor()?;
    let bound = number(&floor, "sequential_write_mb_per_s")?.min(number(&floor, "loopback_mb_per_s")?);
    let broker = broker()?;
    let batches = "--client raw --message-size 1024 --batch-records 1000 --partitions 4 --connections 4 --in-flight 4";
    let (figures, used) = Usage::during(&broker, || load(&broker, &format!("{batches} --duration 10s --warm-up 0s")))?;
    let mb_per_s = figures.number("mb_per_s")?;
    let gigabytes = figures.number("messages")? * 1024.0 / 1e9;
    Ok(json!({
        "bound_mb_per_s": bound,
        "mb_per_s": mb_per_s,
        "p99_ms": figures.number("p99_ms")?,
        "cpu_s_per_gb": used.cpu_seconds / gigabytes,
        "ratio": mb_per_s / bound,
    }))
}

fn hot_partitions() -> Result<Value> {
    let p99_ms = |partitions: &str| {
        let broker = broker()?;
        // The first record of each partition creates its directory. The warm-up is long enough for all of them.
        let arguments = format!("--client raw --rate 50000 --partitions {partitions} --warm-up 10s --duration 15s");
        load(&broker, &arguments)?.number("p99_ms")
    };
    let (one, thousand) = (p99_ms("1")?, p99_ms("1000")?);
    Ok(json!({ "one_p99_ms": one, "thousand_p99_ms": thousand, "ratio": thousand / one }))
}

fn idle_partitions() -> Result<Value> {
    const PARTITIONS: &str = "10000";
    const IDLE: Duration = Duration::from_secs(10);
    let mut broker = broker()?;
    let empty_mib = broker.sum(Process::resident_mib)?;
    let started = Instant::now();
    let create = ["--create", "--topic", "idle", "--partitions", PARTITIONS, "--replication-factor", "1"];
    output(kafka::tool("TopicCommand", &broker.bootstrap())?.args(create))?;
    let create_s = started.elapsed().as_secs_f64();
    // Wait for the broker to finish the background work caused by creating the partitions.
    std::thread::sleep(IDLE);
    let before = broker.sum(Process::cpu_seconds)?;
    std::thread::sleep(IDLE);
    let cpu_share = (broker.sum(Process::cpu_seconds)? - before) / IDLE.as_secs_f64();
    let created_mib = broker.sum(Process::resident_mib)?;
    let start_s = broker.restart()?.as_secs_f64();
    let each = |mib: f64| (mib - empty_mib) * 1024.0 / PARTITIONS.parse::<f64>().expect("digits");
    Ok(json!({
        "create_s": create_s,
        "cpu_percent": cpu_share * 100.0,
        "kib_each": each(created_mib),
        "kib_each_after_restart": each(broker.sum(Process::resident_mib)?),
        "start_s": start_s,
    }))
}

fn many_connections() -> Result<Value> {
    let peak_mib = |connections: &str| {
        let broker = broker()?;
        let steady = "--client raw --in-flight 1 --batch-records 1 --rate 8000 --duration 10s";
        load(&broker, &format!("{steady} --connections {connections}"))?;
        broker.sum(Process::peak_resident_mib)
    };
    let (few, many) = (peak_mib("8")?, peak_mib("8000")?);
    Ok(json!({ "few_mib": few, "many_mib": many, "kib_each": (many - few) * 1024.0 / 8_000.0 }))
}

fn number(value: &Value, name: &str) -> Result<f64> {
    value[name].as_f64().with_context(|| format!("no {name} in {value}"))
}
