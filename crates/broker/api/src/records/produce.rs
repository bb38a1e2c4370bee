//! Produce (API 0).
//!
//! *Behaviour*: batches are checked here, on the connection's core, and handed to their partitions' shards before the
//! next request is read. Only the acknowledgements are awaited later, so batches keep their order and do not delay each
//! other. While a batch is decompressed or compressed again (`broker::batch_checks`), its connection waits.
//! *Versions*: 3 to 13. 13 names topics by id (KIP-516).
//! *Not here*: imports (`import`), acks and offsets (`shard::replicas`), the order of responses (`connection`).

mod draft;
mod import;

use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use auth::acl::Operation;
use config::topic::is_importing;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse,
};
use kafka_protocol::protocol::StrBytes;
use mesh::ReplyFuture;
use mesh::message::{InTransaction, ProduceError, ProducePart, ShardProduce};
use metadata::controller::is_internal_topic;
use metadata::image::{Image, Topic};
use model::{PartitionId, ProducerId, ShardId};
use records::batch::{BatchHeader, ProducedError, ProducedLimits};
use replication::Acks;
use smallvec::SmallVec;

use crate::broker::{Broker, TimeSlice};
use crate::records::leader_hint::LeaderHints;
use crate::tags;
use crate::wire::error::{Code, KafkaCode};
use crate::wire::response::{CloseAfter, EncodedResponse};
use crate::{Close, Header, RequestContext};
use draft::{Blank, Draft};

/// First version whose responses name the leader if it is another broker.
const LEADER_HINTS_SINCE: i16 = 10;
/// First version in which a transactional batch adds its partition to the transaction (KIP-890).
const ADDS_PARTITIONS_SINCE: i16 = 12;

/// A produce request that has handed its batches to their shards and is waiting for the acknowledgements.
pub(crate) struct Pending {
    broker: Rc<Broker>,
    listener: usize,
    header: Header,
    /// With acks=0 there is no response. The request waits all the same, so that it holds its memory while its batches
    /// are queued for other shards.
    acks: Acks,
    pause_ms: i32,
    /// `None` once the response has been taken.
    draft: Option<Draft>,
    /// The errors of the shards so far.
    errors: Vec<(Slot, ProduceError)>,
    calls: SmallVec<[ShardCall; 1]>,
}

/// The call to one shard, and where its outcomes go in the response.
struct ShardCall {
    slots: Slots,
    call: ReplyFuture<ShardProduce>,
}

type Slot = (Blank, PartitionId);
type Slots = SmallVec<[Slot; 1]>;

/// The parts for each shard, in the order of the shards.
#[derive(Default)]
struct PartsByShard(SmallVec<[(ShardId, Slots, Vec<ProducePart>); 1]>);

impl PartsByShard {
    fn add(&mut self, shard: ShardId, slot: Slot, part: ProducePart) {
        match self.0.binary_search_by_key(&shard, |(known, ..)| *known) {
            Ok(index) => {
                let (_, slots, parts) = &mut self.0[index];
                slots.push(slot);
                parts.push(part);
            }
            Err(index) => self.0.insert(index, (shard, [slot].into(), vec![part])),
        }
    }
}

/// A batch that is refused before any shard sees it.
struct Refusal {
    code: Code,
    message: String,
    /// The indexes of the invalid records in the batch; empty if the whole batch is refused (KIP-467).
    records: Vec<i32>,
}

impl Refusal {
    fn new(error: ResponseError, message: impl Into<String>) -> Refusal {
        Refusal { code: error.code(), message: message.into(), records: Vec::new() }
    }

    fn of(error: impl KafkaCode + ToString) -> Refusal {
        Refusal { code: error.code(), message: error.to_string(), records: Vec::new() }
    }

    fn entry(self, index: i32) -> PartitionProduceResponse {
        let message = StrBytes::from_string(self.message);
        let describe = |index: i32| {
            BatchIndexAndErrorMessage::default()
                .with_batch_index(index)
                .with_batch_index_error_message(Some(message.clone()))
        };
        PartitionProduceResponse::default()
            .with_index(index)
            .with_error_code(self.code)
            .with_base_offset(-1)
            .with_record_errors(self.records.into_iter().map(describe).collect())
            .with_error_message(Some(message))
    }
}

