//! Produces and reads records through librdkafka. A test fails if a record is not acknowledged.
//!
//! Not here: tests of librdkafka's own behaviour (`clients::librdkafka`).

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use futures_lite::future::block_on;
use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, TopicReplication};
use rdkafka::client::{ClientContext, DefaultClientContext};
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::message::{BorrowedMessage, DeliveryResult, Header, Headers, Message, OwnedHeaders};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer, ProducerContext};
use rdkafka::types::RDKafkaErrorCode;
use rdkafka::{Offset, TopicPartitionList};

/// The time limit for one request, long enough for a busy machine.
pub(crate) const LIMIT: Duration = Duration::from_secs(30);

/// Settings for a client that finds a restarted broker at once.
pub(crate) const QUICK_RECONNECT: [(&str, &str); 2] =
    [("reconnect.backoff.ms", "20"), ("reconnect.backoff.max.ms", "200")];

/// One record, as sent or as read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Record {
    /// `None` is Kafka's null.
    pub key: Option<Vec<u8>>,
    /// `None` is Kafka's null.
    pub value: Option<Vec<u8>>,
    pub headers: Vec<(String, Option<Vec<u8>>)>,
    /// `None`: the client sets it.
    pub timestamp_ms: Option<i64>,
}

impl Record {
    pub(crate) fn of(value: impl Into<Vec<u8>>) -> Self {
        Self { value: Some(value.into()), ..Self::default() }
    }

    fn read(message: &BorrowedMessage<'_>) -> Self {
        let headers = message.headers().map_or(Vec::new(), |headers| {
            headers.iter().map(|header| (header.key.to_owned(), header.value.map(<[u8]>::to_vec))).collect()
        });
        Self {
            key: message.key().map(<[u8]>::to_vec),
            value: message.payload().map(<[u8]>::to_vec),
            headers,
            timestamp_ms: message.timestamp().to_millis(),
        }
    }
}

/// The base client settings for all tests.
pub(crate) fn config(bootstrap: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", bootstrap).set("log_level", "2");
    config
}

/// As [`config`], with lists of further settings. A later setting overrides an earlier one.
pub(crate) fn config_with(bootstrap: &str, lists: &[&[(&str, &str)]]) -> ClientConfig {
    let mut config = config(bootstrap);
    for (name, value) in lists.concat() {
        config.set(name, value);
    }
    config
}

pub(crate) fn admin(bootstrap: &str) -> AdminClient<DefaultClientContext> {
    config(bootstrap).create().expect("the settings are valid")
}

/// Admin request options with both timeouts set to `LIMIT`.
pub(crate) fn admin_options() -> AdminOptions {
    AdminOptions::new().request_timeout(Some(LIMIT)).operation_timeout(Some(LIMIT))
}

/// Creates a topic, with the brokers' default number of replicas, and waits until every partition has a leader.
pub(crate) fn create_topic(bootstrap: &str, name: &str, partitions: i32, configs: &[(&str, &str)]) {
    let topic = NewTopic::new(name, partitions, TopicReplication::Fixed(-1));
    let topic = configs.iter().fold(topic, |topic, (key, value)| topic.set(key, value));
    let created = block_on(admin(bootstrap).create_topics([&topic], &admin_options())).expect("an answer");
    created[0].as_ref().unwrap_or_else(|error| panic!("{name} is not created: {error:?}"));
    let client: BaseConsumer = config(bootstrap).create().expect("the settings are valid");
    super::eventually(LIMIT, "every partition has a leader", || {
        let metadata = client.fetch_metadata(Some(name), LIMIT).ok()?;
        let found = metadata.topics().first()?.partitions();
        let led = found.iter().filter(|partition| partition.leader() >= 0).count();
        (usize::try_from(partitions) == Ok(led)).then_some(())
    });
}

pub(crate) fn delete_topic(bootstrap: &str, name: &str) {
    let deleted = block_on(admin(bootstrap).delete_topics(&[name], &admin_options())).expect("an answer");
    deleted[0].as_ref().unwrap_or_else(|error| panic!("{name} is not deleted: {error:?}"));
}

/// A delivery report: the index that was sent with the record, and either its partition and offset or an error.
pub(crate) type Delivery = (usize, Result<(i32, i64), KafkaError>);

