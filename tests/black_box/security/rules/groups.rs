//! The cases of the APIs about consumer groups.

use harness::requests;
use kafka_protocol::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::*;

use super::case::{Case, LEFT_OUT};
use super::scene::{Call, Setup};
use crate::support::access::Kind::{Cluster, Group, Topic, TransactionalId};
use crate::support::access::Operation::*;
use crate::support::access::{GROUP_DENIED, TOPIC_DENIED, TRANSACTION_DENIED};
use crate::support::{commits, heartbeats};

const MEMBER_ID_REQUIRED: i16 = 79;

pub(super) fn cases(key: ApiKey) -> Option<Vec<Case>> {
    let on_group = |name, operation, ask| Case::new(name, ask).needs(&[(operation, Group)], GROUP_DENIED);
    let of_member = |ask| on_group("of a member", Read, ask).setup(Setup::Member);
    Some(match key {
        ApiKey::FindCoordinator => vec![
            on_group("of a group", Describe, |call| find_coordinator(call, 0)),
            Case::new("of a transaction", |call| find_coordinator(call, 1))
                .since(1)
                .needs(&[(Describe, TransactionalId)], TRANSACTION_DENIED),
        ],
        ApiKey::JoinGroup => vec![on_group("of a new member", Read, join).changes()],
        ApiKey::SyncGroup => vec![of_member(|call| Some(call.ask(&call.scene.sync_request())?.error_code))],
        ApiKey::Heartbeat => vec![of_member(heartbeat)],
        ApiKey::LeaveGroup => vec![of_member(leave).changes()],
        ApiKey::OffsetCommit => {
            vec![on_group("an offset", Read, commit).needs(&[(Read, Topic)], TOPIC_DENIED).changes()]
        }
        ApiKey::OffsetDelete => {
            vec![on_group("an offset", Delete, delete_offset).needs(&[(Read, Topic)], TOPIC_DENIED).changes()]
        }
        ApiKey::OffsetFetch => vec![
            on_group("by name", Describe, |call| fetch_offset(call, true)).needs(&[(Describe, Topic)], TOPIC_DENIED),
            on_group("all topics", Describe, |call| fetch_offset(call, false))
                .since(2)
                .needs(&[(Describe, Topic)], LEFT_OUT),
        ],
        ApiKey::DescribeGroups => vec![on_group("with a member", Describe, describe).setup(Setup::Member)],
        ApiKey::ConsumerGroupHeartbeat => {
            vec![
                on_group("of a new member", Read, join_as_consumer).needs(&[(Describe, Topic)], TOPIC_DENIED).changes(),
            ]
        }
        ApiKey::ConsumerGroupDescribe => vec![
            on_group("with a member", Describe, |call| {
                Some(call.ask(&requests::describe_consumer_group(&call.scene.name))?.groups[0].error_code)
            })
            .needs(&[(Describe, Topic)], TOPIC_DENIED)
            .setup(Setup::Consumer),
        ],
        ApiKey::DeleteGroups => vec![on_group("without members", Delete, delete).changes()],
        ApiKey::ListGroups => vec![Case::new("all", list).needs(&[(Describe, Cluster), (Describe, Group)], LEFT_OUT)],
        _ => return None,
    })
}

fn find_coordinator(call: &mut Call, key_type: i8) -> Option<i16> {
    let name = &call.scene.name;
    Some(match call.version {
        ..4 => call.ask(&requests::find_group_coordinator(name).with_key_type(key_type))?.error_code,
        4.. => {
            call.ask(&requests::find_group_coordinators(&[name]).with_key_type(key_type))?.coordinators[0].error_code
        }
    })
}

fn join(call: &mut Call) -> Option<i16> {
    let response = call.ask(&call.scene.join_request())?;
    if response.error_code == MEMBER_ID_REQUIRED {
        return Some(call.ask(&call.scene.join_request().with_member_id(response.member_id))?.error_code);
    }
    Some(response.error_code)
}

fn join_as_consumer(call: &mut Call) -> Option<i16> {
    let name = &call.scene.name;
    Some(call.ask(&heartbeats::join(name, "member", &[name]))?.error_code)
}

fn heartbeat(call: &mut Call) -> Option<i16> {
    Some(call.ask(&requests::heartbeat(&call.scene.name, &call.scene.member, call.scene.generation))?.error_code)
}

fn leave(call: &mut Call) -> Option<i16> {
    let request = match call.version {
        ..3 => requests::leave_group_up_to_v2(&call.scene.name, &call.scene.member),
        3.. => requests::leave_group(&call.scene.name, &call.scene.member),
    };
    Some(call.ask(&request)?.error_code)
}

fn commit(call: &mut Call) -> Option<i16> {
    let name = &call.scene.name;
    Some(call.ask(&commits::commit(name, name, 0..1, 0, ""))?.topics[0].partitions[0].error_code)
}

fn delete_offset(call: &mut Call) -> Option<i16> {
    let topic = OffsetDeleteRequestTopic::default().with_name(call.scene.topic());
    let topic = topic.with_partitions(vec![OffsetDeleteRequestPartition::default()]);
    let response =
        call.ask(&OffsetDeleteRequest::default().with_group_id(call.scene.group()).with_topics(vec![topic]))?;
    Some(if response.error_code == 0 { response.topics[0].partitions[0].error_code } else { response.error_code })
}

fn fetch_offset(call: &mut Call, is_named: bool) -> Option<i16> {
    let (of_group, of_partition) = if call.version >= 8 {
        let topic = OffsetFetchRequestTopics::default().with_name(call.scene.topic()).with_partition_indexes(vec![0]);
        let group = OffsetFetchRequestGroup::default().with_group_id(call.scene.group());
        let request = OffsetFetchRequest::default().with_groups(vec![group.with_topics(is_named.then(|| vec![topic]))]);
        let group = call.ask(&request)?.groups.remove(0);
        (group.error_code, group.topics.first().map(|topic| topic.partitions[0].error_code))
    } else {
        let mut request = requests::fetch_offsets(&call.scene.name, &call.scene.name, &[0]);
        request.topics.take_if(|_| !is_named);
        let response = call.ask(&request)?;
        (response.error_code, response.topics.first().map(|topic| topic.partitions[0].error_code))
    };
    let code = if of_group == 0 { of_partition.unwrap_or(LEFT_OUT) } else { of_group };
    assert_eq!(code == 0, call.responses.contains("hidden-note"), "{call}");
    Some(code)
}

fn describe(call: &mut Call) -> Option<i16> {
    Some(call.ask(&requests::describe_group(&call.scene.name))?.groups[0].error_code)
}

fn delete(call: &mut Call) -> Option<i16> {
    Some(call.ask(&requests::delete_group(&call.scene.name))?.results[0].error_code)
}

fn list(call: &mut Call) -> Option<i16> {
    let response = call.ask(&ListGroupsRequest::default())?;
    assert_eq!(response.error_code, 0, "{call}");
    Some(if response.groups.iter().any(|group| group.group_id == call.scene.group()) { 0 } else { LEFT_OUT })
}
