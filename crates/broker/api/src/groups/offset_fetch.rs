//! OffsetFetch (API 9).
//!
//! *Behaviour*: a partition without a committed offset is reported with offset -1 and no error.
//! With `require_stable`, an offset that an open transaction may replace gets UNSTABLE_OFFSET_COMMIT (KIP-447).
//! *Versions*: 1 to 9. From 8 on a request has several groups. The codec does not have version 10, which names topics
//! by id.

use std::collections::{BTreeMap, BTreeSet};

use groups::{FetchOffsets, FetchedOffset, FetchedTopic, TopicPartitions};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions, OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{GroupId, OffsetFetchRequest, OffsetFetchResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use crate::broker::Broker;
use crate::groups::{ask, text};
use crate::memory::join_bounded;
use crate::wire::error::{Code, NONE};
use crate::{Header, RequestContext, kind};

/// Topics by name, with their partitions; `None`: all partitions that have offsets.
type Wanted = Option<Vec<(TopicName, Vec<i32>)>>;

/// The id and epoch of a member of a KIP-848 group, from version 9 on. Other clients send the epoch -1.
type Member = (StrBytes, i32);

pub(crate) async fn run(context: &RequestContext, mut request: OffsetFetchRequest) -> OffsetFetchResponse {
    drop_duplicate_partitions(&context.broker, &mut request).await;
    if request.topics.is_none() || request.groups.iter().any(|group| group.topics.is_none()) {
        context.reserve_listing().await;
    }
    let broker = &context.broker;
    let header = context.header;
    let wants_stable = request.require_stable;
    if header.version >= 8 {
        let groups = request.groups.into_iter().map(|group| {
            let topics =
                group.topics.map(|topics| topics.into_iter().map(|one| (one.name, one.partition_indexes)).collect());
            let member = (group.member_id.unwrap_or_default(), group.member_epoch);
            of_group(broker, group.group_id, member, topics, wants_stable)
        });
        return OffsetFetchResponse::default().with_groups(join_bounded(context, groups).await);
    }
    // In version 1 an empty list means no partitions; from 2 on null means all.
    let topics = request.topics.map(|topics| topics.into_iter().map(|one| (one.name, one.partition_indexes)).collect());
    match fetch(broker, &request.group_id, (StrBytes::default(), -1), topics.clone(), wants_stable).await {
        Ok(found) => {
            OffsetFetchResponse::default().with_topics(found.iter().map(|topic| old_topic(header, topic)).collect())
        }
        Err(error) if header.version >= 2 => OffsetFetchResponse::default().with_error_code(error.code()),
        Err(error) => OffsetFetchResponse::default().with_topics(refused(topics, error.code())),
    }
}

/// The metadata of an offset may be long, and a request must not multiply it.
pub(crate) async fn drop_duplicate_partitions(broker: &Broker, request: &mut OffsetFetchRequest) {
    let mut pauses = broker.rt.pauses();
    let mut whole_groups = BTreeSet::new();
    pauses.retain(&mut request.groups, |it| it.topics.is_some() || whole_groups.insert(it.group_id.clone())).await;
    let mut seen = BTreeMap::<_, BTreeSet<i32>>::new();
    let mut keep_new = async |group: &GroupId, topic: &TopicName, partitions: &mut Vec<i32>| {
        let seen = seen.entry((group.clone(), topic.clone())).or_default();
        pauses.retain(partitions, |partition| seen.insert(*partition)).await;
    };
    for topic in request.topics.iter_mut().flatten() {
        keep_new(&request.group_id, &topic.name, &mut topic.partition_indexes).await;
    }
    for group in &mut request.groups {
        for topic in group.topics.iter_mut().flatten() {
            keep_new(&group.group_id, &topic.name, &mut topic.partition_indexes).await;
        }
    }
}

async fn of_group(
    broker: &Broker,
    group_id: GroupId,
    member: Member,
    topics: Wanted,
    wants_stable: bool,
) -> OffsetFetchResponseGroup {
    let response = match fetch(broker, &group_id, member, topics, wants_stable).await {
        Ok(found) => OffsetFetchResponseGroup::default().with_topics(found.iter().map(topic).collect()),
        Err(error) => OffsetFetchResponseGroup::default().with_error_code(error.code()),
    };
    response.with_group_id(group_id)
}

async fn fetch(
    broker: &Broker,
    group_id: &str,
    (member_id, member_epoch): Member,
    topics: Wanted,
    wants_stable: bool,
) -> Result<Vec<FetchedTopic>, groups::Error> {
    let (id, wants_stable) =
        (group_id.to_owned(), wants_stable && !broker.config.injected.ignore_require_stable.is_on());
    let found = ask::<kind::FetchOffsets>(broker, group_id, move |groups, _, ticket, effects| {
        let topics = topics.as_ref().map(|topics| {
            topics.iter().map(|(topic, partitions)| TopicPartitions { topic, partitions: partitions.clone() }).collect()
        });
        groups.fetch_member_offsets(
            ticket,
            &FetchOffsets { group_id: &id, topics },
            (&member_id, member_epoch),
            effects,
        );
    });
    let mut found = found.await;
    for offset in found.iter_mut().flatten().flat_map(|topic| &mut topic.partitions).filter(|it| it.is_unstable) {
        offset.is_unstable = wants_stable;
        if wants_stable {
            (offset.offset, offset.leader_epoch, offset.metadata) = (-1, -1, Default::default());
        }
    }
    found
}

fn code(found: &FetchedOffset) -> Code {
    if found.is_unstable { ResponseError::UnstableOffsetCommit.code() } else { NONE }
}

fn topic(found: &FetchedTopic) -> OffsetFetchResponseTopics {
    let partitions = found.partitions.iter().map(|partition| {
        OffsetFetchResponsePartitions::default()
            .with_partition_index(partition.partition)
            .with_committed_offset(partition.offset)
            .with_committed_leader_epoch(partition.leader_epoch)
            .with_metadata(Some(text(&partition.metadata)))
            .with_error_code(code(partition))
    });
    OffsetFetchResponseTopics::default().with_partitions(partitions.collect()).with_name(TopicName(text(&found.topic)))
}

fn old_topic(header: Header, found: &FetchedTopic) -> OffsetFetchResponseTopic {
    let partitions = found.partitions.iter().map(|partition| old_partition(header, partition));
    OffsetFetchResponseTopic::default().with_partitions(partitions.collect()).with_name(TopicName(text(&found.topic)))
}

fn old_partition(header: Header, found: &FetchedOffset) -> OffsetFetchResponsePartition {
    OffsetFetchResponsePartition::default()
        .with_partition_index(found.partition)
        .with_committed_offset(found.offset)
        .with_committed_leader_epoch(if header.version >= 5 { found.leader_epoch } else { -1 })
        .with_metadata(Some(text(&found.metadata)))
        .with_error_code(code(found))
}

/// Sets the error on every requested partition, because version 1 has no top-level error code.
pub(crate) fn refused(topics: Wanted, code: Code) -> Vec<OffsetFetchResponseTopic> {
    let refuse = |partition| {
        OffsetFetchResponsePartition::default()
            .with_partition_index(partition)
            .with_committed_offset(-1)
            .with_metadata(Some(Default::default()))
            .with_error_code(code)
    };
    let of_topic = |(name, partitions): (TopicName, Vec<i32>)| {
        let partitions = partitions.into_iter().map(refuse).collect();
        OffsetFetchResponseTopic::default().with_partitions(partitions).with_name(name)
    };
    topics.unwrap_or_default().into_iter().map(of_topic).collect()
}
