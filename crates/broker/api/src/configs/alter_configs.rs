//! AlterConfigs (API 33). IncrementalAlterConfigs has replaced it, but many tools still send it.
//!
//! *Behaviour*: replaces all configs of a resource: those that the request does not name return to their defaults. The
//! configs of an import stay: tools do not see them, and would promote the topic by accident.
//! *Versions*: 0 to 2.

use extensions::import;
use kafka_protocol::messages::alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};
use metadata::controller::{ConfigAlteration, ConfigOperation, ConfigTarget, ConfigVerb};
use metadata::image::{Configs, Image};

use crate::RequestContext;
use crate::configs::incremental_alter_configs::{alter, target};

pub(crate) async fn run(context: &RequestContext, request: AlterConfigsRequest) -> AlterConfigsResponse {
    let broker = &context.broker;
    let image = broker.image();
    let changes = request.resources.iter().map(|resource| replacement(&image, resource)).collect();
    let outcomes = alter(broker, changes, request.validate_only).await;
    let responses = request.resources.into_iter().zip(outcomes).map(|(resource, (code, message))| {
        AlterConfigsResourceResponse::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name)
            .with_error_code(code)
            .with_error_message(message)
    });
    AlterConfigsResponse::default().with_responses(responses.collect())
}

/// Builds an alteration that replaces the resource's configs with those in the request.
fn replacement(image: &Image, resource: &AlterConfigsResource) -> Result<ConfigAlteration, String> {
    let target = target(resource.resource_type, &resource.resource_name)?;
    let set = resource.configs.iter().map(|config| ConfigOperation {
        name: config.name.to_string(),
        verb: ConfigVerb::Set,
        value: config.value.as_ref().map(|value| value.to_string()),
    });
    let is_named = |name: &String| resource.configs.iter().any(|config| config.name.as_str() == name);
    let present = configs_of(image, &target).into_iter().flat_map(|configs| configs.keys());
    let reset = present
        .filter(|name| !is_named(name) && !import::CONFIGS.contains(&name.as_str()))
        .map(|name| ConfigOperation { name: name.clone(), verb: ConfigVerb::Delete, value: None });
    Ok(ConfigAlteration { operations: set.chain(reset).collect(), target })
}

fn configs_of<'a>(image: &'a Image, target: &ConfigTarget) -> Option<&'a Configs> {
    match target {
        ConfigTarget::Topic(name) => image.topic_by_name(name).map(|topic| &*topic.configs),
        ConfigTarget::Broker(id) => image.broker_configs(Some(*id)).map(|configs| &**configs),
        ConfigTarget::Group(id) => image.group_configs(id),
        ConfigTarget::AllBrokers => image.broker_configs(None).map(|configs| &**configs),
    }
}
