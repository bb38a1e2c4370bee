//! kill -9 under load, repeatedly: no acknowledged record is lost, duplicated or reordered.
//!
//! `CHRONIK_CRASH_ROUNDS` sets the number of kills (`cargo xtask crash --rounds 100`); `CHRONIK_CRASH_SEED` reproduces
//! a run's load and its pauses.

use std::process::Command;
use std::time::Duration;

use rand::RngExt;

use crate::support::broker::{Broker, cli};
use crate::support::clients::succeed;
use crate::support::load::{create_topic, read_all};
use crate::support::pump::Pump;
use crate::support::wire::{Wire, batch};
use crate::support::{eventually, number_from_environment, random_from_environment};

const PARTITIONS: usize = 4;
const GATE_ROUNDS: u32 = 5;
/// Time limit for the shard to start using its journal. On a busy machine, creating the 40 partitions takes several
/// seconds.
const JOURNAL_TIME_MAX: Duration = Duration::from_secs(60);

#[test]
fn an_idempotent_producer_finds_its_records_once_and_in_order_after_every_kill() {
    let rounds = number_from_environment("CHRONIK_CRASH_ROUNDS").unwrap_or(GATE_ROUNDS);
    let mut random = random_from_environment("CHRONIK_CRASH_SEED");
    let mut broker = Broker::start();
    // The smallest segments that Kafka allows, so that many kills happen while a new segment is started.
    create_topic(
        &broker.bootstrap(),
        "crash",
        i32::try_from(PARTITIONS).expect("few"),
        &[("segment.bytes", "1048576")],
    );
    let mut pump = Pump::start(&broker.bootstrap(), "crash", PARTITIONS, random.random());
    for round in 1..=rounds {
        pump.advance(500);
        std::thread::sleep(Duration::from_millis(random.random_range(0..700)));
        broker.kill();
        broker.launch();
        pump.advance(1);
        pump.audit();
        println!("round {round}: {} acknowledged and found", pump.acknowledged());
    }
    println!("{} records, read once more from the first", pump.finish().iter().sum::<i64>());
}

/// With this many partitions, the shard flushes new records to its journal, and writes them to the partitions' logs
/// later.
#[test]
fn acknowledged_records_in_the_shard_journal_survive_every_kill() {
    const PARTITIONS: i32 = 40;
    let rounds = number_from_environment("CHRONIK_CRASH_ROUNDS").unwrap_or(GATE_ROUNDS);
    let mut random = random_from_environment("CHRONIK_CRASH_SEED");
    let mut broker = Broker::start();
    for round in 1..=rounds {
        let topic = format!("wide-{round}");
        create_topic(&broker.bootstrap(), &topic, PARTITIONS, &[]);
        let (wire, of_thread) = (broker.connect(), topic.clone());
        let pumping = std::thread::spawn(move || pump_until_closed(wire, &of_thread, PARTITIONS));
        eventually(JOURNAL_TIME_MAX, "the journal is used", || {
            (broker.scrape()["chronik_flush_journalled_logs_total"] > 0.0).then_some(())
        });
        std::thread::sleep(Duration::from_millis(random.random_range(0..1000)));
        broker.kill();
        let acknowledged = pumping.join().expect("no answer has an error");
        let mut offline = Command::new(cli().with_file_name("chronik-log"));
        let verified = succeed(offline.arg("verify").arg(broker.data_dir().join(format!("partitions/{topic}-0"))));
        assert!((0..2).any(|extra| verified.contains(&format!(", {} record", acknowledged + extra))), "{verified}");
        broker.launch();
        for partition in 0..PARTITIONS {
            let records = read_all(&broker.bootstrap(), &topic, partition);
            let right = (0..).zip(&records).all(|(number, record)| record.value == Some(format!("{number}").into()));
            assert!(right, "{topic}-{partition} is not what was sent, in its order");
            let extra = records.len().checked_sub(acknowledged);
            assert!(extra.is_some_and(|extra| extra <= 1), "{topic}-{partition}: {} of {acknowledged}", records.len());
        }
        println!("round {round}: {acknowledged} records in each of {PARTITIONS} partitions acknowledged and found");
    }
}

/// Sends one record after the other to every partition until the connection ends. Returns how many were acknowledged in
/// each.
fn pump_until_closed(mut wire: Wire, topic: &str, partitions: i32) -> usize {
    for number in 0.. {
        let values = batch(&[format!("{number}").as_bytes()]);
        let Some(taken) = wire.produce_to_all(topic, partitions, &values) else { return number };
        assert_eq!(taken, partitions, "{number}: an error");
    }
    unreachable!("the broker is killed first")
}
