//! The authorization rules of the APIs that describe, create, grow and delete topics.

use std::collections::BTreeSet;

use auth::acl::Operation;
use extensions::import;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::describe_topic_partitions_request::TopicRequest;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;
use model::TopicId;
use uuid::Uuid;

use super::{Access, Authorize, THE_CLUSTER, TOPIC_DENIED, message, take_denied, topic};
use crate::Close;
use crate::tags;
use crate::topics::{create_topics, describe_topic_partitions, metadata};

impl Authorize for MetadataRequest {
    type Answer = Result<metadata::PartlyEncodedResponse, Close>;

    async fn guard(mut self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        let wants_all = self.topics.as_ref().is_none_or(|topics| topics.is_empty() && access.version() == 0);
        let may_create = metadata::may_create(access.0, &self);
        let mut pauses = access.0.broker.rt.pauses();
        let denied = match &mut self.topics {
            Some(all) => pauses.retain(all, |it| may_look_up(access, it, may_create)).await,
            None => Vec::new(),
        };
        // Version 0 would take the emptied list for all topics.
        let wants_none = !wants_all && self.topics.as_ref().is_some_and(Vec::is_empty);
        let mut response = serve(self).await?;
        // An id may have become known meanwhile, so named topics pass the filter too.
        let is_visible = |name: &TopicName| name.is_empty() || access.sees(Operation::Describe, topic(name));
        pauses.retain(&mut response.topics, |it| !wants_none && it.name.as_ref().is_none_or(is_visible)).await;
        for it in &mut response.topics {
            access.restrict(&mut it.authorized_operations, topic(it.name.as_deref().map_or("", |name| name)));
            pauses.count().await;
        }
        access.restrict(&mut response.without_topics.cluster_authorized_operations, THE_CLUSTER);
        for it in denied {
            // Before version 12, the name must not be null.
            let name = it.name.filter(|_| it.topic_id.is_nil()).or((access.version() < 12).then(TopicName::default));
            let refused = MetadataResponseTopic::default().with_name(name).with_topic_id(it.topic_id);
            response.add_topic(refused.with_error_code(TOPIC_DENIED), 0);
            pauses.count().await;
        }
        Ok(response)
    }
}

fn may_look_up(access: Access<'_>, wanted: &MetadataRequestTopic, may_create: bool) -> bool {
    let found = metadata::named(&access.0.broker.image(), wanted).cloned();
    match (found, wanted.name.as_ref().filter(|_| wanted.topic_id.is_nil())) {
        (Some(found), _) => access.permits(Operation::Describe, topic(&found.name)),
        (None, Some(name)) => {
            access.permits(Operation::Describe, topic(name))
                && (!may_create || access.permits_by_cluster_or(Operation::Create, topic(name)))
        }
        (None, None) => true,
    }
}

/// The request gets a list of the topics that the client may describe, so that no cursor names another.
impl Authorize for DescribeTopicPartitionsRequest {
    type Answer = DescribeTopicPartitionsResponse;

    async fn guard(mut self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        let denied = take_denied(&mut self.topics, |it| access.permits(Operation::Describe, topic(&it.name)));
        if self.topics.is_empty() && denied.is_empty() {
            let (image, from) = (access.0.broker.image(), self.cursor.as_ref().map_or("", |it| &it.topic_name));
            let names = image
                .listed_topics()
                .map(|it| &*it.name)
                .filter(|name| *name >= from && access.sees(Operation::Describe, topic(name)));
            let names = BTreeSet::from_iter(names);
            // The cursor's topic may be gone.
            let has_cursor = names.contains(from);
            self.topics.extend(
                names.into_iter().map(|name| TopicRequest::default().with_name(TopicName(name.to_owned().into()))),
            );
            self.cursor.take_if(|_| !has_cursor);
        }
        let mut response =
            if self.topics.is_empty() { DescribeTopicPartitionsResponse::default() } else { serve(self).await };
        for it in &mut response.topics {
            access.restrict(&mut it.topic_authorized_operations, topic(it.name.as_deref().map_or("", |name| name)));
        }
        let refuse = |name: &str| describe_topic_partitions::refusal(name, ResponseError::TopicAuthorizationFailed);
        response.topics.extend(denied.iter().map(|it| refuse(&it.name).with_topic_authorized_operations(0)));
        response
    }
}

