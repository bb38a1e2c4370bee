//! Builds the response of a fetch from what was read.

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_response::{LeaderIdAndEpoch, NodeEndpoint};
use mesh::message::{FetchError, FetchOutcome};
use smallvec::SmallVec;

use super::round::{Round, Target};
use super::wire::{self, Head};
use crate::records::leader_hint::{LeaderHints, redirects};
use crate::wire::response::EncodedResponse;
use crate::{Close, RequestContext};

/// First version whose responses name the leader if it is another broker.
const LEADER_HINTS_SINCE: i16 = 16;

/// The partitions of a round that the response lists.
pub(super) enum Listed {
    All,
    /// One flag for each partition. Partitions with records or an error are always listed.
    Only(Vec<bool>),
}

pub(super) fn encode(
    context: &RequestContext,
    head: Head,
    round: Round,
    listed: Listed,
) -> Result<EncodedResponse, Close> {
    let (broker, header) = (&context.broker, context.header);
    let close_after = redirects(broker, round.targets.iter().flatten().map(|part| part.partition));
    let (leaders, endpoints) = leaders(context, &round.targets, &round.outcomes);
    let is_backlog = round.fetched().any(|(_, fetched)| fetched.is_backlog);
    let entry = |index: usize| {
        let code = match (&round.targets[index], &round.outcomes[index]) {
            _ if matches!(&listed, Listed::Only(flags) if !flags[index]) => return None,
            (Ok(_), Some(Ok(fetched))) => return Some(Ok(fetched)),
            (Err(code), _) => *code,
            (Ok(_), None) => ResponseError::UnknownServerError.code(),
            (Ok(_), Some(Err(error))) => header.code(error),
        };
        Some(Err((code, leaders.get(index))))
    };
    let entries = SmallVec::<[_; 4]>::from_iter((0..round.targets.len()).map(entry));
    entries.iter().flatten().filter_map(|entry| entry.err()).for_each(|(code, _)| broker.metrics.error(code));
    let frame = wire::write(header, head, &round.topics, &entries, &endpoints)?;
    let other_bytes = frame.iter().map(Bytes::len).sum::<usize>().saturating_sub(round.records_and_bytes().1);
    context.session.held.keep(round.held, other_bytes);
    Ok(EncodedResponse { frame, close_after, is_backlog })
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
    // A client would apply the leader epoch of a hidden topic to the next topic of that name.
    let listed = |id: model::PartitionId| image.listed_topic(id.topic_id)?.partition(id.partition);
    let each = targets.iter().zip(outcomes).map(|(target, outcome)| {
        let hint = target.ok().and_then(|part| match error(outcome)? {
            FetchError::NotLeader => hints.elsewhere(listed(part.partition)?),
            // This broker may be the leader, in a later epoch than the client knows.
            FetchError::FencedLeaderEpoch => hints.anywhere(listed(part.partition)?),
            _ => None,
        });
        let named = |(leader, epoch)| LeaderIdAndEpoch::default().with_leader_id(leader).with_leader_epoch(epoch);
        hint.map(named).unwrap_or_default()
    });
    let each = each.collect();
    (each, hints.of_fetch())
}
