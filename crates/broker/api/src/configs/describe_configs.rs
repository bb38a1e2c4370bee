//! DescribeConfigs (API 32).
//!
//! *Behaviour*: returns every config of a topic, a group or this broker, with its value, the value's source and its
//! documentation. A broker resource with an empty name stands for all brokers: the response then has only the configs
//! that clients have changed. A topic's internal configs are returned only if the request names them.
//! For log levels, see `broker_loggers`.
//! *Versions*: 1 to 4.

mod encoded;

use std::collections::BTreeSet;

use config::topic::describe::{self, Described};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::protocol::StrBytes;
use metadata::controller::topic_name_fault;

use crate::RequestContext;
use crate::broker::Broker;
use crate::configs::broker_loggers;
use crate::topics::metadata::unknown_topic;
pub(crate) use encoded::DescribedConfigs;

/// Resource type of a topic.
pub(crate) const TOPIC: i8 = 2;
/// Resource type of a broker.
pub(crate) const BROKER: i8 = 4;
/// Resource type of a broker's log levels.
pub(crate) const BROKER_LOGGER: i8 = 8;
/// Resource type of a group.
pub(crate) const GROUP: i8 = 32;

/// Other clients get a turn after this many resources.
const RESOURCES_PER_TURN: usize = 8;

const TOO_MANY: &str = "The memory budget \"decoded_requests\" is used up: describe fewer resources at a time.";

pub(crate) async fn run(context: &RequestContext, request: DescribeConfigsRequest) -> DescribedConfigs {
    let (synonyms, documentation) = (request.include_synonyms, request.include_documentation);
    let (mut response, mut seen) = (DescribedConfigs::new(context.header.version), BTreeSet::new());
    // A response is charged only when it is finished, so several must not grow side by side.
    let is_long = request.resources.len() > RESOURCES_PER_TURN;
    let _only_one = if is_long { Some(context.broker.memory.config_lists.acquire(1).await) } else { None };
    for (index, resource) in request.resources.iter().enumerate() {
        if index > 0 && index.is_multiple_of(RESOURCES_PER_TURN) {
            context.broker.rt.yield_if_needed().await;
        }
        // Null and an empty list both mean all configs, as in Kafka.
        let keys = resource.configuration_keys.as_deref().unwrap_or_default();
        if !seen.insert((resource.resource_type, &resource.resource_name, keys)) {
            continue;
        }
        // A resource has dozens of configs, so its entry in the request does not pay for them.
        let described = match response.bytes() < context.broker.memory.decoded.amount_max() {
            true => describe(&context.broker, resource),
            false => Err((ResponseError::PolicyViolation, TOO_MANY.to_owned())),
        };
        let result = DescribeConfigsResult::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone());
        let result = match described {
            Ok(configs) => {
                let wanted = |config: &Described| keys.is_empty() || keys.iter().any(|key| key.as_str() == config.name);
                let configs = configs.into_iter().filter(wanted).map(|config| wire(config, synonyms, documentation));
                result.with_error_message(None).with_configs(configs.collect())
            }
            Err((error, message)) => result.with_error_code(error.code()).with_error_message(Some(message.into())),
        };
        response.results.extend([result]);
    }
    response
}

fn describe(broker: &Broker, resource: &DescribeConfigsResource) -> Result<Vec<Described>, (ResponseError, String)> {
    let name = resource.resource_name.as_str();
    let image = broker.image();
    match resource.resource_type {
        TOPIC => {
            let reason = || topic_name_fault(name).unwrap_or_else(|| format!("The topic '{name}' does not exist."));
            let unknown = || (unknown_topic(name), reason());
            let topic = image.topic_by_name(name).ok_or_else(unknown)?;
            let is_named = |name: &str| resource.configuration_keys.iter().flatten().any(|key| key.as_str() == name);
            let mut configs = describe::topic(&topic.configs, &broker.running(&image));
            configs.extend(describe::internal(&topic.configs, &broker.running(&image), is_named));
            Ok(configs)
        }
        BROKER if name.is_empty() => Ok(describe::all_brokers(&broker.running(&image))),
        BROKER if name.parse() == Ok(broker.shard.cx.me.0) => Ok(describe::broker(&broker.running(&image))),
        BROKER => {
            Err((ResponseError::InvalidRequest, format!("this is broker {}, not '{name}'", broker.shard.cx.me.0)))
        }
        BROKER_LOGGER => broker_loggers::describe(broker, name),
        GROUP if name.is_empty() => Err((ResponseError::InvalidRequest, "The group id is empty.".to_owned())),
        GROUP => Ok(config::group::describe(image.group_configs(name), &broker.running(&image))),
        other => Err((ResponseError::InvalidRequest, format!("resource type {other} has no configs here"))),
    }
}

fn wire(config: Described, synonyms: bool, documentation: bool) -> DescribeConfigsResourceResult {
    let synonyms = config.synonyms.iter().filter(|_| synonyms).map(|synonym| {
        DescribeConfigsSynonym::default()
            .with_name(StrBytes::from_static_str(synonym.name))
            .with_value(Some(synonym.value.clone().into()))
            .with_source(synonym.source as i8)
    });
    DescribeConfigsResourceResult::default()
        .with_name(StrBytes::from_static_str(config.name))
        .with_synonyms(synonyms.collect())
        .with_read_only(config.read_only)
        .with_is_sensitive(config.is_sensitive())
        .with_config_source(config.source as i8)
        .with_config_type(config.config_type as i8)
        .with_documentation(documentation.then(|| StrBytes::from_static_str(config.documentation)))
        .with_value(config.value.map(StrBytes::from_string))
}