impl Authorize for CreateTopicsRequest {
    type Answer = CreateTopicsResponse;

    async fn guard(mut self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        let denied = take_denied(&mut self.topics, |it| {
            let imports = it.configs.iter().any(|config| import::CONFIGS.contains(&config.name.as_str()));
            let needed = tags::needs(ApiKey::CreateTopics, &it.unknown_tagged_fields);
            access.permits_on_cluster(needed.chain(imports.then_some(tags::IMPORTING)))
                && access.permits_by_cluster_or(Operation::Create, topic(&it.name))
        });
        let mut response = if self.topics.is_empty() { CreateTopicsResponse::default() } else { serve(self).await };
        let with_configs = response.topics.iter_mut().filter(|it| it.error_code == 0 && access.version() >= 5);
        for it in with_configs.filter(|it| !access.sees(Operation::DescribeConfigs, topic(&it.name))) {
            (it.configs, it.topic_config_error_code) = (Some(Vec::new()), TOPIC_DENIED);
            (it.num_partitions, it.replication_factor) = (-1, -1);
        }
        let refuse = |name| create_topics::refusal(name, TOPIC_DENIED, String::new()).with_error_message(message());
        response.topics.extend(denied.into_iter().map(|it| refuse(it.name)));
        response
    }
}

impl Authorize for CreatePartitionsRequest {
    type Answer = CreatePartitionsResponse;

    async fn guard(mut self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        let denied = take_denied(&mut self.topics, |it| access.permits(Operation::Alter, topic(&it.name)));
        let mut response = if self.topics.is_empty() { CreatePartitionsResponse::default() } else { serve(self).await };
        let refusal = create_partitions_response::CreatePartitionsTopicResult::default().with_error_code(TOPIC_DENIED);
        response
            .results
            .extend(denied.into_iter().map(|it| refusal.clone().with_name(it.name).with_error_message(message())));
        response
    }
}

impl Authorize for DeleteTopicsRequest {
    type Answer = DeleteTopicsResponse;

    async fn guard(mut self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        let mut refusals = Vec::new();
        let mut is_allowed = |name: Option<&TopicName>, id| {
            let refusal = refuse_deletion(access, name, id);
            refusal.map(|refusal| refusals.push(refusal)).is_none()
        };
        self.topic_names.retain(|name| is_allowed(Some(name), Uuid::nil()));
        self.topics.retain(|it| is_allowed(it.name.as_ref(), it.topic_id));
        let is_left = !self.topics.is_empty() || !self.topic_names.is_empty();
        let mut response = if is_left { serve(self).await } else { DeleteTopicsResponse::default() };
        response.responses.extend(refusals);
        response
    }
}

/// Only a client that may describe a topic learns its name, and whether it exists.
fn refuse_deletion(access: Access<'_>, name: Option<&TopicName>, id: Uuid) -> Option<DeletableTopicResult> {
    let (image, refusal) = (access.0.broker.image(), DeletableTopicResult::default().with_topic_id(id));
    let name = match (name, image.topic_known_as(TopicId(id))) {
        (Some(name), _) if id.is_nil() => name.clone(),
        (None, Some(found)) => TopicName(StrBytes::from_string(found.name.to_string())),
        // The controller may know the id already, so the request must not go on.
        (None, None) if !id.is_nil() => {
            return Some(refusal.with_name(None).with_error_code(ResponseError::UnknownTopicId.code()));
        }
        // The handler refuses a request with both a name and an id, or neither.
        _ => return None,
    };
    if access.permits_by_cluster_or(Operation::Delete, topic(&name)) {
        return None;
    }
    let is_visible = access.sees(Operation::Describe, topic(&name));
    if is_visible && image.topic_by_name(&name).is_none() {
        return Some(refusal.with_name(Some(name)).with_error_code(ResponseError::UnknownTopicOrPartition.code()));
    }
    Some(
        refusal
            .with_name((id.is_nil() || is_visible).then_some(name))
            .with_error_code(TOPIC_DENIED)
            .with_error_message(message()),
    )
}