/// A producer's context that collects the outcomes of all records.
#[derive(Default)]
pub(crate) struct Deliveries {
    /// In the order in which librdkafka reported them.
    pub outcomes: std::sync::Mutex<Vec<Delivery>>,
}

impl ClientContext for Deliveries {}

impl ProducerContext for Deliveries {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, index: usize) {
        let outcome = match result {
            Ok(message) => Ok((message.partition(), message.offset())),
            Err((error, _)) => Err(error.clone()),
        };
        self.outcomes.lock().expect("no holder panics").push((index, outcome));
    }
}

/// Sends the records in order to one partition with acks=-1, and returns their offsets. Panics if one is not
/// acknowledged.
pub(crate) fn produce(
    bootstrap: &str,
    topic: &str,
    partition: i32,
    settings: &[(&str, &str)],
    records: &[Record],
) -> Vec<i64> {
    let outcomes = try_produce(bootstrap, topic, partition, settings, records);
    outcomes.into_iter().map(|outcome| outcome.unwrap_or_else(|error| panic!("not acknowledged: {error}"))).collect()
}

/// As [`produce`], for records that may fail.
pub(crate) fn try_produce(
    bootstrap: &str,
    topic: &str,
    partition: i32,
    settings: &[(&str, &str)],
    records: &[Record],
) -> Vec<Result<i64, KafkaError>> {
    let config = config_with(bootstrap, &[&[("acks", "-1"), ("message.timeout.ms", "30000")], settings]);
    let producer: BaseProducer<Deliveries> =
        config.create_with_context(Deliveries::default()).expect("the settings are valid");
    for (index, record) in records.iter().enumerate() {
        send(&producer, topic, partition, record, index);
    }
    producer.flush(LIMIT * 2).expect("every record is acknowledged or has failed");
    let mut outcomes = std::mem::take(&mut *producer.context().outcomes.lock().expect("no holder panics"));
    outcomes.sort_by_key(|(index, _)| *index);
    assert_eq!(outcomes.len(), records.len());
    outcomes.into_iter().map(|(_, outcome)| outcome.map(|(_, offset)| offset)).collect()
}

fn send(producer: &BaseProducer<Deliveries>, topic: &str, partition: i32, record: &Record, index: usize) {
    let deadline = Instant::now() + LIMIT;
    loop {
        let mut message: BaseRecord<'_, [u8], [u8], usize> =
            BaseRecord::with_opaque_to(topic, index).partition(partition);
        message.key = record.key.as_deref();
        message.payload = record.value.as_deref();
        message.timestamp = record.timestamp_ms;
        message.headers = headers(record);
        match producer.send(message) {
            Ok(()) => return,
            Err((KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull), _)) if Instant::now() < deadline => {
                producer.poll(Duration::from_millis(10));
            }
            Err((error, _)) => panic!("cannot be sent: {error}"),
        }
    }
}

fn headers(record: &Record) -> Option<OwnedHeaders> {
    (!record.headers.is_empty()).then(|| {
        record
            .headers
            .iter()
            .fold(OwnedHeaders::new(), |headers, (key, value)| headers.insert(Header { key, value: value.as_deref() }))
    })
}

/// The first offset and the end offset of a partition. Waits until a leader serves them: librdkafka asks only once, and
/// a broker can be a member, or elected, before it has opened the log. librdkafka calls the partition unknown if the
/// broker that it happens to ask knows no leader yet.
pub(crate) fn offsets(bootstrap: &str, topic: &str, partition: i32) -> (i64, i64) {
    use RDKafkaErrorCode::{LeaderNotAvailable, NotLeaderForPartition, OffsetNotAvailable, UnknownPartition};
    super::eventually(LIMIT, "a leader serves the offsets", || match try_offsets(bootstrap, topic, partition) {
        Err(KafkaError::MetadataFetch(
            LeaderNotAvailable | NotLeaderForPartition | OffsetNotAvailable | UnknownPartition,
        )) => None,
        outcome => Some(outcome.expect("the partition has offsets")),
    })
}

/// As [`offsets`], but returns errors, which are possible while leaders change.
pub(crate) fn try_offsets(bootstrap: &str, topic: &str, partition: i32) -> Result<(i64, i64), KafkaError> {
    let client: BaseConsumer = config(bootstrap).create().expect("the settings are valid");
    client.fetch_watermarks(topic, partition, LIMIT)
}

