//! Reads, writes and deletes the start offsets of a share group.

use kafka_client::cluster::{Cluster, Each, Of, Partition, by_topic, keys, only};
use kafka_client::{check, requests, text};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::AlterShareGroupOffsetsRequest;
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};

use crate::Result;

pub(crate) struct Start {
    /// Every record below it is finished. It is -1 until the group has begun to read the partition.
    pub offset: i64,
    /// `None`: the broker does not tell.
    pub unfinished: Option<i64>,
}

pub(crate) fn read(cluster: &mut Cluster, group: &str) -> Result<Each<Start>> {
    let request = requests::describe_all_share_offsets(group);
    let what = format!("cannot read the offsets of group {group}");
    cluster.ask_coordinator(Of::Group, group, |coordinator| {
        let (found, mut starts) = (only(coordinator.call(&request)?.groups)?, Each::new());
        check(&what, found.error_code, found.error_message.as_ref())?;
        for topic in found.topics {
            for it in topic.partitions {
                check(&what, it.error_code, it.error_message.as_ref())?;
                let start = Start { offset: it.start_offset, unfinished: (it.lag >= 0).then_some(it.lag) };
                starts.insert(Partition::new(&topic.topic_name, it.partition_index), start);
            }
        }
        Ok(starts)
    })
}

/// Creates the group if it is missing. `false`: it has members.
pub(super) fn write(cluster: &mut Cluster, group: &str, offsets: &Each<i64>) -> Result<bool> {
    let topics = by_topic(
        &keys(offsets),
        |it| {
            AlterShareGroupOffsetsRequestPartition::default()
                .with_partition_index(it.index)
                .with_start_offset(offsets[it])
        },
        |name, partitions| {
            AlterShareGroupOffsetsRequestTopic::default().with_topic_name(name).with_partitions(partitions)
        },
    );
    let request = AlterShareGroupOffsetsRequest::default().with_group_id(text(group).into()).with_topics(topics);
    let what = format!("cannot set the offsets of group {group}");
    cluster.ask_coordinator(Of::Group, group, |coordinator| {
        let response = coordinator.call(&request)?;
        if response.error_code == ResponseError::NonEmptyGroup.code() {
            return Ok(false);
        }
        check(&what, response.error_code, response.error_message.as_ref())?;
        let mut results = response.responses.iter().flat_map(|it| &it.partitions);
        results.try_for_each(|it| check(&what, it.error_code, it.error_message.as_ref())).map(|()| true)
    })
}

pub(super) fn delete(cluster: &mut Cluster, group: &str, topics: &[String]) -> Result<()> {
    let topics = Vec::from_iter(topics.iter().map(String::as_str));
    let request = requests::delete_share_offsets(group, &topics);
    cluster.ask_coordinator(Of::Group, group, |coordinator| {
        let response = coordinator.call(&request)?;
        check("cannot delete the offsets", response.error_code, response.error_message.as_ref())?;
        response.responses.iter().try_for_each(|it| match ResponseError::try_from_code(it.error_code) {
            // An earlier attempt has deleted them.
            Some(ResponseError::UnknownTopicOrPartition) => Ok(()),
            _ => check(
                &format!("cannot delete the offsets in {}", it.topic_name.as_str()),
                it.error_code,
                it.error_message.as_ref(),
            ),
        })
    })
}
