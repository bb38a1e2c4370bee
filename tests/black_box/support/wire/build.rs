//! Builds record batches, and the requests that several tests send.

use std::ops::Range;
use std::sync::LazyLock;
use std::time::UNIX_EPOCH;

use bytes::{Bytes, BytesMut};
use harness::requests::{TIMEOUT_MS, text, topic_name};
use kafka_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::{Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType};

/// What has configs: Kafka's resource type, and a name.
pub(crate) type Resource<'a> = (i8, &'a str);
pub(crate) const TOPIC: i8 = 2;
pub(crate) const BROKER: i8 = 4;
pub(crate) const BROKER_LOGGER: i8 = 8;
/// Operations of IncrementalAlterConfigs.
pub(crate) const SET: i8 = 0;
pub(crate) const DELETE: i8 = 1;
pub(crate) const APPEND: i8 = 2;
pub(crate) const SUBTRACT: i8 = 3;

/// A short retention deletes records of this time at once, and the default one does not.
static YESTERDAY_MS: LazyLock<i64> =
    LazyLock::new(|| UNIX_EPOCH.elapsed().expect("it is past").as_millis() as i64 - 86_400_000);

/// An uncompressed batch with these values and without a producer id.
pub(crate) fn batch(values: &[&[u8]]) -> Bytes {
    let records: Vec<Record> = (0..).zip(values).map(|(offset, value)| record(offset, value)).collect();
    let mut bytes = BytesMut::new();
    let options = RecordEncodeOptions { version: 2, compression: Compression::None };
    RecordBatchEncoder::encode(&mut bytes, &records, &options).expect("a batch");
    bytes.freeze()
}

fn record(offset: i64, value: &[u8]) -> Record {
    Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: -1,
        producer_id: -1,
        producer_epoch: -1,
        timestamp_type: TimestampType::Creation,
        offset,
        sequence: i32::try_from(offset).expect("few records") - 1,
        timestamp: *YESTERDAY_MS + offset,
        key: None,
        value: Some(Bytes::copy_from_slice(value)),
        // The header makes the record end with a non-zero byte. Otherwise, a test that zeroes only the last byte of a
        // batch would change nothing.
        headers: [(StrBytes::from_static_str("h"), Some(Bytes::from_static(b"h")))].into_iter().collect(),
    }
}

pub(crate) fn with_right_crc(mut batch: Vec<u8>) -> Vec<u8> {
    let crc = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    batch
}

pub(crate) fn produce_request(topic: &str, partition: i32, acks: i16, batch: Bytes) -> ProduceRequest {
    produce(topic, partition..partition + 1, acks, &batch)
}

pub(super) fn produce(topic: &str, partitions: Range<i32>, acks: i16, batch: &Bytes) -> ProduceRequest {
    let part = |index| PartitionProduceData::default().with_index(index).with_records(Some(batch.clone()));
    let topic =
        TopicProduceData::default().with_name(topic_name(topic)).with_partition_data(partitions.map(part).collect());
    ProduceRequest::default().with_acks(acks).with_timeout_ms(TIMEOUT_MS).with_topic_data(vec![topic])
}

/// A fetch that does not wait, with a limit of `bytes_max` for the response and for each partition.
pub(crate) fn fetch_request(
    topic: &str,
    partitions: impl IntoIterator<Item = i32>,
    offset: i64,
    bytes_max: i32,
) -> FetchRequest {
    let partition = FetchPartition::default().with_fetch_offset(offset).with_partition_max_bytes(bytes_max);
    let partitions = partitions.into_iter().map(|index| partition.clone().with_partition(index)).collect();
    let topic = FetchTopic::default().with_topic(topic_name(topic)).with_partitions(partitions);
    FetchRequest::default().with_max_bytes(bytes_max).with_topics(vec![topic])
}

/// A fetch from the first offset that waits for a record.
pub(crate) fn long_poll(topic: &str, partitions: impl IntoIterator<Item = i32>, wait_ms: i32) -> FetchRequest {
    fetch_request(topic, partitions, 0, 1 << 20).with_min_bytes(1).with_max_wait_ms(wait_ms)
}

pub(crate) fn alter_config_request(
    of: Resource,
    operation: i8,
    name: &str,
    value: &str,
) -> IncrementalAlterConfigsRequest {
    let config = AlterableConfig::default().with_name(text(name)).with_value(Some(text(value)));
    let resource = AlterConfigsResource::default().with_resource_type(of.0).with_resource_name(text(of.1));
    let resource = resource.with_configs(vec![config.with_config_operation(operation)]);
    IncrementalAlterConfigsRequest::default().with_resources(vec![resource])
}

/// Sets one config, and resets all others to their defaults.
pub(crate) fn replace_configs_request(topic: &str, name: &str, value: &str) -> AlterConfigsRequest {
    let config = alter_configs_request::AlterableConfig::default().with_name(text(name)).with_value(Some(text(value)));
    let resource = alter_configs_request::AlterConfigsResource::default().with_resource_type(TOPIC);
    AlterConfigsRequest::default()
        .with_resources(vec![resource.with_resource_name(text(topic)).with_configs(vec![config])])
}

pub(crate) fn describe_configs_request(of: Resource, names: Option<&[&str]>) -> DescribeConfigsRequest {
    let resource = DescribeConfigsResource::default().with_resource_type(of.0).with_resource_name(text(of.1));
    let resource = resource.with_configuration_keys(names.map(|names| names.iter().copied().map(text).collect()));
    DescribeConfigsRequest::default().with_resources(vec![resource]).with_include_synonyms(true)
}

/// Raises a topic's number of partitions to 2.
pub(crate) fn grow_request(topic: &str) -> CreatePartitionsRequest {
    let topic = create_partitions_request::CreatePartitionsTopic::default().with_name(topic_name(topic));
    CreatePartitionsRequest::default()
        .with_topics(vec![topic.with_count(2).with_assignments(None)])
        .with_timeout_ms(TIMEOUT_MS)
}

/// Gives a partition these replicas; `None` cancels its reassignment.
pub(crate) fn reassign_request(
    topic: &str,
    partition: i32,
    target: Option<&[i32]>,
) -> AlterPartitionReassignmentsRequest {
    let replicas = target.map(|target| target.iter().copied().map(BrokerId).collect());
    let partition = ReassignablePartition::default().with_partition_index(partition).with_replicas(replicas);
    let topic = ReassignableTopic::default().with_name(topic_name(topic)).with_partitions(vec![partition]);
    AlterPartitionReassignmentsRequest::default().with_timeout_ms(TIMEOUT_MS).with_topics(vec![topic])
}
