//! Builds the response of a fetch from its draft, and counts the records as sent.

use bytes::Bytes;
use kafka_protocol::messages::fetch_response::LeaderIdAndEpoch;
use mesh::message::{FetchError, Slot};
use metadata::image::Image;
use smallvec::SmallVec;

use super::draft::{PartitionFailure, ResponseDraft};
use super::partitions::{SessionPartitions, Slots};
use super::session::FetchSession;
use super::wire::{self, Head, PartitionContent, PartitionOffsets, ResponsePartition};
use crate::records::leader_hint::{LeaderHints, redirects};
use crate::wire::response::EncodedResponse;
use crate::{Close, RequestContext};

/// First version whose responses name the leader if it is another broker.
const LEADER_HINTS_SINCE: i16 = 16;

/// Counts the response's records in the metrics and in the client's usage, and returns their size in bytes.
pub(super) fn count_sent_records(
    context: &RequestContext,
    partitions: &SessionPartitions,
    draft: &ResponseDraft,
) -> usize {
    let mut records = 0;
    let mut bytes = 0;
    for (slot, outcome) in draft.outcomes() {
        let Ok(fetched) = outcome else { continue };
        records += u64::try_from(fetched.next_offset - partitions[*slot].wanted.offset).unwrap_or(0);
        bytes += fetched.records.len();
        fetched.metrics.iter().for_each(|it| it.counters.bytes_out.add_from_any_thread(fetched.records.len() as u64));
    }
    context.broker.metrics.fetched(records, bytes);
    context.session.usage.count_consumed(records, bytes);
    bytes
}

pub(super) fn encode(
    context: &RequestContext,
    session: &mut FetchSession,
    mut draft: ResponseDraft,
) -> Result<EncodedResponse, Close> {
    let broker = &context.broker;
    let permit = draft.take_memory_permit();
    let changed = record_sent_offsets(&mut session.partitions, &draft);
    let partitions = &session.partitions;
    let image = broker.shard.cx.view.borrow_image();
    let mut hints = LeaderHints::new(&image, broker, context.session.listener);
    let list = |slot: &Slot| {
        let known = &partitions[*slot];
        let content = match draft.outcome(*slot) {
            Some(Ok(fetched)) => PartitionContent::Fetched(fetched),
            Some(Err(failure)) => error_content(context, *failure, &image, &mut hints),
            None => PartitionContent::Unchanged(
                known.last_sent_offsets.expect("a partition is due until the client has its offsets"),
            ),
        };
        ResponsePartition { topic: &known.topic, index: known.index, content }
    };
    let slots = if session.is_explicit() { &changed[..] } else { partitions.in_latest_request() };
    let listed = SmallVec::<_, 4>::from_iter(slots.iter().map(list));
    let head = Head { pause_ms: context.pause_ms(), session_id: session.id };
    let frame = wire::write(context.header, head, &listed, &hints.of_fetch())?;
    context.session.held.keep(permit, frame.iter().map(Bytes::len).sum::<usize>().saturating_sub(draft.bytes()));
    let is_backlog = draft.all_fetched().any(|fetched| fetched.is_backlog);
    Ok(EncodedResponse { frame, close_after: redirects(broker, partitions.ids()), is_backlog })
}

/// Remembers the log start offset, last stable offset and high watermark that this response sends for each partition.
/// Returns the partitions that an incremental response must include: those with records, changed offsets, an error or a
/// redirect.
fn record_sent_offsets(partitions: &mut SessionPartitions, draft: &ResponseDraft) -> Slots {
    let changed = draft.outcomes().iter().filter(|(slot, outcome)| {
        let fetched = outcome.as_ref().ok().filter(|fetched| !fetched.redirects());
        let before = std::mem::replace(&mut partitions[*slot].last_sent_offsets, fetched.map(PartitionOffsets::of));
        fetched.is_none_or(|fetched| !fetched.records.is_empty() || before != Some(PartitionOffsets::of(fetched)))
    });
    changed.map(|(slot, _)| *slot).collect()
}

/// Builds the response's entry for a partition with an error. It names the current leader if the client asked the wrong
/// broker, or sent an outdated leader epoch (KIP-951).
fn error_content(
    context: &RequestContext,
    failure: PartitionFailure,
    image: &Image,
    hints: &mut LeaderHints<'_>,
) -> PartitionContent<'static> {
    let code = match failure {
        PartitionFailure::Refused(code) => code,
        PartitionFailure::ReadFailed(_, error) => context.header.code(&error),
    };
    context.broker.metrics.error(code);
    // Do not name the leader of a deleted topic that is only kept for undeletion. The client would apply that topic's
    // leader epoch to the next topic of the same name.
    let listed = |id: model::PartitionId| image.listed_topic(id.topic_id)?.partition(id.partition);
    let hint = match failure {
        _ if context.header.version < LEADER_HINTS_SINCE => None,
        PartitionFailure::ReadFailed(id, FetchError::NotLeader) => listed(id).and_then(|it| hints.elsewhere(it)),
        // Name the leader even if it is this broker, because the client must learn the newer leader epoch.
        PartitionFailure::ReadFailed(id, FetchError::FencedLeaderEpoch) => listed(id).and_then(|it| hints.anywhere(it)),
        PartitionFailure::ReadFailed(..) | PartitionFailure::Refused(_) => None,
    };
    let named = |(leader, epoch)| LeaderIdAndEpoch::default().with_leader_id(leader).with_leader_epoch(epoch);
    PartitionContent::Failed(code, hint.map(named).unwrap_or_default())
}
