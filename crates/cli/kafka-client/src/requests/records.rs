//! Requests that write, read and delete records, and that look up offsets. They identify the topic by its name, which
//! Produce and Fetch do up to version 12.

use bytes::Bytes;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    BrokerId, DeleteRecordsRequest, FetchRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest, ProduceRequest,
};

use super::{TIMEOUT_MS, topic_name};

/// The timestamp with which ListOffsets asks for the offset after the last record that the client may read.
pub const LATEST: i64 = -1;
/// The timestamp with which ListOffsets asks for the log start offset.
pub const EARLIEST: i64 = -2;
/// The timestamp with which ListOffsets asks for the first offset that is not only in the remote store.
pub const EARLIEST_LOCAL: i64 = -4;
/// The replica id of a client that is not a broker.
const CONSUMER_REPLICA_ID: BrokerId = BrokerId(-1);

/// A Produce request that writes a record batch to one partition, with the timeout [`TIMEOUT_MS`].
pub fn produce(topic: &str, partition: i32, acks: i16, batch: impl Into<Bytes>) -> ProduceRequest {
    produce_to_partitions(topic, [partition], acks, &batch.into())
}

/// A Produce request that writes the same record batch to each of `partitions`, with the timeout [`TIMEOUT_MS`].
pub fn produce_to_partitions(
    topic: &str,
    partitions: impl IntoIterator<Item = i32>,
    acks: i16,
    batch: &Bytes,
) -> ProduceRequest {
    let entry = |partition| PartitionProduceData::default().with_index(partition).with_records(Some(batch.clone()));
    let entries = partitions.into_iter().map(entry).collect();
    let topic = TopicProduceData::default().with_name(topic_name(topic)).with_partition_data(entries);
    ProduceRequest::default().with_acks(acks).with_timeout_ms(TIMEOUT_MS).with_topic_data(vec![topic])
}

/// Reads one partition from `offset` on, without waiting for records and without a fetch session.
pub fn fetch(topic: &str, partition: i32, offset: i64, partition_bytes_max: i32) -> FetchRequest {
    fetch_partitions(topic, [(partition, offset)], partition_bytes_max)
}

/// Like [`fetch`], for several pairs of a partition and an offset.
pub fn fetch_partitions(
    topic: &str,
    offsets: impl IntoIterator<Item = (i32, i64)>,
    partition_bytes_max: i32,
) -> FetchRequest {
    let entries = offsets.into_iter().map(|(partition, offset)| {
        FetchPartition::default()
            .with_partition(partition)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(partition_bytes_max)
    });
    let topic = FetchTopic::default().with_topic(topic_name(topic)).with_partitions(entries.collect());
    FetchRequest::default().with_topics(vec![topic])
}

/// Asks, as a consumer, for a partition's first offset at or after `timestamp`, or for [`EARLIEST`] or [`LATEST`].
pub fn list_offsets(topic: &str, partition: i32, timestamp: i64) -> ListOffsetsRequest {
    list_offsets_of_partitions(topic, [(partition, timestamp)])
}

/// Like [`list_offsets`], but the broker refuses the request unless the partition's leader epoch is
/// `current_leader_epoch`. From version 4 on.
pub fn list_offsets_in_leader_epoch(
    topic: &str,
    partition: i32,
    current_leader_epoch: i32,
    timestamp: i64,
) -> ListOffsetsRequest {
    let mut request = list_offsets(topic, partition, timestamp);
    request.topics[0].partitions[0].current_leader_epoch = current_leader_epoch;
    request
}

/// Like [`list_offsets`], for several pairs of a partition and a timestamp.
pub fn list_offsets_of_partitions(topic: &str, timestamps: impl IntoIterator<Item = (i32, i64)>) -> ListOffsetsRequest {
    let entries = timestamps.into_iter().map(|(partition, timestamp)| {
        ListOffsetsPartition::default().with_partition_index(partition).with_timestamp(timestamp)
    });
    let topic = ListOffsetsTopic::default().with_name(topic_name(topic)).with_partitions(entries.collect());
    ListOffsetsRequest::default().with_replica_id(CONSUMER_REPLICA_ID).with_topics(vec![topic])
}

/// Asks at which offset `leader_epoch` ends. The broker refuses the request unless the partition's leader epoch is
/// `current_leader_epoch`; -1 turns this check off.
pub fn offset_for_leader_epoch(
    topic: &str,
    partition: i32,
    current_leader_epoch: i32,
    leader_epoch: i32,
) -> OffsetForLeaderEpochRequest {
    let entry = OffsetForLeaderPartition::default()
        .with_partition(partition)
        .with_current_leader_epoch(current_leader_epoch)
        .with_leader_epoch(leader_epoch);
    let topic = OffsetForLeaderTopic::default().with_topic(topic_name(topic)).with_partitions(vec![entry]);
    OffsetForLeaderEpochRequest::default().with_topics(vec![topic])
}

/// For each pair of a partition and an offset, deletes the records below the offset. The request has the timeout
/// [`TIMEOUT_MS`].
pub fn delete_records(topic: &str, offsets: impl IntoIterator<Item = (i32, i64)>) -> DeleteRecordsRequest {
    let entries = offsets.into_iter().map(|(partition, offset)| {
        DeleteRecordsPartition::default().with_partition_index(partition).with_offset(offset)
    });
    let topic = DeleteRecordsTopic::default().with_name(topic_name(topic)).with_partitions(entries.collect());
    DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS)
}
