//! Compacted topics shrink to the newest record of each key. Consumers miss none of these records, whenever they read
//! and even if the broker is killed.

mod changes;
mod kafka_go;
mod large;
mod replicas;
mod sessions;
mod shards;
mod topic;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use rdkafka::Message;
use rdkafka::consumer::Consumer;

use crate::support::broker::{Broker, Options};
use crate::support::eventually;
use crate::support::load::{LIMIT, Record, create_topic, offsets, produce, reader};
use crate::support::replicas::{file_bytes, log_files};

const UPDATES: Updates = Updates { keys: 100, value_bytes: 1_000 };
/// Compaction looks for work every 100 ms.
const SETTINGS: [&str; 1] = ["log.cleaner.backoff.ms=100"];
const CONFIGS: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("segment.bytes", "1048576"), ("min.cleanable.dirty.ratio", "0.3")];

/// Maps each key to the round that wrote its newest value.
type Values = BTreeMap<String, usize>;

/// A workload that writes one record for every key in each round.
struct Updates {
    keys: usize,
    value_bytes: usize,
}

impl Updates {
    fn write(&self, broker: &Broker, rounds: std::ops::Range<usize>) -> Values {
        let record = |round: usize, key: usize| {
            let value = format!("{round}:{}", "x".repeat(self.value_bytes));
            Record { key: Some(format!("key {key}").into()), ..Record::of(value) }
        };
        let keys = 0..self.keys;
        let records = rounds.clone().flat_map(|round| keys.clone().map(move |key| record(round, key)));
        let settings = [("compression.type", "none"), ("linger.ms", "5")];
        produce(&broker.bootstrap(), "updates", 0, &settings, &records.collect::<Vec<Record>>());
        keys.map(|key| (format!("key {key}"), rounds.end - 1)).collect()
    }
}

/// Reads all records below `end`. The last record always exists, because compaction keeps the newest one. Returns the
/// newest value of each key, and how many records there were.
fn read_to(bootstrap: &str, end: &AtomicI64) -> (Values, usize) {
    let consumer = reader(bootstrap, "updates", 0, 0);
    let (mut values, mut records, mut last) = (Values::new(), 0, -1);
    let deadline = Instant::now() + 20 * LIMIT;
    while last + 1 < end.load(Ordering::SeqCst) {
        assert!(Instant::now() < deadline, "nothing comes after offset {last}");
        // For a while after a broker was killed, the consumer returns errors or nothing.
        let Some(Ok(message)) = consumer.poll(Duration::from_millis(100)) else { continue };
        assert!(message.offset() > last, "{} after {last}", message.offset());
        (last, records) = (message.offset(), records + 1);
        let key = String::from_utf8(message.key().expect("a key").to_vec()).expect("text");
        let value = String::from_utf8(message.payload().expect("a value").to_vec()).expect("text");
        let round = value.split(':').next().and_then(|round| round.parse().ok()).expect("a number");
        let before = values.insert(key, round);
        assert!(before.is_none_or(|before| before < round), "an older value after a newer one");
    }
    drop(consumer.unassign());
    (values, records)
}

#[test]
fn a_topic_of_updates_shrinks_and_its_readers_miss_no_newest_value() {
    let mut broker = Broker::start_with(Options::with(&SETTINGS));
    create_topic(&broker.bootstrap(), "updates", 1, &CONFIGS);
    let end = Arc::new(AtomicI64::new(i64::MAX));
    let reading = std::thread::spawn({
        let (bootstrap, end) = (broker.bootstrap(), Arc::clone(&end));
        move || read_to(&bootstrap, &end)
    });
    UPDATES.write(&broker, 0..60);
    let has_begun = |broker: &Broker| broker.scrape()["chronik_compaction_removed_bytes_total"] > 0.0;
    eventually(LIMIT, "the first compaction", || has_begun(&broker).then_some(()));
    assert!(broker.scrape()["chronik_background_paused_us_total{class=\"compaction\"}"] > 0.0);
    UPDATES.write(&broker, 60..80);
    broker.kill();
    broker.launch();
    let newest = UPDATES.write(&broker, 80..120);
    let (first_offset, end_offset) = offsets(&broker.bootstrap(), "updates", 0);
    assert_eq!((first_offset, end_offset), (0, 120 * UPDATES.keys as i64));
    end.store(end_offset, Ordering::SeqCst);
    let (seen, _) = reading.join().expect("the reader finds what it should");
    assert_eq!(seen, newest, "read while the log was updated, compacted and its broker killed");

    // The newest records of all keys take 100 KB; 12 MB were written.
    let dir = broker.partition_dir("updates", 0);
    eventually(2 * LIMIT, "the log shrinks", || (file_bytes(&log_files(&dir)) < 3 << 20).then_some(()));
    broker.kill();
    broker.launch();
    let (seen, records) = read_to(&broker.bootstrap(), &end);
    assert_eq!(seen, newest, "read from the compacted log");
    assert!(records < 40 * UPDATES.keys, "{records} records of {end_offset} are left");
}
