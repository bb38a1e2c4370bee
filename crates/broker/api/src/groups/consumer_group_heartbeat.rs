//! ConsumerGroupHeartbeat (API 68, KIP-848).
//!
//! *Behaviour*: a member joins, reports its partitions, gets its assignment and leaves with this one request. The
//! response waits until what it says is replicated. Until every broker can coordinate such groups, the answer is
//! COORDINATOR_NOT_AVAILABLE, which clients retry.
//! *Versions*: 0 and 1. From 1 on the client chooses its member id, and may subscribe with a regular expression.

use groups::assignor::Assignment;
use groups::{ConsumerBeat, ConsumerHeartbeat, Refusal};
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions as Owned;
use kafka_protocol::messages::consumer_group_heartbeat_response::{Assignment as Assigned, TopicPartitions};
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use kafka_protocol::protocol::StrBytes;
use model::TopicId;

use crate::groups::catalog::{Sender, Topics};
use crate::groups::{ask_with_image, text};
use crate::{RequestContext, kind};

pub(crate) async fn run(
    context: &RequestContext,
    request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    match beat(context, request).await {
        Ok(beat) => ConsumerGroupHeartbeatResponse::default()
            .with_member_id(Some(text(&beat.member_id)))
            .with_member_epoch(beat.member_epoch)
            .with_heartbeat_interval_ms(beat.heartbeat_interval_ms)
            .with_assignment(beat.assignment.map(assigned)),
        Err(Refusal { error, message }) => ConsumerGroupHeartbeatResponse::default()
            .with_error_code(error.code())
            .with_error_message(message.map(StrBytes::from_string)),
    }
}

async fn beat(context: &RequestContext, request: ConsumerGroupHeartbeatRequest) -> Result<ConsumerBeat, Refusal> {
    let (broker, group_id) = (&context.broker, request.group_id.clone());
    let config = broker.config.broker.group_config(broker.image().group_configs(&group_id));
    let client_id = context.client_id().unwrap_or_default();
    let client_host = format!("/{}", context.session.ip());
    let fresh_uuid = if request.member_id.is_empty() { broker.rt.random_uuid().to_string() } else { String::new() };
    let (sender, must_name_member) = (Sender::of(context), context.header.version >= 1);
    let heard =
        ask_with_image::<kind::ConsumerHeartbeat>(broker, &group_id, move |groups, image, now, ticket, effects| {
            let topics = request.subscribed_topic_names.as_ref();
            let heartbeat = ConsumerHeartbeat {
                group_id: &request.group_id,
                member_id: &request.member_id,
                member_epoch: request.member_epoch,
                instance_id: request.instance_id.as_deref(),
                rack_id: request.rack_id.as_deref(),
                client_id: &client_id,
                client_host: &client_host,
                rebalance_timeout_ms: request.rebalance_timeout_ms,
                topics: topics.map(|names| names.iter().map(|name| name.as_str()).collect()),
                regex: request.subscribed_topic_regex.as_deref(),
                assignor: request.server_assignor.as_deref(),
                owned: request.topic_partitions.as_deref().map(owned),
                fresh_uuid: &fresh_uuid,
                must_name_member,
            };
            groups.consumer_heartbeat(
                now,
                ticket,
                &heartbeat,
                &Topics { image, sender: Some(&sender) },
                &config,
                effects,
            );
        });
    heard.await
}

/// A topic may be listed more than once.
fn owned(topics: &[Owned]) -> Assignment {
    let mut owned = Assignment::new();
    for topic in topics {
        owned.entry(TopicId(topic.topic_id)).or_default().extend(&topic.partitions);
    }
    owned
}

fn assigned(assignment: Assignment) -> Assigned {
    let topics = assignment.into_iter().map(|(id, partitions)| {
        TopicPartitions::default().with_topic_id(id.0).with_partitions(partitions.into_iter().collect())
    });
    Assigned::default().with_topic_partitions(topics.collect())
}
