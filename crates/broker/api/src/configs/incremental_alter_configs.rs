//! IncrementalAlterConfigs (API 44).
//!
//! *Behaviour*: sets and deletes topic, broker and group configs, and adds or removes elements of list-valued configs. All
//! values are validated first: either all changes to a resource are made, or none. If a request names a resource more
//! than once, all entries for that resource are refused. For log levels, see `broker_loggers`.
//! *Versions*: 0 and 1.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};
use kafka_protocol::protocol::StrBytes;
use metadata::controller::{AlterConfigsError, ConfigAlteration, ConfigOperation, ConfigTarget, ConfigVerb};
use metadata::request::{AlterConfigs, SubmitError};
use model::BrokerId;

use crate::RequestContext;
use crate::broker::{Broker, UNTIMED_WAIT};
use crate::configs::broker_loggers;
use crate::configs::describe_configs::{BROKER, BROKER_LOGGER, GROUP, TOPIC};
use crate::wire::error::{self, Code, KafkaCode};

pub(crate) async fn run(
    context: &RequestContext,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let (loggers, stored): (Vec<_>, Vec<_>) =
        request.resources.into_iter().partition(|resource| resource.resource_type == BROKER_LOGGER);
    let mut outcomes = alter_loggers(context, &loggers, request.validate_only);
    let changes = stored.iter().map(alteration).collect();
    outcomes.extend(alter(&context.broker, changes, request.validate_only).await);
    let responses = loggers.into_iter().chain(stored).zip(outcomes).map(|(resource, (code, message))| {
        AlterConfigsResourceResponse::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name)
            .with_error_code(code)
            .with_error_message(message)
    });
    IncrementalAlterConfigsResponse::default().with_responses(responses.collect())
}

/// Needs no controller, so it works during an outage too.
fn alter_loggers(
    context: &RequestContext,
    resources: &[AlterConfigsResource],
    validate_only: bool,
) -> Vec<(Code, Option<StrBytes>)> {
    let mut counts = BTreeMap::<_, usize>::new();
    resources.iter().for_each(|resource| *counts.entry(&resource.resource_name).or_default() += 1);
    let outcomes = resources.iter().map(|resource| match counts[&resource.resource_name] {
        1 => broker_loggers::alter(context, resource, validate_only),
        _ => Err((ResponseError::InvalidRequest, "Each resource must appear at most once.".to_owned())),
    });
    outcomes.map(|it| it.err().map_or((error::NONE, None), |(error, why)| (error.code(), Some(why.into())))).collect()
}

/// Asks the controller to alter the configs. Returns the error code and message of each alteration, in order. An
/// alteration that could not be parsed keeps its own error.
pub(crate) async fn alter(
    broker: &Broker,
    changes: Vec<Result<ConfigAlteration, String>>,
    validate_only: bool,
) -> Vec<(Code, Option<StrBytes>)> {
    let resources: Vec<ConfigAlteration> = changes.iter().flatten().cloned().collect();
    let outcomes: Result<BTreeMap<_, _>, SubmitError> = match resources.is_empty() {
        true => Ok(BTreeMap::new()),
        false => broker
            .change_metadata(AlterConfigs { resources, validate_only }, UNTIMED_WAIT)
            .await
            .map(BTreeMap::from_iter),
    };
    // The controller gives one outcome per resource, however often the request names it.
    let outcome = |change: Result<ConfigAlteration, String>| {
        let target = change.map_err(|message| (ResponseError::InvalidRequest.code(), message))?.target;
        match &outcomes {
            Ok(outcomes) => match outcomes.get(&target) {
                Some(outcome) => outcome.clone().map_err(|error| (code_of(&error, &target), error.to_string())),
                None => Err((ResponseError::UnknownServerError.code(), "no outcome".to_owned())),
            },
            Err(error) => Err((error.code(), error.to_string())),
        }
    };
    let outcomes = changes.into_iter().map(outcome);
    let describe = |(code, message)| (code, Some(StrBytes::from_string(message)));
    outcomes.map(|outcome| outcome.err().map_or((error::NONE, None), describe)).collect()
}

/// Kafka reports an invalid config of a topic or a group as such, but that of a broker as an invalid request.
fn code_of(error: &AlterConfigsError, target: &ConfigTarget) -> Code {
    match (error, target) {
        (AlterConfigsError::InvalidConfig(_), ConfigTarget::Broker(_) | ConfigTarget::AllBrokers) => {
            ResponseError::InvalidRequest.code()
        }
        _ => error.code(),
    }
}

/// The topic, broker or group whose configs a request names.
pub(crate) fn target(resource_type: i8, name: &str) -> Result<ConfigTarget, String> {
    match resource_type {
        TOPIC | GROUP if name.is_empty() => Err("the name of the topic or group is empty".to_owned()),
        TOPIC => Ok(ConfigTarget::Topic(name.to_owned())),
        BROKER if name.is_empty() => Ok(ConfigTarget::AllBrokers),
        BROKER => {
            let id = name.parse().map_err(|_| format!("'{name}' is not a broker id"))?;
            Ok(ConfigTarget::Broker(BrokerId(id)))
        }
        GROUP => Ok(ConfigTarget::Group(name.to_owned())),
        BROKER_LOGGER => Err("log levels can only be changed with IncrementalAlterConfigs".to_owned()),
        other => Err(format!("resource type {other} has no configs here")),
    }
}

fn alteration(resource: &AlterConfigsResource) -> Result<ConfigAlteration, String> {
    let target = target(resource.resource_type, &resource.resource_name)?;
    let operation = |config: &AlterableConfig| {
        Ok(ConfigOperation {
            name: config.name.to_string(),
            verb: verb(config)?,
            value: config.value.as_ref().map(|value| value.to_string()),
        })
    };
    let operations = resource.configs.iter().map(operation).collect::<Result<_, String>>()?;
    Ok(ConfigAlteration { target, operations })
}

pub(crate) fn verb(config: &AlterableConfig) -> Result<ConfigVerb, String> {
    match config.config_operation {
        0 => Ok(ConfigVerb::Set),
        1 => Ok(ConfigVerb::Delete),
        2 => Ok(ConfigVerb::Append),
        3 => Ok(ConfigVerb::Subtract),
        other => Err(format!("config operation {other} is unknown")),
    }
}
