//! The requests of a transactional producer, without the retries of a real client.

use bytes::Bytes;
use harness::requests::{text, topic_name};
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::messages::*;
use records::batch::{BatchBuilder, NewRecord};

use super::eventually;
use super::load::LIMIT;
use super::wire::{Wire, produce_request};

/// One instance of a transactional producer.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Instance {
    pub name: TransactionalId,
    pub id: ProducerId,
    pub epoch: i16,
}

impl Instance {
    /// One that no coordinator knows.
    pub(crate) fn unknown(name: &str) -> Instance {
        Instance { name: text(name).into(), id: ProducerId(-1), epoch: -1 }
    }

    pub(crate) fn init(&self, timeout_ms: i32) -> InitProducerIdRequest {
        InitProducerIdRequest::default()
            .with_transactional_id(Some(self.name.clone()))
            .with_transaction_timeout_ms(timeout_ms)
    }

    pub(crate) fn add(&self, topic: &str, partitions: &[i32]) -> AddPartitionsToTxnRequest {
        let topic =
            AddPartitionsToTxnTopic::default().with_name(topic_name(topic)).with_partitions(partitions.to_vec());
        AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.name.clone())
            .with_v3_and_below_producer_id(self.id)
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(vec![topic])
    }

    pub(crate) fn add_offsets(&self, group: &str) -> AddOffsetsToTxnRequest {
        AddOffsetsToTxnRequest::default()
            .with_transactional_id(self.name.clone())
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_group_id(text(group).into())
    }

    /// A transactional batch of one record.
    pub(crate) fn batch(&self, sequence: i32, value: &[u8]) -> Bytes {
        let now_ms = std::time::UNIX_EPOCH.elapsed().expect("it is past").as_millis() as i64;
        self.make_transactional(BatchBuilder::new(now_ms).with(NewRecord::value(value)), sequence)
    }

    pub(crate) fn make_transactional(&self, batch: BatchBuilder, sequence: i32) -> Bytes {
        const TRANSACTIONAL: i16 = 0x10;
        batch.attributes(TRANSACTIONAL).producer(model::ProducerId(self.id.0), self.epoch, sequence).build().into()
    }

    /// To partition 0.
    pub(crate) fn produce(&self, topic: &str, sequence: i32, value: &[u8]) -> ProduceRequest {
        produce_request(topic, 0, -1, self.batch(sequence, value)).with_transactional_id(Some(self.name.clone()))
    }

    /// For partition 0, as no member of the group.
    pub(crate) fn commit_offset(&self, group: &str, topic: &str, offset: i64) -> TxnOffsetCommitRequest {
        let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(offset);
        let topic =
            TxnOffsetCommitRequestTopic::default().with_name(topic_name(topic)).with_partitions(vec![partition]);
        TxnOffsetCommitRequest::default()
            .with_transactional_id(self.name.clone())
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_group_id(text(group).into())
            .with_topics(vec![topic])
    }

    /// What an operator sends to end the transaction in partition 0.
    pub(crate) fn marker(&self, topic: &str, commits: bool) -> WriteTxnMarkersRequest {
        let topic = WritableTxnMarkerTopic::default().with_name(topic_name(topic)).with_partition_indexes(vec![0]);
        let marker = WritableTxnMarker::default().with_producer_id(self.id).with_producer_epoch(self.epoch);
        let marker = marker.with_coordinator_epoch(99);
        WriteTxnMarkersRequest::default()
            .with_markers(vec![marker.with_transaction_result(commits).with_topics(vec![topic])])
    }

    pub(crate) fn end(&self, commits: bool) -> EndTxnRequest {
        EndTxnRequest::default()
            .with_transactional_id(self.name.clone())
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_committed(commits)
    }

    pub(crate) fn describe(&self) -> DescribeTransactionsRequest {
        DescribeTransactionsRequest::default().with_transactional_ids(vec![self.name.clone()])
    }
}

/// The error code of each partition.
pub(crate) fn codes(response: &AddPartitionsToTxnResponse) -> Vec<i16> {
    let partitions = response.results_by_topic_v3_and_below.iter().flat_map(|topic| &topic.results_by_partition);
    partitions.map(|partition| partition.partition_error_code).collect()
}

pub(crate) fn describe_producers(topic: &str, partitions: &[i32]) -> DescribeProducersRequest {
    let topic = describe_producers_request::TopicRequest::default().with_name(topic_name(topic));
    DescribeProducersRequest::default().with_topics(vec![topic.with_partition_indexes(partitions.to_vec())])
}

impl Wire {
    /// Begins a transaction with one record in partition 0, and returns the record's offset.
    pub(crate) fn begin(&mut self, instance: &Instance, topic: &str, sequence: i32, value: &[u8]) -> i64 {
        assert_eq!(codes(&self.ask(&instance.add(topic, &[0]), 3)), [0]);
        let response = self.ask(&instance.produce(topic, sequence, value), 9);
        let written = &response.responses[0].partition_responses[0];
        assert_eq!(written.error_code, 0);
        written.base_offset
    }

    /// Starts an instance. This broker must be the coordinator, or become it.
    pub(crate) fn start_instance(&mut self, name: &str, timeout_ms: i32) -> Instance {
        let instance = Instance::unknown(name);
        eventually(LIMIT, "the producer gets an id", || {
            self.ask(&FindCoordinatorRequest::default().with_key_type(1).with_key(text(name)), 3);
            let started = self.ask(&instance.init(timeout_ms), 4);
            let (id, epoch) = (started.producer_id, started.producer_epoch);
            (started.error_code == 0).then(|| Instance { id, epoch, ..instance.clone() })
        })
    }

    pub(crate) fn transaction_of(&mut self, instance: &Instance) -> TransactionState {
        self.ask(&instance.describe(), 0).transaction_states.remove(0)
    }
}
