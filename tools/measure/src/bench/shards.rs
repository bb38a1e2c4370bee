//! Counts how the cost of a produce request, of a fetch, and of an idle broker, grows with the number of shards.
//!
//! Why counts: unlike times, they mean something on a machine with fewer cores than shards. `perf stat` takes them, and
//! must be allowed to read tracepoints.

use std::io::Read;
use std::process::{Child, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use harness::broker::{Broker, Options};
use harness::cluster::Cluster;
use harness::requests::topic_name;
use harness::wire::Wire;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use project::build::SERVER;
use project::command::command;
use serde_json::{Map, Value, json};

use crate::chronik_bench;
use crate::disk::folder;

const PORT: u16 = 27_492;
const SHARDS: [u32; 5] = [1, 2, 4, 16, 64];
const IDLE: Duration = Duration::from_secs(2);
const FETCHES: u32 = 200;
const LOAD: &str = "--client raw --message-size 1024 --batch-records 4 --connections 16 --in-flight 5 --partitions 64 \
                    --topic shards --warm-up 0s --duration 4s";

/// Each figure's name ends with the number of shards.
pub(crate) fn many_shards() -> Result<Value> {
    let mut figures = Map::new();
    for shards in SHARDS {
        figures.extend(measure(shards)?.map(|(name, figure)| (format!("{name}_{shards:02}"), json!(figure))));
    }
    Ok(figures.into())
}

fn measure(shards: u32) -> Result<[(&'static str, f64); 11]> {
    let cluster =
        Cluster::chronik(&SERVER.path(), &folder("chronik")?, PORT, 1, |_| Options::default().shards(shards))?;
    let broker = &cluster.brokers[0];
    let idle = count(broker, || {
        std::thread::sleep(IDLE);
        Ok(())
    })?;
    let idle_mib = broker.resident_mib()?;
    let load = || chronik_bench::run(&broker.bootstrap(), LOAD).map(drop);
    // Creates the topic and its files.
    load()?;
    let loaded = count(broker, load)?;
    let fetch = newest_batches(broker)?;
    let (fetched, fetches) = (count(broker, || repeat(broker, &fetch))?, f64::from(FETCHES));
    Ok([
        ("idle_mib", idle_mib),
        ("idle_context_switches_per_s", idle.context_switches / IDLE.as_secs_f64()),
        ("memory_barriers", idle.memory_barriers + loaded.memory_barriers),
        ("system_calls_per_request", loaded.system_calls / loaded.requests),
        ("context_switches_per_request", loaded.context_switches / loaded.requests),
        ("messages_per_request", 2.0 * loaded.cross_shard_calls / loaded.requests),
        ("flush_cycles_per_request", loaded.flush_cycles / loaded.requests),
        ("flushes_per_request", loaded.flushes / loaded.requests),
        ("system_calls_per_fetch", fetched.system_calls / fetches),
        ("context_switches_per_fetch", fetched.context_switches / fetches),
        ("messages_per_fetch", 2.0 * fetched.cross_shard_calls / fetches),
    ])
}

/// A fetch of the newest batch of each partition, with a consumer's usual limit.
fn newest_batches(broker: &Broker) -> Result<FetchRequest> {
    let request = |partitions| {
        let topic = FetchTopic::default().with_topic(topic_name("shards")).with_partitions(partitions);
        FetchRequest::default().with_topics(vec![topic])
    };
    let partition = |index| FetchPartition::default().with_partition(index).with_partition_max_bytes(1 << 20);
    let answer = Wire::open(&broker.bootstrap(), "shards")?.ask(&request((0..64).map(partition).collect()), 12)?;
    let ends = answer.responses.into_iter().flat_map(|topic| topic.partitions);
    Ok(request(ends.map(|it| partition(it.partition_index).with_fetch_offset(it.high_watermark - 1)).collect()))
}

fn repeat(broker: &Broker, fetch: &FetchRequest) -> Result<()> {
    let mut wire = Wire::open(&broker.bootstrap(), "shards")?;
    for _ in 0..FETCHES {
        let answers = wire.ask(fetch, 12)?.responses.into_iter().flat_map(|topic| topic.partitions);
        ensure!(answers.filter_map(|it| it.records).filter(|it| !it.is_empty()).count() == 64, "a fetch lacks records");
    }
    Ok(())
}

/// What all threads of a broker have done, including the kernel's workers for its rings.
struct Counts {
    system_calls: f64,
    /// Calls of membarrier(2), which interrupt all cores.
    memory_barriers: f64,
    context_switches: f64,
    /// Requests to flush the device's cache.
    flushes: f64,
    requests: f64,
    cross_shard_calls: f64,
    flush_cycles: f64,
}

fn count(broker: &Broker, work: impl FnOnce() -> Result<()>) -> Result<Counts> {
    let metrics = || {
        ["chronik_requests_total{api=\"Produce\"}", "chronik_cross_shard_calls_total", "chronik_flush_turn_ms_count"]
            .map(|series| broker.metric(series).unwrap_or(0.0))
    };
    let before = metrics();
    let perf = attach_perf(broker.pid()?)?;
    work()?;
    let report = String::from_utf8(perf.wait_with_output()?.stderr)?;
    let counts: Vec<f64> = report.lines().filter_map(|line| line.split(',').next()?.parse().ok()).collect();
    let [system_calls, memory_barriers, context_switches, flushes] =
        counts.try_into().ok().with_context(|| format!("perf stat did not count all events: {report}"))?;
    let after = metrics();
    let [requests, cross_shard_calls, flush_cycles] = std::array::from_fn(|index| after[index] - before[index]);
    Ok(Counts { system_calls, memory_barriers, context_switches, flushes, requests, cross_shard_calls, flush_cycles })
}

/// Returns once perf counts. It goes on until its input is closed.
fn attach_perf(pid: u32) -> Result<Child> {
    const EVENTS: &str = "-e raw_syscalls:sys_enter -e syscalls:sys_enter_membarrier -e context-switches \
                          -e block:block_bio_queue --filter rwbs~\"F*\"";
    // perf fails if a thread ends while it attaches, and the kernel's workers come and go.
    const ATTEMPTS: usize = 20;
    let mut perf = command("perf", ["stat", "--field-separator", ",", "--pid", &pid.to_string()]);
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
