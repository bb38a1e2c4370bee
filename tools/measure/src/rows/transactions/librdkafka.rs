//! Transactions with librdkafka, which speaks version 1 of the protocol, and the check of what any client has committed.
//!
//! A record's value is its producer's number and its own, padded with spaces. `Loads.java` writes the same.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::{BaseRecord, DefaultProducerContext, Producer, ThreadedProducer};
use rdkafka::types::RDKafkaRespErr;
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};

use super::{MeasuredWindow, PARTITIONS, RECORD_BYTES, RECORDS_PER_TRANSACTION, StepTimes, now_us};
use crate::topics::LIMIT;

type Transactional = ThreadedProducer<DefaultProducerContext>;

fn config(bootstrap: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", bootstrap).set("socket.nagle.disable", "true");
    config
}

/// Commits transactions until `measure` returns, which is called when each producer has committed one. Returns those of
/// each producer.
pub(super) fn transact(
    bootstrap: &str,
    topic: &str,
    producers: usize,
    measure: impl FnOnce() -> Result<MeasuredWindow>,
) -> Result<(MeasuredWindow, Vec<Vec<StepTimes>>)> {
    let is_over = &AtomicBool::new(false);
    let (starting, all_started) = channel();
    let produce = |number, starting: Sender<()>| {
        let producer: Transactional =
            config(bootstrap).set("transactional.id", format!("{topic}-{number}")).create()?;
        // Otherwise the producer looks for the leaders only once a second.
        producer.client().fetch_metadata(Some(topic), LIMIT)?;
        producer.init_transactions(LIMIT)?;
        let mut steps = vec![commit_one(&producer, topic, number, 0)?];
        drop(starting);
        while !is_over.load(Ordering::Relaxed) {
            steps.push(commit_one(&producer, topic, number, steps.len())?);
        }
        anyhow::Ok(steps)
    };
    std::thread::scope(|scope| {
        let spawn = |(number, starting)| scope.spawn(move || produce(number, starting));
        let threads: Vec<_> = std::iter::repeat_n(starting, producers).enumerate().map(spawn).collect();
        let _closed = all_started.recv();
        let window = measure();
        is_over.store(true, Ordering::Relaxed);
        let steps = threads.into_iter().map(|thread| thread.join().expect("a producer does not panic"));
        Ok((window?, steps.collect::<Result<_>>().context("a librdkafka producer")?))
    })
}

fn commit_one(producer: &Transactional, topic: &str, number: usize, earlier: usize) -> Result<StepTimes> {
    let begun_us = now_us();
    producer.begin_transaction()?;
    for record in earlier * RECORDS_PER_TRANSACTION..(earlier + 1) * RECORDS_PER_TRANSACTION {
        let value = format!("{:RECORD_BYTES$}", format!("{number} {record}"));
        let partition = ((number + record % 2) % PARTITIONS).try_into()?;
        let record = BaseRecord::<(), _>::to(topic).partition(partition).payload(&value);
        producer.send(record).map_err(|(error, _)| error)?;
    }
    // The binding's own flush waits in steps of 100 ms.
    // SAFETY: the handle lives as long as `producer`, and librdkafka is thread-safe.
    let code = unsafe { rdkafka::bindings::rd_kafka_flush(producer.client().native_ptr(), LIMIT.as_millis() as i32) };
    ensure!(code == RDKafkaRespErr::RD_KAFKA_RESP_ERR_NO_ERROR, "cannot flush: {code:?}");
    let flushed_us = now_us();
    producer.commit_transaction(LIMIT)?;
    Ok(StepTimes { begun_us, flushed_us, ended_us: now_us() })
}

/// Fails unless a `read_committed` consumer gets the records of these transactions, in order and without duplicates.
pub(super) fn require_records(bootstrap: &str, topic: &str, committed: &[Vec<StepTimes>]) -> Result<()> {
    let mut config = config(bootstrap);
    config.set("group.id", "unused").set("enable.auto.commit", "false").set("isolation.level", "read_committed");
    // The defaults make the consumer pause for a second when its queue is full, and delay its end.
    config.set("fetch.queue.backoff.ms", "10").set("fetch.wait.max.ms", "20");
    let consumer: BaseConsumer = config.create()?;
    let mut partitions = TopicPartitionList::new();
    for partition in 0..PARTITIONS.try_into()? {
        partitions.add_partition_offset(topic, partition, Offset::Offset(0))?;
    }
    consumer.fetch_metadata(Some(topic), LIMIT)?;
    consumer.assign(&partitions)?;
    let mut ledger = Ledger::new(committed.iter().map(Vec::len));
    let started = Instant::now();
    while ledger.missing > 0 {
        let lacks = || format!("{topic} at {bootstrap} lacks {} committed records", ledger.missing);
        let message = consumer.poll(LIMIT.saturating_sub(started.elapsed())).with_context(lacks)??;
        let value = String::from_utf8_lossy(message.payload().unwrap_or_default());
        let place = || format!("{topic}-{} at {bootstrap}, offset {}", message.partition(), message.offset());
        ledger.take(&value).with_context(place)?;
    }
    Ok(())
}

/// The committed records that are not read yet.
struct Ledger {
    /// For each producer: how many it has committed, and the next number in each of its two partitions.
    producers: Vec<(usize, [usize; 2])>,
    missing: usize,
}

impl Ledger {
    fn new(transactions: impl Iterator<Item = usize>) -> Ledger {
        let producers: Vec<_> = transactions.map(|count| (count * RECORDS_PER_TRANSACTION, [0, 1])).collect();
        Ledger { missing: producers.iter().map(|(records, _)| records).sum(), producers }
    }

    fn take(&mut self, value: &str) -> Result<()> {
        let (producer, record) = value.trim_end().split_once(' ').context("a foreign record")?;
        let producer: usize = producer.parse()?;
        let record: usize = record.parse()?;
        let (records, next) = self.producers.get_mut(producer).context("a foreign producer")?;
        let next = &mut next[record % 2];
        ensure!(record < *records, "producer {producer} has not committed record {record}");
        ensure!(record == *next, "record {record} of producer {producer} stands in the place of {next}");
        *next += 2;
        self.missing -= 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_duplicates_and_uncommitted_records_are_found() {
        let mut ledger = Ledger::new([1, 1].into_iter());
        (0..RECORDS_PER_TRANSACTION).for_each(|record| ledger.take(&format!("0 {record}   ")).unwrap());
        ledger.take("1 1").unwrap();
        for wrong in ["0 10", "1 1", "1 2", "2 0", ""] {
            assert!(ledger.take(wrong).is_err(), "{wrong}");
        }
        assert_eq!(ledger.missing, RECORDS_PER_TRANSACTION - 1);
    }
}
