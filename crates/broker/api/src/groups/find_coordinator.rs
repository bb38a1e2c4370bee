//! FindCoordinator (API 10).
//!
//! *Behaviour*: the coordinator of a group is the leader of its partition of `__consumer_offsets`. The first request
//! creates that topic; an ordinary topic of that name is renamed. While the partition has no leader, or a broker of the
//! cluster runs a release without groups, the response is COORDINATOR_NOT_AVAILABLE: every client retries after it.
//! The same holds for transactional ids and `__transaction_state`. Share groups are found like other groups. Key type 2
//! is refused: only Kafka's brokers send it, for a coordinator that Chronik does not need.
//! *Versions*: 0 to 6. From 4 on a request has several keys.

use std::time::Duration;

use ::metadata::controller::{
    CONSUMER_OFFSETS, CreateTopicError, OffsetsTopic, TRANSACTION_STATE, TransactionsTopic, keeps_offsets,
    transactions_topic,
};
use ::metadata::image::Endpoint;
use ::metadata::request::{ControllerCall, CreateOffsetsTopic, CreateTransactionsTopic};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;
use model::BrokerId;

use crate::broker::Broker;
use crate::topics::metadata;
use crate::{RequestContext, groups, transactions};

/// How long a request waits for the creation of the topic. Then the client must retry, so that its later requests are
/// not delayed any longer.
const CREATION_WAIT: Duration = Duration::from_secs(1);

const GROUP: i8 = 0;
pub(crate) const TRANSACTION: i8 = 1;

pub(crate) async fn run(context: &RequestContext, request: FindCoordinatorRequest) -> FindCoordinatorResponse {
    let broker = &context.broker;
    let ready = match request.key_type {
        GROUP => ensure_offsets_topic(broker).await,
        TRANSACTION => ensure_transactions_topic(broker).await,
        _ => Err(ResponseError::InvalidRequest),
    };
    let find = |key: StrBytes| {
        let found = ready
            .and_then(|()| leader_of(context, request.key_type, &key).ok_or(ResponseError::CoordinatorNotAvailable));
        describe(key, found)
    };
    if context.header.version >= 4 {
        return FindCoordinatorResponse::default()
            .with_coordinators(request.coordinator_keys.into_iter().map(find).collect());
    }
    single(find(request.key))
}

/// The response of the versions before 4.
pub(crate) fn single(
    Coordinator { node_id, host, port, error_code, error_message, .. }: Coordinator,
) -> FindCoordinatorResponse {
    FindCoordinatorResponse::default()
        .with_node_id(node_id)
        .with_host(host)
        .with_port(port)
        .with_error_code(error_code)
        .with_error_message(error_message)
}

pub(crate) async fn ensure_offsets_topic(broker: &Broker) -> Result<(), ResponseError> {
    let image = broker.image();
    if image.topic_by_name(CONSUMER_OFFSETS).is_some_and(|topic| keeps_offsets(topic)) {
        return Ok(());
    }
    let config = &broker.config.broker;
    let topic = OffsetsTopic {
        partitions: config.offsets_topic_num_partitions,
        replication_factor: broker.running(&image).replication.offsets_replication_factor,
        segment_bytes: config.offsets_topic_segment_bytes,
    };
    create(broker, CreateOffsetsTopic { topic }, "consumer groups", CONSUMER_OFFSETS).await
}

async fn ensure_transactions_topic(broker: &Broker) -> Result<(), ResponseError> {
    let image = broker.image();
    if transactions_topic(&image).is_some() {
        return Ok(());
    }
    let (config, of_offsets) = (&broker.config.broker, broker.running(&image).replication.offsets_replication_factor);
    let topic = TransactionsTopic {
        partitions: config.transaction_state_log_num_partitions,
        replication_factor: config.transaction_state_log_replication_factor.unwrap_or(of_offsets),
        segment_bytes: config.transaction_state_log_segment_bytes,
        min_insync_replicas: config.transaction_state_log_min_isr,
    };
    create(broker, CreateTransactionsTopic { topic }, "transactions", TRANSACTION_STATE).await
}

async fn create(
    broker: &Broker,
    request: impl ControllerCall<Reply = Result<(), CreateTopicError>>,
    feature: &str,
    name: &str,
) -> Result<(), ResponseError> {
    match broker.change_metadata_within(request, CREATION_WAIT).await {
        Some(Ok(Ok(()))) => Ok(()),
        Some(Ok(Err(error))) => {
            tracing::warn!("{feature} are unavailable: {name} cannot be created yet: {error}");
            Err(ResponseError::CoordinatorNotAvailable)
        }
        Some(Err(_)) | None => Err(ResponseError::CoordinatorNotAvailable),
    }
}

fn leader_of(context: &RequestContext, key_type: i8, key: &str) -> Option<(BrokerId, Endpoint)> {
    let image = context.broker.image();
    let partition_of = if key_type == TRANSACTION { transactions::partition_of } else { groups::partition_of };
    let leader = image.partition(partition_of(&image, key)?)?.leader?;
    let registered = image.brokers().get(&leader).filter(|registered| !registered.fenced)?;
    Some((leader, registered.endpoint(&context.listener().name)?.clone()))
}

pub(crate) fn describe(key: StrBytes, found: Result<(BrokerId, Endpoint), ResponseError>) -> Coordinator {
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
