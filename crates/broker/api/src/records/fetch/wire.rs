//! Encodes a Fetch response. Partitions with an error or a tagged field are left to the crate `kafka-protocol`.

use bytes::{BufMut, Bytes};
use kafka_protocol::messages::fetch_request::FetchTopic;
use kafka_protocol::messages::fetch_response::{
    AbortedTransaction, EpochEndOffset, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use mesh::message::Fetched;

use crate::wire::error::{self, Code};
use crate::wire::frame::{Frame, FrameWriter, LARGE_FIELD_BYTES_MIN};
use crate::{Close, Header};

/// An upper bound for the fixed fields of a partition, of a topic or of the response.
const FIELDS_BYTES: usize = 48;

/// The fields in front of the topics.
pub(super) struct Head {
    pub(super) pause_ms: i32,
    pub(super) session_id: i32,
}

/// What the response says of a partition.
type Entry<'a> = Result<&'a Fetched, (Code, Option<&'a LeaderIdAndEpoch>)>;

/// `entries` has an element for each partition of `topics`; `None`: it is not listed. Nor is a topic without entries.
pub(super) fn write(
    header: Header,
    head: Head,
    topics: &[FetchTopic],
    entries: &[Option<Entry<'_>>],
    endpoints: &[NodeEndpoint],
) -> Result<Frame, Close> {
    let listed = topics.iter().scan(entries, |rest, topic| Some((topic, rest.split_off(..topic.partitions.len())?)));
    let listed = listed.filter(|(_, entries)| entries.iter().any(Option::is_some));
    let pieces = entries.iter().flatten().flatten().flat_map(|fetched| fetched.records.pieces());
    let copied = pieces.map(Bytes::len).filter(|bytes| *bytes < LARGE_FIELD_BYTES_MIN);
    let bytes: usize = copied.chain(listed.clone().map(|(topic, _)| topic.topic.len() + FIELDS_BYTES)).sum();
    let mut writer = FrameWriter::new(header, bytes + FIELDS_BYTES * entries.iter().flatten().count().max(1));
    writer.out.put_i32(head.pause_ms);
    if header.version >= 7 {
        writer.out.put_i16(error::NONE);
        writer.out.put_i32(head.session_id);
    }
    writer.length(listed.clone().count());
    for (topic, entries) in listed {
        writer.topic(&topic.topic, topic.topic_id);
        writer.length(entries.iter().flatten().count());
        for (partition, entry) in topic.partitions.iter().zip(entries) {
            match *entry {
                Some(Ok(fetched)) if fetched.diverging.is_none() => {
                    write_records(&mut writer, partition.partition, fetched)
                }
                Some(entry) => writer.encode(&for_library(partition.partition, entry))?,
                None => {}
            }
        }
        writer.end_struct();
    }
    writer.end_with(endpoints)?;
    writer.finish()
}

fn write_records(writer: &mut FrameWriter, index: i32, fetched: &Fetched) {
    writer.out.put_i32(index);
    writer.out.put_i16(error::NONE);
    writer.out.put_i64(fetched.high_watermark);
    writer.out.put_i64(fetched.last_stable_offset);
    if writer.version >= 5 {
        writer.out.put_i64(fetched.log_start_offset);
    }
    writer.length(fetched.aborted.len());
    for aborted in &fetched.aborted {
        writer.out.put_i64(aborted.producer_id.0);
        writer.out.put_i64(aborted.first_offset);
        writer.end_struct();
    }
    if writer.version >= 11 {
        writer.out.put_i32(fetched.preferred_replica.map_or(-1, |broker| broker.0));
    }
    writer.length(fetched.records.len());
    fetched.records.pieces().iter().for_each(|piece| writer.piece(piece));
    writer.end_struct();
}

fn for_library(index: i32, entry: Entry<'_>) -> PartitionData {
    let unknown = Fetched::unknown(-1);
    let (fetched, (code, leader)) = (entry.unwrap_or(&unknown), entry.err().unwrap_or((error::NONE, None)));
    let aborted = fetched.aborted.iter().map(|aborted| {
        AbortedTransaction::default()
            .with_producer_id(aborted.producer_id.0.into())
            .with_first_offset(aborted.first_offset)
    });
    let diverging =
        fetched.diverging.map(|(epoch, end)| EpochEndOffset::default().with_epoch(epoch.0).with_end_offset(end));
    PartitionData::default()
        .with_partition_index(index)
        .with_error_code(code)
        .with_high_watermark(fetched.high_watermark)
        .with_last_stable_offset(fetched.last_stable_offset)
        .with_log_start_offset(fetched.log_start_offset)
        .with_diverging_epoch(diverging.unwrap_or_default())
        .with_current_leader(leader.cloned().unwrap_or_default())
        .with_aborted_transactions(Some(aborted.collect()))
        .with_preferred_read_replica(fetched.preferred_replica.map_or(-1, |broker| broker.0).into())
        // "No records" is an empty field, because librdkafka and other clients do not accept null.
        .with_records(Some(fetched.records.joined()))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::fetch_request::FetchPartition;
    use kafka_protocol::messages::fetch_response::FetchableTopicResponse;
    use kafka_protocol::messages::{ApiKey, FetchResponse, TopicName};
    use model::{BrokerId, ProducerId};
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::wire::frame::by_library;

    proptest! {
        #[test]
        fn responses_equal_those_of_the_library_and_copy_no_large_records(
            version in 4..=18_i16,
            kinds in vec(("[a-z]{0,200}", vec(0..4, 0..4)), 0..4),
            [high_watermark, last_stable_offset, log_start_offset, first_offset]: [i64; 4],
            (bytes, aborts, leaders) in (0..20_000_usize, 0..200_usize, 0..30_usize),
        ) {
            let full = Fetched {
                high_watermark,
                last_stable_offset,
                log_start_offset,
                records: vec![7; bytes].into(),
                aborted: vec![storage::log::Aborted { producer_id: ProducerId(5), first_offset }; aborts],
                ..Fetched::unknown(0)
            };
            let empty = Fetched { preferred_replica: (version >= 11).then_some(BrokerId(2)), ..Fetched::unknown(0) };
            let entry = |kind: &i32| [None, Some(Ok(&full)), Some(Ok(&empty)), Some(Err((6, None)))][*kind as usize];
            let endpoints = vec![NodeEndpoint::default().with_port(9); if version >= 16 { leaders } else { 0 }];
            let head = Head { pause_ms: 3, session_id: if version >= 7 { 8 } else { 0 } };
            let mut expected = FetchResponse::default().with_throttle_time_ms(3).with_session_id(head.session_id);
            let mut topics = Vec::new();
            for (name, kinds) in &kinds {
                let (name, id) = (TopicName(name.clone().into()), uuid::Uuid::from_u128(name.len() as u128));
                let asked = kinds.iter().map(|kind| FetchPartition::default().with_partition(*kind)).collect();
                topics.push(FetchTopic::default().with_topic(name.clone()).with_topic_id(id).with_partitions(asked));
                let listed = Vec::from_iter(kinds.iter().filter_map(|kind| Some(for_library(*kind, entry(kind)?))));
                let topic = FetchableTopicResponse::default().with_topic(name).with_topic_id(id);
                expected.responses.extend((!listed.is_empty()).then(|| topic.with_partitions(listed)));
            }
            let header = Header { key: ApiKey::Fetch, version, correlation_id: 77 };
            let kinds = Vec::from_iter(kinds.iter().flat_map(|(_, kinds)| kinds.clone()));
            let frame = write(header, head, &topics, &Vec::from_iter(kinds.iter().map(entry)), &endpoints)?;
            prop_assert_eq!(frame.concat(), by_library(header, &expected.with_node_endpoints(endpoints)));
            let is_shared = frame.iter().any(|piece| piece.len() == bytes && piece.as_ptr() == full.records.pieces()[0].as_ptr());
            prop_assert!(is_shared || bytes < LARGE_FIELD_BYTES_MIN || !kinds.contains(&1));
        }
    }
}
