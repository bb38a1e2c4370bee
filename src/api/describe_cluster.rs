//! DescribeCluster (API 60).
//!
//! *Behaviour*: returns the brokers, the controller, the cluster's id, and the authorized operations if the client asks
//! for them. Endpoints of controllers (KIP-919) are not served: endpoint type 2 is refused.
//! A broker without the client's listener is listed only beside the fenced ones, and with no address.
//! A request with the tagged field [`BALANCE_TAG`] gets the balancer's report in the same field of the response, or an
//! error if the controller does not answer. Kafka has no API for that report, and its brokers ignore unknown tags.
//! [`TROUBLES_TAG`] asks for the troubles of the status page in the same way; they need no controller.
//! *Versions*: 0 to 2.

use std::time::Duration;

use extensions::{BALANCE_TAG, DELETED_TAG, RESTORE_TAG, TROUBLES_TAG};
use futures_lite::future::or;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};
use kafka_protocol::protocol::StrBytes;
use metadata::request::DescribeBalance;

use crate::api::RequestContext;
use crate::api::authorized_operations::{NOT_ASKED, ON_CLUSTER};
use crate::api::error::KafkaCode;
use crate::api::{deleted_topics, restore};
use crate::broker::UNTIMED_WAIT;

pub(super) const OUR_TAGS: [i32; 4] = [BALANCE_TAG, DELETED_TAG, RESTORE_TAG, TROUBLES_TAG];

/// The admin thread may first finish a round of questions for other clients, and each round takes up to 3 s.
const TROUBLES_WAIT: Duration = Duration::from_secs(15);

pub(super) async fn run(context: &RequestContext, request: DescribeClusterRequest) -> DescribeClusterResponse {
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
    let mut response = DescribeClusterResponse::default();
    if request.unknown_tagged_fields.contains_key(&BALANCE_TAG) {
        match context.broker.change_metadata(DescribeBalance {}, UNTIMED_WAIT).await {
            Ok(report) => {
                let json = serde_json::to_vec(&report).expect("plain data can be written");
                response.unknown_tagged_fields.insert(BALANCE_TAG, json.into());
            }
            Err(error) => {
                return response
                    .with_error_code(error.code())
                    .with_error_message(Some(StrBytes::from_string(error.to_string())));
            }
        }
    }
    if request.unknown_tagged_fields.contains_key(&TROUBLES_TAG) {
        let late = async {
            context.broker.rt.sleep(TROUBLES_WAIT).await;
            None
        };
        let Some(json) = or(context.broker.admin.troubles.ask(()), late).await else {
            return response.with_error_code(ResponseError::RequestTimedOut.code());
        };
        response.unknown_tagged_fields.insert(TROUBLES_TAG, json);
    }
    if let Some(question) = request.unknown_tagged_fields.get(&RESTORE_TAG) {
        match restore::answer(&context.broker, question).await {
            Ok(json) => _ = response.unknown_tagged_fields.insert(RESTORE_TAG, json),
            Err(error) => {
                return response.with_error_code(error.code()).with_error_message(Some(error.to_string().into()));
            }
        }
    }
    let image = context.broker.image();
    if request.unknown_tagged_fields.contains_key(&DELETED_TAG) {
        let json =
            serde_json::to_vec(&deleted_topics::list(&context.broker, &image)).expect("plain data can be written");
        response.unknown_tagged_fields.insert(DELETED_TAG, json.into());
    }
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
