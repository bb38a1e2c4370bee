//! ShareGroupHeartbeat (API 76, KIP-932).
//!
//! *Behaviour*: a member of a share group joins, gets its assignment and leaves with this one request. The response
//! waits until what it says is replicated. The coordinator withholds a partition in which the group has no start offset
//! yet. The handler then asks the partition's leader for one, and repeats the heartbeat with the answer.
//! *Versions*: 1.

use groups::assignor::Assignment;
use groups::{ConsumerBeat, Refusal, ShareHeartbeat, ShareHeartbeatOutcome};
use kafka_protocol::messages::share_group_heartbeat_response::{Assignment as Assigned, TopicPartitions};
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use kafka_protocol::protocol::StrBytes;
use model::share::{FindStarts, ShareConfig, StartQuery, Starts};

use crate::groups::catalog::Topics;
use crate::groups::{ask_with_image, text};
use crate::{RequestContext, kind};

pub(crate) async fn run(context: &RequestContext, request: ShareGroupHeartbeatRequest) -> ShareGroupHeartbeatResponse {
    match handle_heartbeat(context, request).await {
        Ok(beat) => ShareGroupHeartbeatResponse::default()
            .with_member_id(Some(text(&beat.member_id)))
            .with_member_epoch(beat.member_epoch)
            .with_heartbeat_interval_ms(beat.heartbeat_interval_ms)
            .with_assignment(beat.assignment.map(assigned)),
        Err(Refusal { error, message }) => ShareGroupHeartbeatResponse::default()
            .with_error_code(error.code())
            .with_error_message(message.map(StrBytes::from_string)),
    }
}

async fn handle_heartbeat(
    context: &RequestContext,
    mut request: ShareGroupHeartbeatRequest,
) -> Result<ConsumerBeat, Refusal> {
    let broker = &context.broker;
    let group_id = request.group_id.clone();
    let read_config = || broker.config.broker.share_config(broker.image().group_configs(&group_id));
    let config = read_config();
    let ShareHeartbeatOutcome { beat, awaiting_start_offsets } =
        send_to_coordinator(context, request.clone(), config, (Starts::new(), true)).await?;
    if awaiting_start_offsets.is_empty() {
        return Ok(beat);
    }
    let query = StartQuery::First { first_offset: config.first_offset, reads_committed: config.reads_committed };
    let starts = broker
        .shard
        .find_share_starts(FindStarts(awaiting_start_offsets.into_iter().map(|id| (id, query)).collect()))
        .await;
    // An application may set the group's offset reset to `earliest` through another broker, and join at once. With the
    // outdated config, the group would skip records.
    let are_confirmed = broker.shard.cx.await_current_metadata().await && read_config() == config;
    // Send the heartbeat again with the start offsets, but not as a join (epoch 0). A second join would bring back a
    // member that has left in the meantime.
    if request.member_epoch == 0 {
        request.member_epoch = beat.member_epoch;
    }
    Ok(send_to_coordinator(context, request, read_config(), (starts, are_confirmed)).await?.beat)
}

async fn send_to_coordinator(
    context: &RequestContext,
    request: ShareGroupHeartbeatRequest,
    config: ShareConfig,
    (starts, are_starts_confirmed): (Starts, bool),
) -> Result<ShareHeartbeatOutcome, Refusal> {
    let broker = &context.broker;
    let group_id = request.group_id.clone();
    let client_id = context.client_id().unwrap_or_default();
    let client_host = format!("/{}", context.session.ip());
    let heard =
        ask_with_image::<kind::ShareHeartbeat>(broker, &group_id, move |groups, image, now, ticket, effects| {
            let topics = request.subscribed_topic_names.as_ref();
            let heartbeat = ShareHeartbeat {
                group_id: &request.group_id,
                member_id: &request.member_id,
                member_epoch: request.member_epoch,
                rack_id: request.rack_id.as_deref(),
                client_id: &client_id,
                client_host: &client_host,
                topics: topics.map(|names| names.iter().map(|name| name.as_str()).collect()),
                starts,
                are_starts_confirmed,
            };
            groups.share_heartbeat(now, ticket, &heartbeat, &Topics::of(image), &config, effects);
        });
    heard.await
}

fn assigned(assignment: Assignment) -> Assigned {
    let topics = assignment.into_iter().map(|(id, partitions)| {
        TopicPartitions::default().with_topic_id(id.0).with_partitions(partitions.into_iter().collect())
    });
    Assigned::default().with_topic_partitions(topics.collect())
}
