//! ShareAcknowledge (API 79).
//!
//! *Behaviour*: accepts, releases or rejects records that the connection's share session holds, and responds once that
//! is durable. It can end a session, but not open one.
//! *Versions*: 1 and 2; renewals of locks (KIP-1222) from 2 on.

use kafka_protocol::messages::share_acknowledge_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeTopicResponse,
};
use kafka_protocol::messages::{ShareAcknowledgeRequest, ShareAcknowledgeResponse};

use super::leader_hint::LeaderHints;
use super::share::{self, Acknowledgements, Claim, Key, Refusal, code, message};
use crate::broker::Stopping;
use crate::{Close, RequestContext};

pub(crate) async fn run(
    context: &RequestContext,
    request: ShareAcknowledgeRequest,
) -> Result<ShareAcknowledgeResponse, Close> {
    let place = &context.session.share_session;
    let group = request.group_id.as_ref();
    let claim = Claim::new(group, request.member_id.as_deref(), request.share_session_epoch);
    let mut session = match claim.and_then(|claim| place.resume(claim)).map_err(Some) {
        Ok(session) => session,
        Err(it) => {
            return Ok(ShareAcknowledgeResponse::default().with_error_code(code(it)).with_error_message(message(it)));
        }
    };
    let mut acknowledgements = Acknowledgements::new(request.is_renew_ack);
    for topic in &request.topics {
        for partition in &topic.partitions {
            let batches = partition.acknowledgement_batches.iter();
            let batches = batches.map(|it| (it.first_offset, it.last_offset, &it.acknowledge_types[..]));
            acknowledgements.add((topic.topic_id, partition.partition_index), batches);
        }
    }
    let sent = acknowledgements.send(context, &mut session);
    place.put_back(session).await;
    context.let_next_request_start();
    let outcomes = sent.outcomes().await.map_err(|Stopping| Close::Stopping)?;
    Ok(respond(context, share::group_id(group), &Vec::from_iter(outcomes)))
}

fn respond(context: &RequestContext, group_id: &str, outcomes: &[(Key, Option<Refusal>)]) -> ShareAcknowledgeResponse {
    let (broker, image) = (&context.broker, context.broker.image());
    let mut hints = LeaderHints::new(&image, broker, context.session.listener);
    let topics = Vec::from_iter(outcomes.chunk_by(|((one, _), _), ((other, _), _)| one == other).map(|of_topic| {
        let partitions = of_topic.iter().map(|&(key, refusal)| {
            let (leader, leader_epoch) = share::leader(&mut hints, &image, key, &[refusal]);
            PartitionData::default()
                .with_partition_index(key.1)
                .with_error_code(code(refusal))
                .with_error_message(message(refusal))
                .with_current_leader(LeaderIdAndEpoch::default().with_leader_id(leader).with_leader_epoch(leader_epoch))
        });
        let ((topic_id, _), _) = of_topic[0];
        ShareAcknowledgeTopicResponse::default().with_topic_id(topic_id).with_partitions(partitions.collect())
    }));
    let endpoint = |(id, host, port)| NodeEndpoint::default().with_node_id(id).with_host(host).with_port(port);
    ShareAcknowledgeResponse::default()
        .with_acquisition_lock_timeout_ms(share::lock_duration_ms(broker, &image, group_id))
        .with_responses(topics)
        .with_node_endpoints(hints.endpoints().map(endpoint).collect())
}
