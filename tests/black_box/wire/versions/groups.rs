//! The APIs of consumer groups, in every version.

use bytes::Bytes;
use harness::requests::{self, group_id};
use kafka_protocol::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;

use super::{Client, INVALID_REQUEST, NO_OPERATIONS, NO_PARTITION, UNKNOWN_TOPIC_OR_PARTITION, text};
use crate::support::{commits, fresh_name, heartbeats};

pub(super) const UNKNOWN_MEMBER_ID: i16 = 25;
const INVALID_SESSION_TIMEOUT: i16 = 26;
pub(super) const NON_EMPTY_GROUP: i16 = 68;
pub(super) const GROUP_ID_NOT_FOUND: i16 = 69;
const MEMBER_ID_REQUIRED: i16 = 79;

/// A group with one member, which is the group's leader.
struct Joined {
    group: GroupId,
    member: StrBytes,
    generation: i32,
}

impl Client {
    pub(super) fn exchange_about_groups(&mut self, key: ApiKey) {
        // Clients always look for the group's coordinator first.
        self.coordinator(&fresh_name("first"));
        match key {
            ApiKey::FindCoordinator => self.find_coordinator(),
            ApiKey::JoinGroup => self.join_group(),
            ApiKey::SyncGroup => self.sync_group(),
            ApiKey::Heartbeat => self.heartbeat(),
            ApiKey::LeaveGroup => self.leave_group(),
            ApiKey::OffsetCommit => self.offset_commit(),
            ApiKey::OffsetFetch => self.offset_fetch(),
            ApiKey::OffsetDelete => self.offset_delete(),
            ApiKey::DeleteGroups => self.delete_groups(),
            ApiKey::DescribeGroups => self.describe_groups(),
            ApiKey::ListGroups => self.list_groups(),
            ApiKey::ConsumerGroupHeartbeat => self.consumer_group_heartbeat(),
            ApiKey::ConsumerGroupDescribe => self.consumer_group_describe(),
            ApiKey::ShareGroupHeartbeat => self.share_group_heartbeat(),
            ApiKey::ShareGroupDescribe => self.share_group_describe(),
            ApiKey::DescribeShareGroupOffsets => self.describe_share_offsets(),
            ApiKey::AlterShareGroupOffsets => self.alter_share_offsets(),
            ApiKey::DeleteShareGroupOffsets => self.delete_share_offsets(),
            other => panic!("{other:?} is served, and nobody asks for it here"),
        }
    }

    fn coordinator(&mut self, group: &str) -> BrokerId {
        let found = self.wire.ask(&requests::find_group_coordinators(&[group]), 4);
        found.coordinators[0].node_id
    }

    fn find_coordinator(&mut self) {
        let request = match self.version {
            ..4 => requests::find_group_coordinator("g"),
            4.. => requests::find_group_coordinators(&["g", "h"]),
        };
        let found = self.ask(&request);
        match self.version {
            ..4 => assert_eq!((found.error_code, found.node_id), (0, self.broker)),
            4.. => assert!(found.coordinators.iter().all(|one| (one.error_code, one.node_id) == (0, self.broker))),
        }
        if self.version >= 1 {
            let refused = self.ask(&request.with_key_type(7));
            let code = refused.coordinators.first().map_or(refused.error_code, |one| one.error_code);
            assert_eq!(code, INVALID_REQUEST);
        }
    }

    fn join_request(group: &GroupId, member: StrBytes) -> JoinGroupRequest {
        requests::join_group(group, "test", "p", Bytes::from_static(b"m"))
            .with_member_id(member)
            .with_session_timeout_ms(30_000)
    }

    fn join(&mut self, version: i16) -> Joined {
        let group = group_id(&fresh_name("joined"));
        let with_timeout = |request: JoinGroupRequest| match version {
            ..1 => request,
            1.. => request.with_rebalance_timeout_ms(30_000),
        };
        let mut response = self.wire.ask(&with_timeout(Client::join_request(&group, StrBytes::default())), version);
        if version >= 4 {
            assert_eq!(response.error_code, MEMBER_ID_REQUIRED);
            response = self.wire.ask(&with_timeout(Client::join_request(&group, response.member_id)), version);
        }
        assert_eq!((response.error_code, &response.leader, response.members.len()), (0, &response.member_id, 1));
        assert_eq!(response.protocol_name, Some(text("p")));
        Joined { group, member: response.member_id, generation: response.generation_id }
    }

