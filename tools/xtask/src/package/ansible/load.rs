//! Produces with acks=-1 for as long as a rollout takes, and proves that no record is lost.
//!
//! A rollout is a rolling restart or upgrade by the playbook.
//!
//! Why several rounds: chronik-bench audits only a run whose length is fixed beforehand. The rounds overlap, so that the
//! load has no pause. Each round has its own topic, whose records are counted again after the last restart.

use std::fs::{self, File};
use std::process::{Child, Command};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use project::command::{capture, last_json};

use super::cluster::TestCluster;

const BENCH_ARGUMENTS: &str =
    "--acks all --idempotence --audit --rate 200 --linger-ms 100 --partitions 3 --duration 50s --quiet";
const ROUND_INTERVAL: Duration = Duration::from_secs(45);
const ROUNDS_MAX: usize = 60;

/// Runs `rollout` under load, and checks that every acknowledged record is stored. Returns the number of those records.
pub(super) fn during(cluster: &mut TestCluster, rollout: fn(&mut TestCluster) -> Result<()>) -> Result<u64> {
    let folder = cluster.folder.clone();
    let bench = |round| {
        cluster.client("chronik-bench", &format!("{BENCH_ARGUMENTS} --topic load-{round} --json load-{round}.json"))
    };
    let benches = Vec::from_iter((0..ROUNDS_MAX).map(bench));
    let start = |round, mut bench: Command| -> Result<Child> {
        let log = File::create(folder.join(format!("load-{round}.log")))?;
        Ok(bench.stdout(log.try_clone()?).stderr(log).spawn()?)
    };
    // Dropping the sender tells the thread of the load to start no further round.
    let (rollout_running, rollout_ended) = mpsc::channel::<()>();
    let (outcome, rounds) = std::thread::scope(|scope| {
        let load = scope.spawn(move || {
            let mut rounds = Vec::new();
            for (round, bench) in benches.into_iter().enumerate() {
                rounds.push(start(round, bench));
                if rollout_ended.recv_timeout(ROUND_INTERVAL) == Err(RecvTimeoutError::Disconnected) {
                    break;
                }
            }
            Vec::from_iter(rounds.into_iter().map(|bench| anyhow::Ok(bench?.wait()?)))
        });
        let outcome = rollout(cluster);
        drop(rollout_running);
        (outcome, load.join().expect("the load does not panic"))
    });
    outcome?;
    ensure!(rounds.len() < ROUNDS_MAX, "the rollout outlasted the load");
    let mut total = 0;
    for (round, status) in rounds.into_iter().enumerate() {
        let report = folder.join(format!("load-{round}.json"));
        ensure!(status?.success(), "records failed, or the audit did: see {}", report.with_extension("log").display());
        let acknowledged = last_json(&fs::read_to_string(report)?)?["audit"]["acknowledged"].as_u64();
        let acknowledged = acknowledged.context("the report has no audit")?;
        let consume = format!("consume load-{round} --until-end --format {{offset}}");
        let stored = capture(&mut cluster.client("chronik", &consume))?.lines().count() as u64;
        ensure!(stored == acknowledged, "load-{round} has {stored} records, but {acknowledged} were acknowledged");
        total += stored;
    }
    Ok(total)
}
