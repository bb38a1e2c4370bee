//! Produce with [`extensions::IMPORT_TAG`]: the import of another cluster's batches, as [`extensions::import`] defines it.
//!
//! *Behaviour*: as for any produce request, the batches are checked here and handed to their shards before the next request
//! is read, and the request holds its part of the memory budget for produce requests until it is answered. A partition
//! that exceeds what is left of the request's bounds gets THROTTLING_QUOTA_EXCEEDED, and can be sent again.
//! *Not here*: whether the log ends where the span begins (`shard::replicas`).

use std::collections::BTreeMap;
use std::time::Duration;

use config::topic::is_importing;
use extensions::import::Span;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::PartitionProduceData;
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{ProduceRequest, ProduceResponse};
use limits::{IMPORT_BATCHES_MAX, IMPORT_END_MAX, IMPORT_OFFSETS_MAX};
use mesh::message::{ImportError, ImportOutcome, ImportPart, ShardImport};
use model::{ShardId, TopicId};
use records::batch::check_imported;
use shard::TopicKey;

use super::Refusal;
use super::check::{Found, locate};
use crate::broker::TimeSlice;
use crate::wire::error::{KafkaCode, NONE};
use crate::wire::response::EncodedResponse;
use crate::{Close, Pending, RequestContext};

/// The first version that names topics by id. A name may belong to another topic by the time the import arrives.
const VERSION_MIN: i16 = 13;

/// The indexes of a topic and of a partition in the request.
type Slot = (usize, usize);

/// The check of one request, and what it has let through so far.
struct Check<'a> {
    context: &'a RequestContext,
    slice: TimeSlice<'a>,
    batches: usize,
    offsets: i64,
}

pub(super) async fn start(context: &RequestContext, request: ProduceRequest) -> Result<Pending, Close> {
    let broker = context.broker.clone();
    let header = context.header;
    if request.acks == 0 {
        return Err(Close::RefusedWithoutAcks("a take-over needs acknowledgements".to_owned()));
    }
    if context.access().may_import() {
        context.session.throttle.waive_produce();
    }
    let received = broker.rt.now();
    let mut check = Check { context, slice: TimeSlice::new(&context.broker.rt, received), batches: 0, offsets: 0 };
    let mut by_shard = BTreeMap::<ShardId, (Vec<Slot>, Vec<ImportPart>)>::new();
    let mut response = ProduceResponse::default();
    for topic_data in &request.topic_data {
        let key = TopicKey::PublicId(TopicId(topic_data.topic_id));
        let topic = broker.shard.cx.destination(key);
        let topic = topic.map(|it| context.access().import(&it.topic.name, Some(it.topic.id)).map(|()| it));
        let mut entries = Vec::with_capacity(topic_data.partition_data.len());
        for data in &topic_data.partition_data {
            let checked = match request.acks == -1 && header.version >= VERSION_MIN {
                true => check.part(&topic, key, data).await,
                false => Err(Refusal::new(ResponseError::InvalidRequest, "an import needs version 13 and acks=-1")),
            };
            entries.push(match checked {
                Ok(part) => {
                    let (slots, parts) = by_shard.entry(broker.shard_of(part.partition)).or_default();
                    slots.push((response.responses.len(), entries.len()));
                    parts.push(part);
                    PartitionProduceResponse::default().with_index(data.index)
                }
                Err(refusal) => refusal.entry(data.index),
            });
        }
        let topic = TopicProduceResponse::default().with_topic_id(topic_data.topic_id);
        response.responses.push(topic.with_name(topic_data.name.clone()).with_partition_responses(entries));
    }
    let deadline = received.after(Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0)));
    let calls = Vec::from_iter(by_shard.into_iter().map(|(shard, (slots, parts))| {
        if shard != broker.shard.cx.id {
            context.session.on_remote_produce();
        }
        (slots, broker.ask(shard, ShardImport { deadline, parts }))
    }));
    response.throttle_time_ms = context.pause_ms();
    Ok(Pending::Import(Box::pin(async move {
        for (slots, call) in calls {
            for ((topic, partition), outcome) in slots.into_iter().zip(call.await.map_err(|_| Close::Stopping)?) {
                let entry = &mut response.responses[topic].partition_responses[partition];
                *entry = entry_of(entry.index, outcome);
            }
        }
        EncodedResponse::new(&broker, header, &response)
    })))
}

impl Check<'_> {
    async fn part(
        &mut self,
        topic: &Found,
        key: TopicKey<'_>,
        data: &PartitionProduceData,
    ) -> Result<ImportPart, Refusal> {
        if let Some(Err(denial)) = topic {
            return Err(Refusal::new(*denial, "an import needs Alter on the cluster and Write on the topic"));
        }
        let (destination, partition, _) = locate(topic, key, data.index)?;
        if !is_importing(&destination.topic.configs) {
            return Err(Refusal::of(ImportError::NotImporting));
        }
        let invalid = |why: String| Refusal::new(ResponseError::InvalidRequest, why);
        let Span(span) =
            Span::from_fields(&data.unknown_tagged_fields).ok_or_else(|| invalid("the span is missing".into()))?;
        let offsets = span.end - span.start;
        if span.end > IMPORT_END_MAX || offsets > IMPORT_OFFSETS_MAX {
            return Err(invalid(format!("a span has at most {IMPORT_OFFSETS_MAX} offsets, below {IMPORT_END_MAX}")));
        }
        let batches = data.records.clone().unwrap_or_default();
        let accepts_own_ids = self.context.broker.config.injected.accept_own_producer_ids.is_on();
        let mut position = 0;
        let mut left = span.clone();
        let mut count = 0;
        while position < batches.len() {
            if count == IMPORT_BATCHES_MAX {
                return Err(invalid(format!("an import has at most {IMPORT_BATCHES_MAX} batches")));
            }
            self.slice.pause_if_used_up().await;
            let header = check_imported(&batches[position..], left.clone(), accepts_own_ids).map_err(|error| {
                let refusal = Refusal::of(error);
                Refusal { message: format!("at byte {position} of the span {span:?}: {}", refusal.message), ..refusal }
            })?;
            self.context.session.usage.count_produced(&header, header.batch_bytes);
            position += header.batch_bytes;
            left.start = header.end_offset();
            count += 1;
        }
        if self.batches + count > IMPORT_BATCHES_MAX || self.offsets + offsets > IMPORT_OFFSETS_MAX {
            let why = "the request has too many batches or offsets: send this partition again";
            return Err(Refusal::new(ResponseError::ThrottlingQuotaExceeded, why));
        }
        self.batches += count;
        self.offsets += offsets;
        Ok(ImportPart { partition, span, batches })
    }
}

fn entry_of(index: i32, outcome: ImportOutcome) -> PartitionProduceResponse {
    let (code, log) = match outcome {
        Ok(log) => (NONE, log),
        Err(ref error @ ImportError::EndsElsewhere(ref log)) => (error.code(), log.clone()),
        Err(error) => return Refusal::of(error).entry(index),
    };
    let entry = PartitionProduceResponse::default().with_index(index).with_error_code(code);
    entry.with_base_offset(log.end).with_log_start_offset(log.start)
}
