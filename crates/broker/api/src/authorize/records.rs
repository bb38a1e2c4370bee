//! The authorization rules of the APIs that write, read, find and delete records.

use auth::acl::{Operation, ResourceType};
use kafka_protocol::messages::delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use kafka_protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use kafka_protocol::messages::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::*;

use super::{
    Access, Authorize, CLUSTER_DENIED, GROUP_DENIED, Resource, THE_CLUSTER, TOPIC_DENIED, TRANSACTIONAL_ID_DENIED,
    group, message, take_denied, topic, whole,
};
use crate::records::{describe_producers, produce, share};
use crate::tags;
use crate::transactions::write_txn_markers;
use crate::wire::response::Response;
use crate::{Close, EncodedResponse, Pending};

// Its handler asks `Access::topic`. `replica_id` gives no right: followers do not fetch.
whole! {
    FetchRequest => Result<EncodedResponse, Close>: nothing;
}

// The handlers of these two ask `Access::found_topic`, because a session has topics that the request does not name.
whole! {
    ShareAcknowledgeRequest => Result<ShareAcknowledgeResponse, Close>:
        Read on |it| group(share::group_id(it.group_id.as_ref())),
        else |_, _| Ok(ShareAcknowledgeResponse::default().with_error_code(GROUP_DENIED).with_error_message(message()));
}

impl Authorize for ShareFetchRequest {
    type Answer = Result<EncodedResponse, Close>;

    async fn guard(self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        if access.permits(Operation::Read, group(share::group_id(self.group_id.as_ref()))) {
            return serve(self).await;
        }
        let response = ShareFetchResponse::default().with_error_code(GROUP_DENIED).with_error_message(message());
        response.with_throttle_time_ms(access.0.pause_ms()).into_encoded(&access.0.broker, access.0.header)
    }
}

/// Its handler asks [`Access::topic`] or [`Access::import`], and admits a transactional batch only in a request
/// with a transactional id.
impl Authorize for produce::Request {
    type Answer = Result<Pending, Close>;

    async fn guard(self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        if self
            .transactional_id()
            .is_none_or(|id| access.permits(Operation::Write, (ResourceType::TransactionalId, id)))
        {
            return serve(self).await;
        }
        if self.acks == 0 {
            return Err(Close::RefusedWithoutAcks("no ACL allows writing with its transactional id".to_owned()));
        }
        let refuse = |index| {
            PartitionProduceResponse::default()
                .with_index(index)
                .with_base_offset(-1)
                .with_error_code(TRANSACTIONAL_ID_DENIED)
        };
        let topics = self.by_library(access.0.header)?.topic_data.into_iter().map(|topic| {
            let partitions = topic.partition_data.iter().map(|it| refuse(it.index)).collect();
            TopicProduceResponse::default()
                .with_name(topic.name)
                .with_topic_id(topic.topic_id)
                .with_partition_responses(partitions)
        });
        access.0.answer_now(&ProduceResponse::default().with_responses(topics.collect()), false)
    }
}

/// Every producer of Java asks for an id by default, so the right to write to any topic is enough (KIP-679).
impl Authorize for InitProducerIdRequest {
    type Answer = InitProducerIdResponse;

    async fn guard(self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        let broker = &access.0.broker;
        let writes_any =
            || broker.security.allows_on_any(&broker.image(), access.client(), Operation::Write, ResourceType::Topic);
        let code = match &self.transactional_id {
            Some(id) if !access.permits(Operation::Write, (ResourceType::TransactionalId, id)) => {
                TRANSACTIONAL_ID_DENIED
            }
            None if !writes_any() && !access.permits(Operation::IdempotentWrite, THE_CLUSTER) => CLUSTER_DENIED,
            Some(_) | None => return serve(self).await,
        };
        InitProducerIdResponse::default().with_error_code(code).with_producer_id((-1).into()).with_producer_epoch(-1)
    }
}

impl Authorize for ListOffsetsRequest {
    type Answer = ListOffsetsResponse;

    async fn guard(mut self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        let denied = take_denied(&mut self.topics, |it| access.permits(Operation::Describe, topic(&it.name)));
        let mut response = serve(self).await;
        let refuse =
            |index| ListOffsetsPartitionResponse::default().with_partition_index(index).with_error_code(TOPIC_DENIED);
        response.topics.extend(denied.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|it| refuse(it.partition_index)).collect();
            ListOffsetsTopicResponse::default().with_name(topic.name).with_partitions(partitions)
        }));
        response
    }
}

impl Authorize for OffsetForLeaderEpochRequest {
    type Answer = OffsetForLeaderEpochResponse;

    async fn guard(mut self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        let is_broker = access.sees(Operation::ClusterAction, THE_CLUSTER);
        let denied =
            take_denied(&mut self.topics, |it| is_broker || access.permits(Operation::Describe, topic(&it.topic)));
        let mut response = serve(self).await;
        let refuse = |index| EpochEndOffset::default().with_partition(index).with_error_code(TOPIC_DENIED);
        response.topics.extend(denied.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|it| refuse(it.partition)).collect();
            OffsetForLeaderTopicResult::default().with_topic(topic.topic).with_partitions(partitions)
        }));
        response
    }
}

impl Authorize for DeleteRecordsRequest {
    type Answer = DeleteRecordsResponse;

    async fn guard(mut self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        let mut codes = Vec::new();
        let denied = take_denied(&mut self.topics, |it| {
            let denial = if tags::DELETE_IMPORTED.is_in(&it.unknown_tagged_fields) {
                let id = access.0.broker.image().topic_by_name(&it.name).map(|topic| topic.id);
                access.import(&it.name, id).err().map(|error| error.code())
            } else {
                (!access.permits(Operation::Delete, topic(&it.name))).then_some(TOPIC_DENIED)
            };
            codes.extend(denial);
            denial.is_none()
        });
        let mut response = serve(self).await;
        let refuse = |index, code| {
            DeleteRecordsPartitionResult::default()
                .with_partition_index(index)
                .with_low_watermark(-1)
                .with_error_code(code)
        };
        response.topics.extend(denied.into_iter().zip(codes).map(|(topic, code)| {
            let partitions = topic.partitions.iter().map(|it| refuse(it.partition_index, code)).collect();
            DeleteRecordsTopicResult::default().with_name(topic.name).with_partitions(partitions)
        }));
        response
    }
}

impl Authorize for DescribeProducersRequest {
    type Answer = DescribeProducersResponse;

    async fn guard(mut self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        let denied = take_denied(&mut self.topics, |it| access.permits(Operation::Read, topic(&it.name)));
        let mut response = serve(self).await;
        response.topics.extend(denied.iter().map(|topic| describe_producers::refuse(topic, TOPIC_DENIED)));
        response
    }
}

impl Authorize for WriteTxnMarkersRequest {
    type Answer = WriteTxnMarkersResponse;

    async fn guard(self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        let is_broker = access.sees(Operation::ClusterAction, THE_CLUSTER);
        let operation = if is_broker { Operation::ClusterAction } else { Operation::Alter };
        // Either way it is a change: brokers do not send this request to each other.
        let is_allowed = access.decide(operation, THE_CLUSTER, true);
        if is_allowed { serve(self).await } else { write_txn_markers::refuse(&self, CLUSTER_DENIED) }
    }
}
