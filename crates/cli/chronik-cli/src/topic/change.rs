//! `chronik topic create` and `alter`.
//!
//! *Invariants*: the broker checks every part of a command before the first part is done.

use kafka_client::cluster::{Cluster, Partition, only};
use kafka_client::{check, requests, text};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use operator::{Common, Consent, Failure, Outcome, note};
use serde_json::json;
use units::count;

use crate::Result;
use crate::configs::{self, Resource};
use crate::position::{self, Isolation};
use crate::terminal::show;

#[derive(clap::Args)]
pub(crate) struct Create {
    /// The new topics
    #[arg(required = true, value_name = "TOPIC")]
    names: Vec<String>,
    /// The number of partitions [default: the cluster's]
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// The number of replicas of each partition [default: the cluster's]
    #[arg(short, long, alias = "replication-factor", value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replicas: Option<i16>,
    /// Sets a topic config, such as retention.ms=7d; may be repeated
    #[arg(long, alias = "config", short_alias = 'c', value_name = "NAME=VALUE", value_parser = configs::assignment)]
    set: Vec<(String, String)>,
    /// Leaves a topic that exists as it is, instead of failing
    #[arg(long)]
    if_not_exists: bool,
    #[command(flatten)]
    common: Common,
}

impl Create {
    pub(super) fn run(&self) -> Outcome {
        let cluster = &mut self.common.cluster()?;
        cluster.persist(|cluster| self.send(cluster, true))?;
        let (mut created, mut lines) = (Vec::new(), Vec::new());
        for topic in self.send(cluster, false)? {
            let name = topic.name.as_str();
            if topic.error_code != 0 {
                lines.push(format!("topic {name} exists already"));
                continue;
            }
            await_leaders(cluster, name, topic.num_partitions.max(1));
            // A user who may not read the configs is not told these numbers.
            let size = usize::try_from(topic.num_partitions).ok().zip(usize::try_from(topic.replication_factor).ok());
            let with = size.map(|(partitions, replicas)| {
                format!(" with {} and {} of each", count(partitions, "partition"), count(replicas, "replica"))
            });
            lines.push(format!("created topic {name}{}", with.unwrap_or_default()));
            created.push(json!({"name": name, "partitions": size.unzip().0, "replicas": size.unzip().1}));
        }
        show(&self.common, json!({"created": created}), lines.join("\n"))
    }

    fn send(&self, cluster: &mut Cluster, validate_only: bool) -> Result<Vec<CreatableTopicResult>> {
        let configs = self
            .set
            .iter()
            .map(|(name, value)| CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value))));
        let topic = CreatableTopic::default()
            .with_num_partitions(self.partitions.unwrap_or(-1))
            .with_replication_factor(self.replicas.unwrap_or(-1))
            .with_configs(configs.collect());
        let topics = self.names.iter().map(|name| topic.clone().with_name(text(name).into())).collect();
        let request = CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(cluster.timeout_ms());
        let results = cluster.any.call(&request.with_validate_only(validate_only))?.topics;
        for it in
            results.iter().filter(|it| !self.if_not_exists || it.error_code != ResponseError::TopicAlreadyExists.code())
        {
            check(&format!("cannot create topic {}", it.name.as_str()), it.error_code, it.error_message.as_ref())?;
        }
        Ok(results)
    }
}

#[derive(clap::Args)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
pub(crate) struct Alter {
    /// The topic
    topic: String,
    /// The new number of partitions; it can only grow, and keys then go to other partitions
    #[arg(short, long, value_name = "N", group = "change")]
    partitions: Option<i32>,
    /// Sets a topic config, such as retention.ms=7d; may be repeated
    #[arg(long, alias = "config", short_alias = 'c', value_name = "NAME=VALUE", value_parser = configs::assignment, group = "change")]
    set: Vec<(String, String)>,
    /// Gives a topic config the cluster's default again; may be repeated
    #[arg(long, value_name = "NAME", group = "change")]
    unset: Vec<String>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    common: Common,
}

impl Alter {
    pub(super) fn run(&self) -> Outcome {
        let (cluster, topic) = (&mut self.common.cluster()?, &self.topic);
        let before = cluster.partitions(std::slice::from_ref(topic), &[])?.len() as i32;
        let (after, changes) = (self.partitions.unwrap_or(before), configs::changes(&self.set, &self.unset));
        if after != before {
            cluster.persist(|cluster| self.grow(cluster, after, true))?;
        }
        let mut values = String::new();
        if !changes.is_empty() {
            Resource::Topic(topic).review(cluster, &changes, &self.consent)?;
            // Fails if the name is another topic's by now.
            cluster.topics(std::slice::from_ref(topic))?;
            values = Resource::Topic(topic).alter_and_compare(cluster, &changes)?.listing();
        }
        if after != before {
            self.grow(cluster, after, false)?;
            await_leaders(cluster, topic, after);
        }
        let names = Vec::from_iter(changes.iter().map(|(name, _)| name));
        let mut lines = Vec::from_iter(names.iter().map(|name| format!("changed {name} of topic {topic}")));
        lines.extend(self.partitions.map(|_| format!("topic {topic} has {}", count(after, "partition"))));
        lines.push(values);
        show(&self.common, json!({"name": topic, "partitions": after, "changed": names}), lines.join("\n"))
    }

    fn grow(&self, cluster: &mut Cluster, partitions: i32, validate_only: bool) -> Result<()> {
        let request = requests::create_partitions(&self.topic, partitions).with_timeout_ms(cluster.timeout_ms());
        let result = only(cluster.any.call(&request.with_validate_only(validate_only))?.results)?;
        check("cannot add partitions", result.error_code, result.error_message.as_ref())
    }
}

/// Waits until the next command of a script can use the partitions. The change is made, so this cannot fail.
pub(super) fn await_leaders(cluster: &mut Cluster, topic: &str, partitions: i32) {
    let all = Vec::from_iter((0..partitions).map(|index| Partition::new(topic, index)));
    if let Err(Failure::Transient(why)) = position::ranges(cluster, &all, Isolation::Uncommitted) {
        note(format_args!("topic {topic} is not ready yet: {why}"));
    }
}
