//! Produce (API 0).
//!
//! *Behaviour*: batches are checked here, on the connection's core, and handed to their partitions' shards before the
//! next request is read. Only the acknowledgements are awaited later, so batches keep their order and do not delay each
//! other. While a batch is decompressed (`broker::batch_checks`) or compressed again (`recompress`), its connection waits.
//! *Versions*: 3 to 13. 13 names topics by id (KIP-516).
//! *Not here*: imports (`import`), acks and offsets (`shard::replicas`), the order of responses (`connection`).

mod check;
mod draft;
mod handover;
mod import;
mod recompress;
mod refused;
mod request;

use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse,
};
use kafka_protocol::protocol::StrBytes;
use mesh::message::ProduceError;
use model::Monotonic;
use replication::Acks;
use smallvec::SmallVec;

use crate::broker::{Broker, timeout};
use crate::records::leader_hint::LeaderHints;
use crate::tags;
use crate::wire::error::{Code, KafkaCode};
use crate::wire::response::{CloseAfter, EncodedResponse};
use crate::{Close, Header, RequestContext, Session};
use check::{Check, Found};
use draft::Draft;
use handover::{Handover, ShardCall, Slot};
pub(crate) use refused::RefusedBatches;
pub(crate) use request::Request;

/// First version whose responses name the leader if it is another broker.
const LEADER_HINTS_SINCE: i16 = 10;
/// The longest [`Pending::redirect_delay`]. Two of them outlast the time that brokers need to find each other again.
const REDIRECT_DELAY_MAX: Duration = Duration::from_secs(1);

/// A produce request that has handed its batches to their shards and is waiting for the acknowledgements.
pub(crate) struct Pending {
    broker: Rc<Broker>,
    session: Rc<Session>,
    header: Header,
    /// With acks=0 there is no response. The request waits all the same, so that it holds its memory until its batches
    /// are flushed.
    acks: Acks,
    /// Why the connection ends after that wait, if a batch with acks=0 was refused before any shard saw it.
    close: Option<Box<Close>>,
    pause_ms: i32,
    deadline: Monotonic,
    /// `None` once the response has been taken.
    draft: Option<Draft>,
    /// The errors of the shards so far.
    errors: Vec<(Slot, ProduceError)>,
    calls: SmallVec<ShardCall, 1>,
}

/// A batch that is refused before any shard sees it.
struct Refusal {
    code: Code,
    message: String,
    /// The indexes of the invalid records in the batch; empty if the whole batch is refused (KIP-467).
    records: Vec<i32>,
}

impl Refusal {
    #[cold]
    fn new(error: ResponseError, message: impl Into<String>) -> Refusal {
        Refusal { code: error.code(), message: message.into(), records: Vec::new() }
    }

    fn of(error: impl KafkaCode + ToString) -> Refusal {
        Refusal { code: error.code(), message: error.to_string(), records: Vec::new() }
    }

