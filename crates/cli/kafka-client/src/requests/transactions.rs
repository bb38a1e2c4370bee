//! Requests of idempotent and transactional producers, and those with which an operator inspects or ends transactions.

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, DescribeProducersRequest, DescribeTransactionsRequest,
    EndTxnRequest, FindCoordinatorRequest, InitProducerIdRequest, TxnOffsetCommitRequest, WriteTxnMarkersRequest,
};

use super::{group_id, text, topic_name};

/// The key type with which FindCoordinator asks about a transactional id.
const TRANSACTION_KEY_TYPE: i8 = 1;

/// Asks for the coordinator of a transactional id, in versions 1 to 3.
pub fn find_transaction_coordinator(transactional_id: &str) -> FindCoordinatorRequest {
    FindCoordinatorRequest::default().with_key_type(TRANSACTION_KEY_TYPE).with_key(text(transactional_id))
}

/// Asks for the id of a producer without transactions.
pub fn init_idempotent_producer() -> InitProducerIdRequest {
    InitProducerIdRequest::default().with_transactional_id(None)
}

/// Asks for the producer id and a new epoch of a transactional id, which fences its earlier producers.
pub fn init_transactional_producer(transactional_id: &str, transaction_timeout_ms: i32) -> InitProducerIdRequest {
    InitProducerIdRequest::default()
        .with_transactional_id(Some(text(transactional_id).into()))
        .with_transaction_timeout_ms(transaction_timeout_ms)
}

/// Adds partitions to the producer's transaction, in versions up to 3. Only brokers send the later versions.
pub fn add_partitions_to_txn(
    transactional_id: &str,
    producer_id: i64,
    producer_epoch: i16,
    topic: &str,
    partitions: &[i32],
) -> AddPartitionsToTxnRequest {
    let topic = AddPartitionsToTxnTopic::default().with_name(topic_name(topic)).with_partitions(partitions.to_vec());
    AddPartitionsToTxnRequest::default()
        .with_v3_and_below_transactional_id(text(transactional_id).into())
        .with_v3_and_below_producer_id(producer_id.into())
        .with_v3_and_below_producer_epoch(producer_epoch)
        .with_v3_and_below_topics(vec![topic])
}

/// Announces that the producer's transaction will commit offsets of `group`.
pub fn add_offsets_to_txn(
    transactional_id: &str,
    producer_id: i64,
    producer_epoch: i16,
    group: &str,
) -> AddOffsetsToTxnRequest {
    AddOffsetsToTxnRequest::default()
        .with_transactional_id(text(transactional_id).into())
        .with_producer_id(producer_id.into())
        .with_producer_epoch(producer_epoch)
        .with_group_id(group_id(group))
}

/// Commits one offset within the producer's transaction, as a client that is not a member of the group.
pub fn txn_offset_commit(
    transactional_id: &str,
    producer_id: i64,
    producer_epoch: i16,
    group: &str,
    topic: &str,
    partition: i32,
    offset: i64,
) -> TxnOffsetCommitRequest {
    let entry =
        TxnOffsetCommitRequestPartition::default().with_partition_index(partition).with_committed_offset(offset);
    let topic = TxnOffsetCommitRequestTopic::default().with_name(topic_name(topic)).with_partitions(vec![entry]);
    TxnOffsetCommitRequest::default()
        .with_transactional_id(text(transactional_id).into())
        .with_producer_id(producer_id.into())
        .with_producer_epoch(producer_epoch)
        .with_group_id(group_id(group))
        .with_topics(vec![topic])
}

/// Commits the producer's transaction if `commits`, and aborts it otherwise.
pub fn end_txn(transactional_id: &str, producer_id: i64, producer_epoch: i16, commits: bool) -> EndTxnRequest {
    EndTxnRequest::default()
        .with_transactional_id(text(transactional_id).into())
        .with_producer_id(producer_id.into())
        .with_producer_epoch(producer_epoch)
        .with_committed(commits)
}

/// Has a partition's leader abort a producer's open transaction in that partition, without the coordinator.
pub fn write_abort_marker(
    topic: &str,
    partition: i32,
    producer_id: i64,
    producer_epoch: i16,
    coordinator_epoch: i32,
) -> WriteTxnMarkersRequest {
    let topic = WritableTxnMarkerTopic::default().with_name(topic_name(topic)).with_partition_indexes(vec![partition]);
    let marker = WritableTxnMarker::default()
        .with_producer_id(producer_id.into())
        .with_producer_epoch(producer_epoch)
        .with_coordinator_epoch(coordinator_epoch)
        .with_transaction_result(false)
        .with_topics(vec![topic]);
    WriteTxnMarkersRequest::default().with_markers(vec![marker])
}

pub fn describe_transaction(transactional_id: &str) -> DescribeTransactionsRequest {
    DescribeTransactionsRequest::default().with_transactional_ids(vec![text(transactional_id).into()])
}

/// Asks a leader for the producers that it knows in `partitions`.
pub fn describe_producers(topic: &str, partitions: &[i32]) -> DescribeProducersRequest {
    let topic = TopicRequest::default().with_name(topic_name(topic)).with_partition_indexes(partitions.to_vec());
    DescribeProducersRequest::default().with_topics(vec![topic])
}
