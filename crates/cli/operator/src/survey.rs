//! Reads the state of a cluster through Kafka's admin APIs, for the subcommands that show it.
//!
//! *Invariants*: brokers and partitions come from the metadata of the broker that answers, so they can be read without
//! a controller. They may then be outdated.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use extensions::damage::DamagedOffsets;
use extensions::trouble::Trouble;
use extensions::{ASYNCHRONOUS_TAG, AT_LIMIT_TAG, BALANCE_TAG, LOSSES_TAG, TROUBLES_TAG, UNCLEAN_EPOCH_TAG};
use kafka_client::cluster::only;
use kafka_client::wire::address;
use kafka_client::{Client, check, check_allowed, requests, text};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use kafka_protocol::messages::{
    BrokerId, DescribeClusterRequest, DescribeConfigsRequest, DescribeTopicPartitionsRequest,
    ListConfigResourcesRequest, describe_quorum_response,
};
use metadata::controller::balancer::BalanceReport;
use metadata::image::site_of;
use metadata::survival::Loss;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{Failure, note};

pub(crate) const TOPIC_RESOURCE: i8 = 2;
const BROKER_RESOURCE: i8 = 4;
/// The sources of a config that a client has set for one broker, and for all.
const SET_FOR_ONE: i8 = 2;
const SET_FOR_ALL: i8 = 3;
const TOPICS_PER_REQUEST: usize = 500;
/// A directory with less free space than this counts as full: segments grow in steps.
const FULL_BELOW_BYTES: i64 = 16 << 20;

pub(crate) struct Survey {
    pub(crate) cluster_id: String,
    pub(crate) controller: Option<i32>,
    /// By id.
    pub(crate) brokers: Vec<Broker>,
    /// By topic and index.
    pub(crate) partitions: Vec<Partition>,
}

#[derive(Clone, Serialize)]
pub(crate) struct Broker {
    pub(crate) id: i32,
    pub(crate) address: String,
    pub(crate) rack: Option<String>,
    pub(crate) fenced: bool,
}

#[derive(Clone, Default, Serialize)]
pub(crate) struct Partition {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) leader: Option<i32>,
    pub(crate) leader_epoch: i32,
    /// The leader epoch that began with the last unclean election.
    #[serde(skip)]
    pub(crate) unclean_epoch: Option<i32>,
    pub(crate) replicas: Vec<i32>,
    pub(crate) isr: Vec<i32>,
    pub(crate) eligible: Vec<i32>,
    pub(crate) asynchronous: Vec<i32>,
    /// Replicas on fenced brokers, and those whose logs have failed.
    pub(crate) offline: Vec<i32>,
    /// Also true while only the roles of its replicas change.
    pub(crate) is_moving: bool,
    pub(crate) adding: Vec<i32>,
    pub(crate) removing: Vec<i32>,
    /// Empty before [`Survey::find_damage`].
    pub(crate) damaged: Vec<DamagedOffsets>,
}

impl Partition {
    pub(crate) fn name(&self) -> String {
        format!("{}-{}", self.topic, self.partition)
    }

    /// The replicas that it has once its move is complete.
    pub(crate) fn target(&self) -> Vec<i32> {
        self.replicas.iter().copied().filter(|broker| !self.removing.contains(broker)).collect()
    }

    /// The synchronous replicas that no move is adding.
    pub(crate) fn established(&self) -> Vec<i32> {
        self.replicas
            .iter()
            .copied()
            .filter(|it| !self.adding.contains(it) && !self.asynchronous.contains(it))
            .collect()
    }

    /// The synchronous replicas that are not in sync.
    pub(crate) fn behind(&self) -> impl Iterator<Item = &i32> {
        self.replicas.iter().filter(|broker| !self.isr.contains(broker) && !self.asynchronous.contains(broker))
    }
}

/// What one broker stores.
#[derive(Default)]
pub(crate) struct Stored {
    /// The size of each replica, by the name of its partition.
    pub(crate) replicas: BTreeMap<String, u64>,
    /// The names of the partitions whose directories are full, or at their limits.
    pub(crate) without_space: BTreeSet<String>,
    pub(crate) free_bytes: Option<u64>,
    pub(crate) directories: Vec<Directory>,
}

#[derive(Clone, Default, Serialize)]
pub(crate) struct Directory {
    pub(crate) path: String,
    pub(crate) failed: bool,
    pub(crate) full: bool,
    pub(crate) total_bytes: Option<u64>,
    pub(crate) free_bytes: Option<u64>,
    /// The size of each replica, by the name of its partition.
    pub(crate) replicas: BTreeMap<String, u64>,
    /// The same for the replicas that are moving here from another directory.
    pub(crate) arriving: BTreeMap<String, u64>,
}

