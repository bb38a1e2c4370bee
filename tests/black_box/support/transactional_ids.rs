//! Requests to the coordinator of a transactional id.

use harness::requests::{text, topic_name};
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::*;

use super::eventually;
use super::load::LIMIT;
use super::wire::Wire;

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

impl Wire {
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
