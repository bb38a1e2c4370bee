//! ListConfigResources (API 74).
//!
//! *Behaviour*: lists all topics, brokers and their loggers, and the groups that have configs. Version 0 asks only for
//! client metrics (KIP-714), which are not supported: its list is empty.
//! *Versions*: 0 and 1.

use std::collections::BTreeSet;

use kafka_protocol::messages::list_config_resources_response::ConfigResource;
use kafka_protocol::messages::{ListConfigResourcesRequest, ListConfigResourcesResponse};
use kafka_protocol::protocol::StrBytes;

use crate::RequestContext;
use crate::configs::describe_configs::{BROKER, BROKER_LOGGER, GROUP, TOPIC};

pub(crate) async fn run(context: &RequestContext, request: ListConfigResourcesRequest) -> ListConfigResourcesResponse {
    if context.header.version == 0 {
        return ListConfigResourcesResponse::default();
    }
    let image = context.broker.image();
    let kinds = BTreeSet::from_iter(request.resource_types);
    let is_wanted = |kind: i8| kinds.is_empty() || kinds.contains(&kind);
    let resource = |kind: i8, name: String| {
        ConfigResource::default().with_resource_type(kind).with_resource_name(StrBytes::from_string(name))
    };
    let topics =
        image.listed_topics().filter(|_| is_wanted(TOPIC)).map(|topic| resource(TOPIC, topic.name.to_string()));
    let of_brokers = [BROKER, BROKER_LOGGER].into_iter().filter(|kind| is_wanted(*kind));
    let brokers = of_brokers.flat_map(|kind| image.brokers().keys().map(move |id| resource(kind, id.0.to_string())));
    let groups = image.configured_groups().filter(|_| is_wanted(GROUP)).map(|(id, _)| resource(GROUP, id.to_owned()));
    ListConfigResourcesResponse::default().with_config_resources(topics.chain(brokers).chain(groups).collect())
}
