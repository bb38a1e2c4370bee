//! A Metadata response whose topics are encoded one by one, so that the handler can yield in between.
//!
//! *Why* not the protocol library's `MetadataResponse`: it takes two allocations for each partition, and is encoded and
//! freed without a chance to yield. A test compares the bytes of both in every version.

use std::ops::Range;

use bytes::BufMut;
use kafka_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use kafka_protocol::messages::{MetadataResponse, TopicName};
use kafka_protocol::protocol::Encodable;

use crate::broker::Broker;
use crate::wire::error::{Code, NONE};
use crate::wire::frame::FrameWriter;
use crate::wire::response::Response;
use crate::{Close, EncodedResponse, Header, RequestContext};

/// The most bytes that follow a topic's partitions in the response: its authorized operations, and the number of its
/// tagged fields.
const TOPIC_TRAILER_BYTES_MAX: usize = 5;

/// A Metadata response whose topics are already encoded.
pub(crate) struct PartlyEncodedResponse {
    /// All fields of the response except for the topics.
    pub(crate) without_topics: MetadataResponse,
    /// The topics of the response. Authorization may still remove topics from this list, and reduce their
    /// `authorized_operations`.
    pub(crate) topics: Vec<ListedTopic>,
    encoded_topics: FrameWriter,
}

pub(crate) struct ListedTopic {
    pub(crate) name: Option<TopicName>,
    pub(crate) authorized_operations: i32,
    /// The errors of the topic and of its partitions.
    pub(crate) errors: Vec<Code>,
    /// The range of `PartlyEncodedResponse::encoded_topics` that holds this topic's fields, up to its last partition.
    encoded_range: Range<usize>,
}

impl PartlyEncodedResponse {
    /// Begins a response without topics. `bytes` is the expected size of the encoded topics.
    pub(super) fn new(header: Header, without_topics: MetadataResponse, bytes: usize) -> PartlyEncodedResponse {
        PartlyEncodedResponse { without_topics, topics: Vec::new(), encoded_topics: FrameWriter::new(header, bytes) }
    }

    /// Adds a topic without its partitions. The caller adds that many `partitions` next.
    pub(crate) fn add_topic(&mut self, topic: MetadataResponseTopic, partitions: usize) {
        let writer = &mut self.encoded_topics;
        let start = writer.out.len();
        writer.out.put_i16(topic.error_code);
        writer.text(topic.name.as_deref().map(|text| text.as_bytes()));
        if writer.version >= 10 {
            writer.out.put_slice(topic.topic_id.as_bytes());
        }
        if writer.version >= 1 {
            writer.out.put_u8(topic.is_internal.into());
        }
        writer.length(partitions);
        self.topics.push(ListedTopic {
            name: topic.name,
            authorized_operations: topic.topic_authorized_operations,
            errors: Vec::from_iter((topic.error_code != NONE).then_some(topic.error_code)),
            encoded_range: start..writer.out.len(),
        });
    }

    pub(super) fn add_partition(&mut self, partition: &MetadataResponsePartition) -> Result<(), Close> {
        self.encoded_topics.encode(partition)?;
        let topic = self.topics.last_mut().expect("a partition follows its topic");
        topic.encoded_range.end = self.encoded_topics.out.len();
        if partition.error_code != NONE {
            topic.errors.push(partition.error_code);
        }
        Ok(())
    }

    fn write(&self, writer: &mut FrameWriter) -> Result<(), Close> {
        let cluster = &self.without_topics;
        if writer.version >= 3 {
            writer.out.put_i32(cluster.throttle_time_ms);
        }
        writer.length(cluster.brokers.len());
        cluster.brokers.iter().try_for_each(|broker| writer.encode(broker))?;
        if writer.version >= 2 {
            writer.text(cluster.cluster_id.as_ref().map(|text| text.as_bytes()));
        }
        if writer.version >= 1 {
            writer.out.put_i32(cluster.controller_id.0);
        }
        writer.length(self.topics.len());
        for topic in &self.topics {
            writer.out.put_slice(&self.encoded_topics.out[topic.encoded_range.clone()]);
            if writer.version >= 8 {
                writer.out.put_i32(topic.authorized_operations);
            }
            writer.end_struct();
        }
        if (8..=10).contains(&writer.version) {
            writer.out.put_i32(cluster.cluster_authorized_operations);
        }
        if writer.version >= 13 {
            writer.out.put_i16(cluster.error_code);
        }
        writer.end_struct();
        Ok(())
    }
}

impl Response for PartlyEncodedResponse {
    fn fill_in_throttle_time(&mut self, context: &RequestContext) {
        self.without_topics.fill_in_throttle_time(context);
    }

    fn bytes_to_encode(&self, header: Header) -> Option<usize> {
        let topic_bytes: usize =
            self.topics.iter().map(|topic| topic.encoded_range.len() + TOPIC_TRAILER_BYTES_MAX).sum();
        // Add room for the count of topics, whose varint may be longer than that of the empty list in `without_topics`.
        Some(self.without_topics.compute_size(header.version).ok()? + size_of::<i32>() + topic_bytes)
    }

    fn into_encoded(self, broker: &Broker, header: Header) -> Result<EncodedResponse, Close> {
        self.topics.iter().flat_map(|topic| &topic.errors).for_each(|code| broker.metrics.error(*code));
        let mut writer = FrameWriter::new(header, self.bytes_to_encode(header).unwrap_or(0));
        self.write(&mut writer)?;
        Ok(EncodedResponse { frame: writer.finish()?, ..EncodedResponse::default() })
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::ApiKey;

    use super::*;
    use crate::wire::frame::by_library;

    #[test]
    fn every_version_has_the_bytes_that_the_library_writes() {
        let api = crate::TABLE.iter().find(|api| api.key == ApiKey::Metadata).unwrap();
        for version in api.min..=api.max {
            let header = Header { key: api.key, version, correlation_id: 7 };
            let mut expected = MetadataResponse::default()
                .with_throttle_time_ms(3)
                .with_brokers(vec![Default::default(); 2])
                .with_cluster_id(Some("cluster".into()))
                .with_controller_id(4.into());
            let mut listing = PartlyEncodedResponse::new(header, expected.clone(), 0);
            for (name, count) in [(Some("wide"), 200), (Some("hidden"), 2), (None, 0), (Some("narrow"), 1)] {
                let mut topic = MetadataResponseTopic::default()
                    .with_error_code(count as Code)
                    .with_name(name.map(|name| TopicName(name.into())))
                    .with_topic_id(uuid::Uuid::from_u128(9))
                    .with_is_internal(count == 1);
                listing.add_topic(topic.clone(), count);
                topic.partitions = vec![MetadataResponsePartition::default().with_isr_nodes(vec![5.into()]); count];
                topic.partitions.iter().for_each(|partition| listing.add_partition(partition).unwrap());
                expected.topics.push(topic);
            }
            listing.topics.remove(1);
            expected.topics.remove(1);
            let mut writer = FrameWriter::new(header, 0);
            listing.write(&mut writer).unwrap();
            assert_eq!(writer.finish().unwrap().concat(), by_library(header, &expected), "version {version}");
            assert!(listing.bytes_to_encode(header) >= expected.bytes_to_encode(header));
        }
    }
}
