//! Pairs the topics of both clusters, and makes each copy's partitions and configs follow Kafka's.
//!
//! *Invariants*: only a topic that is importing from its pair is changed, and none is deleted.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use extensions::import::{CAUGHT_UP, SOURCE};
use kafka_client::cluster::{Cluster, Partition, only};
use kafka_client::{check, requests, text};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{CreateTopicsRequest, DescribeConfigsRequest};
use operator::{Failure, note};
use takeover::configs::{self, Origin, SourceConfigs, Taken, Value};
use takeover::topic::{CaughtUp, Configs, TopicState, source_name};
use uuid::Uuid;

use super::access::Access;
use super::{Both, Clusters, in_kafka};
use crate::Result;
use crate::configs::{TOPIC_RESOURCE, TOPICS_PER_REQUEST};
use crate::position::now_ms;

pub(super) struct Topic<C> {
    pub id: Uuid,
    pub partitions: i32,
    pub replicas: usize,
    /// The effective ones.
    pub configs: C,
    /// Why the cluster does not describe them.
    pub refusal: Option<Failure>,
}

pub(super) struct Pair {
    pub name: String,
    pub state: TopicState,
    pub kafka: Option<Topic<SourceConfigs>>,
    pub here: Option<Topic<Configs>>,
}

/// The names of the topics that Chronik has taken over, and of those that are still Kafka's.
pub(super) struct Stages {
    pub promoted: Vec<String>,
    pub waiting: Vec<String>,
}

/// How new copies are created.
pub(super) struct Template {
    pub replicas: i16,
    /// What a new topic has here, before Kafka's configs are applied.
    defaults: Configs,
    /// The operator's configs. They win over Kafka's.
    set: Configs,
    cluster_id: String,
}

/// The selected topics that Kafka has, or that were copied from it, by name.
pub(super) fn pairs(both: &Both, clusters: &mut Clusters) -> Result<Vec<Pair>> {
    // Ours come first: a copy that is created in between must not seem to have lost its source.
    let mut here = ours(&mut clusters.here, &|name| both.selects_copy(name))?;
    here.retain(|name, it| {
        both.selects(name) || TopicState::of(clusters.kafka.id(), None, Some(&it.configs)).is_some()
    });
    let selects = |name: &str| both.selects(name) || here.contains_key(name);
    let mut kafka = describe(&mut clusters.kafka, &selects, None).map_err(in_kafka)?;
    let names = BTreeSet::from_iter(kafka.keys().chain(here.keys()).cloned());
    let pairs = names.into_iter().filter_map(|name| {
        let (mut kafka, here) = (kafka.remove(&name), here.remove(&name));
        let id = kafka.as_ref().map(|it| id_text(it.id));
        let state = TopicState::of(clusters.kafka.id(), id.as_deref(), here.as_ref().map(|it| &it.configs))?;
        let state = match (state, kafka.as_mut().and_then(|it| it.refusal.take())) {
            (TopicState::New | TopicState::Importing, Some(why)) => TopicState::Held(in_kafka(why).to_string()),
            (state, _) => state,
        };
        Some(Pair { name, state, kafka, here })
    });
    Ok(pairs.collect())
}

/// As [`pairs`], for a command that has nothing to do without topics.
pub(super) fn some_pairs(both: &Both, clusters: &mut Clusters) -> Result<Vec<Pair>> {
    if let Some(topics) = &both.topics {
        let (kafka, here) = (clusters.kafka.metadata(None).map_err(in_kafka)?, clusters.here.metadata(None)?);
        let names = Vec::from_iter(kafka.keys().chain(here.keys()));
        topics.unused(&names).for_each(|pattern| note(format_args!("--topics {pattern} matches no topic")));
    }
    let why = "Kafka has no topic that matches --topics and --exclude-topics, or this user may describe none";
    Some(pairs(both, clusters)?).filter(|pairs| !pairs.is_empty()).ok_or_else(|| why.to_owned().into())
}

