//! Builds the response of a fetch from what was read.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::FetchResponse;
use kafka_protocol::messages::fetch_response::{
    AbortedTransaction, EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use model::LeaderEpoch;
use runtime::local::Permit;

use super::round::{Round, Target};
use crate::api::error;
use crate::api::frame::LARGE_FIELD_BYTES_MIN;
use crate::api::leader_hint::LeaderHints;
use crate::api::response::{CloseAfter, EncodedResponse};
use crate::api::{Close, Header, RequestContext};
use crate::broker::Broker;
use crate::message::{FetchError, FetchOutcome, Fetched};

/// First version whose responses name the leader if it is another broker.
const LEADER_HINTS_SINCE: i16 = 16;

/// Minimum time that a connection stays open before the broker closes it to redirect the consumer.
const STAY_MIN: Duration = Duration::from_secs(1);

/// The partitions of a round that the response lists.
pub(super) enum Listed {
    All,
    /// One flag for each. Those with records or an error are always listed.
    Only(Vec<bool>),
}

/// Adds the partitions to `response`, and encodes it.
pub(super) fn encode(
    context: &RequestContext,
    response: FetchResponse,
    round: Round,
    listed: Listed,
) -> Result<EncodedResponse, Close> {
    let (broker, header) = (&context.broker, context.header);
    let close_after = redirects(broker, &round.targets);
    let (leaders, endpoints) = leaders(context, &round.targets, &round.outcomes);
    let all_records = round.fetched().map(|(_, fetched)| &fetched.records);
    let large: Vec<Bytes> = all_records.filter(|records| records.len() >= LARGE_FIELD_BYTES_MIN).cloned().collect();
    let is_backlog = round.fetched().any(|(_, fetched)| fetched.is_backlog);
    let Round { topics, targets, outcomes, held, .. } = round;
    let (mut leaders, mut results) = (leaders.into_iter(), targets.into_iter().zip(outcomes));
    let topics = topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(results.by_ref()).map(|(partition, (target, outcome))| {
            let leader = leaders.next().unwrap_or_default();
            partition_data(header, partition.partition, target, outcome).with_current_leader(leader)
        });
        FetchableTopicResponse::default()
            .with_partitions(partitions.collect())
            .with_topic(topic.topic)
            .with_topic_id(topic.topic_id)
    });
    let mut response = response.with_responses(topics.collect()).with_node_endpoints(endpoints);
    if let Listed::Only(flags) = listed {
        let mut flags = flags.into_iter();
        response.responses.retain_mut(|topic| {
            topic.partitions.retain(|_| flags.next() == Some(true));
            !topic.partitions.is_empty()
        });
    }
    let encoded = EncodedResponse::new(broker, header, &response, &large)?;
    let bytes: usize = encoded.frame.iter().map(Bytes::len).sum();
    let other_bytes = bytes.saturating_sub(held.as_ref().map_or(0, Permit::bytes));
    context.session.held.keep(held, other_bytes);
    Ok(EncodedResponse { close_after, is_backlog, ..encoded })
}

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
    let aborted = fetched.aborted.iter().map(|aborted| {
        AbortedTransaction::default()
            .with_producer_id(aborted.producer_id.0.into())
            .with_first_offset(aborted.first_offset)
    });
    let data = data
        .with_high_watermark(fetched.high_watermark)
        .with_last_stable_offset(fetched.last_stable_offset)
        .with_aborted_transactions(Some(aborted.collect()))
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
