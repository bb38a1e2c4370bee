//! Encodes a Fetch response. Partitions with an error or a tagged field are left to the crate `kafka-protocol`.

use bytes::{BufMut, Bytes};
use kafka_protocol::messages::TopicName;
use kafka_protocol::messages::fetch_response::{
    AbortedTransaction, EpochEndOffset, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use mesh::message::{Fetched, Obstacle};
use uuid::Uuid;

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

/// A topic's id and name. A request has only one of the two, depending on its version.
pub(super) type TopicKey = (Uuid, TopicName);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct PartitionOffsets {
    log_start_offset: i64,
    last_stable_offset: i64,
    high_watermark: i64,
}

impl PartitionOffsets {
    pub(super) fn of(fetched: &Fetched) -> PartitionOffsets {
        let Fetched { log_start_offset, last_stable_offset, high_watermark, .. } = *fetched;
        PartitionOffsets { log_start_offset, last_stable_offset, high_watermark }
    }

    fn into_empty_fetched(self) -> Fetched {
        let PartitionOffsets { log_start_offset, last_stable_offset, high_watermark } = self;
        Fetched { log_start_offset, last_stable_offset, high_watermark, ..Fetched::unknown(-1) }
    }
}

/// One partition of a fetch response, ready to be encoded.
pub(super) struct ResponsePartition<'a> {
    /// The partition's topic. Consecutive entries that point to the same key are written under one topic.
    pub(super) topic: &'a TopicKey,
    pub(super) index: i32,
    pub(super) content: PartitionContent<'a>,
}

/// What the response says of a partition.
pub(super) enum PartitionContent<'a> {
    Fetched(&'a Fetched),
    Unchanged(PartitionOffsets),
    Failed(Code, LeaderIdAndEpoch),
}

