//! An idempotent producer for one topic, with one batch in flight for each partition.
//!
//! *Invariants*: a retry sends the same bytes with the same sequence number, so the broker can drop a duplicate. A
//! record changes its partition only if it has no key, names no partition, and cannot have been stored.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kafka_client::cluster::{Answers, Cluster, Each, Partition, by_topic, keys};
use kafka_client::{Client, check, requests};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use model::ProducerId;
use operator::note;
use records::batch::{BatchBuilder, Compression, NewRecord};
use units::size;
use uuid::Uuid;

use crate::Result;
use crate::position::now_ms;
use crate::record::Record;
use crate::terminal::Throttle;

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
    throttle: Throttle,
    last_stored_line: u64,
    /// A batch that has failed may have been stored.
    is_in_doubt: bool,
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
    /// Any partition may take the records of its queue.
    is_movable: bool,
    /// It was sent, and not clearly refused.
    may_be_stored: AtomicBool,
}

impl Producer {
    pub(super) fn start(mut cluster: Cluster, topic: &str, compression: Compression) -> Result<Producer> {
        let queues = Vec::from_iter(cluster.partitions(&[topic.to_owned()], &[])?.iter().map(|_| Queue::default()));
        let (id, producer_epoch) = cluster.persist(|cluster| {
            let given = cluster.any.call(&requests::init_idempotent_producer())?;
            // The right to write to any topic is enough, but the error names the cluster.
            let code = match ResponseError::try_from_code(given.error_code) {
                Some(ResponseError::ClusterAuthorizationFailed) => ResponseError::TopicAuthorizationFailed.code(),
                // The broker waits for the controller to give it producer ids.
                Some(ResponseError::CoordinatorLoadInProgress) => ResponseError::NotController.code(),
                _ => given.error_code,
            };
            check("cannot produce", code, None).map(|()| (ProducerId(*given.producer_id), given.producer_epoch))
        })?;
        let (topic, sticky) = (topic.to_owned(), now_ms() as usize);
        let mut producer = Producer {
            cluster,
            topic,
            compression,
            id,
            producer_epoch,
            queues,
            sticky,
            throttle: Throttle::default(),
            last_stored_line: 0,
            is_in_doubt: false,
            batch_bytes_max: 1_000_000,
        };
        producer.move_sticky();
        Ok(producer)
    }

    pub(super) fn stored(&self) -> usize {
        self.queues.iter().map(|queue| queue.stored).sum()
    }

    /// After a failure: the end of a sentence that says which lines are stored.
    pub(super) fn stored_lines(&self) -> String {
        let Some(line) = self.queues.iter().flat_map(|queue| &queue.records).map(|(line, _)| *line).min() else {
            return if self.stored() > 0 { ": all lines before that one" } else { "" }.to_owned();
        };
        match (self.stored(), self.is_in_doubt) {
            (0, false) => String::new(),
            (0, true) => " for certain; the cluster may have stored some without confirming them".to_owned(),
            (_, true) => format!(" for certain: all lines before line {line}; the others may or may not be stored"),
            _ if self.last_stored_line < line => format!(": all lines before line {line}, and no others"),
            _ => format!(": all lines before line {line}, and some up to line {}", self.last_stored_line),
        }
    }

    pub(super) fn partition_of(&self, key: &[u8]) -> i32 {
        kafka_client::partition_of_key(key, self.queues.len().max(1) as u32) as i32
    }

    /// Chooses the next partition that has a leader, or else the next one.
    fn move_sticky(&mut self) {
        let count = self.queues.len().max(1);
        let has_leader = |index: &usize| self.cluster.has_leader(&Partition::new(&self.topic, *index as i32));
        let next = (1..=count).map(|step| (self.sticky + step) % count).find(has_leader);
        self.sticky = next.unwrap_or((self.sticky + 1) % count);
    }

    pub(super) fn add(&mut self, line: u64, record: Record) -> Result<(), String> {
        let topic = &self.topic;
        if self.cluster.is_look_due() {
            let count = self.cluster.partitions(std::slice::from_ref(topic), &[]).map_err(|it| it.to_string())?.len();
            if count > self.queues.len() {
                note(format_args!(
                    "topic {topic} has grown: from line {line} on, keys choose among {count} partitions"
                ));
                self.queues.resize_with(count, Queue::default);
            }
        }
        let chosen = || record.key.as_deref().map_or(self.sticky as i32, |key| self.partition_of(key));
        let index = record.partition.unwrap_or_else(chosen);
        let missing = || format!("topic {topic} has no partition {index}; name another, or use --by-key");
        self.queues.get_mut(index as usize).ok_or_else(missing)?.records.push((line, record));
        Ok(())
    }

