//! A compacted topic on a broker that is killed, loses power and is disconnected: a client that reads the whole topic
//! finds the newest value of every key.
//!
//! *Invariants* (the promises that are checked): a read from the start to the high watermark returns, for each key, the
//! newest value that was acknowledged before the read began, or a newer one; the values of a key never go back to older
//! ones; and in the end most of the replaced records are gone.
//! *Not here*: promises that hold for every topic (`broker`, `cluster`).

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chronik::rt::Rt;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{FetchRequest, ProduceRequest};
use net::stream::Net;
use storage::batch::{BatchBuilder, NewRecord, batches};
use storage::records::Records;

use crate::client::{create_topic, topic_name};
use crate::injected::InjectedFaults;
use crate::nemesis::{Nemesis, WITH_ONE};
use crate::process::{Broker, KAFKA_PORT};
use crate::scenario::{Report, finished};
use crate::trace::Trace;
use crate::wire::Wire;
use crate::world::{Process, World, WorldOptions};

const MS: u64 = 1_000_000;
const KEYS: u64 = 20;
/// How many updates the producer makes.
const UPDATES: u64 = 600;
const PAUSE_MS_MAX: u64 = 30;
/// Segments of a few dozen records, compacted as early as possible.
const CONFIGS: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("internal.segment.bytes", "8000"), ("min.cleanable.dirty.ratio", "0")];

/// The state that the producer and the consumer share.
#[derive(Default)]
struct Known {
    /// The number of the newest acknowledged update of each key.
    acknowledged: RefCell<BTreeMap<u64, u64>>,
    breach: RefCell<Option<String>>,
    is_produced: Cell<bool>,
    is_read: Cell<bool>,
    /// How many records the last read found, and the offset where it ended.
    last_read: Cell<(u64, i64)>,
}

/// What the producer and the consumer need to reach the broker.
#[derive(Clone)]
struct Client {
    rt: Rt,
    net: Net,
    address: SocketAddr,
    trace: Trace,
    known: Rc<Known>,
}

/// Runs one seed. If a guarantee was violated, the error says which one.
pub(crate) fn run(seed: u64, steps_max: Option<u64>, injected: InjectedFaults) -> (Report, Result<()>) {
    let disk = injected.of_disk(Default::default());
    let mut world = World::new(seed, WorldOptions { steps_max, disk, ..WorldOptions::default() });
    let settings = &[("log.cleaner.backoff.ms", "200")];
    let broker = world.add_machine("broker", Broker { settings, ..Broker::alone(injected) }.boot());
    let address = SocketAddr::new(world.ip(broker), KAFKA_PORT);
    let known = Rc::new(Known::default());
    let (of_clients, trace) = (known.clone(), world.trace.clone());
    let boot = move |process: Process| {
        let [producer, consumer] = &process.executors[..] else { unreachable!("it is started with two executors") };
        let client = |rt: &Rt| {
            let (net, trace, known) = (process.net.clone(), trace.clone(), of_clients.clone());
            Client { rt: rt.clone(), net, address, trace, known }
        };
        producer.spawn(client(producer).produce());
        consumer.spawn(client(consumer).consume());
    };
    let clients = world.add_machine("clients", Rc::new(boot));
    world.start(broker, 2);
    world.start(clients, 2);
    let nemesis = Nemesis::new(vec![(broker, vec![2])], &[clients], 2_000 * MS, &WITH_ONE);
    let stopped = nemesis.torment(&mut world, || known.is_read.get() || known.breach.borrow().is_some());
    let told = finished(known.breach.borrow().as_deref(), stopped);
    let (records, end) = known.last_read.get();
    world.log("world", format_args!("of {end} offsets, records left: {records}"));
    (Report::of(&world), told)
}

impl Client {
    async fn produce(self) {
        for number in 0..UPDATES {
            let key = self.rt.random_u64() % KEYS;
            // The update is repeated until it is acknowledged, so it may be in the log twice.
            while let Err(error) = self.update(key, number).await {
                self.log("producer", format_args!("update {number} of key {key}: {error:#}"));
                self.pause(200).await;
            }
            self.known.acknowledged.borrow_mut().insert(key, number);
            self.pause(PAUSE_MS_MAX).await;
        }
        self.known.is_produced.set(true);
    }

