//! Refuses configs that tiered storage cannot honour, or that would delete its records without consent.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: the checks compare the configs before and after a request, so its verbs do not matter. A rule applies
//! only if one of its configs changes: a topic stays alterable whatever has happened to the brokers and their defaults.
//! *Why* these rules: most are those of Kafka's `LogConfig`.

use model::BrokerId;

use super::configs::parts;
use super::is_internal_topic;
use super::offsets_topic::CLEANUP_POLICY;
use crate::image::{Configs, Image, TIERED, is_tiered, is_true};
use crate::limits::TIERS_MAX;

pub const COPY_DISABLE: &str = "remote.log.copy.disable";
pub const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";
/// The name under which a broker declares the URL of its store.
pub const STORE: &str = "remote-storage";
const DEFAULT_POLICY: &str = "log.cleanup.policy";

/// Checks the configs that a topic is to get. A new topic has none `before`.
pub(super) fn check_topic(image: &Image, topic: &str, before: &Configs, after: &Configs) -> Result<(), String> {
    match (is_tiered(before), is_tiered(after)) {
        (true, false) if !is_on(after, DELETE_ON_DISABLE) => {
            return Err(format!(
                "Switching {TIERED} off deletes the topic's records in the store. To do that, also set \
                 {DELETE_ON_DISABLE}=true. To keep them and only stop uploading, set {COPY_DISABLE}=true instead."
            ));
        }
        (_, false) => return Ok(()),
        (false, true) => check_switching_on(image, topic).map_err(|why| format!("{TIERED}=true is refused: {why}."))?,
        (true, true) => {}
    }
    let changes = |name: &str| !is_tiered(before) || before.get(name) != after.get(name);
    let policy = after.get(CLEANUP_POLICY).or_else(|| image.broker_configs(None)?.get(DEFAULT_POLICY));
    if changes(CLEANUP_POLICY) && compacts(policy) {
        return Err(format!("A topic with {TIERED}=true cannot be compacted: give it {CLEANUP_POLICY}=delete."));
    }
    [("local.retention.bytes", "retention.bytes"), ("local.retention.ms", "retention.ms")]
        .into_iter()
        .filter(|(local, total)| changes(local) || changes(total) || changes(COPY_DISABLE))
        .try_for_each(|(local, total)| check_retention(image, after, local, total))
}

/// Checks the defaults that all brokers are to get.
pub(super) fn check_defaults(image: &Image, before: &Configs, after: &Configs) -> Result<(), String> {
    let is_affected = |configs: &Configs| is_tiered(configs) && !configs.contains_key(CLEANUP_POLICY);
    if compacts(after.get(DEFAULT_POLICY))
        && !compacts(before.get(DEFAULT_POLICY))
        && let Some(topic) = image.listed_topics().find(|topic| is_affected(&topic.configs))
    {
        return Err(format!(
            "{DEFAULT_POLICY} would compact the tiered topic '{}': give it {CLEANUP_POLICY}=delete first.",
            topic.name
        ));
    }
    Ok(())
}

fn check_switching_on(image: &Image, topic: &str) -> Result<(), String> {
    const REMEDY: &str = "start every broker with the same --remote-storage URL";
    if is_internal_topic(topic) {
        return Err(format!("{topic} is an internal topic"));
    }
    if image.room_for_tiers() == 0 {
        return Err(format!("a cluster can have at most {TIERS_MAX} tiered partitions"));
    }
    let mut first = None;
    for &BrokerId(broker) in image.brokers().keys() {
        let settings = image.declared_settings(BrokerId(broker));
        // A standalone broker declares nothing unless it has a store.
        if settings.is_none() && image.brokers().len() > 1 {
            return Err(format!("broker {broker} has not reported its settings yet; try again when it runs"));
        }
        let store = settings.and_then(|settings| settings.get(STORE));
        let store = store.ok_or_else(|| format!("broker {broker} has no store; {REMEDY}"))?;
        let (other, others_store) = *first.get_or_insert((broker, store));
        if store != others_store {
            return Err(format!("broker {broker} uses {store}, but broker {other} uses {others_store}; {REMEDY}"));
        }
    }
    Ok(())
}

/// Checks only the topic's own local retention. A broker's default is capped instead.
fn check_retention(image: &Image, configs: &Configs, local_name: &str, total_name: &str) -> Result<(), String> {
    let local = number(configs, local_name).filter(|local| *local != -2);
    let total = number(configs, total_name).or_else(|| default_retention(image, &format!("log.{total_name}")));
    let Some((local, total)) = local.zip(total) else { return Ok(()) };
    let fault = if retention_or_unlimited(local) > retention_or_unlimited(total) {
        "keeps more than"
    } else if retention_or_unlimited(local) < retention_or_unlimited(total) && is_on(configs, COPY_DISABLE) {
        &format!("cannot be met with {COPY_DISABLE}=true and")
    } else {
        return Ok(());
    };
    Err(format!("{local_name}={local} {fault} {total_name}={total}: change one of them, or set {local_name}=-2."))
}

/// The value in force, which is the one that keeps most.
fn default_retention(image: &Image, name: &str) -> Option<i64> {
    let changed = |owner| number(image.broker_configs(owner)?, name);
    let of =
        |broker| changed(Some(broker)).or(changed(None)).or_else(|| number(image.declared_settings(broker)?, name));
    image.brokers().keys().copied().filter_map(of).max_by_key(|value| retention_or_unlimited(*value))
}

/// A negative retention is no limit.
fn retention_or_unlimited(retention: i64) -> u64 {
    u64::try_from(retention).unwrap_or(u64::MAX)
}

fn number(configs: &Configs, name: &str) -> Option<i64> {
    configs.get(name)?.trim_matches(|c| c <= ' ').parse().ok()
}

fn is_on(configs: &Configs, name: &str) -> bool {
    configs.get(name).is_some_and(|value| is_true(value))
}

fn compacts(policy: Option<&String>) -> bool {
    policy.is_some_and(|policy| parts(policy).any(|part| part == "compact"))
}
