//! ShareFetch (API 78).
//!
//! *Behaviour*: applies the request's acknowledgements, and locks records of the session's partitions for the consumer
//! once those are durable. It first waits for `min_bytes` of them. A request that renews locks, ends the
//! session, asks for no bytes or exceeds its quota acquires nothing.
//! *Versions*: 1 and 2; renewals (KIP-1222) and a strict limit of records (KIP-1206) from 2 on.
//! *Why* acknowledgements come first: storing them may take seconds, during which acquired records would hold their
//! locks and their memory.
//! *Why* `batch_size` is ignored: locks are not kept in batches.

mod acquire;
mod respond;

use std::collections::BTreeSet;

use kafka_protocol::ResponseError::{CoordinatorNotAvailable, ShareSessionLimitReached};
use kafka_protocol::messages::share_fetch_request::FetchPartition;
use kafka_protocol::messages::{ShareFetchRequest, ShareFetchResponse};
use mesh::message::AcquireMode;

use super::room;
use super::share::{self, Acknowledgements, Claim, FINAL_EPOCH, FIRST_EPOCH, Key, Refusal, Session};
use crate::broker::Stopping;
use crate::throttle::Metered;
use crate::wire::response::{EncodedResponse, Response};
use crate::{Close, RequestContext};
use acquire::{Acquisition, Terms};

pub(crate) async fn run(context: &RequestContext, request: ShareFetchRequest) -> Result<EncodedResponse, Close> {
    let (mut terms, mut session) = match terms(context, &request).and_then(|it| Ok((it, session(context, &request)?))) {
        Ok(begun) => begun,
        Err(refusal) => return refuse(context, &request, refusal).await,
    };
    let sent = acknowledgements(&request).send(context, &mut session);
    let mut acquisition = Acquisition::new(context, &session);
    acquisition.join_added(&context.broker, &mut session).await.map_err(|Stopping| Close::Stopping)?;
    let mut outcomes = sent.outcomes().await.map_err(|Stopping| Close::Stopping)?;
    if terms.records_max > 0 && terms.bytes_max == 0 {
        // The request allows no bytes. Wait out its time all the same, or else the consumer would ask again in a tight
        // loop.
        room::unless_needed(context, None, context.broker.rt.sleep_until(terms.deadline)).await;
    } else if terms.records_max > 0 {
        let quota = context.metered_fetch();
        if let Some(allowed_bytes) = quota.as_ref().map_or(Some(usize::MAX), Metered::readable_bytes) {
            terms.bytes_max = terms.bytes_max.min(allowed_bytes);
            acquisition.run(context, &mut session, &terms).await.map_err(|Stopping| Close::Stopping)?;
        }
        context.broker.metrics.fetched(acquisition.records as u64, acquisition.bytes);
        context.session.usage.count_consumed(acquisition.records as u64, acquisition.bytes);
        quota.inspect(|quota| session.on_pause(quota.charge(acquisition.bytes)));
    }
    context.session.share_session.put_back(session).await;
    named(&request).for_each(|(key, _)| _ = outcomes.entry(key).or_default());
    respond::encode(context, share::group_id(request.group_id.as_ref()), outcomes, acquisition)
}

fn named(request: &ShareFetchRequest) -> impl Iterator<Item = (Key, &FetchPartition)> {
    request.topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| ((topic.topic_id, it.partition_index), it)))
}

fn terms(context: &RequestContext, request: &ShareFetchRequest) -> Result<Terms, Refusal> {
    let (broker, size) = (&context.broker, |number: i32| usize::try_from(number).unwrap_or(0));
    if request.is_renew_ack
        && [request.max_records, request.max_bytes, request.min_bytes, request.max_wait_ms] != [0; 4]
    {
        return Err(Refusal::invalid("a fetch that renews locks must have 0 for its records, bytes and wait"));
    }
    Ok(Terms {
        mode: match request.share_acquire_mode {
            0 => AcquireMode::BatchOptimized,
            1 => AcquireMode::RecordLimit,
            _ => return Err(Refusal::invalid("the acquire mode must be 0 or 1")),
        },
        records_max: if request.share_session_epoch == FINAL_EPOCH { 0 } else { size(request.max_records) },
        bytes_min: size(request.min_bytes),
        bytes_max: size(request.max_bytes).min(broker.config.broker.fetch_max_bytes),
        deadline: room::deadline(broker, if request.min_bytes > 0 { request.max_wait_ms } else { 0 }),
    })
}

fn session(context: &RequestContext, request: &ShareFetchRequest) -> Result<Box<Session>, Refusal> {
    let place = &context.session.share_session;
    let session_epoch = request.share_session_epoch;
    let claim = Claim::new(request.group_id.as_ref(), request.member_id.as_deref(), session_epoch)?;
    let mut session = match session_epoch {
        FIRST_EPOCH if named(request).any(|(_, it)| !it.acknowledgement_batches.is_empty()) => {
            return Err(Refusal::invalid("a request that opens a share session cannot acknowledge records"));
        }
        FIRST_EPOCH => place.open(context, claim)?,
        FINAL_EPOCH => return place.resume(claim),
        _ => place.resume(claim)?,
    };
    session.update(named(request).map(|(key, _)| key), partitions_to_forget(request).into_iter())?;
    Ok(session)
}

/// Returns the partitions that the request removes from its share session. A request may name a partition both among
/// its topics and among its forgotten topics. If it has acknowledgements for that partition, the partition is removed.
/// If it has none, the partition stays: librdkafka sends such a request when a deleted topic returns with the same id.
fn partitions_to_forget(request: &ShareFetchRequest) -> BTreeSet<Key> {
    let topics = request.forgotten_topics_data.iter();
    let mut keys = BTreeSet::from_iter(topics.flat_map(|it| it.partitions.iter().map(|index| (it.topic_id, *index))));
    for (key, _) in named(request).filter(|(_, it)| it.acknowledgement_batches.is_empty()) {
        keys.remove(&key);
    }
    keys
}

fn acknowledgements(request: &ShareFetchRequest) -> Acknowledgements {
    let mut all = Acknowledgements::new(request.is_renew_ack);
    for (key, partition) in named(request).filter(|(_, it)| !it.acknowledgement_batches.is_empty()) {
        let batches = partition.acknowledgement_batches.iter();
        all.add(key, batches.map(|it| (it.first_offset, it.last_offset, &it.acknowledge_types[..])));
    }
    all
}

async fn refuse(
    context: &RequestContext,
    request: &ShareFetchRequest,
    refusal: Refusal,
) -> Result<EncodedResponse, Close> {
    let broker = &context.broker;
    // These states last, and Java's consumer asks again without a pause.
    if matches!(refusal, Refusal::Explained(ShareSessionLimitReached | CoordinatorNotAvailable, _)) {
        room::unless_needed(context, None, broker.rt.sleep_until(room::deadline(broker, request.max_wait_ms))).await;
    }
    ShareFetchResponse::default()
        .with_throttle_time_ms(context.pause_ms())
        .with_error_code(share::code(Some(refusal)))
        .with_error_message(share::message(Some(refusal)))
        .into_encoded(broker, context.header)
}
