//! An idempotent producer for one topic, with one batch in flight for each partition.
//!
//! *Invariants*: a retry sends the same bytes with the same sequence number, so the broker can drop a duplicate.

use bytes::Bytes;
use kafka_client::cluster::{Answers, Cluster, Each, Partition, by_topic, keys};
use kafka_client::{Client, check};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{InitProducerIdRequest, ProduceRequest};
use model::ProducerId;
use operator::Failure;
use operator::units::size;
use records::batch::{BatchBuilder, Compression, NewRecord};

use crate::Result;
use crate::position::now_ms;
use crate::record::Record;
use crate::terminal::obey_quota;

pub(super) struct Producer {
    cluster: Cluster,
    topic: String,
    compression: Compression,
    id: ProducerId,
    producer_epoch: i16,
    /// By partition.
    queues: Vec<Queue>,
    /// Where records without a key go until the next flush.
    sticky: usize,
    /// Shrinks if the broker finds a batch too large. A producer may lack the right to read the topic's limit.
    batch_bytes_max: usize,
}

#[derive(Default)]
struct Queue {
    /// With the numbers of their lines.
    records: Vec<(u64, Record)>,
    stored: usize,
}

/// The first records of a queue.
struct Batch {
    bytes: Bytes,
    records: usize,
}

impl Producer {
    pub(super) fn start(mut cluster: Cluster, topic: &str, compression: Compression) -> Result<Producer> {
        let queues = Vec::from_iter(cluster.partitions(&[topic.to_owned()], &[])?.iter().map(|_| Queue::default()));
        let (id, producer_epoch) = cluster.persist(|cluster| {
            let given = cluster.any.call(&InitProducerIdRequest::default().with_transactional_id(None))?;
            // The right to write to any topic is enough, but the error names the cluster.
            let code = match ResponseError::try_from_code(given.error_code) {
                Some(ResponseError::ClusterAuthorizationFailed) => ResponseError::TopicAuthorizationFailed.code(),
                _ => given.error_code,
            };
            check("cannot produce", code, None).map(|()| (ProducerId(*given.producer_id), given.producer_epoch))
        })?;
        let (topic, sticky) = (topic.to_owned(), now_ms() as usize);
        Ok(Producer { cluster, topic, compression, id, producer_epoch, queues, sticky, batch_bytes_max: 1_000_000 })
    }

    pub(super) fn stored(&self) -> usize {
        self.queues.iter().map(|queue| queue.stored).sum()
    }

    /// The first line that was added and is not acknowledged.
    pub(super) fn first_open_line(&self) -> Option<u64> {
        self.queues.iter().filter_map(|queue| Some(queue.records.first()?.0)).min()
    }

    pub(super) fn add(&mut self, line: u64, record: Record) -> Result<(), String> {
        if self.cluster.is_look_due() {
            let all = self.cluster.partitions(std::slice::from_ref(&self.topic), &[]).map_err(|it| it.to_string())?;
            self.queues.resize_with(all.len().max(self.queues.len()), Queue::default);
        }
        let hash = record.key.as_deref().map_or(self.sticky, |key| (murmur2(key) & 0x7fff_ffff) as usize);
        let index = record.partition.unwrap_or((hash % self.queues.len().max(1)) as i32);
        let queue = self
            .queues
            .get_mut(index as usize)
            .ok_or_else(|| format!("topic {} has no partition {index}", self.topic))?;
        queue.records.push((line, record));
        Ok(())
    }

    /// Returns when all records are acknowledged.
    pub(super) fn flush(&mut self) -> Result<()> {
        self.sticky += 1;
        let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(self.cluster.timeout_ms());
        loop {
            let waiting = (0..).zip(&self.queues).filter(|(_, queue)| !queue.records.is_empty());
            let batches =
                Each::from_iter(waiting.map(|(index, queue)| (Partition::new(&self.topic, index), self.batch(queue))));
            if batches.is_empty() {
                return Ok(());
            }
            let (partitions, mut fitted) = (keys(&batches), Each::new());
            let send =
                |leader: &mut Client, partitions: &[Partition]| send(leader, request.clone(), partitions, &batches);
            let outcome = self.cluster.persist(|cluster| cluster.ask_leaders_once(&partitions, &mut fitted, &send));
            for (partition, batch) in batches.iter().filter(|(it, _)| fitted.get(it) == Some(&true)) {
                let queue = &mut self.queues[partition.index as usize];
                queue.stored += queue.records.drain(..batch.records).len();
            }
            if fitted.values().any(|fits| !fits) {
                self.batch_bytes_max /= 2;
            }
            outcome.map_err(|failure| match failure {
                Failure::Transient(why) => format!("{why}; the last batches may or may not be stored"),
                Failure::Final(why) => why,
            })?;
        }
    }

