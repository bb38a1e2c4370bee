//! Producers: idempotent ones with acks=-1 that have several requests in flight and retry them after every error, and
//! plain ones with acks=1 that never retry.
//!
//! *Not here*: how a producer finds the leader (`client`).

use std::collections::VecDeque;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{InitProducerIdRequest, ProduceRequest};
use storage::batch::{BatchBuilder, NewRecord};
use storage::ids::ProducerId;

use crate::client::{Batches, Client, topic_name};

/// Maximum number of requests in flight. This is Kafka's limit for idempotent producers.
const IN_FLIGHT_MAX: usize = 5;
const PRODUCE_VERSION: i16 = 8;
const OUT_OF_ORDER_SEQUENCE: i16 = 45;
const UNKNOWN_PRODUCER_ID: i16 = 59;
/// A batch with one value of this size fills exactly one block of the disk.
const BLOCK_VALUE_BYTES: usize = 4096 - 61 - 9;

struct Batch {
    values: Vec<Vec<u8>>,
    timestamps_ms: Vec<i64>,
    base_sequence: i32,
}

/// How large batches are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sizes {
    /// Small and large batches.
    Mixed,
    /// Each batch fills exactly one block: then an outdated batch that is still on the disk begins exactly where the
    /// next batch is expected, and a faulty recovery would accept it.
    Blocks,
}

/// A producer and its unacknowledged batches.
pub(crate) struct Producer {
    client: Client,
    is_idempotent: bool,
    partition: i32,
    /// The records' timestamps are this time plus the virtual time.
    epoch_ms: i64,
    producer: Option<(i64, i16)>,
    /// Batches that are not acknowledged, the oldest first. The first `sent` of them were sent on the current
    /// connection.
    pending: VecDeque<Batch>,
    sent: usize,
    batches_made: u64,
    /// For [`Batches::UntilCalmAnd`]: how many batches the producer makes in all, known once the faults have stopped.
    batches_max: Option<u64>,
    next_number: i32,
}

/// Runs a producer until its work is done, and reconnects after every error.
pub(crate) async fn run(client: Client, is_idempotent: bool) {
    let partition = (client.number % client.crew.partitions as usize) as i32;
    // A day ago, so that no record's timestamp is in the future when the clock is set back.
    let epoch_ms = client.rt.wall_ms() - 86_400_000;
    let mut producer = Producer {
        client,
        is_idempotent,
        partition,
        epoch_ms,
        producer: None,
        pending: VecDeque::new(),
        sent: 0,
        batches_made: 0,
        batches_max: None,
        next_number: 0,
    };
    while let Err(error) = producer.connect_and_produce().await {
        producer.client.log(format_args!("{error:#}"));
        producer.sent = 0;
        if !is_idempotent {
            producer.pending.clear();
        }
        producer.client.on_lost(partition);
        producer.client.pause(200).await;
    }
    producer.client.log(format_args!("is done"));
    producer.client.history.on_producer_done();
}

impl Producer {
    async fn connect_and_produce(&mut self) -> Result<()> {
        let mut wire = self.client.connect(self.partition).await?;
        if self.client.is_alone_with_a_broker() {
            self.client.create_topic(&mut wire).await?;
        }
        if self.is_idempotent && self.producer.is_none() {
            let request =
                InitProducerIdRequest::default().with_transactional_id(None).with_transaction_timeout_ms(60_000);
            let answer = wire.ask(&request, 1).await?;
            ensure!(answer.error_code == 0, "InitProducerId: error {}", answer.error_code);
            self.producer = Some((answer.producer_id.0, answer.producer_epoch));
            self.client.log(format_args!("is producer {}", answer.producer_id.0));
        }
        loop {
            // A broker accepts any first sequence from a producer that it does not know (as Kafka does). So the first
            // batch must be acknowledged before the next is sent: if the leader changed between the two, the second
            // batch could be accepted first.
            let is_known = self.pending.front().is_none_or(|oldest| oldest.base_sequence > 0) && self.batches_made > 0;
            let in_flight_max = 1 + self.client.rt.random_u64() as usize % if is_known { IN_FLIGHT_MAX } else { 1 };
            while self.sent < in_flight_max && (self.sent < self.pending.len() || self.makes_more()) {
                if self.sent == self.pending.len() {
                    self.make_batch();
                }
                wire.send(&self.request(&self.pending[self.sent]), PRODUCE_VERSION).await?;
                self.sent += 1;
            }
            if self.sent == 0 {
                return Ok(());
            }
            // If the producer waits for all answers, its next requests leave together, and the broker writes them
            // together.
            let answers = if self.client.rt.random_u64().is_multiple_of(2) { 1 } else { self.sent };
            for _ in 0..answers {
                let answer = wire.receive::<ProduceRequest>(PRODUCE_VERSION).await?;
                let Some(answer) = answer.responses.first().and_then(|topic| topic.partition_responses.first()) else {
                    bail!("an answer without a partition")
                };
                self.on_answer(answer.error_code, answer.base_offset)?;
            }
            self.client.pause(self.client.crew.pause_ms_max).await;
        }
    }

