//! The authorization rules of the APIs for the members of groups, and for finding, describing and deleting groups.

use std::collections::BTreeSet;

use auth::acl::{Operation, ResourceType};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;

use super::{
    Access, Authorize, GROUP_DENIED, Resource, THE_CLUSTER, TOPIC_DENIED, group, message, take_denied, topic, whole,
};
use crate::groups::find_coordinator::{self, TRANSACTION};
use crate::wire::error::Code;

whole! {
    JoinGroupRequest => JoinGroupResponse: Read on |it| group(&it.group_id), else |_, version| {
        // Before version 7, the name must not be null.
        let response = JoinGroupResponse::default().with_protocol_name((version < 7).then(StrBytes::default));
        response.with_error_code(GROUP_DENIED).with_generation_id(-1)
    };
    SyncGroupRequest => SyncGroupResponse:
        Read on |it| group(&it.group_id), else |_, _| SyncGroupResponse::default().with_error_code(GROUP_DENIED);
    HeartbeatRequest => HeartbeatResponse:
        Read on |it| group(&it.group_id), else |_, _| HeartbeatResponse::default().with_error_code(GROUP_DENIED);
    LeaveGroupRequest => LeaveGroupResponse:
        Read on |it| group(&it.group_id), else |_, _| LeaveGroupResponse::default().with_error_code(GROUP_DENIED);
}

impl Authorize for FindCoordinatorRequest {
    type Answer = FindCoordinatorResponse;

    async fn guard(mut self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        let (kind, error) = match self.key_type {
            TRANSACTION => (ResourceType::TransactionalId, ResponseError::TransactionalIdAuthorizationFailed),
            _ => (ResourceType::Group, ResponseError::GroupAuthorizationFailed),
        };
        let is_allowed = |key: &StrBytes| access.permits(Operation::Describe, (kind, key));
        if access.version() < 4 && !is_allowed(&self.key) {
            return find_coordinator::single(find_coordinator::describe(self.key, Err(error)));
        }
        let denied = take_denied(&mut self.coordinator_keys, is_allowed);
        // The handler would create an internal topic.
        let is_left = access.version() < 4 || !self.coordinator_keys.is_empty();
        let mut response = if is_left { serve(self).await } else { FindCoordinatorResponse::default() };
        response.coordinators.extend(denied.into_iter().map(|key| find_coordinator::describe(key, Err(error))));
        response
    }
}

impl Authorize for DescribeGroupsRequest {
    type Answer = DescribeGroupsResponse;

    async fn guard(mut self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        let denied = take_denied(&mut self.groups, |id| access.permits(Operation::Describe, group(id)));
        let mut response = serve(self).await;
        response.groups.iter_mut().for_each(|it| access.restrict(&mut it.authorized_operations, group(&it.group_id)));
        let refuse =
            |id| describe_groups_response::DescribedGroup::default().with_group_id(id).with_error_code(GROUP_DENIED);
        response.groups.extend(denied.into_iter().map(refuse));
        response
    }
}

/// The coordinator filters what a regular expression matches (`catalog`).
impl Authorize for ConsumerGroupHeartbeatRequest {
    type Answer = ConsumerGroupHeartbeatResponse;

    async fn guard(self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        match check_member(access, &self.group_id, self.subscribed_topic_names.as_deref()) {
            Ok(()) => serve(self).await,
            Err(code) => Self::Answer::default().with_error_code(code).with_error_message(message()),
        }
    }
}

/// Checks a heartbeat, which may subscribe to topics.
pub(super) fn check_member(access: Access<'_>, group_id: &str, topics: Option<&[TopicName]>) -> Result<(), Code> {
    if !access.permits(Operation::Read, group(group_id)) {
        return Err(GROUP_DENIED);
    }
    let sees_all = topics.into_iter().flatten().all(|name| access.permits(Operation::Describe, topic(name)));
    if sees_all { Ok(()) } else { Err(TOPIC_DENIED) }
}

impl Authorize for ConsumerGroupDescribeRequest {
    type Answer = ConsumerGroupDescribeResponse;

    async fn guard(mut self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        let refuse = |id, code| {
            let refused = consumer_group_describe_response::DescribedGroup::default().with_group_id(id);
            refused.with_error_code(code).with_error_message(message())
        };
        let denied = take_denied(&mut self.group_ids, |id| access.permits(Operation::Describe, group(id)));
        let mut response = serve(self).await;
        for described in &mut response.groups {
            let assignments = described.members.iter().flat_map(|it| [&it.assignment, &it.target_assignment]);
            let names = BTreeSet::from_iter(assignments.flat_map(|it| &it.topic_partitions).map(|it| &it.topic_name));
            if names.into_iter().all(|name| access.permits(Operation::Describe, topic(name))) {
                access.restrict(&mut described.authorized_operations, group(&described.group_id));
            } else {
                *described = refuse(described.group_id.clone(), TOPIC_DENIED);
            }
        }
        response.groups.extend(denied.into_iter().map(|id| refuse(id, GROUP_DENIED)));
        response
    }
}

impl Authorize for DeleteGroupsRequest {
    type Answer = DeleteGroupsResponse;

    async fn guard(mut self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        let denied = take_denied(&mut self.groups_names, |id| access.permits(Operation::Delete, group(id)));
        let mut response = serve(self).await;
        let refuse = |id| {
            delete_groups_response::DeletableGroupResult::default().with_group_id(id).with_error_code(GROUP_DENIED)
        };
        response.results.extend(denied.into_iter().map(refuse));
        response
    }
}

impl Authorize for ListGroupsRequest {
    type Answer = ListGroupsResponse;

    async fn guard(self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        let mut response = serve(self).await;
        if !access.sees(Operation::Describe, THE_CLUSTER) {
            response.groups.retain(|it| access.sees(Operation::Describe, group(&it.group_id)));
        }
        response
    }
}
