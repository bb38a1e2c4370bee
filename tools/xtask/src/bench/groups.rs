//! Benchmarks many consumer groups: memory per group, and how long they are unavailable when their coordinator dies.
//!
//! Invariants: each group has one member, and a committed offset for each of [`PARTITIONS`] partitions. The broker that
//!   is killed coordinates all groups. The measured outage includes detecting the failure, electing a new coordinator
//!   and loading all groups.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::chronik_bench::{self, Figures};
use crate::failover::{gap_ms, unix_ms};
use crate::peer::{Node, Peer, metric};

const PORT: u16 = 27_992;
const GROUPS: u16 = 10_000;
/// A number of groups that is large enough to cover every partition of `__consumer_offsets`.
const FEW: u16 = 500;
const PARTITIONS: &str = "10";
/// A new group starts at once, without waiting for more members.
const QUICK: &str = "group.initial.rebalance.delay.ms=0";
/// With a single partition of `__consumer_offsets`, all groups have the same coordinator.
const TOGETHER: &str = "offsets.topic.num.partitions=1";
/// Longest wait until all groups exist.
const LIMIT: Duration = Duration::from_secs(60);

pub(crate) fn many_groups() -> Result<Value> {
    Ok(json!({ "kib_each": kib_each()?, "failover_ms": failover_ms()? }))
}

/// Measures the memory used per group. The broker is restarted first, so that memory left over from the requests that
/// created the groups is not counted.
fn kib_each() -> Result<f64> {
    let mut peer = Peer::chronik(PORT, 1, &[QUICK.to_owned()])?;
    let mut mib_with = |groups: u16| {
        let groups = &groups.to_string();
        commit(&peer.bootstrap(), &["--groups", groups, "--records", groups])?;
        peer.restart()?;
        // The broker answers a group only after it has loaded the group's partition of `__consumer_offsets`. These
        // groups cover all partitions, so afterwards everything is loaded.
        let few = &FEW.to_string();
        commit(&peer.bootstrap(), &["--groups", few, "--records", few])?;
        peer.resident_mib()
    };
    let before_mib = mib_with(FEW)?;
    Ok((mib_with(GROUPS)? - before_mib) * 1024.0 / f64::from(GROUPS + FEW))
}

fn failover_ms() -> Result<f64> {
    let mut peer = Peer::chronik(PORT, 3, &[QUICK, TOGETHER].map(str::to_owned))?;
    let bootstrap = peer.bootstrap();
    let load = thread::spawn(move || commit(&bootstrap, &["--groups", &GROUPS.to_string(), "--duration", "20s"]));
    let coordinator = await_groups(&mut peer, GROUPS)?;
    // Give every group time to commit.
    thread::sleep(Duration::from_secs(2));
    let killed_unix_ms = unix_ms()?;
    peer.nodes()[coordinator].kill()?;
    let figures = load.join().ok().context("the load's thread panicked")??;
    gap_ms(&figures, killed_unix_ms)
}

/// Waits until one broker coordinates `count` stable groups. Returns that broker's index.
fn await_groups(peer: &mut Peer, count: u16) -> Result<usize> {
    let begun = Instant::now();
    let has_all = |node: &Node| metric(node.port(), "chronik_groups{state=\"Stable\"}") >= Some(f64::from(count));
    loop {
        if let Some(coordinator) = peer.nodes().iter().position(has_all) {
            return Ok(coordinator);
        }
        ensure!(begun.elapsed() < LIMIT, "the groups are not there");
        thread::sleep(Duration::from_millis(100));
    }
}

fn commit(bootstrap: &str, arguments: &[&str]) -> Result<Figures> {
    let commits = ["--client", "raw", "--mode", "commit", "--warm-up", "0s", "--partitions", PARTITIONS];
    chronik_bench::run(bootstrap, &[&commits, arguments].concat())
}
