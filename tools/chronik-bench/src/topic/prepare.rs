//! Creates the topics of a run, or checks that they are as the flags say, and deletes them on request.
//!
//! Invariants: a topic that exists is never changed, because it may be an application's. A run that wants other settings
//!   is refused. Only a topic that the run has created is purged.
//! Why auto-creation: some brokers (librdkafka's mock cluster) cannot create topics by request, but create them when a
//!   client first asks for them.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use extensions::DELETED_TAG;
use kafka_client::requests::{self, topic_name};
use kafka_client::wire::{Wire, address, error_name};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use uuid::Uuid;

use super::{OffsetKind, Topics, lookup, metadata, offsets};
use crate::client::{bootstrap, connect, explain};
use crate::options::{Mode, Options, PARTITIONS_DEFAULT, Pair, TOPIC_DEFAULT};
use crate::{interrupt, wait};

/// The highest version of CreateTopics that is sent. It is the first one that returns the topic's id.
const CREATE_TOPICS_VERSION_MAX: i16 = 7;
/// The highest version of DeleteTopics that is sent. It is the last one that lists topics by name alone.
const DELETE_TOPICS_VERSION_MAX: i16 = 5;
/// The first version of DeleteTopics that takes ids.
const PURGE_VERSION: i16 = 6;
const DESCRIBE_CONFIGS_VERSION_MAX: i16 = 4;
const TOPIC_RESOURCE_TYPE: i8 = 2;
const MISMATCH_ADVICE: &str = "use another --topic, or --delete-topic on the run before";

/// The ids of the topics that a run has created, by name. An id is nil if the broker has named none.
pub(crate) type CreatedTopics = BTreeMap<String, Uuid>;

/// Creates the run's missing topics, checks the existing ones, and returns once every partition has a leader that
/// serves it. The topics that it creates are added to `created_topics`, even if it fails later.
pub(crate) fn prepare(options: &Options, created_topics: &mut CreatedTopics) -> Result<Topics> {
    let names = options.topic_names();
    let mut wire = bootstrap(options)?;
    let missing = missing_topics(&mut wire, &names).map_err(|error| explain(error, options))?;
    confirm_deletion(&Vec::from_iter(names.iter().filter(|name| !missing.contains(name))), options)?;
    let auto_create = !wire.versions().contains_key(&(ApiKey::CreateTopics as i16));
    if let Some(name) = missing.first() {
        ensure!(options.mode != Mode::Consume, "topic {name} does not exist: nothing to consume");
        options.check_partitions(options.partitions.unwrap_or(PARTITIONS_DEFAULT).unsigned_abs())?;
    }
    for name in missing.into_iter().filter(|_| !auto_create) {
        interrupt::check()?;
        if let Some(id) = create(&mut wire, &name, options)? {
            created_topics.insert(name, id);
        }
    }
    let topics = wait::until(&format!("topic {} has partitions without a leader", options.topic), || {
        Ok(lookup(&mut wire, &names, auto_create)?.filter(Topics::all_have_leaders))
    })?;
    check_partitions_and_replicas(&topics, options)?;
    for name in names.iter().filter(|name| !created_topics.contains_key(*name) && !options.topic_config.is_empty()) {
        check_configs(&mut wire, name, &options.topic_config)?;
    }
    // An audit needs topics without compaction. Only a run with keys is checked, because a compacted topic would refuse
    // records without keys anyway.
    for name in names.iter().filter(|_| options.audit && options.keys.is_some()) {
        ensure!(
            !describe_configs(&mut wire, name)?.get("cleanup.policy").is_some_and(|policy| policy.contains("compact")),
            "--audit needs topics without compaction: it would count the records that {name} removes as lost"
        );
    }
    offsets(options, &topics, OffsetKind::End)?;
    Ok(topics)
}

fn missing_topics(wire: &mut Wire, names: &[String]) -> Result<Vec<String>> {
    let mut topics = metadata(wire, names, false)?.topics;
    topics.retain(|topic| topic.error_code == ResponseError::UnknownTopicOrPartition.code());
    Ok(topics.iter().filter_map(|topic| Some(topic.name.as_ref()?.to_string())).collect())
}

/// Asks before `--delete-topic` deletes a topic that already exists. Without a terminal, that needs `--yes`.
fn confirm_deletion(existing: &[&String], options: &Options) -> Result<()> {
    if existing.is_empty() || !options.delete_topic || options.yes || options.topic == TOPIC_DEFAULT {
        return Ok(());
    }
    let servers = &options.bootstrap_servers;
    for name in existing {
        eprintln!(
            "chronik-bench: topic {name} exists on {servers}, and --delete-topic deletes it with all its records"
        );
    }
    ensure!(io::stdin().is_terminal(), "nothing was changed: add --yes to go ahead");
    eprint!("Go ahead? [y/N] ");
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    interrupt::check()?;
    ensure!(["y", "yes"].contains(&&*answer.trim().to_lowercase()), "nothing was changed");
    Ok(())
}

