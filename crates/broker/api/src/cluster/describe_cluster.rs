//! DescribeCluster (API 60).
//!
//! *Behaviour*: returns the brokers, the controller, the cluster's id, and the authorized operations if the client asks
//! for them. Endpoints of controllers (KIP-919) are not served: endpoint type 2 is refused.
//! A broker without the client's listener is listed only beside the fenced ones, and with no address.
//! Our own commands ask further questions in tagged fields (`tags`).
//! *Versions*: 0 to 2.

use std::time::Duration;

use bytes::Bytes;
use futures_lite::future::or;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};
use kafka_protocol::protocol::StrBytes;
use mesh::admin_link::Calls;
use metadata::request::DescribeBalance;
use serde::de::DeserializeOwned;

use crate::RequestContext;
use crate::access::authorized_operations::{NOT_ASKED, ON_CLUSTER};
use crate::broker::UNTIMED_WAIT;
use crate::tags::{self, Refusal};

/// The admin thread may first finish a round of questions for other clients, and each round takes up to 3 s.
const ADMIN_WAIT: Duration = Duration::from_secs(15);

pub(crate) async fn run(context: &RequestContext, request: DescribeClusterRequest) -> DescribeClusterResponse {
    const BROKERS: i8 = 1;
    const CONTROLLERS: i8 = 2;
    let refused = match request.endpoint_type {
        BROKERS => None,
        CONTROLLERS => Some(ResponseError::MismatchedEndpointType),
        _ => Some(ResponseError::UnsupportedEndpointType),
    };
    if let Some(error) = refused {
        return DescribeClusterResponse::default()
            .with_error_code(error.code())
            .with_error_message(Some(StrBytes::from_static_str("only brokers can be described here")));
    }
    let response = match tags::answer(context, &request.unknown_tagged_fields).await {
        Ok(answers) => DescribeClusterResponse::default().with_unknown_tagged_fields(answers),
        Err(Refusal { code, message }) => {
            return DescribeClusterResponse::default()
                .with_error_code(code)
                .with_error_message(message.map(Into::into));
        }
    };
    let image = context.broker.image();
    let brokers = image.brokers().values().filter(|b| !b.fenced || request.include_fenced_brokers);
    let brokers = brokers.map(|registered| (registered, registered.endpoint(&context.listener().name)));
    let listed = brokers.filter(|(_, endpoint)| endpoint.is_some() || request.include_fenced_brokers);
    let brokers = listed.map(|(registered, endpoint)| {
        DescribeClusterBroker::default()
            .with_broker_id(registered.id.0.into())
            .with_host(endpoint.map(|it| StrBytes::from_string(it.host.clone())).unwrap_or_default())
            .with_port(endpoint.map_or(-1, |it| it.port.into()))
            .with_is_fenced(registered.fenced && context.header.version >= 2)
            .with_rack(registered.rack.clone().map(StrBytes::from_string))
    });
    let authorized = if request.include_cluster_authorized_operations { ON_CLUSTER } else { NOT_ASKED };
    response
        .with_endpoint_type(BROKERS)
        .with_cluster_authorized_operations(authorized)
        .with_cluster_id(StrBytes::from_string(image.cluster_id().to_string()))
        .with_controller_id(image.controller().map_or(-1, |id| id.0).into())
        .with_brokers(brokers.collect())
}

/// The balancer's report, from the controller.
pub(crate) async fn balance(context: &RequestContext, _: &[u8]) -> Result<Bytes, Refusal> {
    Ok(tags::json(&context.broker.change_metadata(DescribeBalance {}, UNTIMED_WAIT).await.map_err(Refusal::of)?))
}

/// The troubles of the status page. They need no controller.
pub(crate) async fn troubles(context: &RequestContext, _: &[u8]) -> Result<Bytes, Refusal> {
    of_admin_thread(context, context.broker.admin.troubles.ask(())).await
}

/// What the loss of each site, rack and broker would stop. The admin thread finds it, because it visits every partition.
pub(crate) async fn losses(context: &RequestContext, _: &[u8]) -> Result<Bytes, Refusal> {
    of_admin_thread(context, context.broker.admin.losses.ask(())).await
}

/// The lag of the groups that this broker coordinates.
pub(crate) async fn lags(context: &RequestContext, question: &[u8]) -> Result<Bytes, Refusal> {
    ask_admin_thread(context, question, &context.broker.admin.lags).await
}

/// Answers a client's question for this broker's load: its counters, and its busiest clients, topics and shards.
pub(crate) async fn broker_load(context: &RequestContext, question: &[u8]) -> Result<Bytes, Refusal> {
    ask_admin_thread(context, question, &context.broker.admin.broker_load).await
}

async fn ask_admin_thread<Q: DeserializeOwned>(
    context: &RequestContext,
    question: &[u8],
    calls: &Calls<Q, Bytes>,
) -> Result<Bytes, Refusal> {
    let invalid = |_| Refusal { code: ResponseError::InvalidRequest.code(), message: None };
    let question = serde_json::from_slice(question).map_err(invalid)?;
    context.reserve_listing().await;
    of_admin_thread(context, calls.ask(question)).await
}

async fn of_admin_thread(
    context: &RequestContext,
    answer: impl Future<Output = Option<Bytes>>,
) -> Result<Bytes, Refusal> {
    let late = async {
        context.broker.rt.sleep(ADMIN_WAIT).await;
        None
    };
    let timed_out = Refusal { code: ResponseError::RequestTimedOut.code(), message: None };
    or(answer, late).await.ok_or(timed_out)
}