/// Checks the batches and hands them to their shards.
pub(crate) async fn start(context: &RequestContext, request: ProduceRequest) -> Result<crate::Pending, Close> {
    if tags::IMPORT.is_in(&request.unknown_tagged_fields) {
        // Boxed, so that the futures of other requests have no room for it.
        return Box::pin(import::start(context, request)).await;
    }
    let (broker, session, header) = (&context.broker, &context.session, context.header);
    let received = broker.rt.now();
    let acks = match request.acks {
        0 => Some(Acks::None),
        1 => Some(Acks::Leader),
        -1 => Some(Acks::All),
        _ => None,
    };
    let mut by_shard = PartsByShard::default();
    let mut draft = Draft::new(header, &request.topic_data);
    let is_v2 = header.version >= ADDS_PARTITIONS_SINCE;
    let transaction = transactional_id(&request).map(|id| InTransaction { id: id.into(), is_v2 });
    let follows_refusal = session.follows_refusal(received);
    let (mut refused, mut producer) = (false, None);
    let mut slice = TimeSlice::new(&broker.rt, received);
    // The metadata of a new topic may arrive a moment later, so the request waits for it. If this batch were refused
    // and the next one accepted, their order would be wrong.
    let metadata_deadline = session.awaits_topics_until(received);
    for topic_data in &request.topic_data {
        draft.begin_topic(topic_data);
        let find = |image: &Image| {
            let found = context.access().topic(image, Operation::Write, &topic_data.name, topic_data.topic_id);
            found.map(Option::<&Arc<Topic>>::cloned).transpose()
        };
        let topic = broker.shard.cx.view.await_metadata(metadata_deadline, find).await;
        if topic.is_none() {
            session.on_topic_missed(broker.rt.now());
        }
        for partition_data in topic_data.partition_data.iter() {
            let blank = draft.blank(partition_data.index);
            let located = acks
                .ok_or_else(|| Refusal::new(ResponseError::InvalidRequiredAcks, "acks must be -1, 0 or 1"))
                .and_then(|_| locate(&topic, topic_data, partition_data, header.version));
            let checked = match located {
                Ok((topic, id)) => check(broker, &mut slice, topic, id, partition_data, &transaction).await,
                Err(refusal) => Err(refusal),
            };
            match checked.and_then(|part| of_one_producer(part, &mut producer)) {
                Ok(part) => by_shard.add(broker.shard_of(part.partition), (blank, part.partition), part),
                Err(mut refusal) => {
                    // The entry of a record is twenty times its least size, so only one batch gets many.
                    refusal.records.truncate(if refused { 1 } else { usize::MAX });
                    refused = true;
                    session.on_batch_refused(received);
                    draft.fail(blank, refusal.entry(partition_data.index));
                }
            }
        }
        draft.end_topic();
    }
    let acks = acks.unwrap_or(Acks::Leader);
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let mut calls = SmallVec::with_capacity(by_shard.0.len());
    for (shard, slots, parts) in by_shard.0 {
        session.affinity.on_call(shard);
        if shard != broker.shard.cx.id {
            session.on_remote_produce();
        }
        let call = ShardProduce { acks, deadline: received.after(timeout), received, follows_refusal, parts };
        calls.push(ShardCall { slots, call: broker.ask(shard, call) });
    }
    if acks == Acks::None && refused {
        return Err(Close::RefusedWithoutAcks);
    }
    Ok(crate::Pending::Produce(Pending {
        broker: broker.clone(),
        listener: session.listener,
        header,
        acks,
        pause_ms: context.pause_ms(),
        draft: Some(draft),
        errors: Vec::new(),
        calls,
    }))
}

/// The id counts only if a batch is transactional: Erlang's clients send an empty one with ordinary batches.
pub(crate) fn transactional_id(request: &ProduceRequest) -> Option<&str> {
    let id = request.transactional_id.as_ref()?;
    let mut batches = request.topic_data.iter().flat_map(|topic| &topic.partition_data).flat_map(|it| &it.records);
    batches.any(|batch| BatchHeader::parse(batch).is_ok_and(|header| header.is_transactional())).then_some(id.as_str())
}

fn locate<'a>(
    topic: &'a Option<Result<Arc<Topic>, ResponseError>>,
    topic_data: &TopicProduceData,
    partition_data: &PartitionProduceData,
    version: i16,
) -> Result<(&'a Topic, PartitionId), Refusal> {
    let topic = topic.as_ref().ok_or_else(|| {
        if version >= 13 {
            Refusal::new(ResponseError::UnknownTopicId, format!("there is no topic with id {}", topic_data.topic_id))
        } else {
            let name = topic_data.name.as_str();
            Refusal::new(ResponseError::UnknownTopicOrPartition, format!("there is no topic {name}"))
        }
    })?;
    let topic = topic.as_ref().map_err(|denial| Refusal::new(*denial, "no ACL allows writing to this topic"))?;
    if is_internal_topic(&topic.name) {
        let message = format!("only coordinators write to {}", topic.name);
        return Err(Refusal::new(ResponseError::InvalidTopicException, message));
    }
    let index = partition_data.index;
    if topic.partition(index).is_none() {
        let message = format!("topic {} has no partition {index}", topic.name);
        return Err(Refusal::new(ResponseError::UnknownTopicOrPartition, message));
    }
    Ok((topic, PartitionId { topic_id: topic.id, partition: index }))
}

