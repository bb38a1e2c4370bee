//! A producer and a consumer of the partitions that the first simulated broker leads.

use std::collections::BTreeMap;

use bytes::Bytes;
use harness::requests::{self, create_topic, metadata, topic_name};
use harness::wire::{decode, encode};
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::protocol::Request;
use net::frame::FrameReader;
use net::stream::WriteHalf;
use records::batch::{BatchBuilder, NewRecord};

use crate::cluster::Cluster;

const TOPIC: &str = "keyed";
const VERSION: i16 = 12;

struct Connection(FrameReader, WriteHalf);

impl Connection {
    async fn open(cluster: &Cluster) -> Connection {
        let (read, write) = cluster.connect().await;
        Connection(FrameReader::new(read, 64 << 20), write)
    }

    async fn ask<R: Request>(&mut self, request: &R, version: i16) -> R::Response {
        let Connection(reader, writer) = self;
        let frame = encode(request, version, 0, "costs").expect("the request is valid");
        writer.write_all_vectored(&[&frame]).await.expect("the connection is open");
        let length = reader.next_length().await.ok().flatten().expect("a response begins");
        let mut body = reader.body(length).await.expect("the response ends");
        decode::<R>(&mut body, version, 0).expect("the response is valid")
    }
}

pub(crate) struct Producer {
    connection: Connection,
    /// The batch that the producer sends every time. It has one record.
    batch: Bytes,
    end_offsets: BTreeMap<i32, i64>,
    sent_batches: usize,
}

impl Producer {
    /// Connects to the first broker, and creates the topic.
    pub(crate) async fn open(cluster: &Cluster, partitions: i32, replicas: i16) -> Producer {
        let mut connection = Connection::open(cluster).await;
        assert_eq!(
            connection.ask(&create_topic(TOPIC, partitions, replicas, &[("retention.ms", "-1")]), 7).await.topics[0]
                .error_code,
            0
        );
        let topic = connection.ask(&metadata(TOPIC, false), VERSION).await.topics.remove(0);
        let led = topic.partitions.iter().filter(|partition| partition.leader_id.0 == 1);
        let end_offsets = led.map(|partition| (partition.partition_index, 0)).collect();
        Producer { connection, batch: batch_with_record_of(200), end_offsets, sent_batches: 0 }
    }

    /// Another producer of the same batches.
    pub(crate) async fn another(&self, cluster: &Cluster) -> Producer {
        let (batch, end_offsets) = (self.batch.clone(), self.end_offsets.clone());
        Producer { connection: Connection::open(cluster).await, batch, end_offsets, sent_batches: 0 }
    }

    pub(crate) fn with_records_of(self, bytes: usize) -> Producer {
        Producer { batch: batch_with_record_of(bytes), ..self }
    }

    /// Sends one produce request with a batch for each of `batches` partitions. Successive requests go round the
    /// partitions.
    pub(crate) async fn produce(&mut self, batches: usize) {
        let indexes = self.end_offsets.keys().cycle().skip(self.sent_batches % self.end_offsets.len());
        let request = requests::produce_to_partitions(TOPIC, indexes.take(batches).copied(), -1, &self.batch)
            .with_timeout_ms(30_000);
        for part in self.connection.ask(&request, VERSION).await.responses.remove(0).partition_responses {
            assert_eq!(part.error_code, 0);
            self.end_offsets.insert(part.index, part.base_offset + 1);
        }
        self.sent_batches += batches;
    }
}

fn batch_with_record_of(bytes: usize) -> Bytes {
    BatchBuilder::new(0).with(NewRecord::value(&vec![7; bytes])).build().into()
}

#[derive(Clone, Copy)]
pub(crate) struct FetchSettings {
    /// Whether the consumer uses a fetch session, as Java's does. The consumers of librdkafka and sarama have none, and
    /// name all their partitions in each request.
    pub(crate) has_session: bool,
    /// The number of batches for which a fetch waits. The consumer derives `fetch.min.bytes` from it.
    pub(crate) batches_min: usize,
}

pub(crate) struct Consumer {
    connection: Connection,
    /// The next request, without its partitions.
    request: FetchRequest,
    batch_bytes: usize,
    offsets: BTreeMap<i32, i64>,
    /// The partitions whose fetch offsets the last response has advanced. A fetch in a session names only these.
    advanced: Vec<i32>,
}

impl Consumer {
    /// Connects a consumer at the ends of the producer's partitions, and makes a first fetch, which returns no records.
    pub(crate) async fn open(cluster: &Cluster, producer: &Producer, fetch_settings: FetchSettings) -> Consumer {
        let batch_bytes = producer.batch.len();
        let request = FetchRequest::default()
            .with_max_wait_ms(500)
            .with_min_bytes(((fetch_settings.batches_min - 1) * batch_bytes + 1) as i32)
            .with_max_bytes(50 << 20)
            .with_session_epoch(if fetch_settings.has_session { 0 } else { -1 });
        let connection = Connection::open(cluster).await;
        let offsets = producer.end_offsets.clone();
        let mut consumer = Consumer { connection, request, batch_bytes, offsets, advanced: Vec::new() };
        assert_eq!(consumer.fetch().await, 0);
        assert_eq!(consumer.request.session_id != 0, fetch_settings.has_session);
        consumer
    }

    pub(crate) async fn consume(&mut self, mut batches: usize) {
        while batches > 0 {
            batches -= self.fetch().await;
        }
    }

    /// Makes one fetch, and returns the number of batches in the response.
    async fn fetch(&mut self) -> usize {
        let advanced = std::mem::take(&mut self.advanced);
        let named = self.offsets.iter().filter(|(index, _)| self.request.session_id == 0 || advanced.contains(index));
        let part = FetchPartition::default().with_partition_max_bytes(1 << 20);
        let parts = named.map(|(index, offset)| part.clone().with_partition(*index).with_fetch_offset(*offset));
        let topic = FetchTopic::default().with_topic(topic_name(TOPIC)).with_partitions(parts.collect());
        let response = self.connection.ask(&self.request.clone().with_topics(vec![topic]), VERSION).await;
        assert_eq!(response.error_code, 0);
        self.request.session_id = response.session_id;
        self.request.session_epoch += i32::from(response.session_id != 0);
        let mut total = 0;
        for part in response.responses.iter().flat_map(|topic| &topic.partitions) {
            assert_eq!(part.error_code, 0);
            let batches = part.records.as_ref().map_or(0, Bytes::len) / self.batch_bytes;
            *self.offsets.get_mut(&part.partition_index).expect("it was requested") += batches as i64;
            self.advanced.extend((batches > 0).then_some(part.partition_index));
            total += batches;
        }
        total
    }
}
