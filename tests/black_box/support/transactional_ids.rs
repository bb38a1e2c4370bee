//! The requests of a transactional producer, without the retries of a real client.

use bytes::Bytes;
use harness::requests::{self, text};
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::*;
use records::batch::{BatchBuilder, NewRecord};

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
        requests::init_transactional_producer(&self.name, timeout_ms)
    }

    pub(crate) fn add(&self, topic: &str, partitions: &[i32]) -> AddPartitionsToTxnRequest {
        requests::add_partitions_to_txn(&self.name, self.id.0, self.epoch, topic, partitions)
    }

    pub(crate) fn add_offsets(&self, group: &str) -> AddOffsetsToTxnRequest {
        requests::add_offsets_to_txn(&self.name, self.id.0, self.epoch, group)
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

    /// Writes one transactional record to partition 0.
    pub(crate) fn produce(&self, topic: &str, sequence: i32, value: &[u8]) -> ProduceRequest {
        requests::produce(topic, 0, -1, self.batch(sequence, value)).with_transactional_id(Some(self.name.clone()))
    }

    /// Commits an offset of partition 0 within the transaction, as a client that is not a member of the group.
    pub(crate) fn commit_offset(&self, group: &str, topic: &str, offset: i64) -> TxnOffsetCommitRequest {
        requests::txn_offset_commit(&self.name, self.id.0, self.epoch, group, topic, 0, offset)
    }

    /// What an operator sends to end the transaction in partition 0.
    pub(crate) fn marker(&self, topic: &str, commits: bool) -> WriteTxnMarkersRequest {
        let mut request = requests::write_abort_marker(topic, 0, self.id.0, self.epoch, 99);
        request.markers[0].transaction_result = commits;
        request
    }

    pub(crate) fn end(&self, commits: bool) -> EndTxnRequest {
        requests::end_txn(&self.name, self.id.0, self.epoch, commits)
    }

    pub(crate) fn describe(&self) -> DescribeTransactionsRequest {
        requests::describe_transaction(&self.name)
    }
}

/// The error code of each partition.
pub(crate) fn codes(response: &AddPartitionsToTxnResponse) -> Vec<i16> {
    let partitions = response.results_by_topic_v3_and_below.iter().flat_map(|topic| &topic.results_by_partition);
    partitions.map(|partition| partition.partition_error_code).collect()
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
            self.ask(&requests::find_transaction_coordinator(name), 3);
            let started = self.ask(&instance.init(timeout_ms), 4);
            let (id, epoch) = (started.producer_id, started.producer_epoch);
            (started.error_code == 0).then(|| Instance { id, epoch, ..instance.clone() })
        })
    }

    pub(crate) fn transaction_of(&mut self, instance: &Instance) -> TransactionState {
        self.ask(&instance.describe(), 0).transaction_states.remove(0)
    }
}