/// The new topics among the pairs, and all copies of this Kafka, selected or not.
pub(super) fn stages(clusters: &mut Clusters, pairs: &[Pair]) -> Result<Stages> {
    let all = ours(&mut clusters.here, &|_| true)?;
    let new = pairs.iter().filter(|pair| pair.state == TopicState::New && !all.contains_key(&pair.name));
    let mut stages = Stages { promoted: Vec::new(), waiting: new.map(|pair| pair.name.clone()).collect() };
    for (name, topic) in all {
        match TopicState::of(clusters.kafka.id(), None, Some(&topic.configs)) {
            Some(TopicState::Promoted { .. }) => stages.promoted.push(name),
            Some(_) => stages.waiting.push(name),
            None => {}
        }
    }
    Ok(stages)
}

pub(super) fn ours(here: &mut Cluster, selects: &dyn Fn(&str) -> bool) -> Result<BTreeMap<String, Topic<Configs>>> {
    // The configs of imports are described only by name.
    let names = Vec::from_iter(config::topic::TABLE.iter().map(|setting| setting.name));
    let plain = |Topic { id, partitions, replicas, configs, refusal }: Topic<SourceConfigs>| {
        let configs = configs.into_iter().map(|(name, it)| (name, it.text)).collect();
        refusal.map_or(Ok(Topic { id, partitions, replicas, configs, refusal: None }), Err)
    };
    describe(here, selects, Some(&names))?.into_iter().map(|(name, topic)| Ok((name, plain(topic)?))).collect()
}

fn describe(
    cluster: &mut Cluster,
    selects: &dyn Fn(&str) -> bool,
    config_names: Option<&[&'static str]>,
) -> Result<BTreeMap<String, Topic<SourceConfigs>>> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_configuration_keys(config_names.map(|names| names.iter().map(|name| (*name).into()).collect()));
    cluster.persist(|cluster| {
        cluster.forget_topic_ids();
        let mut listed = cluster.metadata(None)?;
        if cluster.broker_ids().is_empty() {
            return Err(Failure::Transient(format!(
                "the broker at {} does not know its cluster yet",
                cluster.any.address()
            )));
        }
        listed.retain(|name, _| selects(name));
        let mut topics = BTreeMap::new();
        for names in Vec::from_iter(listed.keys()).chunks(TOPICS_PER_REQUEST) {
            let resources = names.iter().map(|name| resource.clone().with_resource_name(text(name))).collect();
            for result in cluster.any.call(&DescribeConfigsRequest::default().with_resources(resources))?.results {
                let name = result.resource_name.to_string();
                let Some(topic) = listed.get(&name) else { continue };
                check(&format!("topic {name}"), topic.error_code, None)?;
                let refusal = match check(&format!("cannot read the configs of {name}"), result.error_code, None) {
                    Err(passing @ Failure::Transient(_)) => return Err(passing),
                    outcome => outcome.err(),
                };
                let configs = result.configs.into_iter().filter_map(|it| {
                    let origin = match it.config_source {
                        1 => Origin::Topic,
                        2..=4 => Origin::Broker,
                        _ => Origin::BuiltIn,
                    };
                    Some((it.name.to_string(), Value { text: it.value?.to_string(), origin }))
                });
                let replicas = topic.partitions.first().map_or(0, |it| it.replica_nodes.len());
                let partitions = topic.partitions.len() as i32;
                let (id, configs) = (topic.topic_id, configs.collect());
                topics.insert(name, Topic { id, partitions, replicas, configs, refusal });
            }
        }
        Ok(topics)
    })
}

/// As Kafka's tools write it.
fn id_text(id: Uuid) -> String {
    URL_SAFE_NO_PAD.encode(id)
}

