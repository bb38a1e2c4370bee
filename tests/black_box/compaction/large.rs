//! A large compacted topic: how far it shrinks, and how much compaction affects producers and consumers.
//!
//! The test asserts what consumers read, and prints the latencies.
//! `cargo xtask measure replicas/compaction` compares them with the goal.
//! *Why* phases: over minutes, a shared machine's speed varies enough to hide the effect of compaction. So compaction
//! is halted and resumed every few seconds, and each ratio compares two consecutive phases.

use std::path::Path;
use std::sync::atomic::AtomicI64;
use std::time::Instant;

use futures_lite::future::block_on;
use rdkafka::admin::{AlterConfig, ResourceSpecifier};
use serde_json::json;

use super::{SETTINGS, Updates, Values, read_to};
use crate::support::broker::{Broker, Options};
use crate::support::load::{LIMIT, admin, admin_options, create_topic, offsets};
use crate::support::replicas::{file_bytes, segment_files};
use crate::support::{eventually, latency, number_from_environment};

const UPDATES: Updates = Updates { keys: 1_000, value_bytes: 10_000 };
/// How many updates of each key are in memory at once.
const ROUNDS_AT_ONCE: usize = 20;
/// How many pairs of phases are measured: one phase without compaction, and one with it.
const PAIRS: usize = 8;
/// Values of `log.cleaner.io.max.bytes.per.second`: one that halts compaction, and the default.
const HALTED: &str = "1";
const RUNNING: &str = "134217728";

#[test]
#[ignore = "measures for minutes: cargo xtask measure replicas/compaction"]
fn a_large_topic_shrinks_under_load_and_keeps_its_newest_values() {
    let gigabytes = number_from_environment("CHRONIK_COMPACTION_GIGABYTES").unwrap_or(10);
    let mut broker = Broker::start_with(Options::with(&SETTINGS));
    create_topic(&broker.bootstrap(), "updates", 1, &[("cleanup.policy", "compact")]);
    set_pace(&broker, HALTED);
    let live_bytes = (UPDATES.keys * UPDATES.value_bytes) as u64;
    let rounds = (u64::from(gigabytes) * 1_000_000_000 / live_bytes) as usize;
    let mut newest = Values::new();
    for first in (0..rounds).step_by(ROUNDS_AT_ONCE) {
        newest = UPDATES.write(&broker, first..rounds.min(first + ROUNDS_AT_ONCE));
    }
    let dir = broker.partition_dir("updates", 0);
    println!("{} bytes of updates, of which {live_bytes} are current", sealed_bytes(&dir));

    let pairs = p99_pairs(&broker);
    assert!(sealed_bytes(&dir) > 2 * live_bytes, "compaction was over before its last phase");
    set_pace(&broker, RUNNING);
    let begun = Instant::now();
    let end = AtomicI64::new(offsets(&broker.bootstrap(), "updates", 0).1);
    let (seen, records) = read_to(&broker.bootstrap(), &end);
    assert_eq!(seen, newest, "read while the log was compacted");
    println!("{records} records read in {:.0?} while the log was compacted", begun.elapsed());

    // As in Kafka, the active segment is not compacted.
    eventually(40 * LIMIT, "the log shrinks", || (sealed_bytes(&dir) <= 2 * live_bytes).then_some(()));
    let compacted_bytes = sealed_bytes(&dir);
    println!("{compacted_bytes} bytes are left beside the active segment, {:.0?} after the phases", begun.elapsed());
    assert_eq!(read_to(&broker.bootstrap(), &end).0, newest, "read from the compacted log");
    broker.stop(LIMIT);

    let mut ratios: Vec<f64> = pairs.iter().map(|[without, with]| with / without).collect();
    ratios.sort_by(f64::total_cmp);
    let ratio = f64::midpoint(ratios[(PAIRS - 1) / 2], ratios[PAIRS / 2]);
    let result = json!({ "p99_ratio": ratio, "p99_ms_without_and_with": pairs, "compacted_bytes": compacted_bytes });
    println!("{}", json!({ "figures": result }));
}

fn set_pace(broker: &Broker, bytes_per_second: &str) {
    let limit = AlterConfig::new(ResourceSpecifier::Broker(1));
    let limit = limit.set("log.cleaner.io.max.bytes.per.second", bytes_per_second);
    let altered = block_on(admin(&broker.bootstrap()).alter_configs([&limit], &admin_options())).expect("an answer");
    altered[0].as_ref().expect("operators may change it");
}

/// The size of all segments except the active one.
fn sealed_bytes(dir: &Path) -> u64 {
    segment_files(dir).split_last().map_or(0, |(_, sealed)| file_bytes(sealed))
}

/// Measures the p99 latency (ms) of producing to another topic. Returns pairs: without compaction, then with it.
fn p99_pairs(broker: &Broker) -> Vec<[f64; 2]> {
    create_topic(&broker.bootstrap(), "others", 1, &[]);
    latency::while_producing(&broker.bootstrap(), "others", |waits| {
        let phase = |paces: [&str; 2]| {
            paces.map(|pace| {
                set_pace(broker, pace);
                waits.p99_ms()
            })
        };
        let pair = |number: usize| {
            let pair = if number.is_multiple_of(2) {
                phase([HALTED, RUNNING])
            } else {
                let [with, without] = phase([RUNNING, HALTED]);
                [without, with]
            };
            println!("p99 {:.2} ms without compaction, {:.2} ms with it", pair[0], pair[1]);
            pair
        };
        (0..PAIRS).map(pair).collect()
    })
}