    #[cold]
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
pub(crate) async fn start(context: &RequestContext, request: Request) -> Result<crate::Pending, Close> {
    let broker = &context.broker;
    let session = &context.session;
    let header = context.header;
    if request.has_tags()
        && let request = request.by_library(header)?
        && tags::IMPORT.is_in(&request.unknown_tagged_fields)
    {
        // Boxed, so that the futures of other requests have no room for it.
        return Box::pin(import::start(context, request)).await;
    }
    let received = broker.rt.now();
    let mut check = Check::new(context, &request, received);
    let acks = check.acks().unwrap_or(Acks::Leader);
    let deadline = received.after(timeout(request.timeout_ms));
    let arrival = session.refused_batches.arrival(received);
    let mut handover = Handover::new(context, request.counts.partitions, acks, arrival, deadline);
    // The metadata of a new topic may arrive a moment later, so the request waits for it. If this batch were refused
    // and the next one accepted, their order would be wrong.
    let metadata_deadline = session.awaits_topics_until(received);
    let mut draft = Draft::new(header, request.counts);
    let mut entries = request.entries();
    let mut close = None;
    for _ in 0..request.counts.topics {
        let (key, partitions) = entries.begin_topic();
        draft.begin_topic(key, partitions);
        let topic = broker.shard.cx.view.await_metadata(metadata_deadline, |image| check.topic(image, key)).await;
        if topic.is_none() {
            session.on_topic_missed(broker.rt.now());
        }
        for _ in 0..partitions {
            let (index, batch) = entries.partition();
            let blank = draft.blank(index);
            if let Err(mut refusal) = check.batch(&topic, key, index, batch, (&mut handover, blank)).await {
                // The entry of a record is twenty times its least size, so only one batch gets many.
                refusal.records.truncate(if draft.has_failures() { 1 } else { usize::MAX });
                if let Ok((_, partition, _)) = check::locate(&topic, key, index) {
                    session.refused_batches.on_refused(partition);
                }
                if request.acks == 0 {
                    close = Some(acks_zero_close_reason(&topic, index, &refusal));
                }
                draft.fail(blank, refusal.entry(index));
            }
        }
        entries.end_topic();
        draft.end_topic();
    }
    let calls = handover.finish();
    Ok(crate::Pending::Produce(Box::new(Pending {
        broker: broker.clone(),
        session: session.clone(),
        header,
        acks,
        close,
        pause_ms: context.pause_ms(),
        deadline,
        draft: Some(draft),
        errors: Vec::new(),
        calls,
    })))
}

/// Builds the reason for closing the connection of a producer whose batch with acks=0 was refused. It is boxed to keep
/// the future of every produce request small.
#[cold]
fn acks_zero_close_reason(topic: &Found, index: i32, refusal: &Refusal) -> Box<Close> {
    Box::new(Close::RefusedWithoutAcks(match topic {
        Some(Ok(destination)) => format!("{}-{index}: {}", destination.topic.name, refusal.message),
        Some(Err(_)) | None => refusal.message.escape_debug().to_string(),
    }))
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
            return Poll::Ready(self.take_close_reason().map_or(Ok(EncodedResponse::default()), Err));
        };
        let endpoints = if self.errors.is_empty() { Vec::new() } else { self.describe_errors(&mut draft) };
        draft.error_codes().for_each(|code| self.broker.metrics.error(code));
        let close_after =
            if self.redirects() { CloseAfter::Redirect { delay: self.redirect_delay() } } else { CloseAfter::No };
        Poll::Ready(Ok(EncodedResponse {
            frame: draft.finish(self.pause_ms, &endpoints)?,
            close_after,
            is_backlog: false,
        }))
    }

    /// A producer with acks=0 learns of a refused batch only by the end of its connection.
    fn take_close_reason(&mut self) -> Option<Close> {
        self.close.take().map(|close| *close).or_else(|| {
            let ((_, id), error) = self.errors.first()?;
            Some(Close::RefusedWithoutAcks(format!("{}: {error}", self.broker.shard.cx.name_of(*id))))
        })
    }

    /// Whether to close the connection after the response. True if a batch failed for lack of replicas while no
    /// metadata arrives, because another broker may then have become the leader. An error code alone would make
    /// clients retry here; closing the connection makes them ask another broker for the leader.
    fn redirects(&self) -> bool {
        let lacks_replicas = self.errors.iter().any(|(_, error)| {
            let error = ResponseError::try_from_code(self.header.code(error));
            matches!(error, Some(ResponseError::NotEnoughReplicas | ResponseError::NotEnoughReplicasAfterAppend))
        });
        lacks_replicas && (self.broker.image().controller().is_none() || self.broker.is_outdated())
    }

    /// How long to hold the response back if a leader without a controller has refused a batch at once. After a gap in
    /// the network, a client may be back before the followers, and would use up its retries in a moment: sarama has
    /// three. The delay grows with the outage, so that it hardly slows the move of clients to a new leader.
    fn redirect_delay(&self) -> Option<Duration> {
        self.errors.iter().find(|(_, error)| *error == ProduceError::NotEnoughReplicas)?;
        let (lost_at, now) = (self.broker.shard.cx.view.controller_lost_for(Duration::ZERO)?, self.broker.rt.now());
        Some((now.since(lost_at) / 3).min(REDIRECT_DELAY_MAX).min(self.deadline.since(now)))
    }

    /// Also names the leader of each partition that this broker does not lead, and returns their addresses (KIP-951).
    fn describe_errors(&self, draft: &mut Draft) -> Vec<NodeEndpoint> {
        let image = self.broker.image();
        let mut hints = LeaderHints::new(&image, &self.broker, self.session.listener);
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