impl Pair {
    /// Both topics, while the copy follows Kafka's.
    pub(super) fn importing(&self) -> Option<(&Topic<SourceConfigs>, &Topic<Configs>)> {
        self.kafka.as_ref().zip(self.here.as_ref()).filter(|_| self.state == TopicState::Importing)
    }

    pub(super) fn is_promoted(&self) -> bool {
        matches!(self.state, TopicState::Promoted { .. } | TopicState::Recreated)
    }

    /// Whether Chronik's topic stems from this Kafka.
    pub(super) fn is_copy(&self) -> bool {
        self.here.is_some() && !matches!(self.state, TopicState::NameTaken | TopicState::OfOtherSource(_))
    }

    /// Those of Kafka's topic.
    pub(super) fn partitions(&self) -> Vec<Partition> {
        self.kafka.as_ref().map_or_else(Vec::new, |topic| topic.partitions_as(&self.name))
    }

    /// Kafka's, if it compacts the topic.
    pub(super) fn delete_retention_ms(&self) -> Option<i64> {
        configs::delete_retention_ms(&self.kafka.as_ref()?.configs)
    }

    /// What the copy must change to behave as Kafka's topic does. `here` are its configs so far.
    pub(super) fn configs_to_take(&self, both: &Both, here: &Configs) -> Taken {
        let mut source = self.kafka.as_ref().map(|it| it.configs.clone()).unwrap_or_default();
        source.retain(|name, _| both.follows_config(name));
        let mut taken =
            configs::take(&source, here, self.here.is_none(), |name, value| match config::topic::setting(name) {
                Some(_) => config::topic::validate(name, value),
                None => Err("Chronik has no such config".to_owned()),
            });
        // A config may have another name here.
        taken.set.retain(|name, _| both.follows_config(name));
        taken
    }
}

impl<C> Topic<C> {
    pub(super) fn partitions_as(&self, name: &str) -> Vec<Partition> {
        (0..self.partitions).map(|index| Partition::new(name, index)).collect()
    }
}

impl Template {
    /// Asks the cluster what it would make of a new copy.
    pub(super) fn new(clusters: &mut Clusters, replicas: Option<i16>, set: Configs) -> Result<Template> {
        let cluster_id = clusters.kafka.id().to_owned();
        let template = Template { replicas: replicas.unwrap_or(-1), defaults: Configs::new(), set, cluster_id };
        let probe = template.creatable(&format!("take-over-{}", Uuid::new_v4()), Uuid::nil(), 1, template.set.clone());
        let result = only(send(&mut clusters.here, vec![probe], true)?)?;
        let what = format!("the cluster at {} cannot create a copy", clusters.here.any.address());

        check(&what, result.error_code, result.error_message.as_ref())?;
        check(&what, result.topic_config_error_code, None)?;
        let defaults = result.configs.into_iter().flatten().filter_map(|it| Some((it.name, it.value?)));
        let defaults = defaults.map(|(name, value)| (name.to_string(), value.to_string())).collect();
        Ok(Template { replicas: replicas.unwrap_or(result.replication_factor), defaults, ..template })
    }

    pub(super) fn configs_for(&self, both: &Both, pair: &Pair) -> Taken {
        let mut taken = pair.configs_to_take(both, pair.here.as_ref().map_or(&self.defaults, |it| &it.configs));
        taken.set.retain(|name, _| !self.set.contains_key(name));
        taken.left.retain(|name, _| !self.set.contains_key(name));
        taken
    }

    /// Whether the operator has asked to tier a topic that cannot be tiered, because it is compacted.
    pub(super) fn stays_local(&self, pair: &Pair) -> bool {
        pair.delete_retention_ms().is_some() && !self.set.contains_key("cleanup.policy") && is_tiered(&self.set)
    }

    /// Whether the copy keeps only its newest records on the brokers' disks.
    pub(super) fn offloads(&self, pair: &Pair) -> bool {
        let configs = pair.here.as_ref().map_or(&self.defaults, |it| &it.configs);
        let is_limit =
            |(name, value): (&String, &String)| name.starts_with("local.retention.") && !value.starts_with('-');
        is_tiered(configs) && configs.iter().any(is_limit) && !self.stays_local(pair)
    }

