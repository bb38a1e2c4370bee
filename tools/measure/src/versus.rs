//! Compares this broker with Apache Kafka under the same load.
//!
//! Owns: the two sides, and the measurements around a turn.
//! Invariants: both brokers run all the time. Rounds at the beginning are not measured, because a JVM more than doubles
//!   its speed in its first minute.
//! Not here: the loads (`load`), the fixed set of loads that the docs show (`matrix`).

mod cores;
mod load;

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Args;
use harness::cluster::Cluster;
use harness::process::Process;
use project::build::SERVER;
use project::results::Storing;
use serde::Serialize;
use serde_json::json;

use crate::clusters::{self, Usage};
use crate::disk::{self, Disk, Mounted};
use crate::runner::{self, Rounds, Turn};
use crate::topics::Topics;
use load::Load;

const KAFKA_PORT: u16 = 27_192;
const CHRONIK_PORT: u16 = 27_392;
/// An image must hold the data of several turns, because Kafka keeps the files of a deleted topic for a minute.
const IMAGE_GIB: u64 = 10;

/// Arguments of `cargo xtask versus`.
#[derive(Args, Clone, Serialize)]
pub(crate) struct Options {
    /// Load for both brokers.
    #[arg(long, value_enum, default_value = "closed")]
    load: Load,
    /// Measured rounds; each broker has one turn in each.
    #[arg(long, default_value_t = 4)]
    rounds: u32,
    /// Unmeasured rounds before the measured ones.
    #[arg(long, default_value_t = 3)]
    warm: u32,
    /// Bytes of each value.
    #[arg(long, default_value_t = 256)]
    size: u64,
    /// Records in a turn, for loads with a fixed number of records.
    #[arg(long, default_value_t = 500_000)]
    records: u64,
    /// Seconds of a turn, for loads with a fixed duration.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// Records outstanding, for `closed`; groups that commit, for `commit`; members of the group, for `rebalance`.
    #[arg(long, default_value_t = 128)]
    outstanding: u64,
    /// Records per second, for `rdkafka` and `java` [default: as many as possible].
    #[arg(long)]
    rate: Option<u64>,
    /// Brokers on each side. With more than one, each partition has up to 3 replicas, and 2 must be in sync.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=5))]
    nodes: u16,
    /// Run all brokers on the first core, and the load on the others.
    #[arg(long)]
    one_core: bool,
    /// Partitions of the topic.
    #[arg(long, default_value_t = 4)]
    partitions: u32,
    /// Milliseconds to wait for a batch to fill, for `rdkafka` and `java`.
    #[arg(long, default_value_t = 1)]
    linger: u32,
    /// Largest batch in bytes, for `rdkafka` and `java`.
    #[arg(long, default_value_t = 16_384)]
    batch: u32,
    /// Codec of the batches, for `rdkafka`. The values are text that compresses as well as logs do.
    #[arg(long, value_name = "CODEC", value_parser = ["gzip", "snappy", "lz4", "zstd"])]
    compression: Option<String>,
    /// Requests in flight from a client to each broker, for `rdkafka` and `java` [default: the client's own].
    #[arg(long, value_name = "REQUESTS")]
    in_flight: Option<u32>,
    /// File system for each side's data, made for this run in an image of 10 GiB, or 5 in memory [default: that of the
    /// build folder]. Images on the disk stay in target/peers for the next run.
    #[arg(long, value_enum)]
    disk: Option<Disk>,
    /// Make Kafka sync every append (`log.flush.interval.messages=1`), for the same durability as ours.
    #[arg(long)]
    flush: bool,
    /// A setting of our broker (may be repeated).
    #[arg(long = "set", value_name = "NAME=VALUE")]
    settings: Vec<String>,
    /// Do not store the result.
    #[arg(long)]
    no_store: bool,
}

struct Side {
    name: &'static str,
    cluster: Cluster,
    /// Dropped after the cluster.
    _disk: Option<Mounted>,
}

