//! FindCoordinator (API 10).
//!
//! *Behaviour*: the coordinator of a group is the leader of its partition of `__consumer_offsets`. The first request
//! creates that topic; an ordinary topic of that name is renamed. While the partition has no leader, or a broker of the
//! cluster runs a release without groups, the response is COORDINATOR_NOT_AVAILABLE: every client retries after it.
//! Transactional ids are refused with the same code as in InitProducerId.
//! *Versions*: 0 to 6. From 4 on a request has several keys.

use std::time::Duration;

use ::metadata::controller::{CONSUMER_OFFSETS, OffsetsTopic, keeps_offsets, offsets_topic};
use ::metadata::image::Endpoint;
use ::metadata::request::CreateOffsetsTopic;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;
use model::{BrokerId, level};

use crate::api::{RequestContext, groups, metadata};
use crate::broker::Broker;

/// How long a request waits for the creation of the topic. Then the client must retry, so that its later requests are
/// not delayed any longer.
const CREATION_WAIT: Duration = Duration::from_secs(1);

const GROUP: i8 = 0;
pub(super) const TRANSACTION: i8 = 1;

pub(super) async fn run(context: &RequestContext, request: FindCoordinatorRequest) -> FindCoordinatorResponse {
    let broker = &context.broker;
    let ready = match request.key_type {
        GROUP => ensure_offsets_topic(broker).await,
        TRANSACTION => Err(ResponseError::TransactionalIdAuthorizationFailed),
        _ => Err(ResponseError::InvalidRequest),
    };
    let find = |key: StrBytes| {
        let found = ready.and_then(|()| leader_of(context, &key).ok_or(ResponseError::CoordinatorNotAvailable));
        describe(key, found)
    };
    if context.header.version >= 4 {
        return FindCoordinatorResponse::default()
            .with_coordinators(request.coordinator_keys.into_iter().map(find).collect());
    }
    single(find(request.key))
}

/// The response of the versions before 4.
pub(super) fn single(
    Coordinator { node_id, host, port, error_code, error_message, .. }: Coordinator,
) -> FindCoordinatorResponse {
    FindCoordinatorResponse::default()
        .with_node_id(node_id)
        .with_host(host)
        .with_port(port)
        .with_error_code(error_code)
        .with_error_message(error_message)
}

async fn ensure_offsets_topic(broker: &Broker) -> Result<(), ResponseError> {
    let image = broker.image();
    if image.level() < level::GROUPS {
        return Err(ResponseError::CoordinatorNotAvailable);
    }
    match image.topic_by_name(CONSUMER_OFFSETS) {
        Some(topic) if keeps_offsets(&image, topic) => return Ok(()),
        // A controller of an earlier release would write committed offsets into the ordinary topic.
        Some(_) if offsets_topic(&image).is_none() && image.level() < level::RENAMING => {
            return Err(ResponseError::CoordinatorNotAvailable);
        }
        Some(_) | None => {}
    }
    let config = &broker.config.broker;
    let topic = OffsetsTopic {
        partitions: config.offsets_topic_num_partitions,
        replication_factor: broker.running(&image).replication.offsets_replication_factor,
        segment_bytes: config.offsets_topic_segment_bytes,
    };
    match broker.change_metadata_within(CreateOffsetsTopic { topic }, CREATION_WAIT).await {
        Some(Ok(Ok(()))) => Ok(()),
        Some(Ok(Err(error))) => {
            tracing::warn!("consumer groups are unavailable: {CONSUMER_OFFSETS} cannot be created yet: {error}");
            Err(ResponseError::CoordinatorNotAvailable)
        }
        Some(Err(_)) | None => Err(ResponseError::CoordinatorNotAvailable),
    }
}

fn leader_of(context: &RequestContext, group_id: &str) -> Option<(BrokerId, Endpoint)> {
    let image = context.broker.image();
    let leader = image.partition(groups::partition_of(&image, group_id)?)?.leader?;
    let registered = image.brokers().get(&leader).filter(|registered| !registered.fenced)?;
    Some((leader, registered.endpoint(&context.listener().name)?.clone()))
}

pub(super) fn describe(key: StrBytes, found: Result<(BrokerId, Endpoint), ResponseError>) -> Coordinator {
    match found {
        Ok((leader, endpoint)) => Coordinator::default()
            .with_key(key)
            .with_node_id(metadata::wire(leader))
            .with_host(StrBytes::from_string(endpoint.host))
            .with_port(endpoint.port.into()),
        Err(error) => Coordinator::default()
            .with_key(key)
            .with_node_id((-1).into())
            .with_port(-1)
            .with_error_code(error.code())
            .with_error_message(Some(StrBytes::from_string(error.to_string()))),
    }
}
