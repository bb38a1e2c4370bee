//! Encodes a ShareFetch response, without copying large records. It lists the partitions that the request names, and
//! those with records or an error.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes};
use kafka_protocol::messages::share_fetch_response::NodeEndpoint;
use mesh::message::Acquired;

use super::acquire::Acquisition;
use crate::records::leader_hint::{LeaderHints, redirects};
use crate::records::share::{self, Key, Refusal};
use crate::wire::error;
use crate::wire::frame::{Frame, FrameWriter, LARGE_FIELD_BYTES_MIN};
use crate::wire::response::EncodedResponse;
use crate::{Close, Header, RequestContext};

/// About the size of the fixed fields of a partition with its topic and one range of offsets.
const FIELDS_BYTES: usize = 64;

/// What the response says of a partition.
struct Entry<'a> {
    key: Key,
    /// Of the fetch, and of the acknowledgements.
    refusals: [Option<Refusal>; 2],
    leader: (i32, i32),
    acquired: &'a Acquired,
}

/// The fields in front of the topics.
struct Head {
    pause_ms: i32,
    lock_duration_ms: i32,
}

/// `listed` has the request's partitions, with the outcomes of their acknowledgements.
pub(super) fn encode(
    context: &RequestContext,
    group_id: &str,
    mut listed: BTreeMap<Key, Option<Refusal>>,
    acquisition: Acquisition,
) -> Result<EncodedResponse, Close> {
    let (broker, image, nothing) = (&context.broker, context.broker.image(), Acquired::default());
    let close_after = redirects(broker, acquisition.partitions());
    let (refused, acquired) = (BTreeMap::from_iter(acquisition.refused), BTreeMap::from_iter(acquisition.acquired));
    refused.keys().chain(acquired.keys()).for_each(|key| _ = listed.entry(*key).or_default());
    let mut hints = LeaderHints::new(&image, broker, context.session.listener);
    let entries = Vec::from_iter(listed.into_iter().map(|(key, of_acknowledgements)| {
        let refusals = [refused.get(&key).copied(), of_acknowledgements];
        refusals.into_iter().for_each(|refusal| broker.metrics.error(share::code(refusal)));
        let leader = share::leader(&mut hints, &image, key, &refusals);
        Entry { key, refusals, leader, acquired: acquired.get(&key).unwrap_or(&nothing) }
    }));
    let endpoint = |(id, host, port)| NodeEndpoint::default().with_node_id(id).with_host(host).with_port(port);
    let head =
        Head { pause_ms: context.pause_ms(), lock_duration_ms: share::lock_duration_ms(broker, &image, group_id) };
    let frame = write(context.header, head, &entries, &Vec::from_iter(hints.endpoints().map(endpoint)))?;
    context.session.held.keep(acquisition.held, frame.iter().map(Bytes::len).sum::<usize>() - acquisition.bytes);
    Ok(EncodedResponse { frame, close_after, is_backlog: false })
}

fn write(header: Header, head: Head, entries: &[Entry<'_>], endpoints: &[NodeEndpoint]) -> Result<Frame, Close> {
    let pieces = entries.iter().flat_map(|entry| entry.acquired.records.pieces());
    let copied: usize = pieces.map(Bytes::len).filter(|bytes| *bytes < LARGE_FIELD_BYTES_MIN).sum();
    let mut writer = FrameWriter::new(header, copied + FIELDS_BYTES * (entries.len() + 1));
    writer.out.put_i32(head.pause_ms);
    writer.out.put_i16(error::NONE);
    writer.text(None);
    writer.out.put_i32(head.lock_duration_ms);
    let topics = || entries.chunk_by(|one, other| one.key.0 == other.key.0);
    writer.length(topics().count());
    for of_topic in topics() {
        writer.out.put_slice(of_topic[0].key.0.as_bytes());
        writer.length(of_topic.len());
        of_topic.iter().for_each(|entry| write_partition(&mut writer, entry));
        writer.end_struct();
    }
    writer.length(endpoints.len());
    endpoints.iter().try_for_each(|endpoint| writer.encode(endpoint))?;
    writer.end_struct();
    writer.finish()
}

fn write_partition(writer: &mut FrameWriter, entry: &Entry<'_>) {
    let Entry { key: (_, index), refusals, leader: (leader, leader_epoch), acquired } = *entry;
    writer.out.put_i32(index);
    for refusal in refusals {
        writer.out.put_i16(share::code(refusal));
        writer.text(share::message(refusal).as_deref().map(str::as_bytes));
    }
    writer.out.put_i32(leader);
    writer.out.put_i32(leader_epoch);
    writer.end_struct();
    writer.length(acquired.records.len());
    acquired.records.pieces().iter().for_each(|piece| writer.piece(piece));
    writer.length(acquired.deliveries.len());
    for delivery in &acquired.deliveries {
        writer.out.put_i64(delivery.offsets.start);
        writer.out.put_i64(delivery.offsets.end - 1);
        writer.out.put_u16(delivery.count);
        writer.end_struct();
    }
    writer.end_struct();
}

#[cfg(test)]
mod tests {
    use kafka_protocol::ResponseError::NotLeaderOrFollower;
    use kafka_protocol::messages::share_fetch_response::{
        AcquiredRecords, LeaderIdAndEpoch, PartitionData, ShareFetchableTopicResponse,
    };
    use kafka_protocol::messages::{ApiKey, ShareFetchResponse};
    use mesh::message::Delivery;
    use uuid::Uuid;

    use super::*;
    use crate::wire::frame::by_library;

    #[test]
    fn a_response_equals_that_of_the_library_and_copies_no_large_records() {
        let (records, deliveries) = (vec![7; LARGE_FIELD_BYTES_MIN].into(), vec![Delivery { offsets: 5..9, count: 2 }]);
        let acquired = Acquired { records, deliveries, ..Acquired::default() };
        let refusals = [Some(Refusal::Plain(NotLeaderOrFollower)), Some(Refusal::invalid("why"))];
        let entries =
            [1, 1, 2].map(|id| Entry { key: (Uuid::from_u128(id), 8), refusals, leader: (3, 4), acquired: &acquired });
        let range = AcquiredRecords::default().with_first_offset(5).with_last_offset(8).with_delivery_count(2);
        let partition = PartitionData::default()
            .with_partition_index(8)
            .with_error_code(6)
            .with_acknowledge_error_code(42)
            .with_acknowledge_error_message(Some("why".into()))
            .with_current_leader(LeaderIdAndEpoch::default().with_leader_id(3).with_leader_epoch(4))
            .with_records(Some(acquired.records.joined()))
            .with_acquired_records(vec![range]);
        let topics = [(1, 2), (2, 1)].map(|(id, count)| {
            let topic = ShareFetchableTopicResponse::default().with_topic_id(Uuid::from_u128(id));
            topic.with_partitions(vec![partition.clone(); count])
        });
        let expected = ShareFetchResponse::default()
            .with_throttle_time_ms(1)
            .with_acquisition_lock_timeout_ms(30)
            .with_responses(topics.into())
            .with_node_endpoints(vec![NodeEndpoint::default().with_port(9)]);
        for version in 1..=2 {
            let header = Header { key: ApiKey::ShareFetch, version, correlation_id: 77 };
            let head = Head { pause_ms: 1, lock_duration_ms: 30 };
            let frame = write(header, head, &entries, &expected.node_endpoints).unwrap();
            assert_eq!(frame.concat(), by_library(header, &expected));
            assert_eq!(frame[1].as_ptr(), acquired.records.pieces()[0].as_ptr());
        }
    }
}