    /// Returns when all records are acknowledged.
    pub(super) fn flush(&mut self) -> Result<()> {
        loop {
            let waiting = (0..).zip(&self.queues).filter(|(_, queue)| !queue.records.is_empty());
            let batches =
                Each::from_iter(waiting.map(|(index, queue)| (Partition::new(&self.topic, index), self.batch(queue))));
            if batches.is_empty() {
                self.move_sticky();
                return Ok(());
            }
            let mut fitted = Each::new();
            let outcome = self.deliver(&batches, &mut fitted);
            for (partition, batch) in &batches {
                let index = partition.index as usize;
                let queue = &mut self.queues[index];
                match fitted.get(partition) {
                    Some(true) => {
                        let lines = queue.records.drain(..batch.records).map(|(line, _)| line);
                        self.last_stored_line = lines.fold(self.last_stored_line, u64::max);
                        queue.stored += batch.records;
                    }
                    None if outcome.is_ok() => self.move_records(index),
                    Some(false) | None => self.is_in_doubt |= batch.may_be_stored.load(Ordering::Relaxed),
                }
            }
            if fitted.values().any(|fits| !fits) {
                self.batch_bytes_max /= 2;
            }
            outcome?;
        }
    }

    /// Gets an answer for each batch, except those that should move to a partition with a leader.
    fn deliver(&mut self, batches: &Each<Batch>, fitted: &mut Each<bool>) -> Result<()> {
        self.throttle.wait(Duration::MAX);
        let topic_id = self.cluster.topic_ids().get(&self.topic).copied().unwrap_or_default();
        self.cluster.persist(|cluster| {
            let mut partitions = keys(batches);
            if !partitions.iter().all(|it| cluster.has_leader(it)) {
                cluster.metadata(Some(std::slice::from_ref(&self.topic)))?;
                if (0..self.queues.len() as i32).any(|index| cluster.has_leader(&Partition::new(&self.topic, index))) {
                    let must_stay = |batch: &Batch| !batch.is_movable || batch.may_be_stored.load(Ordering::Relaxed);
                    partitions.retain(|it| cluster.has_leader(it) || must_stay(&batches[it]));
                }
            }
            let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(cluster.timeout_ms());
            cluster.ask_leaders_once(&partitions, fitted, &|leader: &mut Client, partitions: &[Partition]| {
                send(leader, request.clone(), topic_id, &self.throttle, partitions, batches)
            })
        })
    }

    fn move_records(&mut self, from: usize) {
        let records = std::mem::take(&mut self.queues[from].records);
        self.move_sticky();
        self.queues[self.sticky].records.extend(records);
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
        let is_movable = queue.records.iter().all(|(_, it)| it.key.is_none() && it.partition.is_none());
        Batch { bytes: builder.build().into(), records, is_movable, may_be_stored: AtomicBool::new(false) }
    }
}

/// `false`: the batch must be split.
fn send(
    leader: &mut Client,
    request: ProduceRequest,
    topic_id: Uuid,
    throttle: &Throttle,
    partitions: &[Partition],
    batches: &Each<Batch>,
) -> Answers<bool> {
    let topics = by_topic(
        partitions,
        |it| PartitionProduceData::default().with_index(it.index).with_records(Some(batches[it].bytes.clone())),
        |name, partitions| {
            TopicProduceData::default().with_name(name).with_topic_id(topic_id).with_partition_data(partitions)
        },
    );
    leader.open()?;
    let before = Each::from_iter(
        partitions.iter().map(|it| (it.clone(), batches[it].may_be_stored.swap(true, Ordering::Relaxed))),
    );
    let response = leader.call(&request.with_topic_data(topics))?;
    throttle.on_response(leader, response.throttle_time_ms);
    let answers = response.responses.into_iter().flat_map(|it| it.partition_responses).filter_map(|it| {
        let (partition, batch) = batches.get_key_value(&Partition::new(&partitions[0].topic, it.index))?;
        if is_refusal(it.error_code) {
            batch.may_be_stored.store(before.get(partition) != Some(&false), Ordering::Relaxed);
        }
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

/// Whether a broker gives this code only before it appends a batch.
fn is_refusal(code: i16) -> bool {
    use ResponseError::{CorruptMessage, NotEnoughReplicas, Unknown, UnknownServerError, UnknownTopicId};
    match ResponseError::try_from_code(code) {
        None | Some(UnknownServerError | Unknown(_)) => false,
        Some(CorruptMessage | NotEnoughReplicas | UnknownTopicId) => true,
        Some(error) => !error.is_retriable(),
    }
}
