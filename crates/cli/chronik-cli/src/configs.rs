//! Reads and changes the configs of a topic, of a group, of brokers, or of a broker's loggers.

mod risk;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use config::topic::describe::THROTTLES;
use kafka_client::cluster::{Cluster, only};
use kafka_client::{Client, RETRY_PAUSE, check, requests, text};
use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use operator::Consent;
use operator::table::or_dash;
use serde::Serialize;
use units::{plain_value, shown_value};

pub(crate) use self::risk::can_delete;
use crate::Result;
use crate::sizes::remote_note;
use crate::terminal::{pair, table};

pub(crate) const TOPIC_RESOURCE: i8 = 2;
pub(crate) const TOPICS_PER_REQUEST: usize = 200;
/// How long a broker may take to show a change.
const SPREAD_TIME_MAX: Duration = Duration::from_secs(1);

/// A name and its new value. `None` brings the default back.
pub(crate) type Change = (String, Option<String>);

#[derive(Clone, Copy)]
pub(crate) enum Resource<'a> {
    Topic(&'a str),
    Cluster,
    Broker(i32),
    Loggers(i32),
    Group(&'a str),
}

#[derive(PartialEq, Serialize)]
pub(crate) struct Config {
    pub name: String,
    /// `None` also for a secret.
    pub value: Option<String>,
    pub source: &'static str,
    /// Every value that applies, with its source and in this config's unit. The first overrides the others.
    #[serde(skip)]
    layers: Vec<(&'static str, String)>,
}

/// The changed configs, as far as the user may read them.
pub(crate) struct Changed {
    pub before: Vec<Config>,
    pub after: Vec<Config>,
}

impl Config {
    fn of(it: &DescribeConfigsResourceResult, all: &[DescribeConfigsResourceResult]) -> Config {
        // Without `log.retention.ms`, `log.retention.minutes` or `log.retention.hours` applies.
        let coarser = it
            .name
            .strip_suffix(".ms")
            .into_iter()
            .flat_map(|stem| [".minutes", ".hours"].map(|unit| stem.to_owned() + unit));
        let coarser = coarser.filter_map(|name| all.iter().find(|other| *other.name == name));
        let layers = [it].into_iter().chain(coarser).flat_map(|it| &it.synonyms).filter_map(|synonym| {
            let with_unit = shown_value(&synonym.name, synonym.value.as_ref()?);
            Some((source_name(synonym.source), plain_value(&it.name, &with_unit).ok()?))
        });
        Config {
            name: it.name.to_string(),
            value: it.value.as_ref().map(ToString::to_string),
            source: source_name(it.config_source),
            layers: layers.collect(),
        }
    }

    fn in_force(&self) -> Option<&str> {
        self.value.as_deref().or(self.layers.first().map(|(_, value)| value.as_str()))
    }

    fn shown(&self) -> String {
        or_dash(self.in_force().map(|value| shown_value(&self.name, value)))
    }
}

fn source_name(code: i8) -> &'static str {
    match code {
        1 => "topic",
        2 | 6 => "broker",
        3 => "cluster",
        4 => "startup",
        8 => "group",
        _ => "default",
    }
}

impl Changed {
    pub(crate) fn listing(&self) -> String {
        let rows = self.after.iter().map(|now| {
            let before = self.before.iter().find(|it| it.name == now.name).map(Config::shown);
            [now.name.clone(), or_dash(before), now.shown(), now.source.to_owned()]
        });
        if self.after.is_empty() { String::new() } else { table(["CONFIG", "BEFORE", "NOW", "SOURCE"], rows) }
    }
}

impl Resource<'_> {
    pub(crate) fn describe(self, cluster: &mut Cluster) -> Result<Vec<Config>> {
        self.describe_some(cluster, None)
    }

    /// A broker describes the configs of a take-over only if `names` has them.
    pub(crate) fn describe_some(self, cluster: &mut Cluster, names: Option<&[&str]>) -> Result<Vec<Config>> {
        let (code, name) = self.address();
        let request = requests::describe_configs((code, &name), names).with_include_synonyms(true);
        let found = cluster.persist(|cluster| {
            let found = only(self.owner(cluster)?.call(&request)?.results)?;
            check("cannot read the configs", found.error_code, found.error_message.as_ref()).map(|()| found.configs)
        })?;
        let mut configs = Vec::from_iter(found.iter().map(|it| Config::of(it, &found)));
        if matches!(self, Resource::Broker(_)) && names.is_none() {
            let unset = THROTTLES.into_iter().filter(|name| found.iter().all(|it| it.name.as_str() != *name));
            let without_value =
                |name: &str| Config { name: name.to_owned(), value: None, source: "default", layers: Vec::new() };
            configs.extend(unset.map(without_value));
        }
        configs.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(configs)
    }

    /// Has the broker check the changes, and asks the user about the risky ones.
    pub(crate) fn review(self, cluster: &mut Cluster, changes: &[Change], consent: &Consent) -> Result<()> {
        if changes.iter().any(|(name, _)| name == extensions::import::SOURCE) {
            return Err("to end a copy, use `chronik take-over promote`, which checks that it is whole"
                .to_owned()
                .into());
        }
        // A broker would store such a setting, for the sake of scripts that were written for Kafka.
        let is_set = |name| changes.iter().any(|(changed, value)| changed == name && value.is_some());
        if let Resource::Cluster | Resource::Broker(_) = self
            && let Some((name, why)) = config::broker::always_ignored().find(|(name, _)| is_set(*name))
        {
            return Err(format!("{name} is a setting of Kafka's that does nothing here: {why}").into());
        }
        self.send(cluster, changes, true)?;
        let (mut rows, mut risks) = (BTreeSet::new(), BTreeSet::new());
        for holder in self.holders(cluster) {
            // A user who may not read the configs is asked about every such change.
            let current = holder.describe(cluster).unwrap_or_default();
            for (name, new) in changes {
                let config = current.iter().find(|it| it.name == *name);
                let old = config.and_then(Config::in_force);
                if new.is_none() && config.is_some_and(|it| ["default", "startup"].contains(&it.source)) {
                    continue;
                }
                let fallback = config.and_then(|it| it.layers.iter().find(|(source, _)| *source != self.source()));
                let new = new.as_deref().or(fallback.map(|(_, value)| value.as_str()));
                if let Some(risk) = risk::of(name, old, new) {
                    let new = new.map_or_else(|| "the default".to_owned(), |value| shown_value(name, value));
                    rows.insert([name.clone(), or_dash(config.map(Config::shown)), new]);
                    risks.insert(risk);
                }
            }
        }
        if risks.is_empty() {
            return Ok(());
        }
        let deed = Vec::from_iter(risks.iter().map(|it| it.deed)).join(", and ");
        let concerns_own_uploads = rows.iter().any(|[name, ..]| !name.ends_with("inherited"));
        let mut preview = table(["CONFIG", "NOW", "THEN"], rows);
        if !risks.iter().any(|it| it.stops_scripts) {
            return consent.ask_on_terminal(&cluster.any, &preview, &deed);
        }
        if let Resource::Topic(name) = self
            && concerns_own_uploads
        {
            let partitions = cluster.partitions(&[name.to_owned()], &[])?;
            preview += &remote_note(cluster, &partitions);
        }
        consent.ask(&cluster.any, &preview, &deed)
    }

    /// Where the values in force can be read. The cluster's own resource lacks those that brokers have started with.
    fn holders(self, cluster: &Cluster) -> Vec<Self> {
        match self {
            Resource::Cluster => cluster.broker_ids().into_iter().map(Resource::Broker).collect(),
            other => vec![other],
        }
    }

    /// Reads the new values back, because a default or a broker's own value may apply instead of the given one.
    pub(crate) fn alter_and_compare(self, cluster: &mut Cluster, changes: &[Change]) -> Result<Changed> {
        let holder = only(self.holders(cluster))?;
        let read = |cluster: &mut Cluster| {
            let all = holder.describe(cluster).into_iter().flatten();
            Vec::from_iter(all.filter(|it| changes.iter().any(|(name, _)| *name == it.name)))
        };
        let before = read(cluster);
        self.alter(cluster, changes)?;
        let changed_at = Instant::now();
        loop {
            let after = read(cluster);
            let is_as_given = after.iter().all(|it| changes.contains(&(it.name.clone(), it.value.clone())));
            if after != before || is_as_given || changed_at.elapsed() > SPREAD_TIME_MAX {
                return Ok(Changed { before, after });
            }
            std::thread::sleep(RETRY_PAUSE);
        }
    }

    pub(crate) fn alter(self, cluster: &mut Cluster, changes: &[Change]) -> Result<()> {
        self.send(cluster, changes, false)
    }

    fn send(self, cluster: &mut Cluster, changes: &[Change], validate_only: bool) -> Result<()> {
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(vec![self.entry(changes)])
            .with_validate_only(validate_only);
        cluster.persist(|cluster| {
            let result = only(self.owner(cluster)?.call(&request)?.responses)?;
            check("cannot change the configs", result.error_code, result.error_message.as_ref())
        })
    }

    fn entry(self, changes: &[Change]) -> AlterConfigsResource {
        const SET: i8 = 0;
        const DELETE: i8 = 1;
        let configs = changes.iter().map(|(name, value)| {
            let config = AlterableConfig::default().with_name(text(name)).with_value(value.as_deref().map(text));
            config.with_config_operation(if value.is_some() { SET } else { DELETE })
        });
        let (code, name) = self.address();
        let resource = AlterConfigsResource::default().with_resource_type(code).with_resource_name(text(&name));
        resource.with_configs(configs.collect())
    }

    /// The source of the values that are set on this resource.
    pub(crate) fn source(self) -> &'static str {
        match self {
            Resource::Topic(_) => "topic",
            Resource::Cluster => "cluster",
            Resource::Broker(_) | Resource::Loggers(_) => "broker",
            Resource::Group(_) => "group",
        }
    }

    /// Kafka's type and name.
    fn address(self) -> (i8, String) {
        match self {
            Resource::Topic(name) => (TOPIC_RESOURCE, name.to_owned()),
            Resource::Cluster => (4, String::new()),
            Resource::Broker(id) => (4, id.to_string()),
            Resource::Loggers(id) => (8, id.to_string()),
            Resource::Group(name) => (32, name.to_owned()),
        }
    }

    fn owner(self, cluster: &mut Cluster) -> Result<&mut Client> {
        match self {
            Resource::Topic(_) | Resource::Group(_) | Resource::Cluster => Ok(&mut cluster.any),
            Resource::Broker(id) | Resource::Loggers(id) => cluster.broker(id),
        }
    }
}

