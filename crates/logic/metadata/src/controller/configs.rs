//! Changing configs of topics, brokers and groups, incrementally (KIP-339).
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: the operations on one resource succeed or fail together; a change holds the resulting values, so that
//! applying it twice, or after other changes, gives the same configs.

use std::collections::{BTreeMap, BTreeSet};

use extensions::import;
use model::BrokerId;
use serde::{Deserialize, Serialize};

use super::names::{CONSUMER_OFFSETS, TRANSACTION_STATE};
use super::offsets_topic::CLEANUP_POLICY;
use super::succession::{self, Policy};
use super::transactions_topic::FIXED;
use super::{CLUSTER_WIDE, ConfigCheck, Decision, Rules, duplicates};
use super::{drain, group_configs, tier_configs};
use crate::change::{Action, Change, ConfigChange, ConfigOwner, ConfigRecord, PartitionChange, Reason, SetConfigs};
use crate::image::{ACTIVE_SITE, Configs, Image, PLACEMENT, Placement};

/// The topic, broker or group whose configs a client changes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ConfigTarget {
    Topic(String),
    Broker(BrokerId),
    AllBrokers,
    /// A group, by id.
    Group(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConfigVerb {
    Set,
    /// Remove the config, so that its default applies again.
    Delete,
    Append,
    Subtract,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigOperation {
    pub name: String,
    pub verb: ConfigVerb,
    /// `None` is valid for a deletion only.
    pub value: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigAlteration {
    pub target: ConfigTarget,
    /// At most one operation per config.
    pub operations: Vec<ConfigOperation>,
}

/// Why a resource's configs were not changed. The text is sent to the client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum AlterConfigsError {
    #[error("The topic '{0}' does not exist.")]
    UnknownTopic(String),
    #[error("No broker with id {} found.", .0.0)]
    BrokerNotRegistered(BrokerId),
    #[error("{0}")]
    InvalidConfig(String),
    /// Duplicate resources or configs, or a missing name or value.
    #[error("{0}")]
    InvalidRequest(String),
}

/// The result for each resource, in the order of the request; duplicates are listed once.
pub(crate) type AlterConfigsOutcome = Vec<(ConfigTarget, Result<(), AlterConfigsError>)>;

pub fn alter_configs(image: &Image, requests: &[ConfigAlteration], rules: &Rules) -> Decision<AlterConfigsOutcome> {
    let twice = duplicates(requests.iter().map(|request| &request.target));
    let (mut answered, mut changes) = (BTreeSet::new(), Vec::new());
    let (mut outcome, mut drains) = (Vec::with_capacity(requests.len()), Vec::new());
    let mut groups_added = 0;
    for request in requests.iter().filter(|request| answered.insert(&request.target)) {
        let result = if twice.contains(&&request.target) {
            Err(AlterConfigsError::InvalidRequest("Each resource must appear at most once.".to_owned()))
        } else {
            alter(image, request, rules, &mut groups_added).and_then(|change| {
                drain::check(image, &change, &mut drains).map_err(AlterConfigsError::InvalidConfig).map(|()| change)
            })
        };
        let result = result.map(|change| changes.extend((!change.configs.is_empty()).then_some(change)));
        outcome.push((request.target.clone(), result));
    }
    if changes.is_empty() {
        return Decision::nothing(outcome);
    }
    let mut commands = succession::changes(partitions_under(image, &changes, rules), Reason::Reconfigured);
    commands.push(Change::new(Action::SetConfigs(SetConfigs { changes })));
    Decision { outcome, changes: commands }
}

/// Returns the partition updates that new configs require. For example, with a lower `min.insync.replicas` the high
/// watermark may advance again, so replicas that were eligible to lead may soon lack records.
fn partitions_under(image: &Image, changes: &[ConfigChange], rules: &Rules) -> Vec<PartitionChange> {
    let Ok((after, delta)) = image.with_configs(changes) else { return Vec::new() };
    let (rules, lives) = (rules.under(&after), |broker| image.lives(broker));
    if delta.broker_configs.contains(&None) {
        return succession::recompute_all(&after, &rules, lives, None);
    }
    let topics = delta.topics_changed.iter().filter_map(|id| after.topic(*id));
    topics
        .flat_map(|topic| succession::recompute_topic(topic, Policy::of(&topic.configs, &rules), &lives, None))
        .collect()
}

fn check_reach(target: &ConfigTarget, name: &str) -> Result<(), AlterConfigsError> {
    if !matches!(target, ConfigTarget::Broker(_)) {
        return Ok(());
    }
    let why = format!("{name} cannot be set for one broker: set it for all (--entity-default), or for a topic");
    Err(AlterConfigsError::InvalidConfig(why))
}

/// Refuses new values that the brokers' sites cannot meet.
fn check_sites(image: &Image, changed: &BTreeMap<String, Option<String>>) -> Result<(), String> {
    let value = |name| changed.get(name).and_then(Option::as_deref).map(str::trim).unwrap_or_default();
    let site = value(ACTIVE_SITE);
    if !site.is_empty() && !image.live_brokers().any(|broker| broker.site() == Some(site)) {
        return Err(format!("{ACTIVE_SITE}={site} is refused: no live broker is in that site"));
    }
    let placement = Placement::parse(value(PLACEMENT))?;
    placement.map_or(Ok(()), |placement| placement.check(image, |broker| !image.is_draining(broker)))
}

fn alter(
    image: &Image,
    request: &ConfigAlteration,
    rules: &Rules,
    groups_added: &mut usize,
) -> Result<ConfigChange, AlterConfigsError> {
    let none = Configs::new();
    let (owner, present, check) = match &request.target {
        ConfigTarget::Topic(name) => {
            let topic = image.topic_by_name(name).ok_or_else(|| AlterConfigsError::UnknownTopic(name.clone()))?;
            (ConfigOwner::Topic(topic.id.into()), &*topic.configs, rules.check_topic_config)
        }
        ConfigTarget::Broker(id) => {
            image.brokers().get(id).ok_or(AlterConfigsError::BrokerNotRegistered(*id))?;
            let present = image.broker_configs(Some(*id)).map_or(&none, |configs| configs);
            (ConfigOwner::from(*id), present, rules.check_broker_config)
        }
        ConfigTarget::AllBrokers => {
            let present = image.broker_configs(None).map_or(&none, |configs| configs);
            (ConfigOwner::AllBrokers(true), present, rules.check_broker_config)
        }
        ConfigTarget::Group(id) => return alter_group(image, id, &request.operations, rules, groups_added),
    };
    let mut configs = results(&request.operations, present, check, rules)?;
    let mut cluster_wide = configs.keys().filter(|name| CLUSTER_WIDE.contains(&name.as_str()));
    cluster_wide.try_for_each(|name| check_reach(&request.target, name))?;
    if configs.get(import::SOURCE).is_some_and(Option::is_some) {
        let text = format!("{} can be set only when a topic is created.", import::SOURCE);
        return Err(AlterConfigsError::InvalidConfig(text));
    }
    check_sites(image, &configs).map_err(AlterConfigsError::InvalidConfig)?;
    if request.target == ConfigTarget::Topic(CONSUMER_OFFSETS.to_owned()) {
        // Other changes of the policy are ignored, not refused: AlterConfigs resets every config that it does not name.
        let policy = configs.remove(CLEANUP_POLICY).flatten();
        if policy.is_some_and(|policy| parts(&policy).any(|part| part == "delete")) {
            let text = format!(
                "{CLEANUP_POLICY} of {CONSUMER_OFFSETS} cannot include delete: groups would lose their offsets."
            );
            return Err(AlterConfigsError::InvalidConfig(text));
        }
    }
    if request.target == ConfigTarget::Topic(TRANSACTION_STATE.to_owned()) {
        // Resets are ignored here too. An ordinary topic of this name cannot get these configs.
        if let Some((name, _)) = FIXED.into_iter().find(|(name, _)| configs.remove(*name).flatten().is_some()) {
            let text =
                format!("{name} of {TRANSACTION_STATE} cannot be changed: transactions could lose their outcomes.");
            return Err(AlterConfigsError::InvalidConfig(text));
        }
    }
    let record = |(name, value)| ConfigRecord { name, value };
    let change = ConfigChange { owner: Some(owner), configs: configs.into_iter().map(record).collect() };
    let mut together = present.clone();
    change.apply_to(&mut together);
    let checked = match &request.target {
        ConfigTarget::Topic(name) => (rules.check_topic_configs)(&together)
            .and_then(|()| tier_configs::check_topic(image, name, present, &together)),
        ConfigTarget::AllBrokers => tier_configs::check_defaults(image, present, &together),
        ConfigTarget::Broker(_) | ConfigTarget::Group(_) => Ok(()),
    };
    checked.map(|()| change).map_err(AlterConfigsError::InvalidConfig)
}

fn alter_group(
    image: &Image,
    id: &str,
    operations: &[ConfigOperation],
    rules: &Rules,
    groups_added: &mut usize,
) -> Result<ConfigChange, AlterConfigsError> {
    let mut together = image.group_configs(id).cloned().unwrap_or_default();
    let changed = results(operations, &together, |_, _| Ok(()), rules)?;
    let configs = changed.into_iter().map(|(name, value)| ConfigRecord { name, value }).collect();
    let change = ConfigChange { owner: Some(ConfigOwner::Group(id.to_owned())), configs };
    change.apply_to(&mut together);
    if !together.is_empty() {
        rules.group_bounds.check(&together).map_err(AlterConfigsError::InvalidConfig)?;
        group_configs::admit(image, id, groups_added).map_err(AlterConfigsError::InvalidRequest)?;
    }
    Ok(change)
}

/// The configs that change, with their new values; `None`: the config is removed.
fn results(
    operations: &[ConfigOperation],
    present: &Configs,
    check: ConfigCheck,
    rules: &Rules,
) -> Result<BTreeMap<String, Option<String>>, AlterConfigsError> {
    if !duplicates(operations.iter().map(|operation| &operation.name)).is_empty() {
        return Err(AlterConfigsError::InvalidRequest("Error due to duplicate config keys".to_owned()));
    }
    let mut changed = BTreeMap::new();
    for operation in operations {
        let before = present.get(&operation.name);
        let after = result(operation, before, rules)?;
        if let Some(value) = &after {
            check(&operation.name, value).map_err(AlterConfigsError::InvalidConfig)?;
        }
        if before != after.as_ref() {
            changed.insert(operation.name.clone(), after);
        }
    }
    Ok(changed)
}

/// The config's value after an operation.
fn result(
    operation: &ConfigOperation,
    before: Option<&String>,
    rules: &Rules,
) -> Result<Option<String>, AlterConfigsError> {
    let ConfigOperation { name, verb, value } = operation;
    if name.is_empty() {
        return Err(AlterConfigsError::InvalidRequest("A config without a name.".to_owned()));
    }
    if *verb == ConfigVerb::Delete {
        return Ok(None);
    }
    let Some(value) = value else {
        return Err(AlterConfigsError::InvalidRequest(format!("Null value not supported for : {name}")));
    };
    if *verb == ConfigVerb::Set {
        return Ok(Some(value.clone()));
    }
    let Some(default) = (rules.list_default)(name) else {
        let verb = if *verb == ConfigVerb::Append { "APPEND" } else { "SUBTRACT" };
        let text = format!("Can't {verb} to key {name} because its type is not LIST.");
        return Err(AlterConfigsError::InvalidConfig(text));
    };
    let mut list: Vec<&str> = parts(before.map_or(default, String::as_str)).collect();
    if *verb == ConfigVerb::Append {
        let mut present = BTreeSet::from_iter(list.iter().copied());
        list.extend(parts(value).filter(|part| present.insert(part)));
    } else {
        let removed = BTreeSet::from_iter(parts(value));
        list.retain(|part| !removed.contains(part));
    }
    Ok(Some(list.join(",")))
}

pub(super) fn parts(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|part| !part.is_empty())
}