    fn join_group(&mut self) {
        let version = self.version;
        let joined = self.join(version);
        assert_eq!(joined.generation, 1);
        let hasty = Client::join_request(&joined.group, joined.member).with_session_timeout_ms(1);
        assert_eq!(self.ask(&hasty).error_code, INVALID_SESSION_TIMEOUT);
    }

    fn synced(&mut self, version: i16) -> (Joined, SyncGroupResponse) {
        let joined = self.join(5);
        let assignment = SyncGroupRequestAssignment::default()
            .with_member_id(joined.member.clone())
            .with_assignment(Bytes::from_static(b"all"));
        let names = |name| (version >= 5).then(|| text(name));
        let request = requests::sync_group(&joined.group, &joined.member, joined.generation)
            .with_protocol_type(names("test"))
            .with_protocol_name(names("p"))
            .with_assignments(vec![assignment]);
        let response = self.wire.ask(&request, version);
        (joined, response)
    }

    fn sync_group(&mut self) {
        let (joined, synced) = self.synced(self.version);
        assert_eq!((synced.error_code, &synced.assignment[..]), (0, &b"all"[..]));
        let names = |name| (self.version >= 5).then(|| text(name));
        let stranger = requests::sync_group(&joined.group, "nobody", 1)
            .with_protocol_type(names("test"))
            .with_protocol_name(names("p"));
        assert_eq!(self.ask(&stranger).error_code, UNKNOWN_MEMBER_ID);
    }

    fn heartbeat(&mut self) {
        let (joined, _) = self.synced(3);
        let beat = |member: &str| requests::heartbeat(&joined.group, member, joined.generation);
        assert_eq!(self.ask(&beat(&joined.member)).error_code, 0);
        assert_eq!(self.ask(&beat("nobody")).error_code, UNKNOWN_MEMBER_ID);
    }

    fn leave_group(&mut self) {
        let (joined, _) = self.synced(3);
        let leave = |member: &str| match self.version {
            ..3 => requests::leave_group_up_to_v2(&joined.group, member),
            3.. => requests::leave_group(&joined.group, member),
        };
        for (request, code) in [(leave("nobody"), UNKNOWN_MEMBER_ID), (leave(&joined.member), 0)] {
            let left = self.ask(&request);
            assert_eq!(left.members.first().map_or(left.error_code, |member| member.error_code), code);
        }
    }

    fn commit(&mut self, group: &GroupId, partition: i32, version: i16) -> i16 {
        let request = commits::commit(group, &self.name, partition..partition + 1, 5, "note");
        self.wire.ask(&request, version).topics[0].partitions[0].error_code
    }

    fn offset_commit(&mut self) {
        let group = group_id(&fresh_name("commits"));
        assert_eq!(self.commit(&group, 0, self.version), 0);
        assert_eq!(self.commit(&group, NO_PARTITION, self.version), UNKNOWN_TOPIC_OR_PARTITION);
    }

    fn offset_fetch(&mut self) {
        let group = group_id(&fresh_name("fetches"));
        assert_eq!(self.commit(&group, 0, 8), 0);
        let partitions = vec![0, NO_PARTITION];
        let found: Vec<(i64, i16, Option<StrBytes>)> = if self.version >= 8 {
            let topic = OffsetFetchRequestTopics::default().with_name(self.name()).with_partition_indexes(partitions);
            let wanted = OffsetFetchRequestGroup::default().with_group_id(group).with_topics(Some(vec![topic]));
            let found = self.ask(&OffsetFetchRequest::default().with_groups(vec![wanted]));
            let partitions = found.groups[0].topics[0].partitions.iter();
            partitions.map(|one| (one.committed_offset, one.error_code, one.metadata.clone())).collect()
        } else {
            let found = self.ask(&requests::fetch_offsets(&group, &self.name, &partitions));
            let partitions = found.topics[0].partitions.iter();
            partitions.map(|one| (one.committed_offset, one.error_code, one.metadata.clone())).collect()
        };
        assert_eq!(found, [(5, 0, Some(text("note"))), (-1, 0, Some(text("")))]);
    }

    fn offset_delete(&mut self) {
        let group = group_id(&fresh_name("deletes"));
        assert_eq!(self.commit(&group, 0, 8), 0);
        let partition = OffsetDeleteRequestPartition::default().with_partition_index(0);
        let topic = OffsetDeleteRequestTopic::default().with_name(self.name()).with_partitions(vec![partition]);
        let request = OffsetDeleteRequest::default().with_topics(vec![topic]);
        let deleted = self.ask(&request.clone().with_group_id(group));
        assert_eq!((deleted.error_code, deleted.topics[0].partitions[0].error_code), (0, 0));
        let without_id = self.ask(&request.clone().with_group_id(group_id(""))).error_code;
        assert_eq!(without_id, kafka_protocol::ResponseError::InvalidGroupId.code());
        assert_eq!(self.ask(&request.with_group_id(group_id("no-such-group"))).error_code, GROUP_ID_NOT_FOUND);
    }