impl Stored {
    pub(crate) fn failed_directories(&self) -> Vec<String> {
        self.directories.iter().filter(|it| it.failed).map(|it| it.path.clone()).collect()
    }

    pub(crate) fn home_of(&self, partition: &str) -> Option<&Directory> {
        self.directories.iter().find(|it| it.replicas.contains_key(partition))
    }

    pub(crate) fn next_home_of(&self, partition: &str) -> Option<&Directory> {
        self.directories.iter().find(|it| it.arriving.contains_key(partition))
    }
}

impl Survey {
    pub(crate) fn take(client: &mut Client) -> Result<Survey, Failure> {
        let cluster = client.call(&DescribeClusterRequest::default().with_include_fenced_brokers(true))?;
        check("cannot describe the cluster", cluster.error_code, cluster.error_message.as_ref())?;
        if let Some(hidden) = cluster.brokers.iter().find(|broker| broker.host.is_empty() && !broker.is_fenced) {
            let id = hidden.broker_id.0;
            return Err(Failure::Final(format!(
                "broker {id} lacks this listener: connect to one that all brokers have"
            )));
        }
        let brokers = cluster.brokers.iter().map(|broker| {
            let rack = broker.rack.as_ref().map(|rack| rack.to_string());
            Broker {
                id: broker.broker_id.0,
                address: if broker.host.is_empty() { "-".into() } else { address(&broker.host, broker.port) },
                rack,
                fenced: broker.is_fenced,
            }
        });
        Ok(Survey {
            cluster_id: cluster.cluster_id.to_string(),
            controller: known(cluster.controller_id),
            brokers: brokers.collect(),
            partitions: partitions(client)?,
        })
    }

    /// A survey that is at least as new as an answer of the controller, which a broker that is cut off cannot give.
    /// The client learns the other brokers, so that it outlasts the one that has answered.
    pub(crate) fn take_current(client: &mut Client) -> Result<Survey, Failure> {
        quorum(client)?;
        let survey = Survey::take(client)?;
        client.also(survey.brokers.iter().filter(|it| !it.fenced).map(|it| it.address.clone()));
        Ok(survey)
    }

    /// Fails if ACLs have hidden topics from this user.
    pub(crate) fn check_whole(&self, client: &mut Client) -> Result<(), Failure> {
        let all = client.call(&ListConfigResourcesRequest::default().with_resource_types(vec![TOPIC_RESOURCE]))?;
        check("cannot list the topics", all.error_code, None)?;
        let seen: BTreeSet<&str> = self.partitions.iter().map(|it| it.topic.as_str()).collect();
        let mut names = all.config_resources.into_iter().map(|topic| topic.resource_name);
        let Some(missing) = names.find(|name| !seen.contains(name.as_str())) else { return Ok(()) };
        let topics = vec![TopicRequest::default().with_name(missing.into())];
        let described = client.call(&DescribeTopicPartitionsRequest::default().with_topics(topics))?;
        if described.topics.iter().all(|topic| check_allowed("", topic.error_code).is_ok()) {
            return Err(Failure::Transient("a topic has just been created: try again".into()));
        }
        Err(Failure::Final("this user may not describe all topics: log in as a super user".into()))
    }

    pub(crate) fn broker(&self, id: i32) -> Option<&Broker> {
        self.brokers.iter().find(|broker| broker.id == id)
    }

    pub(crate) fn member(&self, id: i32) -> Result<&Broker, Failure> {
        self.broker(id).ok_or_else(|| format!("there is no broker {id}; see `chronik broker list`").into())
    }

    pub(crate) fn partition(&self, topic: &str, index: i32) -> Option<&Partition> {
        let place = self.partitions.binary_search_by_key(&(topic, index), |it| (&it.topic, it.partition));
        place.ok().map(|place| &self.partitions[place])
    }

    pub(crate) fn site(&self, broker: i32) -> Option<&str> {
        self.broker(broker)?.rack.as_deref().map(site_of)
    }

    /// What the live brokers among `wanted` store.
    pub(crate) fn stored(&self, client: &Client, wanted: impl Fn(i32) -> bool) -> BTreeMap<i32, Stored> {
        self.ask_each(client, wanted, |_, broker| stored(broker))
    }

    /// Adds the damage that the live brokers have not been able to repair.
    pub(crate) fn find_damage(&mut self, client: &Client) {
        self.partitions.iter_mut().for_each(|it| it.damaged.clear());
        for damaged in self.ask_each(client, |_| true, |_, broker| damage(broker)).into_values().flatten() {
            let place = self
                .partitions
                .binary_search_by_key(&(&damaged.topic, damaged.partition), |it| (&it.topic, it.partition));
            if let Ok(index) = place {
                self.partitions[index].damaged.push(damaged);
            }
        }
    }