    fn makes_more(&mut self) -> bool {
        let is_calm = self.client.history.is_calm();
        match self.client.crew.batches {
            Batches::Exactly(count) => self.batches_made < count,
            Batches::UntilCalmAnd(_) if !is_calm => true,
            Batches::UntilCalmAnd(count) => {
                let made = self.batches_made;
                made < *self.batches_max.get_or_insert(made + count)
            }
        }
    }

    fn on_answer(&mut self, error_code: i16, base_offset: i64) -> Result<()> {
        let first = self.pending.front().map_or(0, |batch| batch.base_sequence);
        let is_deleted = |batch: &Batch| self.client.history.was_read_and_deleted(self.partition, &batch.values);
        if error_code == OUT_OF_ORDER_SEQUENCE && self.pending.front().is_some_and(is_deleted) {
            // A replica that began its log after this batch cannot recognise the retry. Kafka gives the same error.
            self.pending.pop_front();
            bail!("{first} was written and deleted before it was acknowledged");
        }
        if self.is_idempotent && [OUT_OF_ORDER_SEQUENCE, UNKNOWN_PRODUCER_ID].contains(&error_code) {
            // The rejected batch is the oldest pending one, and all before it were acknowledged. So its sequence number
            // is right, and the broker has forgotten acknowledged batches.
            let told = format!("{}-{first}: all before it is acknowledged, error {error_code}", self.client.name());
            self.client.history.note(Err(anyhow::anyhow!(told)));
        }
        ensure!(error_code == 0, "error {error_code} at {first}");
        let Some(batch) = self.pending.pop_front() else { bail!("an answer to nothing") };
        self.sent -= 1;
        self.client.log(format_args!("{first} and {} more at offset {base_offset}", batch.values.len() - 1));
        if self.is_idempotent || self.client.crew.keeps_acks_of_one {
            self.client.history.on_acknowledged(self.partition, base_offset, &batch.values);
        }
        Ok(())
    }

    fn make_batch(&mut self) {
        let rt = &self.client.rt;
        let base_sequence = self.next_number;
        let (mut values, mut timestamps_ms) = (Vec::new(), Vec::new());
        let made_ms = self.epoch_ms + (rt.now().0 / 1_000_000) as i64;
        let count = match self.client.sizes {
            Sizes::Mixed => 1 + rt.random_u64() % 4,
            Sizes::Blocks => 1,
        };
        for _ in 0..count {
            let kind = if self.is_idempotent { 'i' } else { 'p' };
            // Timestamps are not always in order.
            let timestamp_ms = made_ms + (rt.random_u64() % 100) as i64;
            let mut value = format!("{kind}{}-{} {timestamp_ms} ", self.client.number, self.next_number).into_bytes();
            let value_bytes = match self.client.sizes {
                Sizes::Mixed => {
                    let filling_max = if rt.random_u64().is_multiple_of(8) { 40_000 } else { 300 };
                    value.len() + rt.random_u64() as usize % filling_max
                }
                Sizes::Blocks => BLOCK_VALUE_BYTES,
            };
            value.resize(value_bytes, b'.');
            values.push(value);
            timestamps_ms.push(timestamp_ms);
            self.next_number += 1;
        }
        self.batches_made += 1;
        self.pending.push_back(Batch { values, timestamps_ms, base_sequence });
    }

    fn request(&self, batch: &Batch) -> ProduceRequest {
        let base_ms = batch.timestamps_ms.first().copied().unwrap_or(-1);
        let mut builder = BatchBuilder::new(base_ms);
        if let Some((id, epoch)) = self.producer {
            builder = builder.producer(ProducerId(id), epoch, batch.base_sequence);
        }
        for (value, timestamp_ms) in batch.values.iter().zip(&batch.timestamps_ms) {
            builder.push(NewRecord { timestamp_delta: timestamp_ms - base_ms, ..NewRecord::value(value) });
        }
        let data =
            PartitionProduceData::default().with_index(self.partition).with_records(Some(builder.build().into()));
        let topic = TopicProduceData::default().with_name(topic_name()).with_partition_data(vec![data]);
        let acks = if self.is_idempotent { -1 } else { 1 };
        ProduceRequest::default().with_acks(acks).with_timeout_ms(2_000).with_topic_data(vec![topic])
    }
}

/// Maps a random number to a duration shorter than `ms_max`.
pub(crate) fn random_ms(random: u64, ms_max: u64) -> Duration {
    Duration::from_millis(random % ms_max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_of_one_block_value_is_a_block() {
        let batch =
            BatchBuilder::new(0).producer(ProducerId(7), 0, 99).with(NewRecord::value(&[b'.'; BLOCK_VALUE_BYTES]));
        assert_eq!(batch.build().len(), 4096);
    }
}
