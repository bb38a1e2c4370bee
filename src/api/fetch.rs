//! Fetch (API 1).
//!
//! *Behaviour*: reads the available records. If they are below the client's minimum size, waits until a shard has more,
//! then reads again. A waiting request is woken when the high watermark advances; nothing is polled. The first batch of
//! a response is returned whatever its size, so that a client with a small buffer can always make progress (KIP-74).
//! A consumer that names its rack may be sent to a follower, and may read there (KIP-392).
//! *Versions*: 4 to 18. Fetch sessions (KIP-227) are not supported: session id 0 tells the client to send all its
//! partitions each time, and a session epoch above 0, which continues a session, is refused.
//! *Not here*: what may be read (`replication`), reading it (`shard::reads`).

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use config::broker::ReadPolicy;
use futures_lite::future::or;
use futures_util::stream::{FuturesUnordered, StreamExt};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::{
    EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use metadata::image::Topic;
use model::{LeaderEpoch, Monotonic, PartitionId, ShardId};
use runtime::local::Permit;
use security::acl::Operation;
use security::quota::Rate;

use crate::api::error::{self, Code};
use crate::api::frame::LARGE_FIELD_BYTES_MIN;
use crate::api::leader_hint::LeaderHints;
use crate::api::response::{CloseAfter, EncodedResponse, Response};
use crate::api::throttle::Metered;
use crate::api::{Close, Header, RequestContext};
use crate::broker::{Broker, Stopping};
use crate::limits;
use crate::message::{ConfirmReads, FetchError, FetchOutcome, FetchPart, Fetched, Location, ShardFetch, ShardWatch};

/// First version whose responses name the leader if it is another broker.
const LEADER_HINTS_SINCE: i16 = 16;

/// A partition of the request, or the code with which it is refused before any shard is asked.
type Target = Result<FetchPart, Code>;

pub(super) async fn run(context: &RequestContext, request: FetchRequest) -> Result<EncodedResponse, Close> {
    let (broker, header) = (&context.broker, context.header);
    if request.session_epoch > 0 {
        let refusal = FetchResponse::default().with_error_code(ResponseError::FetchSessionIdNotFound.code());
        return refusal.into_encoded(broker, header);
    }
    let is_crowded = broker.small_bytes.left() < broker.small_bytes.total() / 4;
    let wait_max = if is_crowded { limits::FETCH_WAIT_CROWDED_MAX } else { limits::FETCH_WAIT_MAX };
    let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0)).min(wait_max);
    let deadline = broker.rt.now().after(wait);
    let bytes_min = usize::try_from(request.min_bytes).unwrap_or(0);
    let bytes_max = usize::try_from(request.max_bytes).unwrap_or(0).min(broker.config.broker.fetch_max_bytes);
    let quota = context.metered(Rate::Consume);
    let Some(allowed_bytes) = quota.as_ref().map_or(Some(bytes_max), Metered::readable_bytes) else {
        let pause_ms = quota.map_or(0, |quota| quota.charge(0));
        return FetchResponse::default().with_throttle_time_ms(pause_ms).into_encoded(broker, header);
    };
    let bytes_max = bytes_max.min(allowed_bytes);
    let (mut targets, version) = targets(context, &request);
    let policy = broker.config.broker.read_policy();
    let location = (!request.rack_id.is_empty() && policy != ReadPolicy::None)
        .then(|| Location { rack: request.rack_id.as_str().into(), listener: context.session.listener });
    if location.is_some() && policy == ReadPolicy::Safe {
        confirm(broker, &mut targets).await.map_err(|Stopping| Close::Stopping)?;
    }
    let read = wait_and_read(broker, &targets, location, (bytes_min, bytes_max), deadline).await;
    let (outcomes, held) = read.map_err(|Stopping| Close::Stopping)?;
    refuse_revoked(context, &request, version, &mut targets);
    let (mut bytes, mut records) = (0, 0);
    for (part, fetched) in read_parts(&targets, &outcomes) {
        bytes += fetched.records.len();
        records += u64::try_from(fetched.next_offset - part.offset).unwrap_or(0);
    }
    broker.metrics.fetched(records, bytes);
    let close_after = redirects(broker, &targets);
    let leaders = leaders(context, &targets, &outcomes);
    let all_records = read_parts(&targets, &outcomes).map(|(_, fetched)| &fetched.records);
    let large: Vec<Bytes> = all_records.filter(|records| records.len() >= LARGE_FIELD_BYTES_MIN).cloned().collect();
    let is_backlog = read_parts(&targets, &outcomes).any(|(_, fetched)| fetched.is_backlog);
    let response = respond(header, request.topics, targets, outcomes, leaders);
    let response = response.with_throttle_time_ms(quota.map_or(0, |quota| quota.charge(bytes)));
    Ok(EncodedResponse { held, close_after, is_backlog, ..EncodedResponse::new(broker, header, &response, &large)? })
}