    /// Asks the live brokers among `wanted`, all at once. One that does not answer is left out.
    pub(crate) fn ask_each<T: Send>(
        &self,
        client: &Client,
        wanted: impl Fn(i32) -> bool,
        ask: fn(i32, &mut Client) -> Result<T, Failure>,
    ) -> BTreeMap<i32, T> {
        std::thread::scope(|scope| {
            let asked = self.brokers.iter().filter(|broker| !broker.fenced && wanted(broker.id));
            let asked: Vec<_> =
                asked.map(|it| (it.id, scope.spawn(|| ask(it.id, &mut client.to(&it.address))))).collect();
            let answers = asked.into_iter().filter_map(|(id, thread)| {
                let answer = thread.join().ok()?.inspect_err(|failure| note(format_args!("broker {id}: {failure}")));
                Some((id, answer.ok()?))
            });
            answers.collect()
        })
    }

    /// The voters of the metadata group. Only a controller can name them.
    pub(crate) fn voters(&self, client: &mut Client) -> Result<Option<Vec<i32>>, Failure> {
        if self.controller.is_none() {
            return Ok(None);
        }
        Ok(Some(quorum(client)?.current_voters.iter().map(|voter| voter.replica_id.0).collect()))
    }
}

/// The members of the metadata group, as the controller describes them.
pub(crate) fn quorum(client: &mut Client) -> Result<describe_quorum_response::PartitionData, Failure> {
    let response = client.call(&requests::describe_quorum())?;
    check("cannot describe the voters", response.error_code, response.error_message.as_ref())?;
    let group = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
    group.ok_or_else(|| Failure::Final("the broker does not describe the voters".to_owned()))
}

/// Reads `what` from one of our tagged fields of DescribeCluster; `None` if the broker's build lacks that field.
pub(crate) fn tagged<T: DeserializeOwned>(client: &mut Client, tag: i32, what: &str) -> Result<Option<T>, Failure> {
    let cluster = client.call(&requests::describe_cluster_extension(tag, Bytes::new()))?;
    check(&format!("cannot ask for {what}"), cluster.error_code, cluster.error_message.as_ref())?;
    let read = cluster.unknown_tagged_fields.get(&tag).map(|json| serde_json::from_slice(json));
    read.transpose().map_err(|error| Failure::Final(format!("cannot read {what}: {error}")))
}

/// The balancer's report. It takes a controller.
pub(crate) fn balance(client: &mut Client) -> Result<BalanceReport, Failure> {
    let report = tagged(client, BALANCE_TAG, "the balancer's report")?;
    report.ok_or_else(|| Failure::Final("the broker's build has no balancer: upgrade it first".to_owned()))
}

/// The troubles of the status page; `None` if the broker's build does not tell them.
pub(crate) fn troubles(client: &mut Client) -> Result<Option<Vec<Trouble>>, Failure> {
    tagged(client, TROUBLES_TAG, "the troubles")
}

/// What the loss of each site, rack and broker would stop; `None` if the broker's build does not tell.
pub(crate) fn losses(client: &mut Client) -> Result<Option<Vec<Loss>>, Failure> {
    tagged(client, LOSSES_TAG, "the failure domains")
}

/// The topic, index and brokers of each partition that has asynchronous replicas.
pub fn asynchronous_replicas(client: &mut Client) -> Result<Vec<(String, i32, Vec<i32>)>, Failure> {
    let all = partitions(client)?.into_iter().filter(|it| !it.asynchronous.is_empty());
    Ok(all.map(|it| (it.topic, it.partition, it.asynchronous)).collect())
}

fn known(broker: BrokerId) -> Option<i32> {
    (broker.0 >= 0).then_some(broker.0)
}

fn plain(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|broker| broker.0).collect()
}

fn partitions(client: &mut Client) -> Result<Vec<Partition>, Failure> {
    let (mut all, mut cursor) = (BTreeMap::new(), None);
    loop {
        let page = client.call(&DescribeTopicPartitionsRequest::default().with_cursor(cursor))?;
        for (topic, it) in page.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it))) {
            let topic = topic.name.as_ref().map(|name| name.to_string()).unwrap_or_default();
            let asynchronous = it.unknown_tagged_fields.get(&ASYNCHRONOUS_TAG).map_or(&[][..], |ids| ids.as_chunks().0);
            let unclean_epoch = it.unknown_tagged_fields.get(&UNCLEAN_EPOCH_TAG);
            let partition = Partition {
                unclean_epoch: unclean_epoch.and_then(|bytes| Some(i32::from_be_bytes(*bytes.first_chunk()?))),
                asynchronous: asynchronous.iter().copied().map(i32::from_be_bytes).collect(),
                leader_epoch: it.leader_epoch,
                topic: topic.clone(),
                partition: it.partition_index,
                leader: known(it.leader_id),
                replicas: plain(&it.replica_nodes),
                isr: plain(&it.isr_nodes),
                eligible: plain(it.eligible_leader_replicas.as_deref().unwrap_or_default()),
                offline: plain(&it.offline_replicas),
                ..Partition::default()
            };
            all.insert((topic, it.partition_index), partition);
        }
        let Some(next) = page.next_cursor else { break };
        cursor = Some(Cursor::default().with_topic_name(next.topic_name).with_partition_index(next.partition_index));
    }
    let moving = client.call(&requests::list_reassignments())?;
    check("cannot list the reassignments", moving.error_code, moving.error_message.as_ref())?;
    for (topic, it) in moving.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it))) {
        if let Some(partition) = all.get_mut(&(topic.name.to_string(), it.partition_index)) {
            (partition.is_moving, partition.replicas) = (true, plain(&it.replicas));
            (partition.adding, partition.removing) = (plain(&it.adding_replicas), plain(&it.removing_replicas));
        }
    }
    Ok(all.into_values().collect())
}

