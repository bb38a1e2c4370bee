//! What DescribeConfigs returns: each config's value, where it comes from, and the values that it overrides (KIP-226,
//! KIP-569).
//!
//! *Which core*: any. *Invariants*: the described value is the one in force.
//! *Not here*: Kafka's wire structs. The codes are Kafka's, the structs are ours.

use super::{Overrides, Status, TABLE, TopicSetting, given};
use crate::broker::BrokerConfig;
use crate::process::ProcessConfig;
use crate::running::{self, Running};
use crate::security::Listener;
use crate::{ConfigType, Setting};

/// They are described only while they are set.
pub const THROTTLES: [&str; 3] = [
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

/// Where a value comes from. The discriminants are the codes used in Kafka's protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// Set on the topic.
    DynamicTopic = 1,
    /// Set at runtime for this broker.
    DynamicBroker = 2,
    /// Set at runtime for all brokers.
    DynamicDefaultBroker = 3,
    /// Set at startup in the file, the environment or a flag, or derived from such settings. For instance,
    /// `min.insync.replicas` is derived from the number of brokers.
    StaticBroker = 4,
    Default = 5,
    DynamicBrokerLogger = 6,
    /// Set on the group.
    DynamicGroup = 8,
}

/// One of the values that apply to a config, under the name by which it was set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synonym {
    /// The name of the topic config or broker setting.
    pub name: &'static str,
    /// The value as it was set, in the unit of that setting.
    pub value: String,
    pub source: Source,
}

/// A config of a topic, a group or the broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Described {
    pub name: &'static str,
    /// The value in force; `None`: not set.
    pub value: Option<String>,
    pub source: Source,
    /// Clients cannot change it.
    pub read_only: bool,
    /// All values that apply, highest precedence first.
    pub synonyms: Vec<Synonym>,
    pub config_type: ConfigType,
    pub documentation: &'static str,
}

impl Described {
    /// The value of such a config is never described.
    pub fn is_sensitive(&self) -> bool {
        self.config_type == ConfigType::Password
    }
}

/// Every config of a topic, ordered by name.
pub fn topic(overrides: &Overrides, running: &Running<'_>) -> Vec<Described> {
    let shown = TABLE.iter().filter(|setting| setting.status != Status::Internal);
    shown.map(|setting| describe(setting, overrides, running)).collect()
}

/// The configs that [`topic`] leaves out, if a request names them.
pub fn internal(overrides: &Overrides, running: &Running<'_>, is_named: impl Fn(&str) -> bool) -> Vec<Described> {
    let named = TABLE.iter().filter(|setting| setting.status == Status::Internal && is_named(setting.name));
    named.map(|setting| describe(setting, overrides, running)).collect()
}

/// Describes the broker settings, ordered by name. Includes every setting that has an effect, and the Kafka settings
/// that this broker replaces with flags.
pub fn broker(running: &Running<'_>) -> Vec<Described> {
    let by_flags = by_flags(&running.started_with.process);
    let settings = crate::broker::table().filter(|setting| by_flags.iter().all(|it| it.name != setting.name));
    let mut all: Vec<Described> = settings.map(|setting| of_broker(setting, running)).collect();
    // As in Kafka, a throttle that is not set is not described.
    all.retain(|described| described.value.is_some() || !THROTTLES.contains(&described.name));
    all.extend(by_flags);
    all.extend(ignored_changes(running));
    all.sort_unstable_by_key(|described| described.name);
    all
}

/// The settings that clients have changed for all brokers, ordered by name.
pub fn all_brokers(running: &Running<'_>) -> Vec<Described> {
    let only_of_all = Running { of_broker: None, cluster: None, ..*running };
    let mut all = broker(&only_of_all);
    all.retain(|described| described.source == Source::DynamicDefaultBroker);
    for described in &mut all {
        described.synonyms.retain(|synonym| synonym.source == Source::DynamicDefaultBroker);
    }
    all
}

