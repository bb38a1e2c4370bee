//! The topic of a run: it is looked up, created if missing, and deleted afterwards on request.
//!
//! Invariants: when a [`Topic`] was looked up, each partition had a leader. After `prepare`, the leaders also answer
//!   requests for their partitions.
//! Why auto-creation: some brokers (librdkafka's mock cluster) cannot create topics by request, but create them when a
//!   client first asks for them.

mod offsets;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use kafka_client::requests;
use kafka_client::wire::{Wire, error_name};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ApiKey, MetadataRequest, MetadataResponse};
pub(crate) use offsets::{At, offsets};

use crate::client::{bootstrap, connect, explain};
use crate::options::{Mode, Options, PARTITIONS_DEFAULT};

/// Later versions identify topics by id as well; this one has all fields that are needed here.
const METADATA_VERSION_MAX: i16 = 9;
/// From version 4 on, the broker can choose the replication factor.
const CREATE_VERSION_MAX: i16 = 5;
/// Up to version 5, topics are deleted by name alone.
const DELETE_VERSION_MAX: i16 = 5;
const LEADERS_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY: Duration = Duration::from_millis(50);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Topic {
    pub name: String,
    /// Broker id of each partition's leader; the index is the partition.
    pub leaders: Vec<i32>,
    /// Of the partition with the fewest replicas.
    pub replication_factor: i16,
    /// Address (host:port) of each broker, by id.
    pub brokers: BTreeMap<i32, String>,
}

impl Topic {
    pub(crate) fn partitions(&self) -> u32 {
        self.leaders.len() as u32
    }
}

/// Looks up the topic, creates it if it is missing, and waits until every partition has a leader that answers for it.
pub(crate) fn prepare(options: &Options) -> Result<Topic> {
    let mut wire = bootstrap(options)?;
    let mut auto_create = false;
    if lookup(&mut wire, &options.topic, false).map_err(|error| explain(error, options))?.is_none() {
        ensure!(options.mode != Mode::Consume, "topic {} does not exist: nothing to consume", options.topic);
        auto_create = !create(&mut wire, options)?;
    }
    let until = Instant::now() + LEADERS_TIMEOUT;
    let topic = loop {
        if let Some(topic) = lookup(&mut wire, &options.topic, auto_create)? {
            break topic;
        }
        ensure!(Instant::now() < until, "topic {} has partitions without a leader", options.topic);
        std::thread::sleep(RETRY);
    };
    if let Some(wanted) = options.partitions.filter(|wanted| *wanted as u32 != topic.partitions()) {
        let has = topic.partitions();
        bail!(
            "topic {} has {has} partitions, not {wanted}: use another --topic, or --delete-topic on the run before",
            topic.name
        );
    }
    offsets(options, &topic, At::End)?;
    Ok(topic)
}

/// Looks up the topic. Returns `None` if it is missing or a partition has no leader.
pub(crate) fn lookup(wire: &mut Wire, name: &str, auto_create: bool) -> Result<Option<Topic>> {
    from_metadata(&wire.call(&requests::metadata(name, auto_create), METADATA_VERSION_MAX)?, name)
}

fn from_metadata(response: &MetadataResponse, name: &str) -> Result<Option<Topic>> {
    let topic = response.topics.first().context("no such topic in the answer")?;
    match ResponseError::try_from_code(topic.error_code) {
        None => {}
        Some(error) if error.is_retriable() => return Ok(None),
        Some(error) => bail!("topic {name}: {error}"),
    }
    let mut leaders = vec![-1; topic.partitions.len()];
    for partition in &topic.partitions {
        let place = usize::try_from(partition.partition_index).ok().and_then(|index| leaders.get_mut(index));
        *place.with_context(|| format!("topic {name} has a partition {}", partition.partition_index))? =
            partition.leader_id.0;
    }
    let brokers: BTreeMap<i32, String> = response
        .brokers
        .iter()
        .map(|broker| (broker.node_id.0, format!("{}:{}", broker.host.as_str(), broker.port)))
        .collect();
    let all_led = !leaders.is_empty() && leaders.iter().all(|leader| brokers.contains_key(leader));
    let replicas = topic.partitions.iter().map(|partition| partition.replica_nodes.len()).min();
    let replication_factor = replicas.and_then(|count| i16::try_from(count).ok()).unwrap_or(-1);
    Ok(all_led.then(|| Topic { name: name.to_owned(), leaders, replication_factor, brokers }))
}