pub(super) fn write(
    header: Header,
    head: Head,
    listed: &[ResponsePartition<'_>],
    endpoints: &[NodeEndpoint],
) -> Result<Frame, Close> {
    let topics = || listed.chunk_by(|one, next| std::ptr::eq(one.topic, next.topic));
    let pieces = listed
        .iter()
        .flat_map(|it| if let PartitionContent::Fetched(it) = it.content { it.records.pieces() } else { &[] });
    let copied = pieces.map(Bytes::len).filter(|bytes| *bytes < LARGE_FIELD_BYTES_MIN);
    let bytes: usize = copied.chain(topics().map(|of_topic| of_topic[0].topic.1.len() + FIELDS_BYTES)).sum();
    let mut writer = FrameWriter::new(header, bytes + FIELDS_BYTES * listed.len().max(1));
    writer.out.put_i32(head.pause_ms);
    if header.version >= 7 {
        writer.out.put_i16(error::NONE);
        writer.out.put_i32(head.session_id);
    }
    writer.length(topics().count());
    for of_topic in topics() {
        let (id, name) = of_topic[0].topic;
        writer.topic(name, *id);
        writer.length(of_topic.len());
        for ResponsePartition { index, content, .. } in of_topic {
            match content {
                PartitionContent::Fetched(fetched) if !matches!(fetched.obstacle, Some(Obstacle::Diverged { .. })) => {
                    write_records(&mut writer, *index, fetched)
                }
                PartitionContent::Unchanged(offsets) => {
                    write_records(&mut writer, *index, &offsets.into_empty_fetched())
                }
                PartitionContent::Fetched(_) | PartitionContent::Failed(..) => {
                    writer.encode(&to_partition_data(*index, content))?
                }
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
        writer.out.put_i32(preferred_replica_id(fetched));
    }
    writer.length(fetched.records.len());
    fetched.records.pieces().iter().for_each(|piece| writer.piece(piece));
    writer.end_struct();
}

fn preferred_replica_id(fetched: &Fetched) -> i32 {
    if let Some(Obstacle::PreferredReplica(broker)) = fetched.obstacle { broker.0 } else { -1 }
}

fn to_partition_data(index: i32, content: &PartitionContent<'_>) -> PartitionData {
    let (fetched, code, leader) = match content {
        PartitionContent::Fetched(fetched) => (*fetched, error::NONE, None),
        PartitionContent::Unchanged(offsets) => (&offsets.into_empty_fetched(), error::NONE, None),
        PartitionContent::Failed(code, leader) => (&Fetched::unknown(-1), *code, Some(leader)),
    };
    let aborted = fetched.aborted.iter().map(|aborted| {
        AbortedTransaction::default()
            .with_producer_id(aborted.producer_id.0.into())
            .with_first_offset(aborted.first_offset)
    });
    let diverging = match fetched.obstacle {
        Some(Obstacle::Diverged { leader_epoch, end_offset }) => {
            EpochEndOffset::default().with_epoch(leader_epoch.0).with_end_offset(end_offset)
        }
        _ => EpochEndOffset::default(),
    };
    PartitionData::default()
        .with_partition_index(index)
        .with_error_code(code)
        .with_high_watermark(fetched.high_watermark)
        .with_last_stable_offset(fetched.last_stable_offset)
        .with_log_start_offset(fetched.log_start_offset)
        .with_diverging_epoch(diverging)
        .with_current_leader(leader.cloned().unwrap_or_default())
        .with_aborted_transactions(Some(aborted.collect()))
        .with_preferred_read_replica(preferred_replica_id(fetched).into())
        // "No records" is an empty field, because librdkafka and other clients do not accept null.
        .with_records(Some(fetched.records.joined()))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::fetch_response::FetchableTopicResponse;
    use kafka_protocol::messages::{ApiKey, FetchResponse};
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
            let obstacle = (version >= 11).then_some(Obstacle::PreferredReplica(BrokerId(2)));
            let empty = Fetched { obstacle, ..Fetched::unknown(0) };
            let content = |kind: i32| match kind {
                0 => PartitionContent::Unchanged(PartitionOffsets::of(&full)),
                1 => PartitionContent::Fetched(&full),
                2 => PartitionContent::Fetched(&empty),
                _ => PartitionContent::Failed(6, LeaderIdAndEpoch::default()),
            };
            let endpoints = vec![NodeEndpoint::default().with_port(9); if version >= 16 { leaders } else { 0 }];
            let head = Head { pause_ms: 3, session_id: if version >= 7 { 8 } else { 0 } };
            let mut expected = FetchResponse::default().with_throttle_time_ms(3).with_session_id(head.session_id);
            let key = |name: &String| (Uuid::from_u128(name.len() as u128), TopicName(name.clone().into()));
            let topics = Vec::from_iter(kinds.iter().map(|(name, kinds)| (key(name), kinds)));
            let mut listed = Vec::new();
            for (topic, kinds) in topics.iter().filter(|(_, kinds)| !kinds.is_empty()) {
                let list = |kind: &i32| ResponsePartition { topic, index: *kind, content: content(*kind) };
                listed.extend(kinds.iter().map(list));
                let partitions = kinds.iter().map(|kind| to_partition_data(*kind, &content(*kind))).collect();
                let named = FetchableTopicResponse::default().with_topic(topic.1.clone()).with_topic_id(topic.0);
                expected.responses.push(named.with_partitions(partitions));
            }
            let header = Header { key: ApiKey::Fetch, version, correlation_id: 77 };
            let frame = write(header, head, &listed, &endpoints)?;
            prop_assert_eq!(frame.concat(), by_library(header, &expected.with_node_endpoints(endpoints)));
            let is_shared = frame.iter().any(|piece| piece.len() == bytes && piece.as_ptr() == full.records.pieces()[0].as_ptr());
            prop_assert!(is_shared || bytes < LARGE_FIELD_BYTES_MIN || listed.iter().all(|it| it.index != 1));
        }
    }
}