/// Waits until the replicas have what was acknowledged before now, and marks those that cannot prove it.
async fn confirm(broker: &Broker, targets: &mut [Target]) -> Result<(), Stopping> {
    let ids = targets.iter().flatten().map(|part| (part.partition, part.partition)).collect();
    let proven = broker.ask_each(ids, ConfirmReads).await?;
    targets.iter_mut().flatten().zip(proven).for_each(|(part, is_proven)| part.is_in_doubt = !is_proven);
    Ok(())
}

/// Minimum time that a connection stays open before the broker closes it to redirect the consumer.
const STAY_MIN: Duration = Duration::from_secs(1);

/// Decides whether to close the connection after the response, so that the consumer looks for another leader. This is
/// done when the broker has probably been replaced as leader and so gets no new records. The broker keeps closing
/// connections for a while, because a client that knows no other broker yet reconnects immediately.
fn redirects(broker: &Broker, targets: &[Target]) -> CloseAfter {
    let Some(until) = broker.redirects_until() else { return CloseAfter::No };
    let image = broker.image();
    let mut partitions = targets.iter().flatten().filter_map(|part| image.partition(part.partition));
    let could_be_led_elsewhere =
        partitions.any(|partition| partition.replicas.len() > 1 && !broker.stays_in_site(&image, partition));
    let stayed = broker.rt.now().before(STAY_MIN);
    if could_be_led_elsewhere { CloseAfter::IfOpenedBefore(until.min(stayed)) } else { CloseAfter::No }
}

/// Reads until there is enough data or the deadline has passed. Returns the outcomes and the memory permit for their
/// records.
async fn wait_and_read(
    broker: &Broker,
    targets: &[Target],
    location: Option<Location>,
    (bytes_min, bytes_max): (usize, usize),
    deadline: Monotonic,
) -> Result<(Vec<Option<FetchOutcome>>, Option<Permit>), Stopping> {
    let wanted = targets.iter().flatten().fold(0, |sum: usize, part| sum.saturating_add(part.bytes_max));
    loop {
        // Clients that do not read their responses use up the response budget, so responses shrink as the budget runs
        // low.
        let share = (broker.response_bytes.left() / 8).max(limits::RESPONSE_BYTES_MIN);
        let bytes_max = bytes_max.min(share);
        let mut held = broker.response_bytes.try_acquire(bytes_max.min(wanted));
        let outcomes = read(broker, targets, &location, bytes_max).await?;
        let found: usize = outcomes.iter().flatten().flatten().map(|fetched| fetched.records.len()).sum();
        held.iter_mut().for_each(|held| held.shrink_to(found));
        let failed = targets.iter().any(Result::is_err) || outcomes.iter().flatten().any(is_urgent);
        let has_enough = targets.is_empty() || found >= bytes_min.min(bytes_max);
        // A client that lags does not wait: the read stopped at a size limit or at a segment's end, not at the end of
        // the log.
        let lags = || read_parts(targets, &outcomes).any(|(_, fetched)| fetched.next_offset < fetched.high_watermark);
        if has_enough || failed || lags() || broker.rt.now() >= deadline {
            return Ok((outcomes, held));
        }
        drop(held);
        let ends =
            read_parts(targets, &outcomes).map(|(part, fetched)| (part.partition, fetched.next_offset)).collect();
        // A stopping broker does not wait for more records: the consumer gets what there is.
        let woken =
            broker.shard.wait_until_stop(watch(broker, ends, location.is_some(), bytes_min - found, deadline)).await;
        let Some(Ok(())) = woken else { return Ok((outcomes, None)) };
    }
}

/// The parts that were read without an error, with their results.
fn read_parts<'a>(
    targets: &'a [Target],
    outcomes: &'a [Option<FetchOutcome>],
) -> impl Iterator<Item = (&'a FetchPart, &'a Fetched)> {
    targets.iter().zip(outcomes).filter_map(|(target, outcome)| match (target, outcome) {
        (Ok(part), Some(Ok(fetched))) => Some((part, fetched)),
        _ => None,
    })
}

/// Must the client get this outcome without waiting for more records?
fn is_urgent(outcome: &FetchOutcome) -> bool {
    outcome.as_ref().map_or(true, |fetched| fetched.diverging.is_some() || fetched.preferred_replica.is_some())
}

