//! Reads and changes the configs of a topic, of brokers, or of a broker's loggers.

use kafka_client::cluster::{Cluster, only};
use kafka_client::{Client, check, text};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use operator::Consent;
use operator::table::or_dash;
use serde::Serialize;

use crate::Result;
use crate::sizes::remote_note;
use crate::terminal::table;

pub(crate) const TOPIC_RESOURCE: i8 = 2;
pub(crate) const TOPICS_PER_REQUEST: usize = 200;
const TIERING: &str = "remote.storage.enable";

/// A name and its new value. `None` brings the default back.
pub(crate) type Change = (String, Option<String>);

#[derive(Clone, Copy)]
pub(crate) enum Resource<'a> {
    Topic(&'a str),
    Cluster,
    Broker(i32),
    Loggers(i32),
}

#[derive(Serialize)]
pub(crate) struct Config {
    pub name: String,
    /// `None` also for a secret.
    pub value: Option<String>,
    pub source: &'static str,
}

impl Resource<'_> {
    pub(crate) fn describe(self, cluster: &mut Cluster) -> Result<Vec<Config>> {
        self.describe_some(cluster, None)
    }

    /// A broker describes the configs of a take-over only if `names` has them.
    pub(crate) fn describe_some(self, cluster: &mut Cluster, names: Option<&[&str]>) -> Result<Vec<Config>> {
        let keys = names.map(|names| names.iter().map(|name| text(name)).collect());
        let (code, name) = self.address();
        let resource = DescribeConfigsResource::default().with_resource_type(code).with_resource_name(text(&name));
        let request = DescribeConfigsRequest::default().with_resources(vec![resource.with_configuration_keys(keys)]);
        let found = cluster.persist(|cluster| {
            let found = only(self.owner(cluster)?.call(&request)?.results)?;
            check("cannot read the configs", found.error_code, found.error_message.as_ref()).map(|()| found.configs)
        })?;
        let mut configs = Vec::from_iter(found.into_iter().map(|it| Config {
            name: it.name.to_string(),
            value: it.value.map(|value| value.to_string()),
            source: match it.config_source {
                1 => "topic",
                2 | 6 => "broker",
                3 => "cluster",
                4 => "startup",
                _ => "default",
            },
        }));
        configs.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(configs)
    }

    /// Has the broker check the changes, and asks the user about those that can delete records.
    pub(crate) fn review(self, cluster: &mut Cluster, changes: &[Change], consent: &Consent) -> Result<()> {
        if changes.iter().any(|(name, _)| name == extensions::import::SOURCE) {
            return Err("to end a copy, use `chronik take-over promote`, which checks that it is whole"
                .to_owned()
                .into());
        }
        self.send(cluster, changes, true)?;
        // The cluster's own resource lacks the values that brokers have started with.
        let holders = match self {
            Resource::Cluster => cluster.broker_ids().into_iter().map(Resource::Broker).collect(),
            other => vec![other],
        };
        let mut rows = std::collections::BTreeSet::new();
        for holder in holders {
            // A user who may not read the configs is asked about every such change.
            let current = holder.describe(cluster).unwrap_or_default();
            for (name, new) in changes {
                let config = current.iter().find(|it| it.name == *name);
                let old = config.and_then(|it| it.value.as_deref());
                if new.is_none() && config.is_some_and(|it| ["default", "startup"].contains(&it.source)) {
                    continue;
                }
                if can_delete(name, old, new.as_deref()) {
                    rows.insert([name.clone(), or_dash(old), new.as_deref().unwrap_or("the default").to_owned()]);
                }
            }
        }
        if rows.is_empty() {
            return Ok(());
        }
        let deed = match rows.iter().any(|[name, ..]| name == TIERING) {
            true => "switch tiering off, and destroy all records that only the remote store has",
            false => "allow brokers to delete data that they keep now",
        };
        let mut preview = table(["CONFIG", "NOW", "THEN"], rows);
        if let Resource::Topic(name) = self {
            let partitions = cluster.partitions(&[name.to_owned()], &[])?;
            preview += &remote_note(cluster, &partitions);
        }
        consent.ask(&cluster.any, &preview, deed)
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

    /// Kafka's type and name.
    fn address(self) -> (i8, String) {
        match self {
            Resource::Topic(name) => (TOPIC_RESOURCE, name.to_owned()),
            Resource::Cluster => (4, String::new()),
            Resource::Broker(id) => (4, id.to_string()),
            Resource::Loggers(id) => (8, id.to_string()),
        }
    }

    fn owner(self, cluster: &mut Cluster) -> Result<&mut Client> {
        match self {
            Resource::Topic(_) | Resource::Cluster => Ok(&mut cluster.any),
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

pub(crate) fn changes(set: &[(String, String)], unset: &[String]) -> Vec<Change> {
    let set = set.iter().map(|(name, value)| (name.clone(), Some(value.clone())));
    set.chain(unset.iter().map(|name| (name.clone(), None))).collect()
}

pub(crate) fn listing(configs: &[Config]) -> String {
    table(
        ["CONFIG", "SOURCE", "VALUE"],
        configs.iter().map(|it| [it.name.clone(), it.source.to_owned(), or_dash(it.value.as_ref())]),
    )
}

/// Whether brokers may keep less after this change. An unknown value counts as the worst one.
pub(crate) fn can_delete(name: &str, old: Option<&str>, new: Option<&str>) -> bool {
    const LIMITS: [&str; 7] = [
        "retention.ms",
        "retention.minutes",
        "retention.hours",
        "retention.bytes",
        "min.compaction.lag.ms",
        "undo.ms",
        "remote.log.delete.delay.ms",
    ];
    // A negative limit is none.
    let limit = |value: Option<&str>| Some(u64::try_from(value?.trim().parse::<i64>().ok()?).unwrap_or(u64::MAX));
    match name {
        // The store has the records that these remove.
        _ if name.contains("local.retention.") => false,
        TIERING => new != Some("true") && old != Some("false"),
        _ if LIMITS.iter().any(|it| name.ends_with(it)) => limit(new).unwrap_or(0) < limit(old).unwrap_or(u64::MAX),
        "cleanup.policy" | "log.cleanup.policy" => new.is_none() || new != old,
        "unclean.leader.election.enable" | "remote.log.delete.inherited" => new != Some("false") && new != old,
        "log.dir.usage.policy" => new != Some("refuse") && new != old,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_that_can_delete_is_questioned() {
        for (name, old, new, expected) in [
            ("retention.ms", Some("10"), Some("9"), true),
            ("retention.ms", Some("10"), Some("11"), false),
            ("retention.ms", Some("10"), None, true),
            ("log.retention.bytes", Some("-1"), Some("99"), true),
            ("log.retention.ms", None, Some("99"), true),
            ("log.retention.ms", None, Some("-1"), false),
            ("cleanup.policy", Some("compact"), Some("delete"), true),
            ("cleanup.policy", Some("compact"), Some("compact"), false),
            ("unclean.leader.election.enable", Some("false"), Some("TRUE"), true),
            ("local.retention.ms", Some("-2"), Some("9"), false),
            (TIERING, Some("true"), Some("false"), true),
            (TIERING, None, None, true),
            (TIERING, Some("false"), Some("true"), false),
            ("remote.log.delete.inherited", Some("false"), Some("true"), true),
            ("segment.ms", Some("10"), Some("9"), false),
        ] {
            assert_eq!(can_delete(name, old, new), expected, "{name}: {old:?} to {new:?}");
        }
    }
}
