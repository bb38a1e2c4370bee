//! Checks that a cluster's use of resources levels off: three brokers run for a long time without a restart, while
//! topics, groups, producers and connections come and go.
//!
//! Owns: the cluster, the pace of the rounds, and the files of a run.
//! Map: `churn` is one round, and `audit` has the topic that outlives all rounds. `sample` measures a broker after each
//!   round, and `verdict` judges the samples.
//! Invariants: no broker is restarted. The run fails if a broker ends, a round fails, or a resource grows.
//! Why a light load at a fixed pace: a leak grows with the number of names and ids, not with the bytes. So the run can
//!   share a machine with other work.

mod audit;
mod churn;
mod sample;
mod verdict;

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::Args;
use harness::broker;
use harness::cgroup::Cgroup;
use harness::cluster::Cluster;
use project::build::{self, BENCH, COMMAND, SERVER};
use project::workspace;

use crate::{disk, interrupt};
use churn::Churn;
use verdict::{MediansOfThirds, RESOURCES, Sample};

const PORT: u16 = 23_892;
const BROKERS: u16 = 3;
const SHARDS: u32 = 8;
const MEMORY_MIB: usize = 1024;
/// The time from the start of one round to that of the next, unless the round takes longer.
const ROUND_PERIOD: Duration = Duration::from_secs(25);
/// The shortest pause between the end of a round and the sample of the brokers' resources. Without it, the sample after
/// a slow round would include resources that the brokers are about to release.
const REST_MIN: Duration = Duration::from_secs(3);
/// How long a client waits for anything.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(120);
/// The fewest rounds of a run. The verdict compares the medians of the run's thirds, and each needs several samples.
const ROUNDS_MIN: usize = 9;
/// The number of failed rounds that ends a run. The run goes on after fewer, because its samples can still show a leak.
const FAILURES_MAX: usize = 10;

/// Broker settings with which expiry, retention and compaction happen within minutes, instead of within a week.
const QUICK_HOUSEKEEPING: [&str; 15] = [
    "delete.topic.undo.ms=20000",
    "group.initial.rebalance.delay.ms=0",
    "log.cleaner.delete.retention.ms=30000",
    "log.cleaner.min.cleanable.ratio=0.1",
    "log.retention.check.interval.ms=10000",
    "log.retention.ms=300000",
    "log.roll.ms=30000",
    "log.scrub.interval.ms=300000",
    "log.segment.bytes=1048576",
    "log.segment.reuse.ms=60000",
    "metadata.log.max.entries.between.snapshots=20",
    "offsets.retention.check.interval.ms=10000",
    "offsets.retention.minutes=2",
    "producer.id.expiration.ms=180000",
    "transactional.id.expiration.ms=180000",
];
/// Broker settings with few internal partitions, which keep the load light, and with long timeouts, so that a broker on
/// a busy machine is not taken for a failed one.
const TOLERANT_SETTINGS: [&str; 6] = [
    "broker.heartbeat.interval.ms=1000",
    "broker.session.timeout.ms=30000",
    "offsets.commit.timeout.ms=30000",
    "offsets.topic.num.partitions=6",
    "replica.lag.time.max.ms=60000",
    "transaction.state.log.num.partitions=6",
];

/// Arguments of `cargo xtask soak`.
#[derive(Args)]
pub(crate) struct Options {
    /// Duration of the run. The first third is the warm-up, so a run of a few minutes reports growth.
    #[arg(long, default_value_t = 90)]
    minutes: u64,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let cgroup = |node| Cgroup::new(&format!("chronik-soak-{}-{node}", std::process::id()), MEMORY_MIB);
    let cgroups: Vec<Cgroup> = (1..=BROKERS).map(cgroup).collect::<Result<_>>()?;
    interrupt::catch();
    build::binaries(&[SERVER, BENCH, COMMAND])?;
    let of_node = |node: i32| {
        let options = broker::Options::with(&[&QUICK_HOUSEKEEPING[..], &TOLERANT_SETTINGS].concat()).shards(SHARDS);
        cgroups[node as usize - 1].confine(options)
    };
    let mut cluster = Cluster::chronik(&SERVER.path(), &disk::folder("soak")?, PORT, BROKERS, of_node)?;
    let results = workspace::empty_folder(workspace::target().join("soak"))?;
    println!("The samples, and at the end the brokers' logs, go to {}", results.display());
    let outcome = soak(&mut cluster, Duration::from_secs(options.minutes * 60), &results);
    for (node, broker) in (1..).zip(&cluster.brokers) {
        fs::write(results.join(format!("broker-{node}.log")), broker.log())?;
    }
    outcome
}

fn soak(cluster: &mut Cluster, duration: Duration, results: &Path) -> Result<()> {
    let mut file = File::create(results.join("samples.tsv"))?;
    writeln!(file, "seconds\tbroker\t{}", RESOURCES.map(|resource| resource.name).join("\t"))?;
    let mut churn = Churn::start(cluster.bootstrap())?;
    let mut samples = vec![Vec::<Sample>::new(); cluster.brokers.len()];
    let started = Instant::now();
    let mut rounds = 0;
    let mut faults = Vec::new();
    while (started.elapsed() < duration || rounds < ROUNDS_MIN) && faults.len() < FAILURES_MAX {
        let round_started = Instant::now();
        rounds += 1;
        match churn.round(rounds) {
            Ok(()) => println!("round {rounds} took {:.1?}", round_started.elapsed()),
            Err(error) => {
                println!("round {rounds} failed: {error:#}");
                faults.push(format!("round {rounds} failed"));
            }
        }
        interrupt::check()?;
        std::thread::sleep(ROUND_PERIOD.saturating_sub(round_started.elapsed()).max(REST_MIN));
        let folder = cluster.folder().to_owned();
        for ((node, broker), samples) in (1..).zip(&mut cluster.brokers).zip(&mut samples) {
            ensure!(broker.is_running(), "broker {node} has ended:\n{}", broker.log_tail());
            let sample = sample::take(broker, &folder.join(format!("data-{node}")))?;
            let values = sample.map(|value| format!("{value:.1}")).join("\t");
            writeln!(file, "{}\t{node}\t{values}", started.elapsed().as_secs())?;
            samples.push(sample);
        }
    }
    for (node, samples) in (1..).zip(&samples) {
        let thirds = MediansOfThirds::of(samples);
        println!("\nbroker {node}\n{thirds}");
        faults.extend(thirds.grown().map(|resource| format!("{resource} grew on broker {node}")));
    }
    ensure!(faults.is_empty(), "the soak failed: {}", faults.join(", "));
    println!("The soak passed: {rounds} rounds with the same processes, every audit is clean, and nothing grew.");
    Ok(())
}
