//! Producers: idempotent ones with acks=-1 that have several requests in flight and retry them after every error, and
//! plain ones with acks=1 that never retry. Copies of some idempotent batches arrive again later.
//!
//! *Not here*: how a producer finds the leader (`client`).

use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use kafka_client::requests;
use kafka_protocol::messages::ProduceRequest;
use model::ProducerId;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use records::batch::{BatchBuilder, NewRecord};

use super::Client;
use super::rpc::{self, PRODUCE_VERSION};
use crate::check::import::Stage;
use crate::check::{Checker, no_fatal_error};
use crate::mix::{Feature, Sizes};
use crate::record::Record;
use crate::world::{MS, SECOND};

/// Maximum number of requests in flight. This is Kafka's limit for idempotent producers.
const IN_FLIGHT_MAX: usize = 5;
/// The number of keys that all producers update often.
const BUSY_KEYS: u64 = 4;
/// A batch with one value of this size fills exactly one block of the disk.
const BLOCK_VALUE_BYTES: usize = 4096 - 61 - 9;
/// Where a batch has its producer's id, epoch and sequence number.
const PRODUCER_FIELDS: Range<usize> = 43..57;

struct Batch {
    records: Vec<Record>,
    base_sequence: i32,
}

/// A producer and its unacknowledged batches.
struct Producer {
    client: Rc<Client>,
    number: i32,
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
    /// How many batches the producer makes in all; known once the faults have stopped.
    batches_max: Option<u64>,
    next_sequence: i32,
    /// The number in the name of the next value.
    next_value: u64,
    /// The keys that only this producer uses, and has not deleted.
    own_keys: Vec<Bytes>,
}

/// Runs a producer until its work is done, and reconnects after most errors.
pub(super) async fn run(client: Client, number: i32) {
    let mut producer = Producer {
        number,
        is_idempotent: number < client.topic.mix.idempotent_producers,
        partition: number % client.topic.mix.partitions,
        epoch_ms: client.rt.wall_ms() - client.topic.mix.record_age_ms(),
        client: Rc::new(client),
        producer: None,
        pending: VecDeque::new(),
        sent: 0,
        batches_made: 0,
        batches_max: None,
        next_sequence: 0,
        next_value: 0,
        own_keys: Vec::new(),
    };
    while producer.client.topic.stage() != Stage::Stopped
        && let Err(error) = producer.connect_and_produce().await
    {
        producer.sent = 0;
        if !producer.is_idempotent {
            producer.pending.clear();
        }
        producer.client.on_lost(producer.partition);
        producer.client.back_off(&error).await;
        // Being refused all the time is dear, and finds nothing until the promotion is near.
        let Client { topic, rt, .. } = &*producer.client;
        if topic.stage() == Stage::Copying && topic.mix.import.is_some_and(|it| rt.now().0 + SECOND < it.source_ms * MS)
        {
            producer.client.pause(1_000).await;
        }
    }
}

impl Producer {
    async fn connect_and_produce(&mut self) -> Result<()> {
        let mut wire = self.client.connect(self.partition).await?;
        if self.is_idempotent && self.producer.is_none() {
            let request = requests::init_idempotent_producer().with_transaction_timeout_ms(60_000);
            let answer = wire.ask(&request, 1).await?;
            ensure!(answer.error_code == 0, "InitProducerId: error {}", answer.error_code);
            self.producer = Some((answer.producer_id.0, answer.producer_epoch));
            self.client.log(format_args!("is producer {}", answer.producer_id.0));
        }
        loop {
            let in_flight_max = 1 + self.client.rt.random_u64() as usize % IN_FLIGHT_MAX;
            while self.sent < in_flight_max && (self.sent < self.pending.len() || self.makes_more()) {
                let is_garbled = self.garbles_next();
                if self.sent == self.pending.len() {
                    self.make_batch();
                }
                wire.send(&self.request(&self.pending[self.sent], is_garbled), PRODUCE_VERSION).await?;
                self.sent += 1;
            }
            if self.sent == 0 {
                return Ok(());
            }
            // If the producer waits for all answers, its next requests leave together, and the broker writes them
            // together.
            let answers = if self.client.rt.random_u64().is_multiple_of(2) { 1 } else { self.sent };
            for _ in 0..answers {
                let answer = rpc::produced(wire.receive::<ProduceRequest>(PRODUCE_VERSION).await?)?;
                if self.is_idempotent && self.client.retries_in_place(answer.error_code) {
                    for _ in 1..std::mem::take(&mut self.sent) {
                        wire.receive::<ProduceRequest>(PRODUCE_VERSION).await?;
                    }
                    break;
                }
                self.on_answer(answer.error_code, answer.base_offset)?;
            }
            self.client.pause(self.client.topic.mix.pause_ms_max).await;
        }
    }

    /// Most often the first batch: a leader that knows nothing of the producer must not let the next ones overtake it.
    fn garbles_next(&self) -> bool {
        self.is_idempotent && self.client.random(if self.batches_made == 0 { 2 } else { 100 }) == 0
    }

    fn makes_more(&mut self) -> bool {
        let (made, last) = (self.batches_made, self.client.topic.mix.last_batches);
        self.client.status.is_busy() || made < *self.batches_max.get_or_insert(made + last)
    }

