//! Benchmarks many consumer groups: memory per group, and how long they are unavailable when their coordinator dies.
//!
//! Invariants: each group has one member, and a committed offset for each of [`PARTITIONS`] partitions. The broker that
//!   is killed coordinates all groups. The measured outage includes detecting the failure, electing a new coordinator
//!   and loading all groups.

use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use harness::broker::Broker;
use harness::cluster::Cluster;
use harness::poll;
use harness::process::Process;
use serde_json::{Value, json};

use crate::chronik_bench::{self, Figures};
use crate::clusters;
use crate::rows::failover::{gap_ms, unix_ms};
use crate::topics::LIMIT;

const PORT: u16 = 27_992;
const GROUPS: u16 = 10_000;
/// A number of groups that is large enough to cover every partition of `__consumer_offsets`.
const FEW: u16 = 500;
const PARTITIONS: &str = "10";
/// A new group starts at once, without waiting for more members.
const QUICK: &str = "group.initial.rebalance.delay.ms=0";
/// With a single partition of `__consumer_offsets`, all groups have the same coordinator.
const TOGETHER: &str = "offsets.topic.num.partitions=1";

pub(crate) fn many_groups() -> Result<Value> {
    Ok(json!({ "kib_each": kib_each()?, "failover_ms": failover_ms()? }))
}

/// Measures the memory used per group. The broker is restarted first, so that memory left over from the requests that
/// created the groups is not counted.
fn kib_each() -> Result<f64> {
    let mut cluster = clusters::under_test(PORT, 1, &[QUICK])?;
    let mut mib_with = |groups: u16| {
        commit(&cluster.bootstrap(), &format!("--groups {groups} --records {groups}"))?;
        cluster.restart()?;
        // The broker answers a group only after it has loaded the group's partition of `__consumer_offsets`. These
        // groups cover all partitions, so afterwards everything is loaded.
        commit(&cluster.bootstrap(), &format!("--groups {FEW} --records {FEW}"))?;
        cluster.sum(Process::resident_mib)
    };
    let before_mib = mib_with(FEW)?;
    Ok((mib_with(GROUPS)? - before_mib) * 1024.0 / f64::from(GROUPS + FEW))
}

fn failover_ms() -> Result<f64> {
    let mut cluster = clusters::under_test(PORT, 3, &[QUICK, TOGETHER])?;
    let bootstrap = cluster.bootstrap();
    let load = thread::spawn(move || commit(&bootstrap, &format!("--groups {GROUPS} --duration 20s")));
    let coordinator = await_groups(&cluster, GROUPS)?;
    // Give every group time to commit.
    thread::sleep(Duration::from_secs(2));
    let killed_unix_ms = unix_ms()?;
    cluster.brokers[coordinator].kill_if_running();
    let figures = load.join().ok().context("the load's thread panicked")??;
    gap_ms(&figures, killed_unix_ms)
}

/// Waits until one broker coordinates `count` stable groups. Returns that broker's index.
fn await_groups(cluster: &Cluster, count: u16) -> Result<usize> {
    let has_all = |node: &Broker| node.metric("chronik_groups{state=\"Stable\"}") >= Some(f64::from(count));
    poll(LIMIT, Duration::from_millis(100), "all groups exist", || Ok(cluster.brokers.iter().position(has_all)))
}

fn commit(bootstrap: &str, arguments: &str) -> Result<Figures> {
    chronik_bench::run(
        bootstrap,
        &format!("--client raw --mode commit --warm-up 0s --partitions {PARTITIONS} {arguments}"),
    )
}
