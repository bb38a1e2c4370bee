//! The topics of a run, and their leaders.
//!
//! Invariants: all topics have the same number of partitions. The rest of the program identifies a partition by one
//!   number that runs across all topics, so it needs no topic names.
//! Not here: creating and deleting topics (`prepare`).

mod offsets;
mod prepare;

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use kafka_client::requests::topic_name;
use kafka_client::wire::{Wire, address};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{MetadataRequest, MetadataResponse};
pub(crate) use offsets::{OffsetKind, offsets};
pub(crate) use prepare::{CreatedTopics, delete, prepare, purge};

use crate::client::{bootstrap, explain};
use crate::options::Options;

/// Later versions identify topics by id as well; this one has all fields that are needed here.
const METADATA_VERSION_MAX: i16 = 9;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Topics {
    /// The topics' names, sorted.
    pub names: Vec<String>,
    /// The broker id of each partition's leader, or -1 if the partition has none.
    pub leaders: Vec<i32>,
    /// The smallest number of replicas that any partition has.
    pub replication_factor: i16,
    /// Address (host:port) of each broker, by id.
    pub brokers: BTreeMap<i32, String>,
}

impl Topics {
    /// Returns the number of partitions of all topics together.
    pub(crate) fn partitions(&self) -> u32 {
        self.leaders.len() as u32
    }

    pub(crate) fn partitions_per_topic(&self) -> u32 {
        self.partitions() / self.names.len() as u32
    }

    pub(crate) fn all_have_leaders(&self) -> bool {
        self.leaders.iter().all(|leader| self.brokers.contains_key(leader))
    }

    /// Converts a partition's number, which runs across all topics, to its topic's name and its index in that topic.
    pub(crate) fn locate(&self, partition: u32) -> (&str, i32) {
        let each = self.partitions_per_topic();
        (&self.names[(partition / each) as usize], (partition % each) as i32)
    }

    /// Returns the number across all topics of partition `index` of topic `name`, or `None` if the run has no such
    /// partition. This is the inverse of [`Topics::locate`].
    pub(crate) fn partition_number(&self, name: &str, index: i32) -> Option<u32> {
        let each = self.partitions_per_topic();
        let topic = self.names.binary_search_by(|known| known.as_str().cmp(name)).ok()? as u32;
        u32::try_from(index).ok().filter(|index| *index < each).map(|index| topic * each + index)
    }

    /// Arranges per-partition values by topic, as Kafka's requests list them. `partitions` has pairs of a partition's
    /// number across all topics and its value, with each topic's partitions adjacent. `entry` builds a partition's
    /// entry from its index in the topic and its value.
    pub(crate) fn group_by_topic<T, Entry>(
        &self,
        partitions: impl Iterator<Item = (u32, T)>,
        entry: impl Fn(i32, T) -> Entry,
    ) -> Vec<(&str, Vec<Entry>)> {
        let mut topics: Vec<(&str, Vec<Entry>)> = Vec::new();
        for (partition, value) in partitions {
            let (name, index) = self.locate(partition);
            match topics.last_mut() {
                Some((last, entries)) if *last == name => entries.push(entry(index, value)),
                _ => topics.push((name, vec![entry(index, value)])),
            }
        }
        topics
    }
}

/// Requests the metadata of the named topics. Returns `None` if the broker does not know one of them yet.
pub(crate) fn lookup(wire: &mut Wire, names: &[String], auto_create: bool) -> Result<Option<Topics>> {
    from_metadata(&metadata(wire, names, auto_create)?, names)
}

pub(crate) fn count_brokers(options: &Options) -> Result<usize> {
    Ok(metadata(&mut bootstrap(options)?, &[], false).map_err(|error| explain(error, options))?.brokers.len())
}

pub(crate) fn metadata(wire: &mut Wire, names: &[String], auto_create: bool) -> Result<MetadataResponse> {
    let topics = names.iter().map(|name| MetadataRequestTopic::default().with_name(Some(topic_name(name)))).collect();
    let request = MetadataRequest::default().with_topics(Some(topics)).with_allow_auto_topic_creation(auto_create);
    wire.call(&request, METADATA_VERSION_MAX)
}

fn from_metadata(response: &MetadataResponse, names: &[String]) -> Result<Option<Topics>> {
    ensure!(response.topics.len() == names.len(), "the broker's metadata lacks a topic");
    let each = response.topics[0].partitions.len();
    let mut topics = Topics {
        names: names.to_vec(),
        leaders: vec![-1; each * names.len()],
        replication_factor: i16::MAX,
        brokers: response.brokers.iter().map(|it| (it.node_id.0, address(&it.host, it.port))).collect(),
    };
    topics.names.sort();
    for topic in &response.topics {
        let name = topic.name.as_ref().map_or("", |name| name.as_str());
        match ResponseError::try_from_code(topic.error_code) {
            Some(error) if !error.is_retriable() => bail!("topic {name}: {error}"),
            None if !topic.partitions.is_empty() => {}
            _ => return Ok(None),
        }
        ensure!(topic.partitions.len() == each, "topic {name} has another number of partitions than the other topics");
        for partition in &topic.partitions {
            let index = partition.partition_index;
            let number = topics
                .partition_number(name, index)
                .with_context(|| format!("topic {name} has a partition {index}"))?;
            topics.leaders[number as usize] = partition.leader_id.0;
            topics.replication_factor = topics.replication_factor.min(partition.replica_nodes.len() as i16);
        }
    }
    Ok(Some(topics))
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
            .with_name(Some(topic_name("t")))
            .with_error_code(error_code)
            .with_partitions(partitions.iter().map(partition).collect());
        let broker =
            MetadataResponseBroker::default().with_node_id(BrokerId(4)).with_host("here".into()).with_port(9092);
        MetadataResponse::default().with_brokers(vec![broker]).with_topics(vec![topic])
    }

    fn led(response: &MetadataResponse) -> Result<Option<Topics>> {
        Ok(from_metadata(response, &["t".to_owned()])?.filter(Topics::all_have_leaders))
    }

    #[test]
    fn a_topic_is_ready_when_every_partition_has_a_known_leader() {
        let topic = led(&metadata(0, &[(1, 4), (0, 4)])).unwrap().unwrap();
        assert_eq!((topic.leaders, topic.brokers[&4].as_str()), (vec![4, 4], "here:9092"));
        assert_eq!(led(&metadata(0, &[(0, 4), (1, -1)])).unwrap(), None);
        assert_eq!(led(&metadata(0, &[(0, 9)])).unwrap(), None);
        assert_eq!(led(&metadata(5, &[])).unwrap(), None);
    }

    #[test]
    fn a_topic_that_can_never_be_ready_is_an_error() {
        assert!(led(&metadata(17, &[])).is_err());
        assert!(led(&metadata(0, &[(7, 4)])).is_err());
        assert!(led(&MetadataResponse::default()).is_err());
    }
}
