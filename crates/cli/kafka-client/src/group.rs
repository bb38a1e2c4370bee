//! A member of a consumer group in the classic protocol: its identity, and the requests that carry it.
//!
//! *Not here*: sending. `chronik consume` retries each request and has a thread for heartbeats, while `chronik-bench`
//! serves many members on one thread and must see every error.
//! *Why* the classic protocol and the name of the range assignor: every broker and every client has them, and a group
//! of the newer protocol admits such members.

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_protocol_assignment::TopicPartition;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, GroupId, HeartbeatRequest, JoinGroupRequest,
    JoinGroupResponse, LeaveGroupRequest, OffsetCommitRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::{Encodable, StrBytes};

use crate::{Failure, requests, text};

pub const PROTOCOL_TYPE: &str = "consumer";
pub const SHARE_PROTOCOL_TYPE: &str = "share";

/// The topics and partitions of one member.
pub type Assignment<'a> = Vec<(&'a str, Vec<i32>)>;

pub struct Member {
    group: GroupId,
    /// Empty until the coordinator has given one.
    id: StrBytes,
    generation: i32,
}

impl Member {
    /// Until it joins, it can commit for a group that has no members.
    pub fn new(group: &str) -> Member {
        Member { group: text(group).into(), id: StrBytes::default(), generation: -1 }
    }

    pub fn group(&self) -> &GroupId {
        &self.group
    }

    pub fn join_request(
        &self,
        topics: &[String],
        session_timeout_ms: i32,
        rebalance_timeout_ms: i32,
    ) -> Result<JoinGroupRequest, Failure> {
        let topics = topics.iter().map(|it| text(it)).collect();
        let subscription = embedded(&ConsumerProtocolSubscription::default().with_topics(topics))?;
        Ok(requests::join_group(&self.group, PROTOCOL_TYPE, "range", subscription)
            .with_member_id(self.id.clone())
            .with_session_timeout_ms(session_timeout_ms)
            .with_rebalance_timeout_ms(rebalance_timeout_ms))
    }

    /// Also for a response with an error, which may give the id for the next join.
    pub fn on_joined(&mut self, joined: &JoinGroupResponse) {
        if joined.error_code == ResponseError::UnknownMemberId.code() {
            self.id = StrBytes::default();
        } else if !joined.member_id.is_empty() {
            self.id = joined.member_id.clone();
        }
        self.generation = joined.generation_id;
    }

    /// The group's leader gives an assignment for each member id. The other members give none.
    pub fn sync_request<'a>(
        &self,
        assignments: impl Iterator<Item = (StrBytes, Assignment<'a>)>,
    ) -> Result<SyncGroupRequest, Failure> {
        let assignments = assignments.map(|(member_id, topics)| {
            let topics = topics.into_iter().map(|(topic, partitions)| {
                TopicPartition::default().with_topic(text(topic).into()).with_partitions(partitions)
            });
            embedded(&ConsumerProtocolAssignment::default().with_assigned_partitions(topics.collect()))
                .map(|bytes| SyncGroupRequestAssignment::default().with_member_id(member_id).with_assignment(bytes))
        });
        Ok(requests::sync_group(&self.group, &self.id, self.generation)
            .with_assignments(assignments.collect::<Result<_, _>>()?))
    }

    pub fn heartbeat_request(&self) -> HeartbeatRequest {
        requests::heartbeat(&self.group, &self.id, self.generation)
    }

    /// Takes the topic, partition, offset and metadata of each commit, sorted by topic. They get no leader epochs.
    /// For versions up to 9: later ones name topics by their ids.
    pub fn commit_request<'a>(
        &self,
        commits: impl Iterator<Item = (&'a str, i32, i64, Option<StrBytes>)>,
    ) -> OffsetCommitRequest {
        let mut topics: Vec<OffsetCommitRequestTopic> = Vec::new();
        for (name, index, offset, metadata) in commits {
            let partition = OffsetCommitRequestPartition::default()
                .with_partition_index(index)
                .with_committed_offset(offset)
                .with_committed_metadata(metadata);
            match topics.last_mut().filter(|topic| topic.name.as_str() == name) {
                Some(topic) => topic.partitions.push(partition),
                None => topics.push(
                    OffsetCommitRequestTopic::default().with_name(text(name).into()).with_partitions(vec![partition]),
                ),
            }
        }
        OffsetCommitRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_generation_id_or_member_epoch(self.generation)
            .with_topics(topics)
    }

    /// For versions up to 2. `None`: the member has no id yet.
    pub fn leave_request(&self) -> Option<LeaveGroupRequest> {
        (!self.id.is_empty()).then(|| requests::leave_group_up_to_v2(&self.group, &self.id))
    }
}

/// A message of the consumer protocol, after its version.
fn embedded(message: &impl Encodable) -> Result<Bytes, Failure> {
    let mut bytes = 0_i16.to_be_bytes().to_vec();
    message.encode(&mut bytes, 0).map_err(|error| error.to_string())?;
    Ok(bytes.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_keeps_its_id_until_the_coordinator_has_forgotten_it() {
        let mut member = Member::new("g");
        member.on_joined(&JoinGroupResponse::default().with_member_id("m".into()));
        for (error, id) in [(ResponseError::NotCoordinator, "m"), (ResponseError::UnknownMemberId, "")] {
            member.on_joined(&JoinGroupResponse::default().with_error_code(error.code()));
            assert_eq!(member.id.as_str(), id);
        }
    }
}
