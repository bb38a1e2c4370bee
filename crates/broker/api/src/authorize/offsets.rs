//! The authorization rules of the APIs for committed offsets: first the group, then each topic.

use auth::acl::{Operation, ResourceType};
use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use kafka_protocol::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use kafka_protocol::messages::offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestTopic, OffsetFetchRequestTopics};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use kafka_protocol::messages::*;

use super::{Access, Authorize, GROUP_DENIED, TOPIC_DENIED, TRANSACTIONAL_ID_DENIED, group, take_denied, topic};
use crate::groups::offset_fetch;
use crate::transactions::txn_offset_commit;
use crate::wire::error::Code;

impl Authorize for OffsetCommitRequest {
    type Answer = OffsetCommitResponse;

    async fn guard(mut self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        if !access.permits(Operation::Read, group(&self.group_id)) {
            return OffsetCommitResponse::default().with_topics(refuse_commits(self.topics, GROUP_DENIED).collect());
        }
        let denied = take_denied(&mut self.topics, |it| access.permits(Operation::Read, topic(&it.name)));
        let mut response = serve(self).await;
        response.topics.extend(refuse_commits(denied, TOPIC_DENIED));
        response
    }
}

fn refuse_commits(
    topics: Vec<OffsetCommitRequestTopic>,
    code: Code,
) -> impl Iterator<Item = OffsetCommitResponseTopic> {
    topics.into_iter().map(move |topic| {
        let refuse = |index| OffsetCommitResponsePartition::default().with_partition_index(index).with_error_code(code);
        let partitions = topic.partitions.iter().map(|it| refuse(it.partition_index)).collect();
        OffsetCommitResponseTopic::default().with_name(topic.name).with_partitions(partitions)
    })
}

impl Authorize for TxnOffsetCommitRequest {
    type Answer = TxnOffsetCommitResponse;

    async fn guard(mut self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        let refuse =
            |topics: &[_], code| topics.iter().map(|it| txn_offset_commit::refuse(it, code)).collect::<Vec<_>>();
        if !access.permits(Operation::Write, (ResourceType::TransactionalId, &self.transactional_id)) {
            return TxnOffsetCommitResponse::default().with_topics(refuse(&self.topics, TRANSACTIONAL_ID_DENIED));
        }
        if !access.permits(Operation::Read, group(&self.group_id)) {
            return TxnOffsetCommitResponse::default().with_topics(refuse(&self.topics, GROUP_DENIED));
        }
        let denied = take_denied(&mut self.topics, |it| access.permits(Operation::Read, topic(&it.name)));
        let mut response = serve(self).await;
        response.topics.extend(refuse(&denied, TOPIC_DENIED));
        response
    }
}

impl Authorize for OffsetDeleteRequest {
    type Answer = OffsetDeleteResponse;

    async fn guard(mut self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        if !access.permits(Operation::Delete, group(&self.group_id)) {
            return OffsetDeleteResponse::default().with_error_code(GROUP_DENIED);
        }
        let denied = take_denied(&mut self.topics, |it| access.permits(Operation::Read, topic(&it.name)));
        let mut response = serve(self).await;
        let refuse =
            |index| OffsetDeleteResponsePartition::default().with_partition_index(index).with_error_code(TOPIC_DENIED);
        response.topics.extend(denied.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|it| refuse(it.partition_index)).collect();
            OffsetDeleteResponseTopic::default().with_name(topic.name).with_partitions(partitions)
        }));
        response
    }
}

/// A request for all topics gets those that the client may describe.
impl Authorize for OffsetFetchRequest {
    type Answer = OffsetFetchResponse;

    async fn guard(self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        if access.version() >= 8 {
            fetch_of_groups(self, access, serve).await
        } else {
            fetch_of_one(self, access, serve).await
        }
    }
}

async fn fetch_of_one(
    mut request: OffsetFetchRequest,
    access: Access<'_>,
    serve: impl AsyncFnOnce(OffsetFetchRequest) -> OffsetFetchResponse,
) -> OffsetFetchResponse {
    let refuse = |topics: Vec<OffsetFetchRequestTopic>, code| {
        offset_fetch::refused(Some(topics.into_iter().map(|it| (it.name, it.partition_indexes)).collect()), code)
    };
    if !access.permits(Operation::Describe, group(&request.group_id)) {
        return match access.version() {
            ..2 => OffsetFetchResponse::default().with_topics(refuse(request.topics.unwrap_or_default(), GROUP_DENIED)),
            2.. => OffsetFetchResponse::default().with_error_code(GROUP_DENIED),
        };
    }
    let denied =
        request.topics.as_mut().map(|all| take_denied(all, |it| access.permits(Operation::Describe, topic(&it.name))));
    let mut response = serve(request).await;
    match denied {
        Some(denied) => response.topics.extend(refuse(denied, TOPIC_DENIED)),
        None => response.topics.retain(|it| access.sees(Operation::Describe, topic(&it.name))),
    }
    response
}

async fn fetch_of_groups(
    mut request: OffsetFetchRequest,
    access: Access<'_>,
    serve: impl AsyncFnOnce(OffsetFetchRequest) -> OffsetFetchResponse,
) -> OffsetFetchResponse {
    // The response then has exactly the request's groups, in their order.
    offset_fetch::drop_duplicate_partitions(&access.0.broker, &mut request).await;
    let denied_groups = take_denied(&mut request.groups, |it| access.permits(Operation::Describe, group(&it.group_id)));
    let is_allowed = |it: &OffsetFetchRequestTopics| access.permits(Operation::Describe, topic(&it.name));
    let denied_topics =
        Vec::from_iter(request.groups.iter_mut().map(|it| it.topics.as_mut().map(|all| take_denied(all, is_allowed))));
    let mut response = serve(request).await;
    let refuse = |index| {
        let partition = OffsetFetchResponsePartitions::default().with_partition_index(index).with_committed_offset(-1);
        partition.with_metadata(Some(Default::default())).with_error_code(TOPIC_DENIED)
    };
    for (found, denied) in response.groups.iter_mut().zip(denied_topics) {
        match denied {
            Some(denied) => found.topics.extend(denied.into_iter().map(|it| {
                OffsetFetchResponseTopics::default()
                    .with_name(it.name)
                    .with_partitions(it.partition_indexes.into_iter().map(refuse).collect())
            })),
            None => found.topics.retain(|it| access.sees(Operation::Describe, topic(&it.name))),
        }
    }
    let refuse = |id| OffsetFetchResponseGroup::default().with_group_id(id).with_error_code(GROUP_DENIED);
    response.groups.extend(denied_groups.into_iter().map(|it| refuse(it.group_id)));
    response
}