    fn set_for(&self, pair: &Pair) -> Configs {
        let mut set = self.set.clone();
        set.retain(|name, _| !(configs::is_of_tiering(name) && self.stays_local(pair)));
        set
    }

    /// Creates the copies of the new topics, or only tries to. Returns why some are refused, by their names.
    pub(super) fn create(
        &self,
        both: &Both,
        here: &mut Cluster,
        pairs: &[Pair],
        access: &Access,
        validate_only: bool,
    ) -> Result<BTreeMap<String, String>> {
        let new = pairs.iter().filter(|pair| pair.state == TopicState::New);
        if let Some(why) = &access.exposure {
            return Ok(new.map(|pair| (pair.name.clone(), why.clone())).collect());
        }
        let new = new.filter_map(|pair| {
            let (kafka, mut configs) = (pair.kafka.as_ref()?, self.configs_for(both, pair).set);
            configs.extend(self.set_for(pair));
            configs.insert(CAUGHT_UP.to_owned(), CaughtUp::new(now_ms(), pair.delete_retention_ms()).to_string());
            Some(self.creatable(&pair.name, kafka.id, kafka.partitions, configs))
        });
        let refused = send(here, new.collect(), validate_only)?.into_iter().filter_map(|it| {
            // An earlier attempt or another copier has created it. The next look tells.
            let code = if it.error_code == ResponseError::TopicAlreadyExists.code() { 0 } else { it.error_code };
            let refusal = check("cannot create it", code, it.error_message.as_ref()).err()?;
            Some((it.name.to_string(), refusal.to_string()))
        });
        Ok(refused.collect())
    }

    fn creatable(&self, name: &str, source_id: Uuid, partitions: i32, mut configs: Configs) -> CreatableTopic {
        configs.insert(SOURCE.to_owned(), source_name(&self.cluster_id, &id_text(source_id)));
        let config = |(name, value): (String, String)| {
            CreatableTopicConfig::default().with_name(name.into()).with_value(Some(value.into()))
        };
        CreatableTopic::default()
            .with_name(text(name).into())
            .with_num_partitions(partitions)
            .with_replication_factor(self.replicas)
            .with_configs(configs.into_iter().map(config).collect())
    }
}

fn is_tiered(configs: &Configs) -> bool {
    configs.get("remote.storage.enable").is_some_and(|it| it.eq_ignore_ascii_case("true"))
}

fn send(here: &mut Cluster, topics: Vec<CreatableTopic>, validate_only: bool) -> Result<Vec<CreatableTopicResult>> {
    // A request may create 10,000 partitions.
    const PARTITIONS_PER_REQUEST: i32 = 5_000;
    let request = CreateTopicsRequest::default().with_timeout_ms(here.timeout_ms()).with_validate_only(validate_only);
    let (mut results, mut rest) = (Vec::new(), &topics[..]);
    while !rest.is_empty() {
        let sums = rest.iter().take(TOPICS_PER_REQUEST).scan(0, |sum, topic| {
            *sum += topic.num_partitions;
            Some(*sum).filter(|sum| *sum <= PARTITIONS_PER_REQUEST)
        });
        let (now, later) = rest.split_at(sums.count().max(1));
        results.extend(here.persist(|here| here.any.call(&request.clone().with_topics(now.to_vec())))?.topics);
        rest = later;
    }
    Ok(results)
}

pub(super) fn grow(here: &mut Cluster, name: &str, partitions: i32) -> Result<()> {
    let request = requests::create_partitions(name, partitions).with_timeout_ms(here.timeout_ms());
    let result = only(here.any.call(&request)?.results)?;
    check(&format!("cannot add partitions to {name}"), result.error_code, result.error_message.as_ref())
}