fn stored(client: &mut Client) -> Result<Stored, Failure> {
    let mut stored = Stored::default();
    let response = client.call(&requests::describe_log_dirs())?;
    check_allowed("cannot describe the data directories", response.error_code)?;
    for described in response.results {
        let mut directory = Directory {
            path: described.log_dir.to_string(),
            failed: described.error_code != 0,
            full: described.unknown_tagged_fields.contains_key(&AT_LIMIT_TAG)
                || (0..FULL_BELOW_BYTES).contains(&described.usable_bytes),
            total_bytes: described.total_bytes.try_into().ok(),
            free_bytes: described.usable_bytes.try_into().ok(),
            ..Directory::default()
        };
        for topic in &described.topics {
            for it in &topic.partitions {
                let name = format!("{}-{}", topic.name.as_str(), it.partition_index);
                let sizes = if it.is_future_key { &mut directory.arriving } else { &mut directory.replicas };
                sizes.insert(name, u64::try_from(it.partition_size).unwrap_or(0));
            }
        }
        if let Some(free_bytes) = directory.free_bytes {
            *stored.free_bytes.get_or_insert(0) += free_bytes;
        }
        stored.without_space.extend(directory.replicas.keys().filter(|_| directory.full).cloned());
        stored.replicas.extend(directory.replicas.clone());
        stored.directories.push(directory);
    }
    Ok(stored)
}

fn damage(client: &mut Client) -> Result<Vec<DamagedOffsets>, Failure> {
    let response = client.call(&requests::describe_log_dirs_without_replicas())?;
    check_allowed("cannot describe the data directories", response.error_code)?;
    DamagedOffsets::from_fields(&response.unknown_tagged_fields).map_err(|error| Failure::Final(error.to_string()))
}

/// One config of these topics. A topic that was deleted meanwhile is left out.
pub(crate) fn configs<T>(
    client: &mut Client,
    topics: BTreeSet<&str>,
    name: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<BTreeMap<String, T>, Failure> {
    let resource = |topic: &&str| {
        DescribeConfigsResource::default()
            .with_resource_type(TOPIC_RESOURCE)
            .with_resource_name(text(topic))
            .with_configuration_keys(Some(vec![text(name)]))
    };
    let mut values = BTreeMap::new();
    for topics in Vec::from_iter(topics).chunks(TOPICS_PER_REQUEST) {
        let request = DescribeConfigsRequest::default().with_resources(topics.iter().map(resource).collect());
        for result in client.call(&request)?.results {
            check_allowed(&format!("cannot read {name} of {}", result.resource_name.as_str()), result.error_code)?;
            let value = result.configs.first().and_then(|config| parse(config.value.as_ref()?));
            values.extend(value.map(|value| (result.resource_name.to_string(), value)));
        }
    }
    Ok(values)
}

/// `min.insync.replicas` of the topics of these partitions.
pub(crate) fn minimums<'a>(
    client: &mut Client,
    partitions: impl IntoIterator<Item = &'a Partition>,
) -> Result<BTreeMap<String, usize>, Failure> {
    let topics = partitions.into_iter().map(|it| it.topic.as_str()).collect();
    configs(client, topics, "min.insync.replicas", |value| value.parse().ok())
}

/// The settings that clients have changed for all brokers, or for the one that `client` calls.
pub(crate) fn changed_settings(client: &mut Client, broker: Option<i32>) -> Result<BTreeMap<String, String>, Failure> {
    let (name, source) = broker.map_or((String::new(), SET_FOR_ALL), |id| (id.to_string(), SET_FOR_ONE));
    let result = only(client.call(&requests::describe_configs((BROKER_RESOURCE, &name), None))?.results)?;
    check("cannot read the settings", result.error_code, result.error_message.as_ref())?;
    let changed = result.configs.into_iter().filter(|it| it.config_source == source);
    Ok(changed.filter_map(|it| Some((it.name.to_string(), it.value?.to_string()))).collect())
}