/// Runs all rounds, prints the ratios, and stores the result.
pub(crate) fn run(options: &Options) -> Result<()> {
    ensure!(options.rounds > 0, "at least one round");
    let paced = matches!(options.load, Load::Rdkafka | Load::Java);
    ensure!(
        paced || options.rate.is_none(),
        "--rate is for --load rdkafka and java: the others go as fast as they are answered"
    );
    ensure!(paced || options.in_flight.is_none(), "--in-flight is for --load rdkafka and java");
    ensure!(options.load == Load::Rdkafka || options.compression.is_none(), "--compression is for --load rdkafka");
    let store = runner::prepare(Storing::IfPossible.unless(options.no_store))?;
    let (sides, rounds) = (start(options)?, Rounds { unmeasured: options.warm, measured: options.rounds });
    let [peer, chronik] = sides.each_ref().map(|side| side.name);
    let [compared] = rounds.compare([&format!("{chronik} over {peer}")], |round, side| {
        let turn = turn(options, &sides[side].cluster, round)?;
        println!("{:<8} {:<12} {}", rounds.label(round), sides[side].name, turn.line());
        Ok([turn])
    })?;
    let (ratios, rounds) = (compared.ratios, compared.rounds);
    store.put(
        "versus",
        json!({ "bench": "versus", "peer": peer, "options": options, "ratios": ratios, "rounds": rounds }),
    )
}

/// Starts the brokers of both sides.
fn start(options: &Options) -> Result<[Side; 2]> {
    let cores = cores::allowed()?;
    if options.one_core {
        ensure!(cores.len() > 1, "--one-core needs another core for the load");
        cores::allow(&cores[..1])?;
    }
    // Disable the initial rebalance delay, as on the Kafka brokers.
    let ours = [&options.settings[..], &["group.initial.rebalance.delay.ms=0".to_owned()]].concat();
    // Two images must fit in memory beside Kafka's page cache.
    let gib = |disk: Disk| if disk.is_in_memory() { IMAGE_GIB / 2 } else { IMAGE_GIB };
    let side = |name, start: &dyn Fn(&Path) -> Result<Cluster>| {
        let folder = disk::folder(name)?;
        let _disk = options.disk.map(|disk| disk.mount(&folder, gib(disk))).transpose()?;
        anyhow::Ok(Side { name, cluster: start(&folder)?, _disk })
    };
    let (name, settings): (_, &[&str]) =
        if options.flush { ("kafka-flush", &["log.flush.interval.messages=1"]) } else { ("kafka", &[]) };
    let kafka = side(name, &|folder| clusters::kafka(folder, KAFKA_PORT, options.nodes, settings))?;
    let chronik =
        side("chronik", &|folder| clusters::chronik(&SERVER.path(), folder, CHRONIK_PORT, options.nodes, &ours))?;
    if options.one_core {
        cores::allow(&cores[1..])?;
    }
    Ok([kafka, chronik])
}

/// Runs the load once against one side, on a new topic.
fn turn(options: &Options, cluster: &Cluster, round: u32) -> Result<Turn> {
    let (bootstrap, topic) = (cluster.bootstrap(), format!("versus-{round}"));
    let (replicas, partitions) = (options.nodes.min(3), i32::try_from(options.partitions)?);
    let mut topics = Topics::at(&cluster.brokers[0])?;
    topics.create(&topic, partitions, replicas)?;
    Topics::at_each(cluster)?.iter_mut().try_for_each(|each| each.await_leaders(&topic, partitions, harness::PAUSE))?;
    // Lets the leaders open their logs, and the other side remove its last topic.
    std::thread::sleep(Duration::from_secs(1));
    load::prepare(options, &bootstrap, &topic)?;
    let (report, used) = Usage::during(cluster, || load::run(options, &bootstrap, &topic))?;
    let (records, written) = (report.records, used.written_bytes / f64::from(replicas));
    let is_of_groups = options.load.is_of_groups();
    // Commits and rebalances carry no values.
    let size = (!is_of_groups).then_some(options.size as f64);
    let row = Turn {
        mb_per_s: size.map(|size| report.msgs_per_s * size / 1e6),
        cpu_s_per_gb: size.map(|size| used.cpu_seconds / (records * size / 1e9)),
        cpu_us_each: is_of_groups.then_some(used.cpu_seconds / records * 1e6),
        write_amplification: size.filter(|_| options.load.only_produces()).map(|size| written / (records * size)),
        rss_mib: Some(cluster.sum(Process::resident_mib)?),
        ..report.into()
    };
    topics.delete(&topic)?;
    Ok(row)
}
