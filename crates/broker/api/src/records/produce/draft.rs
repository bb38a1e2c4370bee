//! A Produce response that is written when its request arrives, with a blank of fixed size for each partition.
//!
//! *Why*: it takes one allocation, and refers to nothing in the request. So the request's buffer is free for the next
//! read while it is still in the processor's cache.

use bytes::BufMut;
use kafka_protocol::messages::produce_response::{NodeEndpoint, PartitionProduceResponse};
use shard::TopicKey;

use super::request::Counts;
use crate::wire::error;
use crate::wire::frame::{Frame, FrameWriter};
use crate::{Close, Header};

const BLANK_BYTES_MAX: usize = 36;

pub(super) struct Draft {
    writer: FrameWriter,
    /// What replaces the blanks of the partitions with an error.
    failures: Vec<(Blank, PartitionProduceResponse)>,
}

/// Where a partition's entry is.
#[derive(Clone, Copy)]
pub(super) struct Blank {
    start: u32,
    end: u32,
}

impl Draft {
    pub(super) fn new(header: Header, counts: Counts) -> Draft {
        let bytes = counts.name_bytes + 24 * counts.topics + BLANK_BYTES_MAX * counts.partitions;
        let mut writer = FrameWriter::new(header, bytes);
        writer.length(counts.topics);
        Draft { writer, failures: Vec::new() }
    }

    pub(super) fn begin_topic(&mut self, key: TopicKey<'_>, partitions: usize) {
        match key {
            TopicKey::Name(name) => self.writer.text(Some(name)),
            TopicKey::PublicId(id) => self.writer.out.put_slice(id.0.as_bytes()),
        }
        self.writer.length(partitions);
    }

    pub(super) fn end_topic(&mut self) {
        self.writer.end_struct();
    }

    /// The caller must pass each blank to [`Draft::acknowledge`] or to [`Draft::fail`].
    pub(super) fn blank(&mut self, index: i32) -> Blank {
        let (start, writer) = (self.writer.out.len() as u32, &mut self.writer);
        writer.out.put_i32(index);
        // A blank that stays as it is must acknowledge nothing.
        writer.out.put_i16(kafka_protocol::ResponseError::UnknownServerError.code());
        writer.out.put_bytes(0xff, if writer.version >= 5 { 24 } else { 16 });
        if writer.version >= 8 {
            writer.length(0);
            writer.text(None);
        }
        writer.end_struct();
        Blank { start, end: writer.out.len() as u32 }
    }

    pub(super) fn acknowledge(&mut self, blank: Blank, base_offset: i64, append_time_ms: i64, log_start_offset: i64) {
        let mut fields = &mut self.writer.out[blank.start as usize + size_of::<i32>()..];
        fields.put_i16(error::NONE);
        fields.put_i64(base_offset);
        fields.put_i64(append_time_ms);
        if self.writer.version >= 5 {
            fields.put_i64(log_start_offset);
        }
    }

    pub(super) fn fail(&mut self, blank: Blank, entry: PartitionProduceResponse) {
        self.failures.push((blank, entry));
    }

    pub(super) fn has_failures(&self) -> bool {
        !self.failures.is_empty()
    }

    pub(super) fn error_codes(&self) -> impl Iterator<Item = i16> {
        self.failures.iter().map(|(_, entry)| entry.error_code)
    }

    pub(super) fn finish(self, pause_ms: i32, endpoints: &[NodeEndpoint]) -> Result<Frame, Close> {
        let Draft { mut writer, mut failures } = self;
        if !failures.is_empty() {
            failures.sort_unstable_by_key(|(blank, _)| blank.start);
            let (drafted, mut copied) = (std::mem::take(&mut writer.out), 0);
            for (blank, entry) in failures {
                writer.out.put_slice(&drafted[copied..blank.start as usize]);
                writer.encode(&entry)?;
                copied = blank.end as usize;
            }
            writer.out.put_slice(&drafted[copied..]);
        }
        writer.out.put_i32(pause_ms);
        writer.end_with(endpoints)?;
        writer.finish()
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::produce_response::TopicProduceResponse;
    use kafka_protocol::messages::{ApiKey, ProduceResponse, TopicName};
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::wire::frame::by_library;

    proptest! {
        #[test]
        fn responses_equal_those_of_the_library(
            version in 3..=13_i16,
            topics in vec(("[a-z]{0,200}", vec(any::<(i32, Option<[i64; 3]>)>(), 0..150)), 0..3),
            leaders in 0..30_usize,
        ) {
            let header = Header { key: ApiKey::Produce, version, correlation_id: 77 };
            let mut draft = Draft::new(header, Counts { topics: topics.len(), ..Counts::default() });
            let (mut expected, mut blanks) = (ProduceResponse::default().with_throttle_time_ms(3), Vec::new());
            for (name, partitions) in topics {
                let (id, name) = (uuid::Uuid::from_u128(name.len() as u128), TopicName(name.into()));
                let key = if version < 13 { TopicKey::Name(name.as_bytes()) } else { TopicKey::PublicId(model::TopicId(id)) };
                draft.begin_topic(key, partitions.len());
                let entries = Vec::from_iter(partitions.into_iter().map(|(index, offsets)| {
                    let entry = PartitionProduceResponse::default().with_index(index);
                    match offsets {
                        Some([base, time, start]) => {
                            entry.with_base_offset(base).with_log_append_time_ms(time).with_log_start_offset(start)
                        }
                        None => entry.with_error_code(6).with_error_message(Some("why".into())),
                    }
                }));
                blanks.extend(entries.iter().map(|entry| (draft.blank(entry.index), entry.clone())));
                draft.end_topic();
                let topic = TopicProduceResponse::default().with_name(name).with_topic_id(id);
                expected.responses.push(topic.with_partition_responses(entries));
            }
            for (blank, it) in blanks.into_iter().rev() {
                match it.error_code {
                    0 => draft.acknowledge(blank, it.base_offset, it.log_append_time_ms, it.log_start_offset),
                    _ => draft.fail(blank, it),
                }
            }
            let endpoints = vec![NodeEndpoint::default().with_port(9); if version >= 10 { leaders } else { 0 }];
            let frame = draft.finish(3, &endpoints)?;
            prop_assert_eq!(frame.concat(), by_library(header, &expected.with_node_endpoints(endpoints)));
        }
    }
}
