//! Requests about committed offsets on one connection, without the retries of a real client.

use std::ops::Range;

use harness::requests::{text, topic_name};
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{FindCoordinatorRequest, GroupId, OffsetCommitRequest, OffsetFetchRequest};

use super::eventually;
use super::load::LIMIT;
use super::wire::Wire;

pub(crate) const OFFSETS: &str = "__consumer_offsets";

/// A commit of the same offset for several partitions, by a client that is no member.
pub(crate) fn commit(group: &str, topic: &str, partitions: Range<i32>, offset: i64, note: &str) -> OffsetCommitRequest {
    let partition =
        OffsetCommitRequestPartition::default().with_committed_offset(offset).with_committed_metadata(Some(text(note)));
    let partitions = partitions.map(|index| partition.clone().with_partition_index(index)).collect();
    let topic = OffsetCommitRequestTopic::default().with_name(topic_name(topic)).with_partitions(partitions);
    OffsetCommitRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic])
}

/// Asks for the offset of partition 0.
pub(crate) fn fetch(group: &str, topic: &str) -> OffsetFetchRequest {
    let topic = OffsetFetchRequestTopic::default().with_name(topic_name(topic)).with_partition_indexes(vec![0]);
    OffsetFetchRequest::default().with_group_id(GroupId(text(group))).with_topics(Some(vec![topic]))
}

impl Wire {
    /// Connects to the coordinator of `group`, and waits until it has loaded the group.
    pub(crate) fn to_coordinator(bootstrap: &str, group: &str) -> Wire {
        let find = FindCoordinatorRequest::default().with_coordinator_keys(vec![text(group)]);
        eventually(LIMIT, "the group is loaded", || {
            let mut wire = Wire::connect(bootstrap);
            (wire.ask(&find, 4).coordinators[0].error_code == 0 && wire.committed(group, "t").is_ok()).then_some(wire)
        })
    }

    /// Returns the first error code of the response, or 0.
    pub(crate) fn commit(&mut self, request: &OffsetCommitRequest) -> i16 {
        let response = self.ask(request, 8);
        response.topics[0].partitions.iter().map(|partition| partition.error_code).find(|code| *code != 0).unwrap_or(0)
    }

    /// The group's offset for partition 0, or the error code.
    pub(crate) fn committed(&mut self, group: &str, topic: &str) -> Result<i64, i16> {
        let response = self.ask(&fetch(group, topic), 5);
        match response.error_code {
            0 => Ok(response.topics[0].partitions[0].committed_offset),
            code => Err(code),
        }
    }
}