/// Validates a partition's batch, and recompresses it if the topic is configured with a different codec.
async fn check(
    broker: &Broker,
    slice: &mut TimeSlice<'_>,
    topic: &Topic,
    partition: PartitionId,
    data: &PartitionProduceData,
    transaction: &Option<InTransaction>,
) -> Result<ProducePart, Refusal> {
    if broker.config.injected.check_import_in_handler && is_importing(&topic.configs) {
        return Err(Refusal::of(ProduceError::Importing));
    }
    let batch = data.records.clone().unwrap_or_default();
    let gone = || Refusal::new(ResponseError::UnknownTopicOrPartition, "the topic is being deleted");
    let (allowed, codec) = broker.shard.cx.view.batch_limits(topic.id, broker.rt.wall_ms()).ok_or_else(gone)?;
    let allowed = ProducedLimits { is_transactional: transaction.is_some(), ..allowed };
    let refuse = |error: ProducedError| {
        if let ProducedError::Timestamp { .. } = error {
            broker.shard.housekeeping.on_timestamps_refused(&topic.name, &batch);
        }
        Refusal { code: error.code(), message: error.to_string(), records: error.records().to_vec() }
    };
    let (batch, header) = broker.batch_checks.admit(slice, &batch, allowed, codec).await.map_err(refuse)?;
    Ok(ProducePart { partition, batch, header, transaction: transaction.clone() })
}

/// A request in a transaction has a valid id and one producer, so it costs at most one question to the coordinator for
/// each shard. `first` is the producer of its first batch.
fn of_one_producer(part: ProducePart, first: &mut Option<(ProducerId, i16)>) -> Result<ProducePart, Refusal> {
    let Some(transaction) = &part.transaction else { return Ok(part) };
    if !transaction.has_valid_id() {
        let message = format!("a transactional id has 1 to {} bytes", transactions::ID_BYTES);
        return Err(Refusal::new(ResponseError::InvalidRequest, message));
    }
    let producer = (part.header.producer_id, part.header.producer_epoch);
    if *first.get_or_insert(producer) != producer {
        return Err(Refusal::new(ResponseError::InvalidRecord, "a transaction's batches have different producers"));
    }
    Ok(part)
}

impl Pending {
    /// Waits for the acknowledgements of all parts, then builds the response.
    pub(crate) fn poll_response(&mut self, context: &mut Context<'_>) -> Poll<Result<EncodedResponse, Close>> {
        while let (Some(ShardCall { slots, call }), Some(draft)) = (self.calls.last_mut(), &mut self.draft) {
            let outcomes = ready!(Pin::new(call).poll(context)).map_err(|_| Close::Stopping)?;
            for (slot, outcome) in slots.iter().zip(outcomes) {
                match outcome {
                    Ok(it) => draft.acknowledge(
                        slot.0,
                        it.base_offset,
                        it.log_append_time_ms.unwrap_or(-1),
                        it.log_start_offset,
                    ),
                    Err(error) => self.errors.push((*slot, error)),
                }
            }
            self.calls.pop();
        }
        let Some(mut draft) = self.draft.take().filter(|_| self.acks != Acks::None) else {
            return Poll::Ready(Ok(EncodedResponse::default()));
        };
        let endpoints = if self.errors.is_empty() { Vec::new() } else { self.describe_errors(&mut draft) };
        draft.error_codes().for_each(|code| self.broker.metrics.error(code));
        let close_after = if self.redirects() { CloseAfter::Yes } else { CloseAfter::No };
        Poll::Ready(Ok(EncodedResponse {
            frame: draft.finish(self.pause_ms, &endpoints)?,
            close_after,
            is_backlog: false,
        }))
    }

    /// Whether to close the connection after the response. True if a batch failed for lack of replicas and no
    /// controller is known, because another broker may then have become the leader. An error code alone would make
    /// clients retry here; closing the connection makes them ask another broker for the leader.
    fn redirects(&self) -> bool {
        let lacks_replicas = self.errors.iter().any(|(_, error)| {
            let error = ResponseError::try_from_code(self.header.code(error));
            matches!(error, Some(ResponseError::NotEnoughReplicas | ResponseError::NotEnoughReplicasAfterAppend))
        });
        lacks_replicas && self.broker.image().controller().is_none()
    }

    /// Also names the leader of each partition that this broker does not lead, and returns their addresses (KIP-951).
    fn describe_errors(&self, draft: &mut Draft) -> Vec<NodeEndpoint> {
        let image = self.broker.image();
        let mut hints = LeaderHints::new(&image, &self.broker, self.listener);
        for &((blank, id), error) in &self.errors {
            let code = self.header.code(&error);
            let mut entry = Refusal { code, message: error.to_string(), records: Vec::new() }.entry(id.partition);
            if self.header.version >= LEADER_HINTS_SINCE
                && code == ResponseError::NotLeaderOrFollower.code()
                && let Some(partition) = image.listed_topic(id.topic_id).and_then(|topic| topic.partition(id.partition))
                && let Some((leader, epoch)) = hints.elsewhere(partition)
            {
                entry.current_leader = LeaderIdAndEpoch::default().with_leader_id(leader).with_leader_epoch(epoch);
            }
            draft.fail(blank, entry);
        }
        hints.of_produce()
    }
}
