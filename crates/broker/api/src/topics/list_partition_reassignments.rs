//! ListPartitionReassignments (API 46).
//!
//! *Behaviour*: lists the reassignments in progress, from this broker's metadata. Unknown topics and partitions are
//! left out, like those that do not move.
//! *Versions*: 0.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use kafka_protocol::messages::{ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use crate::RequestContext;
use crate::topics::metadata::wire_all;

pub(crate) async fn run(
    context: &RequestContext,
    request: ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let wanted: Option<BTreeSet<(&str, i32)>> = request.topics.as_ref().map(|topics| {
        topics.iter().flat_map(|of| of.partition_indexes.iter().map(|index| (of.name.as_str(), *index))).collect()
    });
    let image = context.broker.image();
    let mut by_topic: BTreeMap<&str, Vec<OngoingPartitionReassignment>> = BTreeMap::new();
    for (topic, index, partition) in image.moving().filter(|(topic, ..)| !topic.is_hidden()) {
        if wanted.as_ref().is_none_or(|wanted| wanted.contains(&(&*topic.name, index))) {
            let ongoing = OngoingPartitionReassignment::default()
                .with_partition_index(index)
                .with_replicas(wire_all(&partition.replicas))
                .with_adding_replicas(wire_all(&partition.adding))
                .with_removing_replicas(wire_all(&partition.removing));
            by_topic.entry(&topic.name).or_default().push(ongoing);
        }
    }
    let topics = by_topic.into_iter().map(|(name, partitions)| {
        let name = TopicName(StrBytes::from_string(name.to_owned()));
        OngoingTopicReassignment::default().with_name(name).with_partitions(partitions)
    });
    ListPartitionReassignmentsResponse::default().with_error_message(None).with_topics(topics.collect())
}
