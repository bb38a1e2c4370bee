//! UnregisterBroker (API 64).
//!
//! *Behaviour*: takes a broker out of the cluster and the metadata group; if it runs, its process ends. Unlike Kafka,
//! this refuses a broker that still has replicas.
//! *Versions*: 0.

use kafka_protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use metadata::request::UnregisterBroker;
use model::BrokerId;

use crate::RequestContext;
use crate::broker::UNTIMED_WAIT;
use crate::cluster::members;

pub(crate) async fn run(context: &RequestContext, request: UnregisterBrokerRequest) -> UnregisterBrokerResponse {
    let unregister = UnregisterBroker { broker: BrokerId(request.broker_id.0) };
    let (code, message) = members::change(&context.broker, unregister, UNTIMED_WAIT).await;
    UnregisterBrokerResponse::default().with_error_code(code).with_error_message(message)
}