    async fn update(&self, key: u64, number: u64) -> Result<()> {
        let mut wire = Wire::connect(&self.rt, &self.net, self.address).await?;
        if number == 0 {
            create_topic(&mut wire, 1, 1, &CONFIGS).await?;
        }
        let (key, value) = (key.to_string(), format!("{number} {}", ".".repeat(100)));
        let record = NewRecord { key: Some(key.as_bytes()), value: Some(value.as_bytes()), ..NewRecord::default() };
        let batch = BatchBuilder::new(self.rt.wall_ms() - 86_400_000).with(record).build();
        let data = PartitionProduceData::default().with_index(0).with_records(Some(batch.into()));
        let topic = TopicProduceData::default().with_name(topic_name()).with_partition_data(vec![data]);
        let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(2_000).with_topic_data(vec![topic]);
        let answer = wire.ask(&request, 8).await?;
        let part = answer.responses.first().and_then(|topic| topic.partition_responses.first());
        let code = part.context("no partition")?.error_code;
        ensure!(code == 0, "error {code}");
        Ok(())
    }

    async fn consume(self) {
        loop {
            let (is_last, due) = (self.known.is_produced.get(), self.known.acknowledged.borrow().clone());
            let mut newest = BTreeMap::new();
            let mut next = 0;
            while let Err(error) = self.read_on(&mut next, &mut newest).await {
                self.log("consumer", format_args!("at {next}: {error:#}"));
                self.pause(200).await;
            }
            let lacking = due.iter().find(|(key, number)| newest.get(key).is_none_or(|found| found < *number));
            if let Some((key, number)) = lacking {
                let found = newest.get(key);
                self.breach(format!(
                    "update {number} of key {key} was acknowledged, a read to {next} brings {found:?}"
                ));
            }
            if is_last && self.has_shrunk() {
                return self.known.is_read.set(true);
            }
            self.pause(500).await;
        }
    }

    /// Whether the last read found less than a quarter of the records that were written. Compaction achieves that,
    /// because there are few keys.
    fn has_shrunk(&self) -> bool {
        let (records, end) = self.known.last_read.get();
        4 * records < end.unsigned_abs()
    }

    /// Reads from `next` to the high watermark, and notes the newest update number of each key in `newest`.
    async fn read_on(&self, next: &mut i64, newest: &mut BTreeMap<u64, u64>) -> Result<()> {
        let mut wire = Wire::connect(&self.rt, &self.net, self.address).await?;
        let mut records_read = 0;
        loop {
            let wanted = FetchPartition::default().with_partition(0).with_fetch_offset(*next);
            let topic = FetchTopic::default()
                .with_topic(topic_name())
                .with_partitions(vec![wanted.with_current_leader_epoch(-1).with_partition_max_bytes(5_000)]);
            let request = FetchRequest::default().with_min_bytes(1).with_max_bytes(5_000).with_topics(vec![topic]);
            let answer = wire.ask(&request, 11).await?;
            let part = answer.responses.into_iter().next().and_then(|topic| topic.partitions.into_iter().next());
            let part = part.context("no partition")?;
            ensure!(part.error_code == 0, "error {}", part.error_code);
            for batch in batches(&part.records.unwrap_or_default()) {
                let (header, batch) = batch?;
                for record in Records::of(batch, 1 << 20)?.iter() {
                    let record = record?;
                    if record.offset >= *next {
                        records_read += 1;
                        self.on_record(newest, &record)?;
                    }
                }
                *next = (*next).max(header.end_offset());
            }
            if *next >= part.high_watermark {
                self.known.last_read.set((records_read, *next));
                return Ok(());
            }
        }
    }

    fn on_record(&self, newest: &mut BTreeMap<u64, u64>, record: &storage::records::Record<'_>) -> Result<()> {
        let text = |bytes: Option<&[u8]>| String::from_utf8_lossy(bytes.unwrap_or_default()).into_owned();
        let (key, value) = (text(record.key).parse()?, text(record.value));
        let number = value.split(' ').next().unwrap_or_default().parse()?;
        let before = newest.insert(key, number);
        if before.is_some_and(|before| before > number) {
            self.breach(format!("key {key} goes back from update {before:?} to {number} at offset {}", record.offset));
        }
        Ok(())
    }

    fn breach(&self, what: String) {
        self.known.breach.borrow_mut().get_or_insert(what);
    }

    fn log(&self, who: &str, what: std::fmt::Arguments<'_>) {
        self.trace.log(self.rt.now().0, who, what);
    }

    async fn pause(&self, ms_max: u64) {
        self.rt.sleep(Duration::from_millis(self.rt.random_u64() % ms_max)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::COMPACTED;

    #[test]
    fn the_compacted_topic_shrinks_and_keeps_every_newest_value() {
        run(1, None, InjectedFaults::default()).1.expect("no promise is broken");
    }

    #[test]
    fn a_compaction_that_removes_newest_values_is_found() {
        for (name, seed) in COMPACTED.planted {
            let injected = InjectedFaults::planted(name).expect("it is one of them");
            assert!(run(*seed, None, injected).1.is_err(), "{name} is not found by seed {seed}");
        }
    }
}