/// Reads all targets, up to `bytes_max` in total. The shards are called one at a time, starting with the owner of the
/// request's first partition. Clients rotate the partitions between fetches, so none is starved (KIP-74).
async fn read(
    broker: &Broker,
    targets: &[Target],
    location: &Option<Location>,
    bytes_max: usize,
) -> Result<Vec<Option<FetchOutcome>>, Stopping> {
    let mut outcomes: Vec<Option<FetchOutcome>> = targets.iter().map(|_| None).collect();
    let mut bytes_left = bytes_max;
    let mut found_any = false;
    let mut by_shard: Vec<(ShardId, Vec<(usize, FetchPart)>)> = Vec::new();
    for (slot, part) in targets.iter().enumerate().filter_map(|(slot, target)| Some((slot, target.ok()?))) {
        let shard = broker.shard_of(part.partition);
        match by_shard.iter_mut().find(|(known, _)| *known == shard) {
            Some((_, parts)) => parts.push((slot, part)),
            None => by_shard.push((shard, vec![(slot, part)])),
        }
    }
    for (shard, parts) in by_shard {
        let (slots, parts): (Vec<usize>, Vec<FetchPart>) = parts.into_iter().unzip();
        let call =
            ShardFetch { parts, bytes_max: bytes_left, first_batch_always: !found_any, location: location.clone() };
        for (slot, outcome) in slots.into_iter().zip(broker.fetch(shard, call).await?) {
            let bytes = outcome.as_ref().map_or(0, |fetched| fetched.records.len());
            bytes_left = bytes_left.saturating_sub(bytes);
            found_any |= bytes > 0;
            outcomes[slot] = Some(outcome);
        }
    }
    Ok(outcomes)
}

/// Waits until about `missing` more bytes can be read, or until the deadline. `ends` has the offset up to which each
/// partition was read.
///
/// A shard sees only its own partitions, so `missing` is divided among the shards, and each replies once its fraction
/// is available. By the time the total is available, at least one shard has reached its fraction, so this never wakes
/// too late. It may wake too early, but only a few times: the caller reads and then waits for fewer bytes.
async fn watch(
    broker: &Broker,
    ends: Vec<(PartitionId, i64)>,
    may_follow: bool,
    missing: usize,
    deadline: Monotonic,
) -> Result<(), Stopping> {
    let mut by_shard = BTreeMap::<ShardId, Vec<(PartitionId, i64)>>::new();
    ends.into_iter().for_each(|end| by_shard.entry(broker.shard_of(end.0)).or_default().push(end));
    let share = missing.div_ceil(by_shard.len().max(1));
    let mut watches: FuturesUnordered<_> = by_shard
        .into_iter()
        .map(|(shard, parts)| broker.ask(shard, ShardWatch { parts, bytes_min: share, may_follow, deadline }))
        .collect();
    or(async { watches.next().await.map_or(Err(Stopping), |reply| reply.map(|_| ())) }, async {
        broker.rt.sleep(deadline.since(broker.rt.now())).await;
        Ok(())
    })
    .await
}

/// The request's partitions in order, and the version of the metadata in which they were looked up.
fn targets(context: &RequestContext, request: &FetchRequest) -> (Vec<Target>, u64) {
    let image = context.broker.shard.cx.view.borrow_image();
    let unknown = if context.header.version >= 13 {
        ResponseError::UnknownTopicId
    } else {
        ResponseError::UnknownTopicOrPartition
    };
    let all = request.topics.iter().flat_map(|topic| {
        let found = context.access().topic(&image, Operation::Read, &topic.topic, topic.topic_id);
        let found = found.and_then(|found| found.ok_or(unknown)).map_err(|error| error.code());
        topic.partitions.iter().map(move |partition| target(found?, partition))
    });
    (all.collect(), image.version())
}

/// An ACL may have been deleted while the request has waited for records.
fn refuse_revoked(context: &RequestContext, request: &FetchRequest, version: u64, earlier: &mut [Target]) {
    if context.broker.security.watches_requests() && context.broker.shard.cx.view.borrow_image().version() != version {
        let changed = earlier.iter_mut().zip(targets(context, request).0);
        changed.filter(|(_, now)| now.is_err()).for_each(|(earlier, now)| *earlier = now);
    }
}

fn target(found: &Topic, partition: &FetchPartition) -> Target {
    if found.partition(partition.partition).is_none() {
        return Err(ResponseError::UnknownTopicOrPartition.code());
    }
    Ok(FetchPart {
        partition: PartitionId { topic_id: found.id, partition: partition.partition },
        offset: partition.fetch_offset,
        bytes_max: usize::try_from(partition.partition_max_bytes).unwrap_or(0),
        current_leader_epoch: epoch(partition.current_leader_epoch),
        last_fetched_epoch: epoch(partition.last_fetched_epoch),
        is_in_doubt: false,
    })
}

