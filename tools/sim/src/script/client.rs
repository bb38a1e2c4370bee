//! The requests of a script. Each goes to one broker over Kafka's protocol, and returns that broker's answer.

use std::ops::Range;

use bytes::Bytes;
use kafka_client::requests::{self, text, topic_name};
use kafka_protocol::ResponseError;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, BrokerId, ProduceRequest};
use kafka_protocol::protocol::Request;
use kafka_protocol::records::RecordBatchDecoder;
use records::batch::{BatchBuilder, NewRecord};

use super::{Cluster, TOPIC};
use crate::client::rpc::{self, PRODUCE_VERSION};
use crate::console::Pending;

/// Values of `acks`.
pub(crate) const ALL: i16 = -1;
pub(crate) const LEADER: i16 = 1;

const TIMEOUT_MS: i32 = 30_000;

/// An offset, or Kafka's error. A broken connection is `NetworkException`.
pub(crate) type Outcome = Result<i64, ResponseError>;

pub(super) fn outcome(error_code: i16, offset: i64) -> Outcome {
    error_code.err().map_or(Ok(offset), Err)
}

impl Cluster {
    pub(crate) fn ask<R: Request + 'static>(&mut self, broker: i32, request: R, version: i16) -> R::Response {
        self.run(async move |console| console.ask(broker, &request, version).await).expect("the broker answers")
    }

    /// Creates the topic with all partitions on `replicas`, and waits until the first of them leads.
    pub(crate) fn create_topic(&mut self, partitions: i32, replicas: &[i32], configs: &[(&str, &str)]) {
        let request = requests::create_topic_on(TOPIC, partitions, replicas, configs).with_timeout_ms(TIMEOUT_MS);
        let created = self.ask(replicas[0], request, 4).topics.remove(0);
        assert_eq!(created.error_code, 0, "{:?}", created.error_message);
        (0..partitions).for_each(|partition| self.until_led(replicas[0], partition));
        self.until("every broker knows the topic", |it| {
            let mut images = it.brokers().into_iter().filter_map(|broker| it.image_of(broker));
            images.all(|image| image.topic_by_name(TOPIC).is_some())
        });
    }

    /// Sends a batch with these values.
    pub(crate) fn begin_produce(&self, broker: i32, partition: i32, values: &[&[u8]], acks: i16) -> Pending<Outcome> {
        let empty = BatchBuilder::new(self.console.rt.wall_ms());
        let batch = values.iter().fold(empty, |batch, value| batch.with(NewRecord::value(value)));
        self.begin_batch(broker, partition, batch, acks)
    }

    /// Sends one record of an idempotent producer to partition 0, and waits for the answer.
    pub(crate) fn produce_in_sequence(&mut self, broker: i32, producer: i64, sequence: i32) -> Outcome {
        let batch = BatchBuilder::new(self.console.rt.wall_ms()).producer(model::ProducerId(producer), 0, sequence);
        let pending = self.begin_batch(broker, 0, batch.with(NewRecord::value(b"record")), ALL);
        self.finish(pending)
    }

    /// Sends the first record of a transaction of version 2 to partition 0.
    pub(crate) fn begin_transaction(
        &self,
        broker: i32,
        id: &str,
        producer: model::transaction::Producer,
    ) -> Pending<Outcome> {
        let batch = BatchBuilder::new(self.console.rt.wall_ms()).in_transaction(producer);
        let batch = batch.producer(producer.id, producer.epoch, 0).with(NewRecord::value(b"record"));
        let request = rpc::produce(TOPIC, 0, batch.build(), ALL).with_transactional_id(Some(text(id).into()));
        self.begin_request(broker, request, 12)
    }

    pub(crate) fn begin_batch(&self, broker: i32, partition: i32, batch: BatchBuilder, acks: i16) -> Pending<Outcome> {
        self.begin_request(broker, rpc::produce(TOPIC, partition, batch.build(), acks), PRODUCE_VERSION)
    }

    fn begin_request(&self, broker: i32, request: ProduceRequest, version: i16) -> Pending<Outcome> {
        let request = request.with_timeout_ms(TIMEOUT_MS);
        self.console.begin(async move |console| {
            let answer = rpc::produced(console.ask(broker, &request, version).await?).expect("it has one");
            outcome(answer.error_code, answer.base_offset)
        })
    }

    /// Sends one record, and waits for the answer.
    pub(crate) fn produce(&mut self, broker: i32, partition: i32, value: &[u8], acks: i16) -> Outcome {
        let pending = self.begin_produce(broker, partition, &[value], acks);
        self.finish(pending)
    }

    /// Sends a batch of `count` records, which all in-sync replicas must acknowledge.
    pub(crate) fn produce_batch(&mut self, broker: i32, partition: i32, count: usize) {
        let pending = self.begin_produce(broker, partition, &vec![&b"record"[..]; count], ALL);
        self.finish(pending).expect("the batch is acknowledged");
    }

    /// The values of all records from offset 0 up to the high watermark.
    pub(crate) fn read(&mut self, broker: i32, partition: i32) -> Result<Vec<Bytes>, ResponseError> {
        let mut values = Vec::new();
        loop {
            let request = requests::fetch(TOPIC, partition, values.len() as i64, 1 << 20);
            let part = self.ask(broker, request, 11).responses.remove(0).partitions.remove(0);
            let high_watermark = outcome(part.error_code, part.high_watermark)?;
            let sets = RecordBatchDecoder::decode_all(&mut part.records.unwrap_or_default()).expect("valid batches");
            values.extend(sets.into_iter().flat_map(|set| set.records).map(|it| it.value.unwrap_or_default()));
            if values.len() as i64 >= high_watermark {
                return Ok(values);
            }
        }
    }

    /// Deletes the records below an offset, with a timeout of one second. Returns the log start.
    pub(crate) fn delete_records(&mut self, broker: i32, partition: i32, end_offset: i64) -> Outcome {
        let request = requests::delete_records(TOPIC, [(partition, end_offset)]).with_timeout_ms(1_000);
        let part = self.ask(broker, request, 1).topics.remove(0).partitions.remove(0);
        outcome(part.error_code, part.low_watermark)
    }

    /// Whether the broker serves clients as the partition's leader.
    pub(crate) fn leads(&mut self, broker: i32, partition: i32) -> bool {
        let request = requests::list_offsets(TOPIC, partition, requests::EARLIEST);
        let answer = self.run(async move |console| console.ask(broker, &request, 5).await);
        answer.is_ok_and(|answer| answer.topics[0].partitions[0].error_code == 0)
    }

    #[track_caller]
    pub(crate) fn until_led(&mut self, broker: i32, partition: i32) {
        let is_named = |it: &mut Cluster| it.leader(partition) == Some(broker);
        self.until(&format!("broker {broker} leads {partition}"), |it| is_named(it) && it.leads(broker, partition));
    }

    /// Asks a broker for the leader of the first partition.
    pub(crate) fn leader_told_by(&mut self, broker: i32) -> i32 {
        self.ask(broker, requests::metadata_of_all_topics(), 12).topics[0].partitions[0].leader_id.0
    }

    /// Asks the controller to make `leader` the preferred leader of these partitions, and to elect it. It must be in sync.
    pub(crate) fn begin_election(&self, partitions: Range<i32>, leader: i32) -> Pending<()> {
        let reordered = partitions.clone().map(|index| {
            let mut replicas = Vec::from_iter(self.partition(index).replicas.iter().map(|it| BrokerId(it.0)));
            replicas.sort_by_key(|replica| replica.0 != leader);
            ReassignablePartition::default().with_partition_index(index).with_replicas(Some(replicas))
        });
        let topic = ReassignableTopic::default().with_name(topic_name(TOPIC)).with_partitions(reordered.collect());
        let reorder = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
        let elect = requests::elect_leaders(TOPIC, partitions);
        let controller = self.controller();
        self.console.begin(async move |console| {
            console.ask(controller, &reorder, 1).await.expect("the controller answers");
            let elected = console.ask(controller, &elect, 2).await.expect("the controller answers");
            for result in &elected.replica_election_results[0].partition_result {
                let error = result.error_code.err();
                assert!(matches!(error, None | Some(ResponseError::ElectionNotNeeded)), "{result:?}");
            }
        })
    }

    /// Moves partition 0 to this broker alone, and waits until it leads.
    pub(crate) fn move_to(&mut self, broker: i32) {
        self.ask(broker, requests::reassign(TOPIC, 0, Some(&[broker])), 1);
        self.until_led(broker, 0);
    }

    /// Moves the leadership to a replica once that is in sync, and waits until it leads.
    pub(crate) fn elect(&mut self, partition: i32, leader: i32) {
        self.until("the next leader is in sync", |it| it.isr(partition).contains(&leader));
        let election = self.begin_election(partition..partition + 1, leader);
        self.finish(election);
        self.until_led(leader, partition);
    }
}
