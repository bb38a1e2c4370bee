//! Checks that the soak loses no record. One topic, one producer and one consumer last for the whole run.
//!
//! Invariants: the consumer gets every acknowledged or committed record once and in order, and no aborted record.
//! Why the consumer reads in every round: retention deletes the records within minutes.
//!
//! Record `n` goes to partition `n % PARTITIONS`. Its value is `n`, padded with spaces.

use std::array;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::poll;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{ClientConfig, Message};

use super::CLIENT_TIMEOUT;

pub(super) const TOPIC: &str = "audited";
pub(super) const PARTITIONS: usize = 6;
const RECORDS_PER_WRITE: usize = 96;
/// The size of a record's value. It is small, because the size of the brokers' caches follows the rate of bytes. That
/// rate varies with the load of the machine, and would disturb the samples of memory.
const RECORD_BYTES: usize = 100;
const POLL_WAIT: Duration = Duration::from_secs(1);

pub(super) struct Audit {
    producer: BaseProducer,
    consumer: BaseConsumer,
    /// The number of records that have been sent, which is also the number of the next one.
    written: usize,
    read: NextRecordNumbers,
}

/// The configuration of a client whose client id is `name`.
pub(super) fn client(bootstrap: &str, name: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", bootstrap).set("client.id", name);
    config
}

/// Creates a consumer in the group `name`, which reads the audited topic from its beginning.
pub(super) fn member(bootstrap: &str, name: &str, protocol: &str) -> Result<BaseConsumer> {
    let mut config = client(bootstrap, name);
    config.set("group.id", name).set("group.protocol", protocol).set("auto.offset.reset", "earliest");
    config.set("isolation.level", "read_committed");
    let consumer: BaseConsumer = config.set("fetch.wait.max.ms", "2000").create()?;
    consumer.subscribe(&[TOPIC])?;
    Ok(consumer)
}

/// Waits for the next record, and returns its partition and value. An error of a poll does not end the wait, because
/// librdkafka recovers by itself.
pub(super) fn receive(consumer: &BaseConsumer) -> Result<(usize, String)> {
    let mut last_error = None;
    let next = || Ok(consumer.poll(POLL_WAIT).and_then(|polled| polled.map_err(|it| last_error = Some(it)).ok()));
    let record = poll(CLIENT_TIMEOUT, Duration::ZERO, "a record arrives", next);
    let record = record.with_context(|| format!("librdkafka's last error is {last_error:?}"))?;
    let value = String::from_utf8_lossy(record.payload().unwrap_or_default());
    Ok((record.partition().try_into()?, value.trim_end().to_owned()))
}

pub(super) fn send(producer: &BaseProducer, topic: &str, values: impl Iterator<Item = String>) -> Result<()> {
    let partitions = if topic == TOPIC { PARTITIONS } else { 1 };
    // Fetching the metadata now avoids a delay: by itself, the producer looks for a new topic's leaders once a second.
    producer.client().fetch_metadata(Some(topic), CLIENT_TIMEOUT)?;
    for (value, partition) in values.zip((0..partitions.try_into()?).cycle()) {
        producer
            .send(BaseRecord::<(), _>::to(topic).partition(partition).payload(&value))
            .map_err(|(error, _)| error)?;
    }
    Ok(producer.flush(CLIENT_TIMEOUT)?)
}

impl Audit {
    pub(super) fn start(bootstrap: &str) -> Result<Self> {
        let producer = client(bootstrap, "audit").set("enable.idempotence", "true").create()?;
        Ok(Self {
            producer,
            consumer: member(bootstrap, "audit", "consumer")?,
            written: 0,
            read: NextRecordNumbers::new(),
        })
    }

    /// Writes the next numbered records with `producer`, or with the audit's own producer if that is `None`. A failed
    /// delivery is not reported here: [`Audit::check`] fails when it does not find the record.
    pub(super) fn write(&mut self, producer: Option<&BaseProducer>) -> Result<()> {
        let numbers = self.written..self.written + RECORDS_PER_WRITE;
        self.written = numbers.end;
        send(producer.unwrap_or(&self.producer), TOPIC, numbers.map(|number| format!("{number:<RECORD_BYTES$}")))
    }

    /// Reads until every written record has arrived. Fails on a gap, a duplicate or an aborted record.
    pub(super) fn check(&mut self) -> Result<()> {
        while !self.read.has_all_below(self.written) {
            let (partition, value) = receive(&self.consumer)?;
            self.read.take(partition, &value)?;
        }
        Ok(())
    }
}

/// For each partition, the number of the record that the consumer must get next.
struct NextRecordNumbers([usize; PARTITIONS]);

impl NextRecordNumbers {
    fn new() -> Self {
        Self(array::from_fn(|partition| partition))
    }

    fn has_all_below(&self, end: usize) -> bool {
        self.0.iter().all(|next| *next >= end)
    }

    fn take(&mut self, partition: usize, value: &str) -> Result<()> {
        let next = &mut self.0[partition];
        ensure!(value == next.to_string(), "{TOPIC}-{partition} has record {value} in the place of {next}");
        *next += PARTITIONS;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_duplicates_and_aborted_records_are_found() {
        let mut read = NextRecordNumbers::new();
        (0..8).for_each(|number| read.take(number % PARTITIONS, &number.to_string()).unwrap());
        assert!(read.has_all_below(8) && !read.has_all_below(9));
        for wrong in ["2", "14", "aborted"] {
            assert!(read.take(2, wrong).is_err(), "{wrong}");
        }
        read.take(2, "8").unwrap();
    }
}