/// Creates the topic. Returns false if the broker does not offer CreateTopics.
fn create(wire: &mut Wire, options: &Options) -> Result<bool> {
    if !wire.versions().contains_key(&(ApiKey::CreateTopics as i16)) {
        eprintln!("chronik-bench: this broker does not create topics by request; relying on auto-creation");
        return Ok(false);
    }
    let configs: Vec<_> = options.topic_config.iter().map(|pair| (&*pair.name, &*pair.value)).collect();
    let partitions = options.partitions.unwrap_or(PARTITIONS_DEFAULT);
    let request = requests::create_topic(&options.topic, partitions, options.replication_factor, &configs);
    let until = Instant::now() + LEADERS_TIMEOUT;
    let response = loop {
        let response = at_controller(wire, options)?.call(&request, CREATE_VERSION_MAX)?;
        let has_moved = response.topics.iter().any(|topic| topic.error_code == ResponseError::NotController.code());
        if !has_moved || Instant::now() >= until {
            break response;
        }
        std::thread::sleep(RETRY);
    };
    for result in &response.topics {
        match ResponseError::try_from_code(result.error_code) {
            None | Some(ResponseError::TopicAlreadyExists) => {}
            Some(error) => {
                let why = result.error_message.as_ref().map_or("", |message| message.as_str());
                bail!("cannot create topic {}: {error} {why}", options.topic);
            }
        }
    }
    Ok(true)
}

/// Deletes the topic, and waits until it is gone.
pub(crate) fn delete(options: &Options) -> Result<()> {
    let mut wire = bootstrap(options)?;
    let request = requests::delete_topic(&options.topic);
    let response = at_controller(&mut wire, options)?.call(&request, DELETE_VERSION_MAX)?;
    for result in &response.responses {
        ensure!(result.error_code == 0, "cannot delete topic {}: {}", options.topic, error_name(result.error_code));
    }
    let until = Instant::now() + LEADERS_TIMEOUT;
    while lookup(&mut wire, &options.topic, false)?.is_some() {
        ensure!(Instant::now() < until, "topic {} is still there after its deletion", options.topic);
        std::thread::sleep(RETRY);
    }
    Ok(())
}

pub(crate) fn count_brokers(options: &Options) -> Result<usize> {
    Ok(cluster(&mut bootstrap(options)?).map_err(|error| explain(error, options))?.brokers.len())
}

fn cluster(wire: &mut Wire) -> Result<MetadataResponse> {
    wire.call(&MetadataRequest::default().with_topics(Some(Vec::new())), METADATA_VERSION_MAX)
}

/// Connects to the controller, or to a bootstrap server if the metadata names no controller.
fn at_controller(wire: &mut Wire, options: &Options) -> Result<Wire> {
    let metadata = cluster(wire)?;
    let controller = metadata.brokers.iter().find(|broker| broker.node_id == metadata.controller_id);
    match controller {
        Some(broker) => connect(&format!("{}:{}", broker.host.as_str(), broker.port), &options.login()),
        None => bootstrap(options),
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::BrokerId;
    use kafka_protocol::messages::metadata_response::{
        MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
    };

    use super::*;

    fn metadata(error_code: i16, partitions: &[(i32, i32)]) -> MetadataResponse {
        let partition = |(index, leader): &(i32, i32)| {
            MetadataResponsePartition::default().with_partition_index(*index).with_leader_id(BrokerId(*leader))
        };
        let topic = MetadataResponseTopic::default()
            .with_error_code(error_code)
            .with_partitions(partitions.iter().map(partition).collect());
        let broker =
            MetadataResponseBroker::default().with_node_id(BrokerId(4)).with_host("here".into()).with_port(9092);
        MetadataResponse::default().with_brokers(vec![broker]).with_topics(vec![topic])
    }

    #[test]
    fn a_topic_is_ready_when_every_partition_has_a_known_leader() {
        let topic = from_metadata(&metadata(0, &[(1, 4), (0, 4)]), "t").unwrap().unwrap();
        assert_eq!((topic.leaders, topic.brokers[&4].as_str()), (vec![4, 4], "here:9092"));
        assert_eq!(from_metadata(&metadata(0, &[(0, 4), (1, -1)]), "t").unwrap(), None);
        assert_eq!(from_metadata(&metadata(0, &[(0, 9)]), "t").unwrap(), None);
        assert_eq!(from_metadata(&metadata(5, &[]), "t").unwrap(), None);
    }

    #[test]
    fn a_topic_that_can_never_be_ready_is_an_error() {
        assert!(from_metadata(&metadata(17, &[]), "t").is_err());
        assert!(from_metadata(&metadata(0, &[(7, 4)]), "t").is_err());
        assert!(from_metadata(&MetadataResponse::default(), "t").is_err());
    }
}
