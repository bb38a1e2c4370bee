//! The requests of a transactional producer. Their versions select the version of the transaction protocol.

use anyhow::{Context, Result};
use kafka_client::requests::{self, text};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, EndTxnRequest, OffsetFetchResponse, ProduceRequest,
    ProduceResponse, TransactionalId, TxnOffsetCommitResponse,
};
use model::ProducerId;
use model::transaction::{Outcome, Producer};
use records::batch::{BatchBuilder, NewRecord};

use super::link::{GROUP, Link, Peer};
use crate::check::transactions::{BatchId, Number};
use crate::client::rpc;
use crate::record::Record;

/// The attribute of a batch that belongs to a transaction.
const TRANSACTIONAL: i16 = 0x10;
/// The partition whose offset counts the copier's inputs.
const INPUT: i32 = 0;

pub(super) struct Calls {
    pub link: Link,
    pub is_v2: bool,
}

impl Calls {
    fn id(&self) -> TransactionalId {
        TransactionalId(text(self.link.transactional_id))
    }

    fn version(&self, of_v1: i16, of_v2: i16) -> i16 {
        if self.is_v2 { of_v2 } else { of_v1 }
    }

    /// Gets a new epoch: as the `previous` producer, or as a new one that fences all others.
    pub(super) async fn init(&mut self, previous: Option<Producer>, timeout_ms: u64) -> Result<Producer> {
        // Another producer may have committed offsets since this connection proved to be up to date.
        self.link.disconnect(Peer::GroupCoordinator);
        let request = requests::init_transactional_producer(self.link.transactional_id, timeout_ms.try_into()?)
            .with_producer_id(previous.map_or(-1, |it| it.id.0).into())
            .with_producer_epoch(previous.map_or(-1, |it| it.epoch));
        let answer = self.link.ask(Peer::Coordinator, request, self.version(4, 5), |it| Some(it.error_code)).await?;
        Ok(Producer { id: ProducerId(answer.producer_id.0), epoch: answer.producer_epoch })
    }

    fn add_request(&self, producer: Producer, partition: i32) -> AddPartitionsToTxnRequest {
        requests::add_partitions_to_txn(
            self.link.transactional_id,
            producer.id.0,
            producer.epoch,
            self.link.client.topic.mix.name,
            &[partition],
        )
    }

    /// Sends a delayed AddPartitionsToTxn for a partition that does not exist, which the coordinator must refuse.
    pub(super) fn add_unknown_partition_late(&self, producer: Producer) {
        self.link.send_late_expecting_refusal(Peer::Coordinator, self.add_request(producer, i32::MAX), 3);
    }

    pub(super) async fn add_partition(&mut self, producer: Producer, partition: i32) -> Result<()> {
        let request = self.add_request(producer, partition);
        let code_of = |it: &AddPartitionsToTxnResponse| {
            Some(it.results_by_topic_v3_and_below.first()?.results_by_partition.first()?.partition_error_code)
        };
        self.link.ask(Peer::Coordinator, request, 3, code_of).await.map(drop)
    }

    /// Returns the base offset of each batch.
    pub(super) async fn produce(&mut self, partition: i32, batches: &[(BatchId, Vec<Record>)]) -> Result<Vec<i64>> {
        let all: Vec<_> = batches.iter().map(|batch| self.produce_request(batch)).collect();
        let code_of = |it: &ProduceResponse| Some(it.responses.first()?.partition_responses.first()?.error_code);
        let answers = self.link.ask_all(Peer::Leader(partition), &all, self.version(11, 12), code_of).await?;
        answers.into_iter().map(|answer| Ok(rpc::produced(answer)?.base_offset)).collect()
    }

    pub(super) fn produce_late(&mut self, batch: &(BatchId, Vec<Record>)) {
        self.link.send_late(Peer::Leader(batch.0.partition), self.produce_request(batch), self.version(11, 12));
    }

