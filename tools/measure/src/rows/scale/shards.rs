//! Counts how the cost of a produce request, of a fetch, and of an idle broker, grows with the number of shards.
//!
//! It needs `perf` with access to tracepoints.
//!
//! * One broker is first idle. Then 16 connections produce to 64 partitions, each with 5 requests of 4 KiB in flight.
//!   With more shards, each flush cycle has fewer requests, so a request costs more system calls. Flushes grow much
//!   less than the cycles, because the shards share them.
//! * The command then fetches the newest batch of all partitions. A fetch sends two rounds of messages to all other
//!   shards. The first round asks how many bytes each shard has, and the second asks for the records. A consumer that
//!   reads old records with a limit of a few KB for each partition costs more, because its partitions are read one
//!   after another.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::broker::{Broker, Options};
use harness::cluster::Cluster;
use harness::requests::topic_name;
use harness::wire::Wire;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use project::build::SERVER;
use serde_json::{Map, Value, json};

use crate::chronik_bench;
use crate::counts::{Counting, Counts};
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
    let idle = count(&cluster, || {
        std::thread::sleep(IDLE);
        Ok(())
    })?;
    let idle_mib = broker.resident_mib()?;
    let load = || chronik_bench::run(&broker.bootstrap(), LOAD).map(drop);
    // Creates the topic and its files.
    load()?;
    let loaded = count(&cluster, load)?;
    let fetch = newest_batches(broker)?;
    let (fetched, fetches) = (count(&cluster, || repeat(broker, &fetch))?, f64::from(FETCHES));
    Ok([
        ("idle_mib", idle_mib),
        ("idle_context_switches_per_s", idle.context_switches / IDLE.as_secs_f64()),
        ("memory_barriers", idle.memory_barriers + loaded.memory_barriers),
        ("system_calls_per_request", loaded.system_calls / loaded.requests),
        ("context_switches_per_request", loaded.context_switches / loaded.requests),
        ("messages_per_request", loaded.messages / loaded.requests),
        ("flush_cycles_per_request", loaded.flush_cycles / loaded.requests),
        ("flushes_per_request", loaded.flushes / loaded.requests),
        ("system_calls_per_fetch", fetched.system_calls / fetches),
        ("context_switches_per_fetch", fetched.context_switches / fetches),
        ("messages_per_fetch", fetched.messages / fetches),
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

fn count(cluster: &Cluster, work: impl FnOnce() -> Result<()>) -> Result<Counts> {
    let counting = Counting::start(cluster)?;
    work()?;
    counting.finish(cluster)
}
