//! Measures the copier beside a warm MirrorMaker, and the pause that producers have at a promotion.
//! `cargo xtask measure take-over` stores the figures.
//!
//! Invariants: in each round both copy the same records into the same brokers, and they go first in turns. The copier's
//!   time includes its start. MirrorMaker runs all along: an open transaction holds it back until its turn.

use std::fs;
use std::io::Write;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use clap::{Args, value_parser};
use harness::process::Process;
use project::command::{last_json, quietly};
use project::install::kafka;
use project::workspace;
use serde_json::{Value, json};

use super::clusters::{Clusters, KAFKA_PORT, LIMIT, finish, while_running};
use super::{python_script, topics};
use crate::{brokers, java, kcat, run_folder};

pub(super) const SUITE: &str = "mirror-maker";
const TOPIC: &str = "records";
/// MirrorMaker's name for it.
const MIRRORED: &str = "kafka.records";
const PARTITIONS: i32 = 8;
const RECORD_BYTES: u32 = 1024;
const WIDE: &str = "wide";

/// Large batches and buffers, one task for each core, and no work beside the copy. Acknowledgements are from all replicas.
const MIRROR_SETTINGS: &str = "clusters = kafka, chronik
kafka->chronik.enabled = true
kafka->chronik.topics = records
kafka.consumer.isolation.level = read_committed
kafka.consumer.max.poll.records = 10000
kafka.consumer.max.partition.fetch.bytes = 4194304
kafka.consumer.receive.buffer.bytes = -1
chronik.producer.acks = all
chronik.producer.batch.size = 524288
chronik.producer.linger.ms = 20
chronik.producer.max.request.size = 8388608
chronik.producer.buffer.memory = 134217728
chronik.producer.send.buffer.bytes = -1
chronik.producer.max.in.flight.requests.per.connection = 5
offset.lag.max = 1000000
emit.heartbeats.enabled = false
emit.checkpoints.enabled = false
sync.topic.acls.enabled = false
sync.topic.configs.enabled = false
replication.factor = -1
offset-syncs.topic.replication.factor = -1
config.storage.replication.factor = -1
offset.storage.replication.factor = -1
status.storage.replication.factor = -1
";

#[derive(Args)]
#[group(id = "figures")]
#[command(next_help_heading = "Options of the figures")]
pub(super) struct Options {
    /// Records of 1 KiB in each round.
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u32).range(1..))]
    records: u32,
    /// Number of paired rounds; the medians are reported.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// Rounds before these, which warm the JVMs.
    #[arg(long, default_value_t = 2)]
    warm_up: u32,
    /// Number of partitions that are promoted.
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(i32).range(1..))]
    partitions: i32,
    /// Number of Chronik's brokers, and of its replicas. Kafka has one.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u16).range(1..))]
    nodes: u16,
}

pub(super) fn run(options: &Options) -> Result<()> {
    let prompt_deletion = ["log.retention.check.interval.ms=1000", "log.segment.delete.delay.ms=100"];
    let kafka =
        harness::kafka::start(|flags| kafka::java(flags, ""), &run_folder("kafka")?, KAFKA_PORT, 1, &prompt_deletion)?;
    let chronik = brokers(options.nodes, &[&format!("default.replication.factor={}", options.nodes)])?;
    let clusters = Clusters::new("figures", kafka, chronik)?;
    let copy = summary("the copy", compare(&clusters, options)?);
    topics::create(&clusters.kafka.bootstrap(), WIDE, options.partitions, &[])?;
    let rounds = (0..options.rounds).map(|_| promotions(&clusters, options.partitions)).collect::<Result<_>>()?;
    let promotion =
        summary("from the last acknowledgement in Kafka to the first one here, and to all partitions", rounds);
    println!("{}", json!({ "figures": { "copy": copy, "promotion": promotion } }));
    Ok(())
}