    fn produce_request(&self, (id, records): &(BatchId, Vec<Record>)) -> ProduceRequest {
        let BatchId { partition, producer, base_sequence } = *id;
        let base_ms = records.first().map_or(-1, |first| first.timestamp_ms);
        let mut builder = BatchBuilder::new(base_ms)
            .producer(producer.id, producer.epoch, base_sequence)
            .attributes(TRANSACTIONAL)
            .compression(self.link.client.mix.compression);
        for Record { key, value, timestamp_ms } in records {
            let (key, value) = (key.as_deref(), value.as_deref());
            builder.push(NewRecord { timestamp_delta: timestamp_ms - base_ms, key, value, ..NewRecord::default() });
        }
        let request = rpc::produce(self.link.client.topic.mix.name, partition, builder.build(), -1);
        request.with_transactional_id(Some(self.id()))
    }

    pub(super) async fn commit_offset(&mut self, producer: Producer, number: Number, offset: i64) -> Result<()> {
        if !self.is_v2 {
            let request =
                requests::add_offsets_to_txn(self.link.transactional_id, producer.id.0, producer.epoch, GROUP);
            self.link.ask(Peer::Coordinator, request, 3, |it| Some(it.error_code)).await?;
        }
        let topic = self.link.client.topic.mix.name;
        let mut request = requests::txn_offset_commit(
            self.link.transactional_id,
            producer.id.0,
            producer.epoch,
            GROUP,
            topic,
            INPUT,
            offset,
        );
        request.topics[0].partitions[0].committed_metadata = Some(text(&number.0.to_string()));
        let code_of = |it: &TxnOffsetCommitResponse| Some(it.topics.first()?.partitions.first()?.error_code);
        self.link.ask(Peer::GroupCoordinator, request, self.version(3, 5), code_of).await.map(drop)
    }

    /// Fetches the group's offset with `require_stable`, and reports it to the checkers; -1: there is none.
    pub(super) async fn stable_offset(&mut self) -> Result<i64> {
        let client = self.link.client.clone();
        let request = requests::fetch_offsets(GROUP, client.topic.mix.name, &[INPUT]).with_require_stable(true);
        let code_of = |it: &OffsetFetchResponse| match it.error_code {
            0 => Some(it.topics.first()?.partitions.first()?.error_code),
            code => Some(code),
        };
        let topics = client.while_listed(self.link.ask(Peer::GroupCoordinator, request, 7, code_of)).await?.topics;
        let found = topics.into_iter().flat_map(|topic| topic.partitions).next().context("no partition")?;
        let (offset, metadata) = (found.committed_offset, found.metadata.unwrap_or_default());
        client.status.note(client.topic.ledger.borrow_mut().on_group_offset(&client.topic, offset, &metadata));
        Ok(offset)
    }

    fn end_request(&self, producer: Producer, outcome: Outcome) -> EndTxnRequest {
        requests::end_txn(self.link.transactional_id, producer.id.0, producer.epoch, outcome == Outcome::Commit)
    }

    /// Sends EndTxn for a transaction that has already ended. Returns whether the response implies that the transaction
    /// was aborted.
    pub(super) async fn end_again_reports_abort(&mut self, producer: Producer, asked: Outcome) -> Result<bool> {
        let request = self.end_request(producer, asked);
        let code = self.link.ask_again(Peer::Coordinator, &request, self.version(3, 5)).await?.error_code;
        Ok(match asked {
            Outcome::Abort => code == 0,
            Outcome::Commit => code == ResponseError::InvalidTxnState.code(),
        })
    }

    /// Returns the id and epoch for the next transaction.
    pub(super) async fn end(&mut self, producer: Producer, outcome: Outcome) -> Result<Producer> {
        let request = self.end_request(producer, outcome);
        let answer = self.link.ask(Peer::Coordinator, request, self.version(3, 5), |it| Some(it.error_code)).await?;
        let next = Producer { id: ProducerId(answer.producer_id.0), epoch: answer.producer_epoch };
        Ok(if self.is_v2 { next } else { producer })
    }
}
