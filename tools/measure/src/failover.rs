//! Measures how long clients wait when a leader fails: one of three brokers is killed or stopped under idempotent
//! acks=-1 load.
//!
//! Owns: the rounds, and finding the pause in acknowledgements that the failure caused.
//! Invariants: every round is audited: all acknowledged records are there, once, in order. The next round begins when
//!   the restarted broker is ready, which implies that its replicas are in sync.
//! Not here: measuring the pauses (chronik-bench does that).
//! Why one partition: with more partitions, acknowledgements from the remaining leaders would hide the pause.

use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};
use harness::broker::Broker;
use harness::cluster::Cluster;
use project::results::Storing;
use serde::Serialize;
use serde_json::json;

use crate::chronik_bench::{self, Figures};
use crate::clusters;
use crate::runner::{self, Rounds};
use crate::statistics::median;
use crate::topics::Topics;

const PORT: u16 = 27_792;
const NODES: u16 = 3;
const TOPIC: &str = "failover";
/// Time from the start of the load until the leader is killed or stopped.
const BEFORE: Duration = Duration::from_millis(2_500);
const LOAD: &str = "7s";

/// Arguments of `cargo xtask failover`.
#[derive(Args)]
pub(crate) struct Options {
    /// Number of rounds.
    #[arg(long, default_value_t = 20)]
    rounds: u32,
    /// How the leader is stopped.
    #[arg(long, value_enum, default_value = "kill")]
    how: How,
    /// Milliseconds that the client waits before it repeats a refused request. Brokers need less than librdkafka's
    /// default of 100 to hand over.
    #[arg(long, value_name = "MS", default_value_t = 100)]
    retry_backoff_ms: u32,
    /// Print the result without storing it, and allow uncommitted changes.
    #[arg(long)]
    no_store: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
enum How {
    /// SIGKILL: the other brokers are not told.
    Kill,
    /// SIGTERM: the broker hands over its leaderships first.
    Stop,
}

#[derive(Serialize)]
struct Round {
    /// Whether the stopped broker was also the active controller.
    was_controller: bool,
    /// The longest time without an acknowledgement around the failure.
    gap_ms: f64,
    /// Throughput over the whole round.
    msgs_per_s: f64,
}

/// Runs all rounds, prints a summary, and stores the result.
pub(crate) fn run(options: &Options) -> Result<()> {
    ensure!(options.rounds > 0, "at least one round");
    let store = runner::prepare(Storing::Required.unless(options.no_store))?;
    let mut cluster = clusters::under_test(PORT, NODES, &["default.replication.factor=3"])?;
    let rounds = Rounds::measured(options.rounds).alone(|earlier| {
        let (number, round) = (earlier + 1, round(&mut cluster, options)?);
        let also = if round.was_controller { ", which was also the controller" } else { "" };
        println!("{number:>3}: {:.0} ms without an acknowledgement after the loss of the leader{also}", round.gap_ms);
        Ok(round)
    })?;
    let gaps = |of: &dyn Fn(&Round) -> bool| {
        let gaps: Vec<f64> = rounds.iter().filter(|round| of(round)).map(|round| round.gap_ms).collect();
        let max_ms = gaps.iter().copied().reduce(f64::max);
        json!({ "rounds": gaps.len(), "max_ms": max_ms, "median_ms": median(gaps) })
    };
    let summary = json!({
        "all": gaps(&|_| true),
        "controllers": gaps(&|round| round.was_controller),
        "others": gaps(&|round| !round.was_controller),
    });
    println!("{}", serde_json::to_string_pretty(&summary)?);
    let (how, retry_backoff_ms) = (options.how, options.retry_backoff_ms);
    store.put(
        "failover",
        json!({ "bench": "failover", "how": how, "retry_backoff_ms": retry_backoff_ms, "gaps": summary, "rounds": rounds }),
    )
}

fn round(cluster: &mut Cluster, options: &Options) -> Result<Round> {
    let bootstrap = cluster.bootstrap();
    let retry = format!("retry.backoff.ms={}", options.retry_backoff_ms);
    let load = thread::spawn(move || load(&bootstrap, &retry));
    thread::sleep(BEFORE);
    let (victim, was_controller) = leader(&cluster.brokers, TOPIC)?;
    let victim = &mut cluster.brokers[victim];
    let gone_unix_ms = unix_ms()?;
    match options.how {
        How::Kill => victim.kill_if_running(),
        How::Stop => victim.shut_down(),
    }
    let figures = load.join().ok().context("the load's thread panicked")??;
    let gap_ms = gap_ms(&figures, gone_unix_ms)?;
    victim.start()?;
    cluster.await_ready()?;
    Ok(Round { was_controller, gap_ms, msgs_per_s: figures.number("msgs_per_s")? })
}

fn load(bootstrap: &str, retry: &str) -> Result<Figures> {
    let topic = format!("--topic {TOPIC} --partitions 1 --topic-config min.insync.replicas=2");
    chronik_bench::run(
        bootstrap,
        &format!("{topic} --idempotence --audit --property {retry} --warm-up 1s --duration {LOAD}"),
    )
}

/// Index of the node that leads the topic's partition, and whether that node is also the active controller.
pub(crate) fn leader(nodes: &[Broker], topic: &str) -> Result<(usize, bool)> {
    let leader = Topics::at(&nodes[0])?.leaders(topic)?.first().and_then(|id| usize::try_from(id - 1).ok());
    let leader = leader.context("the partition has no leader")?;
    Ok((leader, nodes[leader].metric("chronik_raft_active_controller") == Some(1.0)))
}

/// The current time in milliseconds since 1970, like the times in chronik-bench's figures.
pub(crate) fn unix_ms() -> Result<f64> {
    Ok(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64() * 1e3)
}

/// Returns the longest pause in acknowledgements that ended after the broker went down; 0 if there was none.
pub(crate) fn gap_ms(figures: &Figures, gone_unix_ms: f64) -> Result<f64> {
    let number = |pause: &serde_json::Value, name: &str| pause[name].as_f64().context("a pause without figures");
    let mut longest = 0.0_f64;
    for pause in figures.list("pauses")? {
        let (from, ms) = (number(pause, "from_unix_ms")?, number(pause, "ms")?);
        if from + ms >= gone_unix_ms {
            longest = longest.max(ms);
        }
    }
    Ok(longest)
}