/// The figures of one round, with their names.
type Round = Vec<(&'static str, f64)>;

/// What a copying process has needed for a round's records.
struct Turn {
    seconds: f64,
    cpu_seconds: f64,
    peak_mib: f64,
}

fn compare(clusters: &Clusters, options: &Options) -> Result<Vec<Round>> {
    let [kafka, chronik] = &clusters.addresses();
    topics::create(kafka, TOPIC, PARTITIONS, &[])?;
    let mut mirror = start_mirror_maker(clusters)?;
    while_running(&mut [&mut mirror], || topics::ends(chronik, MIRRORED))?;
    let (mut rounds, gb) = (Vec::new(), f64::from(options.records) * f64::from(RECORD_BYTES) / 1e9);
    for round in 0..options.warm_up + options.rounds {
        let transaction = fill(kafka, options.records)?;
        let early = (round % 2 == 0).then(|| copier_turn(clusters)).transpose()?;
        let theirs = mirror_turn(clusters, &mirror, transaction, round.into())?;
        let ours = early.map_or_else(|| copier_turn(clusters), Ok)?;
        topics::trim(kafka, TOPIC, None)?;
        topics::trim(chronik, MIRRORED, None)?;
        let figures = vec![
            ("copier_mb_per_s", gb * 1000.0 / ours.seconds),
            ("mirror_maker_mb_per_s", gb * 1000.0 / theirs.seconds),
            ("rate_ratio", theirs.seconds / ours.seconds),
            ("copier_cpu_s_per_gb", ours.cpu_seconds / gb),
            ("mirror_maker_cpu_s_per_gb", theirs.cpu_seconds / gb),
            ("cpu_ratio", ours.cpu_seconds / theirs.cpu_seconds),
            ("copier_peak_mib", ours.peak_mib),
            ("mirror_maker_peak_mib", theirs.peak_mib),
        ];
        println!("{}: {figures:.2?}", if round < options.warm_up { "warming" } else { "round" });
        rounds.extend((round >= options.warm_up).then_some(figures));
    }
    Ok(rounds)
}

fn start_mirror_maker(clusters: &Clusters) -> Result<Process> {
    let ([kafka, chronik], file) = (clusters.addresses(), run_folder(SUITE)?.join("mm2.properties"));
    let tasks = std::thread::available_parallelism()?;
    let own =
        format!("kafka.bootstrap.servers = {kafka}\nchronik.bootstrap.servers = {chronik}\ntasks.max = {tasks}\n");
    fs::write(&file, own + MIRROR_SETTINGS)?;
    // The flags of connect-mirror-maker.sh.
    let flags = ["-Xms256M", "-Xmx2G", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:MaxInlineLevel=15"];
    let mut java = kafka::java(&flags, &format!("{}/*:", java::home(SUITE).display()))?;
    java.arg("org.apache.kafka.connect.mirror.MirrorMaker").arg(file).args(["--clusters", "chronik"]);
    clusters.start(SUITE, java)
}

/// Writes a round's records behind a transaction that is open in every partition. Returns the transaction's producer.
fn fill(kafka: &str, records: u32) -> Result<kcat::Producer> {
    let begun: Vec<i64> = topics::ends(kafka, TOPIC)?.iter().map(|end| end + 1).collect();
    let settings = ["transactional.id=hold", "transaction.timeout.ms=900000", "sticky.partitioning.linger.ms=0"];
    let mut transaction = kcat::Producer::start_with(kafka, TOPIC, &settings)?;
    transaction.write_all("hold\n".repeat(1000).as_bytes())?;
    while_running(&mut [], || topics::ensure_reached(kafka, TOPIC, &begun))?;
    let mut producer = kafka::tool("ProducerPerformance", kafka)?;
    producer.args(["--topic", TOPIC, "--throughput", "-1", "--num-records", &records.to_string()]);
    producer.args(["--record-size", &RECORD_BYTES.to_string(), "--command-property", "batch.size=131072"]);
    quietly(&mut producer)?;
    // Kafka does not flush. The kernel would otherwise write these records during one side's turn, to the same disk.
    workspace::sync(&workspace::target()).map(|()| transaction)
}

fn copier_turn(clusters: &Clusters) -> Result<Turn> {
    let [kafka, chronik] = &clusters.addresses();
    let (ends, started) = (topics::ends(kafka, TOPIC)?, Instant::now());
    let mut copier = clusters.start_subcommand(&format!("copy --yes --topics {TOPIC}"))?;
    let turn = await_turn(&copier, started, 0.0, || topics::ensure_reached(chronik, TOPIC, &ends).is_ok())?;
    copier.shut_down();
    topics::delete(chronik, TOPIC).map(|()| turn)
}

fn mirror_turn(clusters: &Clusters, mirror: &Process, transaction: kcat::Producer, round: i64) -> Result<Turn> {
    let [kafka, chronik] = &clusters.addresses();
    let copied: i64 = topics::ends(chronik, MIRRORED)?.iter().sum();
    ensure!(copied == topics::starts(chronik, MIRRORED)?.iter().sum::<i64>(), "MirrorMaker has begun before its turn");
    let cpu_before = mirror.cpu_seconds()?;
    // The clock starts after the commit, which is in MirrorMaker's favour.
    transaction.finish()?;
    let started = Instant::now();
    // MirrorMaker leaves out each round's marker. This round's may still be on its way.
    let records: Vec<i64> = topics::ends(kafka, TOPIC)?.iter().map(|end| end - round - 1).collect();
    await_turn(mirror, started, cpu_before, || topics::ensure_reached(chronik, MIRRORED, &records).is_ok())
}

fn await_turn(process: &Process, started: Instant, cpu_before: f64, is_done: impl Fn() -> bool) -> Result<Turn> {
    let done = harness::poll(LIMIT, harness::PAUSE, "the records are copied", || Ok(is_done().then_some(())));
    done.with_context(|| process.log_tail())?;
    let (seconds, cpu_seconds) = (started.elapsed().as_secs_f64(), process.cpu_seconds()? - cpu_before);
    Ok(Turn { seconds, cpu_seconds, peak_mib: process.peak_resident_mib()? })
}

/// Promotes twice: with a `promote` that waits while the producer still writes, and one that starts when it has stopped.
fn promotions(clusters: &Clusters, partitions: i32) -> Result<Round> {
    let [first, all, copier_mib] = promotion(clusters, partitions, "writing to Kafka")?;
    let [late_first, late_all, _] = promotion(clusters, partitions, "writing to Chronik")?;
    let figures = vec![
        ("promote_waiting_first_s", first),
        ("promote_waiting_all_s", all),
        ("promote_afterwards_first_s", late_first),
        ("promote_afterwards_all_s", late_all),
        ("copier_peak_mib", copier_mib),
    ];
    println!("round: {figures:.2?}");
    Ok(figures)
}

/// Starts `promote` when the producer has printed `cue`.
fn promotion(clusters: &Clusters, partitions: i32, cue: &str) -> Result<[f64; 3]> {
    let [kafka, chronik] = &clusters.addresses();
    let mut copier = clusters.start_subcommand(&format!("copy --yes --topics {WIDE}"))?;
    while_running(&mut [&mut copier], || topics::ensure_reached(chronik, WIDE, &topics::ends(kafka, WIDE)?))?;
    let script = python_script("cut_over.py", &[kafka, chronik, WIDE, &partitions.to_string()]);
    let mut producer = clusters.start("producer", script)?;
    harness::poll(LIMIT, harness::PAUSE, cue, || {
        ensure!(producer.is_running(), "the producer has ended:\n{}", producer.log_tail());
        Ok(producer.log().contains(cue).then_some(()))
    })?;
    let copier_mib = copier.peak_resident_mib()?;
    clusters.take_over(&format!("promote --yes --topics {WIDE} --timeout 120"))?;
    let times = last_json(&finish(producer)?)?;
    finish(copier)?;
    let expected: Vec<i64> = topics::ends(kafka, WIDE)?.iter().map(|end| end + 1).collect();
    ensure!(topics::ends(chronik, WIDE)? == expected, "Chronik does not have Kafka's records and one more");
    topics::delete(chronik, WIDE)?;
    let seconds = |name: &str| times[name].as_f64().with_context(|| format!("{times} has no {name}"));
    Ok([seconds("first_s")?, seconds("all_s")?, copier_mib])
}

/// Prints and returns the median of each figure, with its smallest and largest value.
fn summary(title: &str, rounds: Vec<Round>) -> Value {
    println!("\n{title}, median of {} rounds (min to max)", rounds.len());
    let mut result = json!({});
    for (index, (name, _)) in rounds[0].iter().enumerate() {
        let mut values: Vec<f64> = rounds.iter().map(|round| round[index].1).collect();
        values.sort_by(f64::total_cmp);
        let last = values.len() - 1;
        let (median, min, max) = (f64::midpoint(values[last / 2], values[last.div_ceil(2)]), values[0], values[last]);
        println!("  {name:<28} {median:>10.2}  ({min:.2} to {max:.2})");
        result[name] = json!({ "median": median, "min": min, "max": max });
    }
    result
}
