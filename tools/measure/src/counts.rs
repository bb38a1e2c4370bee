//! Counts what all threads of a cluster's brokers do, including the kernel's workers for their rings.
//!
//! Why counts: unlike times, they mean something on a machine with fewer cores than shards. `perf stat` takes them, and
//! must be allowed to read tracepoints.

use std::io::Read;
use std::process::{Child, Stdio};

use anyhow::{Context, Result, bail};
use harness::cluster::Cluster;
use project::command::command;

pub(crate) struct Counts {
    pub system_calls: f64,
    /// Calls of membarrier(2), which interrupt all cores.
    pub memory_barriers: f64,
    pub context_switches: f64,
    /// Context switches in which a thread went to sleep, and was not merely preempted.
    pub wake_ups: f64,
    /// Requests to flush the device's cache.
    pub flushes: f64,
    /// Produce requests.
    pub requests: f64,
    /// Messages between cores for the requests of clients.
    pub messages: f64,
    pub flush_cycles: f64,
}

pub(crate) struct Counting {
    perf: Child,
    before: [f64; 3],
}

impl Counting {
    pub(crate) fn start(cluster: &Cluster) -> Result<Self> {
        let pids = cluster.brokers.iter().map(|broker| Ok(broker.pid()?.to_string())).collect::<Result<Vec<_>>>()?;
        Ok(Self { before: metrics(cluster), perf: attach_perf(&pids.join(","))? })
    }

    pub(crate) fn finish(self, cluster: &Cluster) -> Result<Counts> {
        let report = String::from_utf8(self.perf.wait_with_output()?.stderr)?;
        let counts: Vec<f64> = report.lines().filter_map(|line| line.split(',').next()?.parse().ok()).collect();
        let [system_calls, memory_barriers, context_switches, wake_ups, flushes] =
            counts.try_into().ok().with_context(|| format!("perf stat did not count all events: {report}"))?;
        let after = metrics(cluster);
        let [requests, calls, flush_cycles] = std::array::from_fn(|index| after[index] - self.before[index]);
        let messages = 2.0 * calls;
        Ok(Counts {
            system_calls,
            memory_barriers,
            context_switches,
            wake_ups,
            flushes,
            requests,
            messages,
            flush_cycles,
        })
    }
}

fn metrics(cluster: &Cluster) -> [f64; 3] {
    ["chronik_requests_total{api=\"Produce\"}", "chronik_cross_shard_calls_total", "chronik_flush_turn_ms_count"]
        .map(|series| cluster.brokers.iter().filter_map(|broker| broker.metric(series)).sum())
}

/// Returns once perf counts. It goes on until its input is closed.
fn attach_perf(pids: &str) -> Result<Child> {
    const EVENTS: &str = "-e raw_syscalls:sys_enter -e syscalls:sys_enter_membarrier -e context-switches \
                          -e sched:sched_switch --filter prev_state&255 -e block:block_bio_queue --filter rwbs~\"F*\"";
    // perf fails if a thread ends while it attaches, and the kernel's workers come and go.
    const ATTEMPTS: usize = 20;
    let mut perf = command("perf", ["stat", "--field-separator", ",", "--pid", pids]);
    perf.args(EVENTS.split_whitespace()).args(["--", "sh", "-c", "echo; cat"]);
    perf.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut error = Vec::new();
    for _ in 0..ATTEMPTS {
        let mut child = perf.spawn().context("cannot run perf")?;
        if child.stdout.as_mut().context("it is piped")?.read_exact(&mut [0]).is_ok() {
            return Ok(child);
        }
        error = child.wait_with_output()?.stderr;
    }
    bail!("perf stat failed: {}", String::from_utf8_lossy(&error))
}