    fn batch(&self, queue: &Queue) -> Batch {
        /// Of a record's lengths, offset and timestamp.
        const OVERHEAD_BYTES: usize = 16;
        let now_ms = now_ms();
        let timestamp = |record: &Record| record.timestamp.filter(|ms| *ms >= 0).unwrap_or(now_ms);
        let (base_ms, sequence) = (timestamp(&queue.records[0].1), queue.stored as i32 & i32::MAX);
        let mut builder =
            BatchBuilder::new(base_ms).producer(self.id, self.producer_epoch, sequence).compression(self.compression);
        let (mut records, mut bytes) = (0, 0);
        for (_, record) in &queue.records {
            let headers = Vec::from_iter(record.headers.iter().map(|it| (it.key.as_str(), it.value.as_deref())));
            let (key, value) = (record.key.as_deref(), record.value.as_deref());
            let parts = headers.iter().flat_map(|(key, value)| [Some(key.as_bytes()), *value]).chain([key, value]);
            bytes += OVERHEAD_BYTES + parts.flatten().map(<[u8]>::len).sum::<usize>();
            if records > 0 && bytes > self.batch_bytes_max {
                break;
            }
            builder.push(NewRecord { timestamp_delta: timestamp(record) - base_ms, key, value, headers: &headers });
            records += 1;
        }
        Batch { bytes: builder.build().into(), records }
    }
}

/// `false`: the batch must be split.
fn send(
    leader: &mut Client,
    request: ProduceRequest,
    partitions: &[Partition],
    batches: &Each<Batch>,
) -> Answers<bool> {
    let topics = by_topic(
        partitions,
        |it| PartitionProduceData::default().with_index(it.index).with_records(Some(batches[it].bytes.clone())),
        |name, partitions| TopicProduceData::default().with_name(name).with_partition_data(partitions),
    );
    // Later versions have a topic's id in place of its name.
    let response = leader.call_in(3..=12, &request.with_topic_data(topics))?;
    obey_quota(response.throttle_time_ms);
    let answers = response.responses.into_iter().flat_map(|it| it.partition_responses).filter_map(|it| {
        let (partition, batch) = batches.get_key_value(&Partition::new(&partitions[0].topic, it.index))?;
        let answer = match ResponseError::try_from_code(it.error_code) {
            Some(ResponseError::DuplicateSequenceNumber) => Ok(true),
            Some(ResponseError::MessageTooLarge | ResponseError::RecordListTooLarge) if batch.records > 1 => Ok(false),
            Some(ResponseError::MessageTooLarge) => {
                Err(format!("a record of {} exceeds the topic's max.message.bytes", size(batch.bytes.len() as u64))
                    .into())
            }
            _ => check(&format!("cannot produce to {partition}"), it.error_code, it.error_message.as_ref())
                .map(|()| true),
        };
        Some((partition.clone(), answer))
    });
    Ok(answers.collect())
}

/// MurmurHash2 with the seed of Kafka's Java client.
fn murmur2(key: &[u8]) -> u32 {
    let mix = |word: u32| word.wrapping_mul(0x5bd1_e995);
    let (words, rest) = key.as_chunks::<4>();
    let words = words.iter().map(|word| mix(u32::from_le_bytes(*word)));
    let mut hash = words.fold(0x9747_b28c ^ key.len() as u32, |hash, word| mix(hash) ^ mix(word ^ (word >> 24)));
    if !rest.is_empty() {
        hash = mix(hash ^ rest.iter().rfold(0, |word, byte| (word << 8) | u32::from(*byte)));
    }
    hash = mix(hash ^ (hash >> 13));
    hash ^ (hash >> 15)
}
