//! Measurements that cover a run of chronik-bench from its start to its end. Such a run writes or reads a fixed number
//! of records, or sends offset commits or rebalances for a fixed time.
//!
//! Invariants: no run has a warm-up, so the brokers' CPU time belongs to the records that the run reports.

use anyhow::Result;

use super::observe_during;
use crate::clusters::Usage;
use crate::memory;
use crate::rig::{Brokers, Rig};
use crate::turns::{BATCH, CPU, CPU_EACH, MB_PER_S, P50, P99, Turn, Turns};

const PARTITIONS: i32 = 4;
const RECORDS: u32 = 1_000_000;
/// Flags of chronik-bench for large batches, with which the broker's cost for bytes outweighs its cost for requests.
const LARGE_BATCHES: &str = "--linger-ms 5 --concurrency 100000";

pub(crate) fn produce(rig: &mut Rig) -> Result<Turns> {
    write(rig, "--message-size 1000")
}

pub(crate) fn compressed(rig: &mut Rig, codec: &str) -> Result<Turns> {
    write(rig, &format!("--batch-bytes 65536 --compression {codec}"))
}

pub(crate) fn commit(rig: &mut Rig) -> Result<Turns> {
    compare(rig, 1, &format!("--client raw --mode commit --concurrency 128 --duration {}s", rig.row.seconds))
}

pub(crate) fn rebalance(rig: &mut Rig) -> Result<Turns> {
    compare(rig, 100, &format!("--client raw --mode rebalance --concurrency 100 --duration {}s", rig.row.seconds))
}

pub(crate) fn consume(rig: &mut Rig) -> Result<Turns> {
    with_backlog(rig, RECORDS, |brokers, topic| turn(brokers, topic, "--mode consume"))
}

/// Measures a producer's latency and a consumer's rate together, while the consumer reads a backlog again and again.
/// Both are reported, because a broker can improve either one at the cost of the other.
pub(crate) fn behind(rig: &mut Rig) -> Result<Turns> {
    let steady =
        format!("--topic steady --delete-topic --yes --message-size 1024 --rate 1000 --duration {}s", rig.row.seconds);
    with_backlog(rig, 2_500_000, |brokers, topic| {
        let produce = || Ok(brokers.load(&steady)?.turn());
        let (produced, passes) = observe_during(produce, |is_producing| {
            let passes = std::iter::from_fn(|| is_producing().then(|| turn(brokers, topic, "--mode consume")));
            passes.collect::<Result<Vec<_>>>()
        })?;
        let median = |figure| crate::statistics::median(passes.iter().filter_map(|pass| pass.get(figure)).collect());
        let consumed = Turn::default().with(MB_PER_S, median(MB_PER_S)).with(CPU_EACH, median(CPU_EACH));
        Ok(consumed.with(P50, produced.get(P50)).with(P99, produced.get(P99)))
    })
}

/// Each turn fills a new topic, and then measures `read`. The records per batch are those of the backlog.
fn with_backlog(rig: &mut Rig, records: u32, read: impl Fn(&Brokers, &str) -> Result<Turn>) -> Result<Turns> {
    let fill = format!("{LARGE_BATCHES} --message-size 1000 --records {}", rig.scaled(records));
    rig.compare(|brokers| {
        brokers.on_new_topic(PARTITIONS, &[], |topic| {
            let filling = turn(brokers, topic, &fill)?;
            Ok(read(brokers, topic)?.with(BATCH, filling.get(BATCH)))
        })
    })
}

/// Each turn writes records of about 1,000 bytes to a new topic.
fn write(rig: &mut Rig, flags: &str) -> Result<Turns> {
    let records = rig.scaled(RECORDS);
    rig.compare(|brokers| {
        brokers.on_new_topic(PARTITIONS, &[], |topic| {
            memory::prepare_page_cache(brokers.side, f64::from(records) * 1e3 * f64::from(brokers.nodes))?;
            turn(brokers, topic, &format!("{LARGE_BATCHES} {flags} --records {records}"))
        })
    })
}

fn compare(rig: &mut Rig, partitions: i32, arguments: &str) -> Result<Turns> {
    rig.compare(|brokers| brokers.on_new_topic(partitions, &[], |topic| turn(brokers, topic, arguments)))
}

fn turn(brokers: &Brokers, topic: &str, arguments: &str) -> Result<Turn> {
    let load = || brokers.load(&format!("--topic {topic} --warm-up 0s {arguments}"));
    let (figures, used) = Usage::during(&brokers.cluster, load)?;
    let gigabytes = figures.number("mb_per_s")? * figures.number("elapsed_s")? / 1e3;
    let cpu_us_each = used.cpu_seconds * 1e6 / figures.number("messages")?;
    Ok(figures.turn().with(CPU, used.cpu_seconds / gigabytes).with(CPU_EACH, cpu_us_each))
}
