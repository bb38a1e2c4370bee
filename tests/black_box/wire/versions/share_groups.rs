//! The APIs about the members and offsets of share groups, in every version.

use harness::requests;
use kafka_protocol::ResponseError::InvalidGroupId;
use kafka_protocol::messages::ListGroupsRequest;

use super::groups::{GROUP_ID_NOT_FOUND, NON_EMPTY_GROUP, UNKNOWN_MEMBER_ID};
use super::{Client, NO_OPERATIONS, UNKNOWN_TOPIC_OR_PARTITION, text};
use crate::support::load::LIMIT;
use crate::support::{commits, eventually, fresh_name};

impl Client {
    /// Returns the group, and the epoch of its member "m".
    fn share_group_with_member(&mut self) -> (String, i32) {
        let group = fresh_name("queue");
        let mut request = requests::join_share_group(&group, "m", &[&self.name]);
        // Apache Kafka assigns a new topic in a later heartbeat.
        let assigned = eventually(LIMIT, "the member has its partition", || {
            let response = self.wire.ask(&request, 1);
            assert_eq!(response.error_code, 0);
            request = requests::share_group_heartbeat(&group, "m", response.member_epoch);
            response.assignment?.topic_partitions.pop()
        });
        assert_eq!((assigned.topic_id, assigned.partitions), (self.id, vec![0]));
        (group, request.member_epoch)
    }

    fn share_group_at(&mut self, offset: i64) -> String {
        let group = fresh_name("queue");
        assert_eq!(self.wire.ask(&requests::alter_share_offsets(&group, &self.name, [(0, offset)]), 0).error_code, 0);
        group
    }

    fn share_start_offset(&mut self, group: &str) -> i64 {
        let request = requests::describe_share_offset(group, &self.name, 0);
        self.wire.ask(&request, 0).groups[0].topics[0].partitions[0].start_offset
    }

    pub(super) fn share_group_heartbeat(&mut self) {
        let (group, epoch) = self.share_group_with_member();
        let beat = self.ask(&requests::share_group_heartbeat(&group, "m", epoch));
        assert_eq!((beat.member_epoch, beat.heartbeat_interval_ms, beat.assignment), (epoch, 5_000, None));
        assert_eq!(self.ask(&requests::share_group_heartbeat(&group, "stranger", epoch)).error_code, UNKNOWN_MEMBER_ID);

        let deletion = requests::delete_group(&group);
        assert_eq!(self.wire.ask(&deletion, 2).results[0].error_code, NON_EMPTY_GROUP);
        assert_eq!(self.ask(&requests::share_group_heartbeat(&group, "m", -1)).member_epoch, -1);
        assert_eq!(self.wire.ask(&deletion, 2).results[0].error_code, 0);
        assert_eq!(self.wire.ask(&requests::describe_share_group(&group), 1).groups[0].error_code, GROUP_ID_NOT_FOUND);
    }

    pub(super) fn share_group_describe(&mut self) {
        let ((group, epoch), classic) = (self.share_group_with_member(), fresh_name("classic"));
        let stable = self.ask(&requests::describe_share_group(&group)).groups.remove(0);
        assert_eq!((&*stable.group_state, stable.authorized_operations), ("Stable", NO_OPERATIONS));
        let member = &stable.members[0];
        assert_eq!((&*member.member_id, member.member_epoch), ("m", epoch));
        assert_eq!(member.assignment.topic_partitions[0].topic_name, self.name());
        assert_eq!(self.wire.commit(&commits::commit(&classic, &self.name, 0..1, 0, "")), 0);
        for (id, code) in [(&*classic, GROUP_ID_NOT_FOUND), ("", InvalidGroupId.code())] {
            let refused =
                self.ask(&requests::describe_share_group(id).with_include_authorized_operations(true)).groups.remove(0);
            assert_eq!((refused.error_code, refused.authorized_operations), (code, NO_OPERATIONS));
        }

        let listed = self.wire.ask(&ListGroupsRequest::default().with_types_filter(vec![text("Share")]), 5).groups;
        assert!(listed.iter().all(|it| (&*it.group_type, &*it.protocol_type) == ("share", "share")));
        assert!(listed.iter().any(|it| it.group_id == stable.group_id));
    }

    pub(super) fn describe_share_offsets(&mut self) {
        let (name, start) = (self.name.clone(), self.end_offset - 1);
        let (group, lag) = (self.share_group_at(start), if self.version >= 1 { 1 } else { -1 });
        for (topic, expected) in [(None, (start, lag)), (Some(&*name), (start, lag)), (Some("no-such-topic"), (-1, -1))]
        {
            let request = match topic {
                Some(topic) => requests::describe_share_offset(&group, topic, 0),
                None => requests::describe_all_share_offsets(&group),
            };
            let found = self.ask(&request).groups[0].topics[0].partitions.remove(0);
            assert_eq!(
                (found.error_code, found.leader_epoch, (found.start_offset, found.lag)),
                (0, 0, expected),
                "{topic:?}"
            );
        }
    }

    pub(super) fn alter_share_offsets(&mut self) {
        let (empty, (busy, _)) = (self.share_group_at(1), self.share_group_with_member());
        let request = requests::alter_share_offsets(&empty, &self.name, [(-1, 2), (0, 2)]);
        let mut topic = self.ask(&request).responses.remove(0);
        topic.partitions.sort_by_key(|it| it.partition_index);
        assert_eq!(Vec::from_iter(topic.partitions.iter().map(|it| it.error_code)), [UNKNOWN_TOPIC_OR_PARTITION, 0]);
        assert_eq!((topic.topic_id, self.share_start_offset(&empty)), (self.id, 2));
        assert_eq!(self.ask(&requests::alter_share_offsets(&busy, &self.name, [(0, 2)])).error_code, NON_EMPTY_GROUP);
        let new = fresh_name("queue");
        for (group, code) in [(&*busy, NON_EMPTY_GROUP), ("", InvalidGroupId.code()), (&*new, 0)] {
            assert_eq!(self.ask(&requests::alter_share_offsets(group, "no-such-topic", [(0, 2)])).error_code, code);
        }
        assert_eq!(self.wire.ask(&requests::describe_share_group(&new), 1).groups[0].error_code, GROUP_ID_NOT_FOUND);
    }

    pub(super) fn delete_share_offsets(&mut self) {
        let (empty, (busy, _)) = (self.share_group_at(1), self.share_group_with_member());
        for code in [0, UNKNOWN_TOPIC_OR_PARTITION] {
            let mut topics =
                self.ask(&requests::delete_share_offsets(&empty, &["no-such-topic", &self.name])).responses;
            topics.sort_by_key(|it| it.topic_name.clone());
            assert_eq!(Vec::from_iter(topics.iter().map(|it| it.error_code)), [UNKNOWN_TOPIC_OR_PARTITION, code]);
            assert_eq!(topics[1].topic_id.is_nil(), code != 0);
        }
        assert_eq!(self.share_start_offset(&empty), -1);
        assert_eq!(self.ask(&requests::delete_share_offsets(&busy, &[&self.name])).error_code, NON_EMPTY_GROUP);
        assert_eq!(self.ask(&requests::delete_share_offsets("", &[&self.name])).error_code, InvalidGroupId.code());
        assert_eq!(
            self.ask(&requests::delete_share_offsets("no-such-group", &[&self.name])).error_code,
            GROUP_ID_NOT_FOUND
        );
    }
}
