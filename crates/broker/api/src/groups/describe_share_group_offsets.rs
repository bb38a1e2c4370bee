//! DescribeShareGroupOffsets (API 90, KIP-932).
//!
//! *Behaviour*: a partition in which the group has no start offset is reported with -1 and no error, even if the topic
//! or the group does not exist. A group or partition that is named twice is answered once. As in Kafka, an unknown
//! leader epoch is 0.
//! *Versions*: 0 and 1. Version 1 has the lag, which is -1 if the partition's leader does not answer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use groups::Error;
use kafka_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup as WantedGroup, DescribeShareGroupOffsetsRequestTopic as WantedTopic,
};
use kafka_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as Group, DescribeShareGroupOffsetsResponsePartition as Partition,
    DescribeShareGroupOffsetsResponseTopic as Topic,
};
use kafka_protocol::messages::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, TopicName};
use metadata::image::Image;
use model::PartitionId;
use model::share::Progress;
use shard::LogOffsets;

use crate::broker::Broker;
use crate::groups::{ask, find_partition, text};
use crate::memory::join_bounded;
use crate::{RequestContext, kind};

const LAG_SINCE: i16 = 1;
const LEADERS_WAIT: Duration = Duration::from_secs(2);

/// `None`: the start is undecided.
type Found = BTreeMap<PartitionId, Option<Arc<Progress>>>;

pub(crate) async fn run(
    context: &RequestContext,
    mut request: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    drop_repetitions(&mut request);
    let (broker, image) = (&context.broker, context.broker.image());
    let found = join_bounded(context, request.groups.iter().map(|wanted| find(broker, &image, wanted))).await;
    let mut logs = LogOffsets::new();
    if context.header.version >= LAG_SINCE {
        let partitions = BTreeSet::from_iter(found.iter().flatten().flat_map(Found::keys).copied());
        logs = broker.shard.log_offsets(Vec::from_iter(partitions), broker.rt.now().after(LEADERS_WAIT)).await;
    }
    let groups = request.groups.into_iter().zip(found).map(|(wanted, found)| {
        let group = Group::default().with_group_id(wanted.group_id);
        match found {
            Ok(found) => {
                let topics = wanted.topics.unwrap_or_else(|| all_topics(&image, &found));
                group.with_topics(topics.into_iter().map(|topic| describe(&image, topic, &found, &logs)).collect())
            }
            Err(error) => group.with_error_code(error.code()),
        }
    });
    DescribeShareGroupOffsetsResponse::default().with_groups(groups.collect())
}

/// A group may have many partitions, and a partition many ranges. A request must not multiply them.
pub(crate) fn drop_repetitions(request: &mut DescribeShareGroupOffsetsRequest) {
    let mut groups = BTreeSet::new();
    request.groups.retain(|group| groups.insert(group.group_id.clone()));
    for group in &mut request.groups {
        let mut seen = BTreeMap::<_, BTreeSet<i32>>::new();
        for topic in group.topics.iter_mut().flatten() {
            let seen = seen.entry(topic.topic_name.clone()).or_default();
            topic.partitions.retain(|index| seen.insert(*index));
        }
    }
}

async fn find(broker: &Broker, image: &Image, wanted: &WantedGroup) -> Result<Found, Error> {
    let id = wanted.group_id.clone();
    let all = ask::<kind::DescribeShareOffsets>(broker, &wanted.group_id, move |groups, _, ticket, effects| {
        groups.describe_share_offsets(ticket, &id, effects);
    });
    let mut all = Found::from_iter(all.await?.into_iter().map(|it| (it.partition, it.progress)));
    let Some(topics) = &wanted.topics else { return Ok(all) };
    let named = topics.iter().flat_map(|topic| topic.partitions.iter().map(|index| (&topic.topic_name, *index)));
    Ok(named.filter_map(|(name, index)| all.remove_entry(&find_partition(image, name, index)?)).collect())
}

fn all_topics(image: &Image, found: &Found) -> Vec<WantedTopic> {
    let ids = Vec::from_iter(found.keys());
    let topics = ids.chunk_by(|one, other| one.topic_id == other.topic_id).filter_map(|ids| {
        let named = WantedTopic::default().with_topic_name(TopicName(text(&image.topic(ids[0].topic_id)?.name)));
        Some(named.with_partitions(ids.iter().map(|id| id.partition).collect()))
    });
    topics.collect()
}

fn describe(image: &Image, wanted: WantedTopic, found: &Found, logs: &LogOffsets) -> Topic {
    let known = image.topic_by_name(&wanted.topic_name);
    let with_offset = |partition| {
        let id = PartitionId { topic_id: known?.id, partition };
        let progress = found.get(&id)?.as_ref()?;
        let described = Partition::default()
            .with_partition_index(partition)
            .with_start_offset(progress.start_offset)
            .with_leader_epoch(progress.leader_epoch().map_or(0, |it| it.0));
        Some(described.with_lag(logs.get(&id).map_or(-1, |log| progress.lag(log.clone()))))
    };
    let partitions =
        wanted.partitions.iter().map(|index| with_offset(*index).unwrap_or_else(|| without_offset(*index)));
    Topic::default()
        .with_topic_id(known.map(|topic| topic.public_id().0).unwrap_or_default())
        .with_partitions(partitions.collect())
        .with_topic_name(wanted.topic_name)
}

pub(crate) fn without_offset(index: i32) -> Partition {
    Partition::default().with_partition_index(index).with_start_offset(-1)
}
