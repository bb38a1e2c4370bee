//! DescribeTopicPartitions (API 75).
//!
//! *Behaviour*: returns topics by name, in order, with their eligible leader replicas (KIP-966); all topics if the
//! request names none. A response has a limited number of partitions; its cursor says where the next request continues.
//! Authorized operations are always included. A partition with asynchronous replicas has the field [`ASYNCHRONOUS_TAG`],
//! and one that has had an unclean election has [`UNCLEAN_EPOCH_TAG`].
//! *Versions*: 0.

use std::collections::BTreeSet;

use extensions::{ASYNCHRONOUS_TAG, UNCLEAN_EPOCH_TAG};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use kafka_protocol::messages::{DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use metadata::controller::is_internal_topic;
use metadata::image::{Image, Partition, Topic};

use crate::RequestContext;
use crate::access::authorized_operations::ON_TOPIC;
use crate::topics::metadata::{leader, offline_replicas, unknown_topic, wire, wire_all};

pub(crate) async fn run(
    context: &RequestContext,
    request: DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    let image = context.broker.image();
    let named: BTreeSet<&str> = request.topics.iter().map(|topic| topic.name.as_str()).collect();
    let (from, first) =
        request.cursor.as_ref().map_or(("", 0), |cursor| (cursor.topic_name.as_str(), cursor.partition_index));
    let is_elsewhere = request.cursor.is_some() && !named.is_empty() && !named.contains(from);
    let Ok(first) =
        usize::try_from(first).map_err(drop).and_then(|first| if is_elsewhere { Err(()) } else { Ok(first) })
    else {
        let refused = named.into_iter().map(|name| refusal(name, ResponseError::InvalidRequest));
        return DescribeTopicPartitionsResponse::default().with_topics(refused.collect());
    };
    let wanted = if named.is_empty() { image.listed_topics().map(|topic| &*topic.name).collect() } else { named };
    let mut page = Page {
        room: usize::try_from(request.response_partition_limit).unwrap_or(0).clamp(1, limits::DESCRIBED_PARTITIONS_MAX),
        topics: Vec::new(),
        next: None,
    };
    for name in wanted.range(from..) {
        match image.topic_by_name(name) {
            _ if page.next.is_some() => break,
            Some(topic) => page.add(context, &image, topic, if *name == from { first } else { 0 }),
            None => page.topics.push(refusal(name, unknown_topic(name))),
        }
    }
    DescribeTopicPartitionsResponse::default().with_topics(page.topics).with_next_cursor(page.next)
}

/// The contents of one response.
struct Page {
    room: usize,
    topics: Vec<DescribeTopicPartitionsResponseTopic>,
    next: Option<Cursor>,
}

impl Page {
    /// Adds a topic's partitions from `first` on, as many as there is room for.
    fn add(&mut self, context: &RequestContext, image: &Image, topic: &Topic, first: usize) {
        let rest = topic.partitions.iter().skip(first).take(self.room);
        let partitions: Vec<_> = rest.map(|(index, partition)| describe(context, image, *index, partition)).collect();
        self.room -= partitions.len();
        let end = first + partitions.len();
        if end < topic.partitions.len() {
            let index = i32::try_from(end).unwrap_or(i32::MAX);
            self.next = Some(Cursor::default().with_topic_name(name(&topic.name)).with_partition_index(index));
        }
        if !partitions.is_empty() {
            self.topics.push(
                DescribeTopicPartitionsResponseTopic::default()
                    .with_name(Some(name(&topic.name)))
                    .with_topic_id(topic.public_id().0)
                    .with_is_internal(is_internal_topic(&topic.name))
                    .with_topic_authorized_operations(ON_TOPIC)
                    .with_partitions(partitions),
            );
        }
    }
}

fn describe(
    context: &RequestContext,
    image: &Image,
    index: i32,
    partition: &Partition,
) -> DescribeTopicPartitionsResponsePartition {
    let asynchronous: Vec<u8> = partition.asynchronous.iter().flat_map(|broker| broker.0.to_be_bytes()).collect();
    let own_field = (!asynchronous.is_empty()).then(|| (ASYNCHRONOUS_TAG, asynchronous.into()));
    let unclean_epoch = partition.unclean_epoch.0;
    let unclean_field = (unclean_epoch > 0).then(|| (UNCLEAN_EPOCH_TAG, unclean_epoch.to_be_bytes().to_vec().into()));
    let (code, leader) = leader(context, image, partition);
    DescribeTopicPartitionsResponsePartition::default()
        .with_unknown_tagged_fields(own_field.into_iter().chain(unclean_field).collect())
        .with_error_code(code)
        .with_partition_index(index)
        .with_leader_id(leader)
        .with_leader_epoch(partition.leader_epoch.0)
        .with_replica_nodes(wire_all(&partition.replicas))
        .with_isr_nodes(wire_all(&partition.isr))
        .with_eligible_leader_replicas(Some(wire_all(&partition.elr)))
        // The last in-sync replicas stay in the ISR here, so the list of last known leaders is always empty.
        .with_last_known_elr(Some(Vec::new()))
        .with_offline_replicas(offline_replicas(image, partition).map(wire).collect())
}

pub(crate) fn refusal(topic: &str, error: ResponseError) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic::default()
        .with_name(Some(name(topic)))
        .with_error_code(error.code())
        .with_is_internal(is_internal_topic(topic))
        .with_topic_authorized_operations(ON_TOPIC)
}

fn name(name: &str) -> TopicName {
    TopicName(StrBytes::from_string(name.to_owned()))
}