    fn delete_groups(&mut self) {
        let group = group_id(&fresh_name("deleted"));
        assert_eq!(self.commit(&group, 0, 8), 0);
        let (busy, _) = self.synced(3);
        let names = vec![group, busy.group, group_id("no-such-group")];
        let deleted = self.ask(&DeleteGroupsRequest::default().with_groups_names(names));
        let codes: Vec<i16> = deleted.results.iter().map(|result| result.error_code).collect();
        assert_eq!(codes, [0, NON_EMPTY_GROUP, GROUP_ID_NOT_FOUND]);
    }

    fn describe_groups(&mut self) {
        let (joined, _) = self.synced(3);
        let names = vec![joined.group, group_id("no-such-group")];
        let described = self.ask(&DescribeGroupsRequest::default().with_groups(names)).groups;
        let (stable, dead) = (&described[0], &described[1]);
        assert_eq!((stable.error_code, &*stable.group_state, &*stable.protocol_type), (0, "Stable", "test"));
        assert_eq!(
            (&stable.members[0].member_id, &stable.members[0].member_assignment[..]),
            (&joined.member, &b"all"[..])
        );
        assert_eq!(stable.authorized_operations, NO_OPERATIONS);
        assert_eq!(
            (dead.error_code, &*dead.group_state),
            (if self.version >= 6 { GROUP_ID_NOT_FOUND } else { 0 }, "Dead")
        );
    }

    fn consumer_group_heartbeat(&mut self) {
        // From version 1 on, the client chooses its member id.
        let (group, member) = (fresh_name("consumers"), if self.version == 0 { "" } else { "chosen" });
        let joined = self.ask(&heartbeats::join(&group, member, &[&self.name]));
        assert_eq!(joined.error_code, 0);
        assert_eq!(joined.assignment.expect("a join gets one").topic_partitions[0].topic_id, self.id);
        let id = joined.member_id.expect("an id");
        assert!(!id.is_empty() && id.starts_with(member));
        let steady = self.ask(&requests::consumer_group_heartbeat(&group, &id, joined.member_epoch));
        assert_eq!(
            (steady.error_code, steady.member_epoch, steady.heartbeat_interval_ms),
            (0, joined.member_epoch, 5_000)
        );
        assert_eq!(steady.assignment, None);
        assert_eq!(self.ask(&requests::consumer_group_heartbeat(&group, &id, -1)).member_epoch, -1);
    }

    fn consumer_group_describe(&mut self) {
        let (group, (classic, _)) = (fresh_name("consumers"), self.synced(3));
        assert_eq!(self.wire.ask(&heartbeats::join(&group, "m", &[&self.name]), 1).error_code, 0);
        let names = vec![group_id(&group), classic.group, group_id("no-such-group")];
        let described = self.ask(&ConsumerGroupDescribeRequest::default().with_group_ids(names)).groups;
        assert_eq!(
            Vec::from_iter(described.iter().map(|it| it.error_code)),
            [0, GROUP_ID_NOT_FOUND, GROUP_ID_NOT_FOUND]
        );
        let (stable, member) = (&described[0], &described[0].members[0]);
        assert_eq!((&*stable.group_state, &*stable.assignor_name), ("Stable", "uniform"));
        assert_eq!(stable.authorized_operations, NO_OPERATIONS);
        assert_eq!((&*member.member_id, member.member_type), ("m", if self.version >= 1 { 1 } else { -1 }));
        assert_eq!(member.assignment.topic_partitions[0].topic_name.as_str(), self.name);
        assert_eq!(member.assignment, member.target_assignment);
    }

    fn list_groups(&mut self) {
        let (joined, _) = self.synced(3);
        let listed = self.ask(&ListGroupsRequest::default());
        let found = listed.groups.iter().find(|group| group.group_id == joined.group).expect("it is listed");
        assert_eq!((listed.error_code, &*found.protocol_type), (0, "test"));
        assert_eq!(&*found.group_state, if self.version >= 4 { "Stable" } else { "" });
        if self.version >= 4 {
            let empty = self.ask(&ListGroupsRequest::default().with_states_filter(vec![text("empty")]));
            assert!(empty.groups.iter().all(|group| group.group_id != joined.group));
        }
    }
}