/// -1 on the wire means that the client did not give an epoch.
pub(super) fn epoch(number: i32) -> Option<LeaderEpoch> {
    (number >= 0).then_some(LeaderEpoch(number))
}

/// Leader hints (KIP-951). The first list has an entry for each part, which names the current leader if the client
/// asked the wrong broker or sent an outdated leader epoch. The second list has the addresses of those leaders.
type Leaders = (Vec<LeaderIdAndEpoch>, Vec<NodeEndpoint>);

fn leaders(context: &RequestContext, targets: &[Target], outcomes: &[Option<FetchOutcome>]) -> Leaders {
    let (broker, header) = (&context.broker, context.header);
    let error = |outcome: &Option<FetchOutcome>| outcome.as_ref().and_then(|outcome| outcome.as_ref().err().copied());
    let wants_one = |error| matches!(error, Some(FetchError::NotLeader | FetchError::FencedLeaderEpoch));
    if header.version < LEADER_HINTS_SINCE || !outcomes.iter().any(|outcome| wants_one(error(outcome))) {
        return Leaders::default();
    }
    let image = broker.image();
    let mut hints = LeaderHints::new(&image, broker, context.session.listener);
    let each = targets.iter().zip(outcomes).map(|(target, outcome)| {
        let hint = target.ok().and_then(|part| match error(outcome)? {
            FetchError::NotLeader => hints.elsewhere(image.partition(part.partition)?),
            // This broker may be the leader, in a later epoch than the client knows.
            FetchError::FencedLeaderEpoch => hints.anywhere(image.partition(part.partition)?),
            _ => None,
        });
        let named = |(leader, epoch)| LeaderIdAndEpoch::default().with_leader_id(leader).with_leader_epoch(epoch);
        hint.map(named).unwrap_or_default()
    });
    let each = each.collect();
    (each, hints.of_fetch())
}

fn respond(
    header: Header,
    topics: Vec<FetchTopic>,
    targets: Vec<Target>,
    outcomes: Vec<Option<FetchOutcome>>,
    (leaders, endpoints): Leaders,
) -> FetchResponse {
    let mut leaders = leaders.into_iter();
    let mut results = targets.into_iter().zip(outcomes);
    let responses = topics
        .into_iter()
        .map(|topic| {
            let partitions = topic.partitions.iter().zip(results.by_ref());
            let partitions = partitions.map(|(partition, (target, outcome))| {
                let leader = leaders.next().unwrap_or_default();
                partition_data(header, partition.partition, target, outcome).with_current_leader(leader)
            });
            FetchableTopicResponse::default()
                .with_partitions(partitions.collect())
                .with_topic(topic.topic)
                .with_topic_id(topic.topic_id)
        })
        .collect();
    FetchResponse::default().with_responses(responses).with_node_endpoints(endpoints)
}

fn partition_data(header: Header, index: i32, target: Target, outcome: Option<FetchOutcome>) -> PartitionData {
    // "No records" is sent as an empty field, because librdkafka and other clients do not accept null.
    let data = PartitionData::default()
        .with_partition_index(index)
        .with_high_watermark(-1)
        .with_last_stable_offset(-1)
        .with_log_start_offset(-1)
        .with_preferred_read_replica((-1).into())
        .with_records(Some(Bytes::new()));
    match (target, outcome) {
        (Err(code), _) => data.with_error_code(code),
        (Ok(_), None) => data.with_error_code(ResponseError::UnknownServerError.code()),
        (Ok(_), Some(Err(error))) => data.with_error_code(header.code(&error)),
        (Ok(_), Some(Ok(fetched))) => with_fetched(data.with_error_code(error::NONE), fetched),
    }
}

fn with_fetched(data: PartitionData, fetched: Fetched) -> PartitionData {
    let data = data
        .with_high_watermark(fetched.high_watermark)
        .with_last_stable_offset(fetched.high_watermark)
        .with_log_start_offset(fetched.log_start_offset)
        .with_preferred_read_replica(fetched.preferred_replica.map_or(-1, |broker| broker.0).into())
        .with_records(Some(fetched.records));
    match fetched.diverging {
        Some((LeaderEpoch(epoch), end)) => {
            data.with_diverging_epoch(EpochEndOffset::default().with_epoch(epoch).with_end_offset(end))
        }
        None => data,
    }
}
