//! Requests that read and change the configs of one topic, broker or group.

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};

use super::text;

/// A resource that has configs, such as a topic or a broker: Kafka's code for the resource type, and the resource's
/// name.
pub type ConfigResource<'a> = (i8, &'a str);

/// Asks for the configs with these `names`, or for all configs with `None`.
pub fn describe_configs(resource: ConfigResource, names: Option<&[&str]>) -> DescribeConfigsRequest {
    let (resource_type, resource_name) = resource;
    let resource = DescribeConfigsResource::default()
        .with_resource_type(resource_type)
        .with_resource_name(text(resource_name))
        .with_configuration_keys(names.map(|names| names.iter().copied().map(text).collect()));
    DescribeConfigsRequest::default().with_resources(vec![resource])
}

/// Changes one config. `operation` is Kafka's code for setting, deleting, appending or subtracting.
pub fn alter_config(
    resource: ConfigResource,
    operation: i8,
    name: &str,
    value: Option<&str>,
) -> IncrementalAlterConfigsRequest {
    let change =
        AlterableConfig::default().with_name(text(name)).with_config_operation(operation).with_value(value.map(text));
    alter_configs(resource, vec![change])
}

/// Sets configs, given as pairs of a name and a value. The resource's other configs stay as they are.
pub fn set_configs(resource: ConfigResource, configs: &[(&str, &str)]) -> IncrementalAlterConfigsRequest {
    let changes = configs
        .iter()
        .map(|(name, value)| AlterableConfig::default().with_name(text(name)).with_value(Some(text(value))));
    alter_configs(resource, changes.collect())
}

fn alter_configs(resource: ConfigResource, changes: Vec<AlterableConfig>) -> IncrementalAlterConfigsRequest {
    let (resource_type, resource_name) = resource;
    let resource = AlterConfigsResource::default()
        .with_resource_type(resource_type)
        .with_resource_name(text(resource_name))
        .with_configs(changes);
    IncrementalAlterConfigsRequest::default().with_resources(vec![resource])
}