/// A list of one partition, with an offset or a timestamp.
pub(crate) fn at_offset(topic: &str, partition: i32, offset: i64) -> TopicPartitionList {
    let mut list = TopicPartitionList::new();
    list.add_partition_offset(topic, partition, Offset::Offset(offset)).expect("an offset that is not negative");
    list
}

/// A consumer that reads from `offset` of one partition, without a group.
pub(crate) fn reader(bootstrap: &str, topic: &str, partition: i32, offset: i64) -> BaseConsumer {
    reader_with(bootstrap, topic, partition, offset, &[])
}

/// As [`reader`], with further settings.
pub(crate) fn reader_with(
    bootstrap: &str,
    topic: &str,
    partition: i32,
    offset: i64,
    settings: &[(&str, &str)],
) -> BaseConsumer {
    reader_of(bootstrap, &at_offset(topic, partition, offset), settings)
}

/// As [`reader_with`], for any number of partitions.
pub(crate) fn reader_of(bootstrap: &str, assignment: &TopicPartitionList, settings: &[(&str, &str)]) -> BaseConsumer {
    let mut config = config_with(bootstrap, &[&[("auto.offset.reset", "error")], settings]);
    // librdkafka needs a group id even if the group is never joined.
    config.set("group.id", "unused").set("enable.auto.commit", "false");
    config.set("check.crcs", "true");
    let consumer: BaseConsumer = config.create().expect("the settings are valid");
    consumer.assign(assignment).expect("an assignment");
    consumer
}

/// Reads `[from, end_offset)`, and asserts that every offset is there once and in order.
pub(crate) fn read(bootstrap: &str, topic: &str, partition: i32, from: i64, end_offset: i64) -> Vec<Record> {
    let consumer = reader(bootstrap, topic, partition, from);
    let mut records = Vec::new();
    let (mut next, begun) = (from, Instant::now());
    while next < end_offset {
        let message = consumer.poll(LIMIT).unwrap_or_else(|| panic!("nothing at {topic}-{partition}, offset {next}"));
        // librdkafka 2.12 counts the bootstrap connection that it closes itself as a broker that is down.
        if matches!(message, Err(KafkaError::MessageConsumption(RDKafkaErrorCode::AllBrokersDown))) {
            assert!(begun.elapsed() < LIMIT, "{topic}-{partition}, offset {next}: {message:?}");
            continue;
        }
        let message = message.unwrap_or_else(|error| panic!("{topic}-{partition}, offset {next}: {error}"));
        assert_eq!(message.offset(), next, "{topic}-{partition} has a gap or a duplicate");
        records.push(Record::read(&message));
        next += 1;
    }
    records
}

/// Reads a whole partition, from its first offset to its current end.
pub(crate) fn read_all(bootstrap: &str, topic: &str, partition: i32) -> Vec<Record> {
    let (from, end_offset) = offsets(bootstrap, topic, partition);
    read(bootstrap, topic, partition, from, end_offset)
}

/// Reads a partition from offset 0 to the end that this `isolation.level` sees. Gaps in the offsets are allowed.
pub(crate) fn read_to_end(
    bootstrap: &str,
    topic: &str,
    partition: i32,
    isolation: &str,
    on_record: impl FnMut(&BorrowedMessage<'_>),
) {
    read_partitions_to_end(bootstrap, &at_offset(topic, partition, 0), isolation, on_record);
}

/// As [`read_to_end`], with one consumer for any number of partitions of one topic.
pub(crate) fn read_partitions_to_end(
    bootstrap: &str,
    assignment: &TopicPartitionList,
    isolation: &str,
    mut on_record: impl FnMut(&BorrowedMessage<'_>),
) {
    let consumer =
        reader_of(bootstrap, assignment, &[("isolation.level", isolation), ("enable.partition.eof", "true")]);
    let mut unfinished = BTreeSet::from_iter(assignment.elements().iter().map(|element| element.partition()));
    let begun = Instant::now();
    while !unfinished.is_empty() {
        match consumer.poll(LIMIT) {
            Some(Ok(message)) => on_record(&message),
            Some(Err(KafkaError::PartitionEOF(partition))) => _ = unfinished.remove(&partition),
            other => assert!(begun.elapsed() < LIMIT, "partitions {unfinished:?} of {assignment:?}: {other:?}"),
        }
    }
}