fn of_broker(setting: &'static Setting, running: &Running<'_>) -> Described {
    let mut synonyms = running.values(setting.name);
    let source = synonyms.first().map_or(Source::Default, |synonym| synonym.source);
    synonyms.retain(|_| setting.kind.config_type() != ConfigType::Password);
    // In Kafka a throttle has no default. Cruise Control waits until one that it has deleted has no value.
    synonyms.retain(|synonym| synonym.source != Source::Default || !THROTTLES.contains(&setting.name));
    Described {
        name: setting.name,
        value: synonyms.first().map(|synonym| synonym.value.clone()),
        source,
        read_only: !running::is_changeable(setting.name),
        synonyms,
        config_type: setting.kind.config_type(),
        documentation: setting.doc.trim_start(),
    }
}

/// The settings without an effect that clients have set. Tools that manage settings read them back.
fn ignored_changes(running: &Running<'_>) -> impl Iterator<Item = Described> {
    crate::broker::always_ignored().filter_map(|(name, why)| {
        let synonyms = Vec::from_iter(running.changes(name).map(|(source, value)| Synonym { name, value, source }));
        let Synonym { value, source, .. } = synonyms.first()?.clone();
        let config_type = ConfigType::String;
        Some(Described {
            name,
            value: Some(value),
            source,
            read_only: false,
            synonyms,
            config_type,
            documentation: why,
        })
    })
}

/// Describes the Kafka settings that this broker replaces with flags. Tools read a broker's addresses and directories
/// from these settings.
fn by_flags(process: &ProcessConfig) -> [Described; 5] {
    let list = |address: fn(&Listener) -> String| {
        Vec::from_iter(process.listeners.iter().map(|it| format!("{}://{}", it.name, address(it)))).join(",")
    };
    let id = process.node_id.0.to_string();
    let describe = |name, value: String, config_type, documentation| Described {
        name,
        value: Some(value.clone()),
        source: Source::StaticBroker,
        read_only: true,
        synonyms: vec![Synonym { name, value, source: Source::StaticBroker }],
        config_type,
        documentation,
    };
    [
        describe(
            "advertised.listeners",
            list(|it| it.advertised.with_default_port(it.bind.port()).to_string()),
            ConfigType::List,
            "What clients are told to connect to.",
        ),
        describe(
            "listeners",
            list(|it| it.bind.to_string()),
            ConfigType::List,
            "Where the broker listens for clients.",
        ),
        describe("broker.id", id.clone(), ConfigType::Int, "Number of this broker in its cluster: --node-id."),
        describe("node.id", id, ConfigType::Int, "Number of this broker in its cluster: --node-id."),
        describe(
            "log.dirs",
            Vec::from_iter(process.log_dirs.iter().map(|path| path.display().to_string())).join(","),
            ConfigType::List,
            "Directories for replicas; by default --data-dir.",
        ),
    ]
}

fn describe(setting: &'static TopicSetting, overrides: &Overrides, running: &Running<'_>) -> Described {
    let mut synonyms = Vec::new();
    if let Some(value) = given(setting.name, overrides) {
        let value = value.to_string();
        synonyms.push(Synonym { name: setting.name, value, source: Source::DynamicTopic });
    }
    for name in setting.synonyms {
        synonyms.extend(running.values(name));
    }
    if synonyms.iter().all(|synonym| synonym.source != Source::Default)
        && let Some(default) = setting.default
    {
        let name = setting.synonyms.first().copied().unwrap_or(setting.name);
        synonyms.push(Synonym { name, value: default.into(), source: Source::Default });
    }
    let first = synonyms.first();
    Described {
        name: setting.name,
        value: first.map(|synonym| in_topics_unit(synonym, &running.started_with.broker)),
        source: first.map_or(Source::Default, |synonym| synonym.source),
        read_only: false,
        synonyms,
        config_type: setting.kind.config_type(),
        documentation: setting.doc,
    }
}

/// Converts broker settings in minutes or hours to ms, the unit of the topic config. Reads them from `started_with`,
/// because they cannot change while the broker runs.
fn in_topics_unit(synonym: &Synonym, started_with: &BrokerConfig) -> String {
    match synonym.name {
        "log.retention.minutes" | "log.retention.hours" => started_with.retention_ms().to_string(),
        "log.roll.jitter.hours" => started_with.roll_jitter_ms().to_string(),
        "log.roll.hours" => started_with.roll_ms().to_string(),
        _ => synonym.value.clone(),
    }
}
