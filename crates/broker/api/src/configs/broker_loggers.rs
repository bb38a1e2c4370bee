//! The config resource BROKER_LOGGER (KIP-412): the log levels of this broker, until its restart.
//!
//! *Behaviour*: as in Kafka, except that DELETE restores what `--log-level` says, and therefore works for `root` too.

use std::collections::BTreeMap;

use config::topic::describe::{Described, Source};
use config::value::ConfigType;
use kafka_protocol::ResponseError::{self, InvalidConfig, InvalidRequest};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use metadata::controller::ConfigVerb;
use security::audit::cut;
use tracing::level_filters::LevelFilter;

use crate::RequestContext;
use crate::broker::Broker;
use crate::configs::incremental_alter_configs::verb;
use crate::log_levels;

/// FATAL turns the log off: the last message of a dying process does not pass through it.
const LEVELS: [(&str, LevelFilter); 6] = [
    ("FATAL", LevelFilter::OFF),
    ("ERROR", LevelFilter::ERROR),
    ("WARN", LevelFilter::WARN),
    ("INFO", LevelFilter::INFO),
    ("DEBUG", LevelFilter::DEBUG),
    ("TRACE", LevelFilter::TRACE),
];

type Refusal = (ResponseError, String);

pub(crate) fn describe(broker: &Broker, resource_name: &str) -> Result<Vec<Described>, Refusal> {
    check_broker(broker, resource_name)?;
    let describe = |(name, level)| Described {
        name,
        value: LEVELS.iter().find(|(_, known)| *known == level).map(|(text, _)| (*text).to_owned()),
        source: Source::DynamicBrokerLogger,
        read_only: false,
        synonyms: Vec::new(),
        config_type: ConfigType::String,
        documentation: "The level of this logger. A change lasts until the broker restarts.",
    };
    Ok(log_levels::all().into_iter().map(describe).collect())
}

/// Makes all changes of a resource, or none.
pub(crate) fn alter(
    context: &RequestContext,
    resource: &AlterConfigsResource,
    validate_only: bool,
) -> Result<(), Refusal> {
    check_broker(&context.broker, &resource.resource_name)?;
    let (loggers, mut changes) = (log_levels::all(), BTreeMap::new());
    for config in &resource.configs {
        let name = log_levels::name_of(&config.name);
        if !loggers.contains_key(name.as_str()) {
            let known = Vec::from_iter(loggers.into_keys()).join(", ");
            return Err((InvalidConfig, format!("Logger {} does not exist. The loggers are {known}.", cut(&name))));
        }
        if changes.insert(name, level(config)?).is_some() {
            return Err((InvalidRequest, "Error due to duplicate config keys".to_owned()));
        }
    }
    if !validate_only {
        log_levels::change(changes, &context.session);
    }
    Ok(())
}

/// Accepts one spelling of the id only, so that a request can change the levels only once.
fn check_broker(broker: &Broker, name: &str) -> Result<(), Refusal> {
    let me = broker.shard.cx.me.0.to_string();
    if name == me { Ok(()) } else { Err((InvalidRequest, format!("this is broker {me}, not '{}'", cut(name)))) }
}

fn level(config: &AlterableConfig) -> Result<Option<LevelFilter>, Refusal> {
    match (verb(config).map_err(|why| (InvalidRequest, why))?, config.value.as_deref()) {
        (ConfigVerb::Delete, _) => Ok(None),
        (ConfigVerb::Set, Some(text)) => {
            LEVELS.iter().find(|(name, _)| *name == text).map(|(_, level)| Some(*level)).ok_or_else(|| {
                let known = LEVELS.map(|(name, _)| name).join(", ");
                (InvalidConfig, format!("{} is not a supported log level. Valid log levels are {known}.", cut(text)))
            })
        }
        (ConfigVerb::Set, None) | (ConfigVerb::Append | ConfigVerb::Subtract, _) => {
            Err((InvalidRequest, "A log level can only be set to a value or deleted.".to_owned()))
        }
    }
}
