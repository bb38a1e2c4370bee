//! Samples of the requests about transactions.

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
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
    samples.add(|_| DescribeTransactionsRequest::default().with_transactional_ids(vec![id(); 3]));
    samples.add(|version| {
        ListTransactionsRequest::default()
            .with_state_filters(vec![text("Ongoing"); 2])
            .with_producer_id_filters(vec![ProducerId(7); 2])
            .with_transactional_id_pattern((version >= 2).then(|| text("i.*")))
    });
}
