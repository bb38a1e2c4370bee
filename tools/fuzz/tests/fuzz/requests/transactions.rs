//! Samples of the requests about transactions.

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;

use super::Samples;

pub(super) fn add(samples: &mut Samples) {
    let text = StrBytes::from_static_str;
    let id = || TransactionalId(text("id"));
    samples.add(|_| {
        let topic = AddPartitionsToTxnTopic::default().with_name(TopicName(text("topic"))).with_partitions(vec![1, 2]);
        AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(id())
            .with_v3_and_below_topics(vec![topic; 2])
    });
    samples
        .add(|_| AddOffsetsToTxnRequest::default().with_transactional_id(id()).with_group_id(GroupId(text("group"))));
    samples.add(|_| EndTxnRequest::default().with_transactional_id(id()));
    samples.add(|_| {
        let topic = TxnOffsetCommitRequestTopic::default().with_partitions(vec![Default::default(); 2]);
        TxnOffsetCommitRequest::default().with_transactional_id(id()).with_topics(vec![topic; 2])
    });
    samples.add(|_| {
        let topic = WritableTxnMarkerTopic::default().with_partition_indexes(vec![1, 2]);
        WriteTxnMarkersRequest::default()
            .with_markers(vec![WritableTxnMarker::default().with_topics(vec![topic; 2]); 2])
    });
    samples.add(|_| {
        DescribeProducersRequest::default()
            .with_topics(vec![TopicRequest::default().with_partition_indexes(vec![1, 2]); 2])
    });
    samples.add(|_| DescribeTransactionsRequest::default().with_transactional_ids(vec![id(); 3]));
    samples.add(|version| {
        ListTransactionsRequest::default()
            .with_state_filters(vec![text("Ongoing"); 2])
            .with_producer_id_filters(vec![ProducerId(7); 2])
            .with_transactional_id_pattern((version >= 2).then(|| text("i.*")))
    });
}