/// Changes many topics with few requests. One that is refused holds up no other.
pub(crate) fn alter_topics(cluster: &mut Cluster, changes: &[(String, Vec<Change>)]) -> Result<()> {
    let entries = changes.iter().filter(|(_, it)| !it.is_empty()).map(|(name, it)| Resource::Topic(name).entry(it));
    let entries = Vec::from_iter(entries);
    let outcomes = entries.chunks(TOPICS_PER_REQUEST).map(|entries| {
        let request = IncrementalAlterConfigsRequest::default().with_resources(entries.to_vec());
        cluster.persist(|cluster| {
            cluster.any.call(&request)?.responses.iter().try_for_each(|it| {
                let what = format!("cannot change the configs of {}", it.resource_name.as_str());
                check(&what, it.error_code, it.error_message.as_ref())
            })
        })
    });
    Vec::from_iter(outcomes).into_iter().collect()
}

/// Parses `NAME=VALUE`, and takes the unit off the value.
pub(crate) fn assignment(text: &str) -> Result<(String, String), String> {
    let (name, value) = pair(text)?;
    plain_value(&name, &value).map(|value| (name, value))
}

pub(crate) fn changes(set: &[(String, String)], unset: &[String]) -> Vec<Change> {
    let set = set.iter().map(|(name, value)| (name.clone(), Some(value.clone())));
    set.chain(unset.iter().map(|name| (name.clone(), None))).collect()
}

pub(crate) fn listing(configs: &[Config]) -> String {
    table(["CONFIG", "SOURCE", "VALUE"], configs.iter().map(|it| [it.name.clone(), it.source.to_owned(), it.shown()]))
}
