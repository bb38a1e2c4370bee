//! Measures what many partitions, connections, groups and shards cost. Each function starts its own brokers, and
//! returns the figures of one round.

mod cluster;
mod groups;
mod histogram;
mod scrub;
mod shards;

use std::time::{Duration, Instant};

use anyhow::Result;
pub(crate) use cluster::{catch_up, dead_leader, idle_cluster, metadata_commit, replication_lag};
pub(crate) use groups::many_groups;
use harness::cluster::Cluster;
use harness::process::Process;
pub(crate) use scrub::scrub;
use serde_json::{Value, json};
pub(crate) use shards::many_shards;

use crate::chronik_bench::{self, Figures};
use crate::clusters;
use crate::topics::Topics;

const PORT: u16 = 27_592;

fn broker() -> Result<Cluster> {
    clusters::under_test(PORT, 1, &[])
}

fn load(broker: &Cluster, arguments: &str) -> Result<Figures> {
    chronik_bench::run(&broker.bootstrap(), arguments)
}

pub(crate) fn idle_partitions() -> Result<Value> {
    const PARTITIONS: i32 = 10_000;
    const IDLE: Duration = Duration::from_secs(10);
    let mut broker = broker()?;
    let empty_mib = broker.sum(Process::resident_mib)?;
    let started = Instant::now();
    Topics::at(&broker.brokers[0])?.create("idle", PARTITIONS, 1)?;
    let create_s = started.elapsed().as_secs_f64();
    // Wait for the broker to finish the background work caused by creating the partitions.
    std::thread::sleep(IDLE);
    let before = broker.sum(Process::cpu_seconds)?;
    std::thread::sleep(IDLE);
    let cpu_share = (broker.sum(Process::cpu_seconds)? - before) / IDLE.as_secs_f64();
    let created_mib = broker.sum(Process::resident_mib)?;
    let start_s = broker.restart()?.as_secs_f64();
    let each = |mib: f64| (mib - empty_mib) * 1024.0 / f64::from(PARTITIONS);
    Ok(json!({
        "create_s": create_s,
        "cpu_percent": cpu_share * 100.0,
        "kib_each": each(created_mib),
        "kib_each_after_restart": each(broker.sum(Process::resident_mib)?),
        "start_s": start_s,
    }))
}

pub(crate) fn many_connections() -> Result<Value> {
    let peak_mib = |connections: &str| {
        let broker = broker()?;
        let steady = "--client raw --in-flight 1 --batch-records 1 --rate 8000 --duration 10s";
        load(&broker, &format!("{steady} --connections {connections}"))?;
        broker.sum(Process::peak_resident_mib)
    };
    let few = peak_mib("8")?;
    let many = peak_mib("8000")?;
    Ok(json!({ "few_mib": few, "many_mib": many, "kib_each": (many - few) * 1024.0 / 8_000.0 }))
}