    fn on_answer(&mut self, error_code: i16, base_offset: i64) -> Result<()> {
        let history = &mut *self.client.topic.history(self.partition).borrow_mut();
        let Some(Batch { records, base_sequence: first }) = self.pending.front() else { bail!("an answer to nothing") };
        let first = *first;
        self.client.check(Checker::NoFatalError, self.partition, no_fatal_error::check(error_code, false));
        ensure!(error_code == 0, "error {error_code} at {first}");
        self.client.log(format_args!("{first} and {} more at offset {base_offset}", records.len() - 1));
        // A single broker flushes before it acknowledges, so it keeps records with acks=1, too.
        if self.is_idempotent || self.client.mix.brokers == 1 {
            self.client.check(Checker::OneValue, self.partition, history.on_acknowledged(base_offset, records));
        }
        if self.is_known_to_every_leader() && self.client.draws_late_copy() {
            let partition = self.partition;
            let copy = self.request(&self.pending[0], false);
            self.client.send_late(copy, PRODUCE_VERSION, async move |client| client.connect(partition).await);
        }
        self.pending.pop_front();
        self.sent -= 1;
        Ok(())
    }

    /// Whether every leader is sure to know this producer's sequence numbers, and so to recognise a late copy of a
    /// batch. A leader that has forgotten the producer, or has replicated a log without its batches, rightly stores the
    /// copy again.
    fn is_known_to_every_leader(&self) -> bool {
        let Client { mix, topic, .. } = &*self.client;
        let removes_batches = mix.may_delete_records() || topic.mix.is_compacted || topic.mix.import.is_some();
        self.is_idempotent && !removes_batches && mix.producer_bytes_max.is_none()
    }

    fn make_batch(&mut self) {
        let count = if self.client.topic.mix.sizes == Sizes::Blocks { 1 } else { 1 + self.client.random(4) };
        let records: Vec<Record> = (0..count).map(|_| self.make_record()).collect();
        let history = &mut *self.client.topic.history(self.partition).borrow_mut();
        records.iter().for_each(|record| history.keys.on_sent(record));
        self.pending.push_back(Batch { records, base_sequence: self.next_sequence });
        self.next_sequence += count as i32;
        self.batches_made += 1;
    }

    fn make_record(&mut self) -> Record {
        // Timestamps are not always in order.
        let timestamp_ms = self.epoch_ms + (self.client.rt.now().0 / MS + self.client.random(100)) as i64;
        let (key, is_tombstone) = self.client.topic.mix.is_compacted.then(|| self.draw_key()).unzip();
        Record { key, value: (is_tombstone != Some(true)).then(|| self.make_value()), timestamp_ms }
    }

    /// Returns a key, and whether to delete it. Most keys are written rarely, and never again after their deletion: a
    /// later record would hide that an earlier one was lost or has come back.
    fn draw_key(&mut self) -> (Bytes, bool) {
        let own = self.client.random(self.own_keys.len().max(1) as u64) as usize;
        match self.client.random(10) {
            0..5 => (format!("busy{}", self.client.random(BUSY_KEYS)).into(), self.client.random(8) == 0),
            5 if own < self.own_keys.len() => (self.own_keys[own].clone(), false),
            6..8 if self.own_keys.len() > self.client.topic.mix.live_keys => (self.own_keys.swap_remove(own), true),
            _ => {
                let key = Bytes::from(format!("k{}-{}", self.number, self.next_value));
                self.own_keys.push(key.clone());
                (key, false)
            }
        }
    }

    fn make_value(&mut self) -> Bytes {
        let name = format!("{}{}-{} ", if self.is_idempotent { 'i' } else { 'p' }, self.number, self.next_value);
        self.next_value += 1;
        let value_bytes = match self.client.topic.mix.sizes {
            Sizes::Mixed if self.client.random(8) == 0 => name.len() + self.client.random(40_000) as usize,
            Sizes::Mixed | Sizes::Small => name.len() + self.client.random(300) as usize,
            Sizes::Blocks => BLOCK_VALUE_BYTES,
        };
        let mut value = vec![b'.'; value_bytes];
        if self.client.mix.has(Feature::Compression) {
            // A quarter of the value is random, because a batch of only dots would compress to a few bytes.
            SmallRng::seed_from_u64(self.client.rt.random_u64()).fill(&mut value[..value_bytes / 4]);
        }
        value[..name.len()].copy_from_slice(name.as_bytes());
        value.into()
    }

    fn request(&self, batch: &Batch, is_garbled: bool) -> ProduceRequest {
        let base_ms = batch.records.first().map_or(-1, |first| first.timestamp_ms);
        let mut builder = BatchBuilder::new(base_ms).compression(self.client.mix.compression);
        if let Some((id, epoch)) = self.producer {
            builder = builder.producer(ProducerId(id), epoch, batch.base_sequence);
        }
        for Record { key, value, timestamp_ms } in &batch.records {
            let (key, value) = (key.as_deref(), value.as_deref());
            builder.push(NewRecord { timestamp_delta: timestamp_ms - base_ms, key, value, ..NewRecord::default() });
        }
        let mut bytes = builder.build();
        if is_garbled {
            // Only the CRC shows damage to a value or to the producer's fields. The last byte is a count of headers.
            let of_producer = PRODUCER_FIELDS.start + self.client.random(PRODUCER_FIELDS.len() as u64) as usize;
            let at = [of_producer, bytes.len() - 2, bytes.len() - 1][self.client.random(3) as usize];
            bytes[at] ^= 1;
        }
        let acks = if self.is_idempotent { -1 } else { 1 };
        rpc::produce(self.client.topic.mix.name, self.partition, bytes, acks)
    }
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
