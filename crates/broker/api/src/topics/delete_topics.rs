//! DeleteTopics (API 20).
//!
//! *Behaviour*: a topic is identified by name or, from version 6 on, by id, but not both. The response is sent once
//! every shard of this broker has stopped serving the topic. It is only hidden for `delete.topic.undo.ms`, so that it can
//! be undeleted. A request with a tagged field purges hidden topics (`deleted_topics`).
//! *Versions*: 1 to 6.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use metadata::controller::{DeleteTopicError, DeletedTopic, TopicRef};
use metadata::request::{DeleteTopics, HideTopics, PurgeTopics};
use model::TopicId;

use crate::RequestContext;
use crate::broker::timeout;
use crate::tags;
use crate::throttle::{EXCEEDED, EXCEEDED_MESSAGE, Mutations};
use crate::wire::error::{Code, KafkaCode};

pub(crate) async fn run(context: &RequestContext, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let broker = &context.broker;
    // Requests up to version 5 have `topic_names`, later ones have `topics`.
    let mut topics: Vec<TopicRef> = request.topic_names.iter().map(|name| TopicRef::Name(name.to_string())).collect();
    let mut results = Vec::new();
    for state in request.topics {
        match by_state(state) {
            Ok(topic) => topics.push(topic),
            Err(refused) => results.push(refused),
        }
    }
    if !broker.config.broker.delete_topic_enable {
        let code = context.header.code(&ResponseError::TopicDeletionDisabled);
        let refused = topics.into_iter().map(|topic| refusal(topic, code, "Topic deletion is disabled.".into()));
        results.extend(refused);
        return DeleteTopicsResponse::default().with_responses(results);
    }
    let (image, wait) = (broker.image(), timeout(request.timeout_ms));
    let purges = tags::PURGE.is_in(&request.unknown_tagged_fields);
    let mut quota = Mutations::of(context, purges);
    let excess = quota.take_excess(context, &mut topics, |topic| {
        let found = match topic {
            TopicRef::Name(name) => image.topic_by_name(name),
            TopicRef::Id(id) => image.topic_by_public_id(*id),
        };
        (topic.clone(), found.map_or(0, |found| found.partitions.len()))
    });
    results.extend(excess.into_iter().map(|topic| refusal(topic, EXCEEDED, EXCEEDED_MESSAGE.into())));
    let outcomes = if purges {
        let ids = topics.iter().filter_map(|topic| if let TopicRef::Id(id) = topic { Some(*id) } else { None });
        broker.change_metadata(PurgeTopics { ids: ids.collect() }, wait).await
    } else if broker.running(&image).broker().delete_topic_undo_ms > 0 {
        broker.change_metadata(HideTopics { topics: topics.clone(), at_ms: broker.shard.cx.wall_ms() }, wait).await
    } else {
        broker.change_metadata(DeleteTopics { topics: topics.clone() }, wait).await
    };
    quota.refund(outcomes.as_deref());
    quota.pause(context);
    match outcomes {
        Ok(outcomes) => results.extend(outcomes.into_iter().map(|(topic, outcome)| result(topic, outcome))),
        Err(error) => {
            results.extend(topics.into_iter().map(|topic| refusal(topic, error.code(), error.to_string())));
        }
    }
    DeleteTopicsResponse::default().with_responses(results)
}

/// The topic to delete, or an error result if the request gives both name and id, or neither.
fn by_state(state: DeleteTopicState) -> Result<TopicRef, DeletableTopicResult> {
    let reason = match &state.name {
        Some(name) if state.topic_id.is_nil() => return Ok(TopicRef::Name(name.to_string())),
        None if !state.topic_id.is_nil() => return Ok(TopicRef::Id(TopicId(state.topic_id))),
        Some(_) => "You may not specify both topic name and topic id.",
        None => "Neither topic name nor id were specified.",
    };
    Err(DeletableTopicResult::default()
        .with_name(state.name)
        .with_topic_id(state.topic_id)
        .with_error_code(ResponseError::InvalidRequest.code())
        .with_error_message(Some(StrBytes::from_static_str(reason))))
}

fn result(topic: TopicRef, outcome: Result<DeletedTopic, DeleteTopicError>) -> DeletableTopicResult {
    match outcome {
        Ok(deleted) => DeletableTopicResult::default()
            .with_name(Some(TopicName(StrBytes::from_string(deleted.name))))
            .with_topic_id(deleted.id.0),
        Err(error) => refusal(topic, error.code(), error.to_string()),
    }
}

fn refusal(topic: TopicRef, code: Code, message: String) -> DeletableTopicResult {
    let result =
        DeletableTopicResult::default().with_error_code(code).with_error_message(Some(StrBytes::from_string(message)));
    match topic {
        TopicRef::Name(name) => result.with_name(Some(TopicName(StrBytes::from_string(name)))),
        TopicRef::Id(id) => result.with_name(None).with_topic_id(id.0),
    }
}