/// Creates the topic. Returns its id, or `None` if another client has just created it.
fn create(wire: &mut Wire, name: &str, options: &Options) -> Result<Option<Uuid>> {
    let configs = Vec::from_iter(options.topic_config.iter().map(|pair| (&*pair.name, &*pair.value)));
    let partitions = options.partitions.unwrap_or(PARTITIONS_DEFAULT);
    let request = requests::create_topic(name, partitions, options.replication_factor, &configs);
    wait::until(&format!("cannot create topic {name}: the cluster has no controller"), || {
        let result = kafka_client::cluster::only(wire.call(&request, CREATE_TOPICS_VERSION_MAX)?.topics)?;
        match ResponseError::try_from_code(result.error_code) {
            None => Ok(Some(Some(result.topic_id))),
            Some(ResponseError::TopicAlreadyExists) => Ok(Some(None)),
            Some(ResponseError::NotController) => reconnect_to_controller(wire, options).map(|()| None),
            Some(error) => bail!("cannot create topic {name}: {error} {}", result.error_message.unwrap_or_default()),
        }
    })
}

fn check_partitions_and_replicas(topics: &Topics, options: &Options) -> Result<()> {
    let name = &topics.names[0];
    let has = topics.partitions_per_topic();
    let wanted = options.partitions.map_or(has, i32::unsigned_abs);
    ensure!(has == wanted, "topic {name} has {has} partitions, not {wanted}: {MISMATCH_ADVICE}");
    let has = topics.replication_factor;
    let wanted = options.replication_factor;
    ensure!(
        [has, -1].contains(&wanted),
        "topic {name} has the replication factor {has}, not {wanted}: {MISMATCH_ADVICE}"
    );
    options.check_partitions(topics.partitions_per_topic())
}

fn describe_configs(wire: &mut Wire, topic: &str) -> Result<BTreeMap<String, String>> {
    let response =
        wire.call(&requests::describe_configs((TOPIC_RESOURCE_TYPE, topic), None), DESCRIBE_CONFIGS_VERSION_MAX)?;
    let result = kafka_client::cluster::only(response.results)?;
    kafka_client::check(&format!("cannot check the configs of topic {topic}"), result.error_code, None)?;
    Ok(result.configs.into_iter().filter_map(|it| Some((it.name.to_string(), it.value?.to_string()))).collect())
}

fn check_configs(wire: &mut Wire, topic: &str, wanted: &[Pair]) -> Result<()> {
    let configs = describe_configs(wire, topic)?;
    let normalised = |value: &str| value.replace(' ', "").trim_end_matches(".0").to_lowercase();
    for Pair { name, value } in wanted {
        match configs.get(name) {
            Some(has) if normalised(has) == normalised(value) => {}
            Some(has) => bail!("topic {topic} has {name}={has}, not {value}: {MISMATCH_ADVICE}"),
            None => bail!("topic {topic} does not have the config {name}: {MISMATCH_ADVICE}"),
        }
    }
    Ok(())
}

/// Deletes the topics, and waits until they are gone.
pub(crate) fn delete(options: &Options, names: &[String]) -> Result<()> {
    let Some(first) = names.first() else { return Ok(()) };
    let mut wire = bootstrap(options)?;
    reconnect_to_controller(&mut wire, options)?;
    let request = requests::delete_topic(first).with_topic_names(names.iter().map(|it| topic_name(it)).collect());
    for result in wire.call(&request, DELETE_TOPICS_VERSION_MAX)?.responses {
        let name = result.name.unwrap_or_default();
        // Another load generator may have deleted a shared topic first.
        let is_gone = [0, ResponseError::UnknownTopicOrPartition.code()].contains(&result.error_code);
        ensure!(is_gone, "cannot delete topic {}: {}", name.as_str(), error_name(result.error_code));
    }
    // The deletion is awaited on the bootstrap server, because the next run looks the topic up there, and that broker
    // may learn of the deletion later than the controller.
    let mut wire = bootstrap(options)?;
    wait::until(&format!("topic {first} is still there after its deletion"), || {
        Ok((interrupt::is_requested() || missing_topics(&mut wire, names)?.len() == names.len()).then_some(()))
    })
}

/// Frees the space of deleted topics at once. Chronik would keep each for an hour, so that it can be undeleted. Kafka
/// ignores the tagged field, and knows no topic with that id any more.
pub(crate) fn purge(options: &Options, deleted: &CreatedTopics) -> Result<()> {
    let mut wire = bootstrap(options)?;
    for id in deleted.values().filter(|id| !id.is_nil()) {
        let request = requests::delete_topic_by_id(*id).with_unknown_tagged_field(DELETED_TAG, Bytes::new());
        let result = kafka_client::cluster::only(wire.call(&request, PURGE_VERSION)?.responses)?;
        let is_gone = [0, ResponseError::UnknownTopicId.code()].contains(&result.error_code);
        ensure!(is_gone, "{}", error_name(result.error_code));
    }
    Ok(())
}

/// Replaces `wire` with a connection to the controller. Keeps it if the metadata names no controller.
fn reconnect_to_controller(wire: &mut Wire, options: &Options) -> Result<()> {
    let metadata = metadata(wire, &[], false)?;
    if let Some(broker) = metadata.brokers.iter().find(|broker| broker.node_id == metadata.controller_id) {
        *wire = connect(&address(&broker.host, broker.port), &options.login())?;
    }
    Ok(())
}
