//! All settings: their names, their allowed values, and the precedence of file, environment and flags.
//!
//! *Which core*: the main thread loads; any core reads.
//! *Invariants*: flags override the environment, the environment overrides the file, the file overrides defaults;
//! unknown settings are refused, and no setting is ignored silently; every value knows where it comes from.
//! *Not here*: the command line (`cli`); reading the environment or the disk: callers pass in the sources, so that all
//! of this is pure.
//! *Why one table per kind*: flags, variables, keys, checks, `--print-config` and the reference are all generated from
//! its rows.

pub mod address;
pub mod broker;
pub mod cluster;
mod combinations;
pub mod connections;
pub mod deleting;
mod file;
pub mod group;
mod journal;
mod print;
pub mod process;
pub mod reference;
mod rules;
pub mod running;
pub mod security;
mod setting;
mod suggest;
pub mod topic;
pub mod value;
mod variables;

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use auth::misplaced::{self, HIDDEN};
use model::ReplicationDefaults;
use model::injected::InjectedFaults;
use runtime::Options;

use self::security::{Refusal, Security};
use broker::BrokerConfig;
use cluster::Mode;
use combinations::Review;
use process::{Conflict, Derived, Machine, ProcessConfig, ProcessSettings};

pub use combinations::Doubt;
pub use journal::JournalBounds;
pub use setting::Setting;
pub(crate) use value::ConfigType;

/// All settings of a broker.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// The process's own settings: addresses, directory, cores, logging.
    pub process: ProcessConfig,
    /// The settings that have Kafka's names.
    pub broker: BrokerConfig,
    pub security: Security,
    /// Injected faults. No setting enables one: only the simulator does.
    pub injected: InjectedFaults,
    /// Bounds of the shards' journals. No setting changes them.
    pub journal: JournalBounds,
    /// The first epoch of a new transactional id. Only the simulator raises it, so that its short runs reach the last.
    pub first_producer_epoch: i16,
    /// Replaces each shard's budget for producers. Only the simulator sets it, because its runs have few producers.
    pub producer_bytes_max: Option<usize>,
    /// Replaces each shard's budget for fetched records. Only the simulator sets it.
    pub fetched_bytes_max: Option<usize>,
    /// Replaces each shard's pool for the windows of replication streams. Only the simulator sets it.
    pub window_bytes_max: Option<usize>,
    /// Replaces the traffic from which a connection counts as heavy, in bytes a second. Only the simulator sets it.
    pub heavy_traffic_min: Option<usize>,
    /// Replaces each shard's limits for its logs. Only the simulator sets it.
    pub log_limits: Option<model::log::LogLimits>,
    lines: Vec<Line>,
    doubts: Vec<Doubt>,
    notices: Vec<String>,
}

/// A setting, its value and where it comes from.
#[derive(Clone, Debug, PartialEq)]
struct Line {
    name: String,
    value: Option<String>,
    origin: Origin,
}

/// Where a value comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    Default,
    /// Derived from other settings or from the machine; the text says from what.
    Derived(String),
    File {
        /// The file's path, as the operator wrote it.
        path: PathBuf,
        /// Line number, counted from 1.
        line: usize,
    },
    Environment(String),
    /// A flag, as the operator wrote it.
    Flag(String),
}

/// A value from the file, the environment or a flag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Given {
    /// The setting's name, as the operator wrote it.
    pub name: String,
    pub text: String,
    pub origin: Origin,
}

impl Given {
    /// Whether the value looks like a secret, and its setting is one whose values are shown.
    fn has_misplaced_secret(&self) -> bool {
        let Given { name, text, .. } = self;
        let name = if broker::NODE_ID_NAMES.contains(&name.as_str()) { "node-id" } else { name };
        let own = ProcessSettings::TABLE.iter().find(|setting| setting.name == name);
        let setting = own.or_else(|| security::setting(name)).or_else(|| broker::setting(name));
        setting.is_some_and(|setting| !matches!(setting.kind, value::Kind::Secret))
            && (misplaced::has_secret(text) || (name.ends_with("sasl.users.file") && misplaced::is_users(text)))
    }
}

/// Stands in for a reason, which could quote any part of the value.
fn hidden_refusal(name: &str) -> String {
    format!("Invalid value {HIDDEN} for configuration {name}: {}", misplaced::REMEDY)
}

/// Where settings come from, in order of increasing precedence.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    /// The file's path and text.
    pub file: Option<(PathBuf, String)>,
    /// Environment variables. Those without our prefix and those that Kubernetes makes for a Service are ignored.
    pub variables: Vec<(String, String)>,
    /// Flags, by the names of their settings.
    pub flags: Vec<Given>,
    /// The mode, if the operator specified one; otherwise it is inferred from the settings.
    pub mode: Option<Mode>,
}

/// The variable that names the configuration file. It is not a setting.
pub const CONFIG_VARIABLE: &str = "CHRONIK_CONFIG";
pub const VARIABLE_PREFIX: &str = "CHRONIK_";

/// Why settings are not accepted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// The file is not TOML.
    #[error("{}:{line}: {why}", path.display())]
    Syntax {
        path: PathBuf,
        /// Line number, counted from 1.
        line: usize,
        why: String,
    },
    /// The setting is unknown or refused, or its value is invalid.
    #[error("{origin}: {why}")]
    Invalid {
        /// Where the value was given.
        origin: Origin,
        why: String,
    },
}

/// All errors in the settings, one line each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigErrors(pub Vec<ConfigError>);

impl std::error::Error for ConfigErrors {}

impl fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lines: Vec<String> = self.0.iter().map(ConfigError::to_string).collect();
        f.write_str(&lines.join("\n"))
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::Default => f.write_str("default"),
            Origin::Derived(from) => write!(f, "default ({from})"),
            Origin::File { path, line } => write!(f, "{}:{line}", path.display()),
            Origin::Environment(variable) => write!(f, "environment {variable}"),
            Origin::Flag(flag) => write!(f, "flag {flag}"),
        }
    }
}

impl Config {
    /// Merges the sources. An error lists everything that is wrong, not only the first fault.
    pub fn load(sources: &Sources, machine: &Machine) -> Result<Config, ConfigErrors> {
        let mut layers = Layers::default();
        let (variables, unknown) = variables::read(&sources.variables);
        let (fallbacks, variables) = variables.into_iter().partition(|it| variables::is_fallback(&it.origin));
        layers.put(fallbacks);
        if let Some((path, text)) = &sources.file {
            match file::read(path, text) {
                Ok(given) => layers.put(given),
                Err(error) => layers.errors.push(error),
            }
        }
        layers.errors.extend(unknown);
        layers.put(variables);
        layers.put(sources.flags.clone());
        layers.finish(sources.mode, machine)
    }

    /// Looks up the hosts that listeners bind to. Returns the first that has no address.
    pub fn resolve_hosts(&mut self, resolve: impl Fn(&str) -> Option<std::net::IpAddr>) -> Result<(), String> {
        for listener in &mut self.process.listeners {
            let Some(host) = listener.bind_host.take() else { continue };
            listener.bind.set_ip(resolve(&host).ok_or(host)?);
        }
        Ok(())
    }

    /// Whether any listener has TLS or asks for credentials.
    pub fn is_protected(&self) -> bool {
        let Security { peer, admin_tls, admin_asks_password, .. } = &self.security;
        let mut listeners = self.process.listeners.iter();
        peer.is_some()
            || admin_tls.is_some()
            || *admin_asks_password == Some(true)
            || listeners.any(|it| it.tls.is_some() || it.sasl.is_some())
    }

    pub fn executor_options(&self) -> Options {
        Options {
            spin_before_park: self.process.spin_before_park,
            io_uring: self.process.io_uring,
            extra_data_dirs: self.process.data_dirs().count() - 1,
        }
    }

    /// The value of a setting, if the operator gave it or it was derived from other settings; `None` if it has its
    /// default.
    pub fn configured(&self, name: &str) -> Option<&str> {
        let line = self.lines.iter().find(|line| line.name == name)?;
        line.value.as_deref().filter(|_| line.origin != Origin::Default)
    }

    /// This broker's replication defaults in a cluster that has this many voters, however many `--peers` names.
    pub fn replication_defaults(&self, voters: usize) -> ReplicationDefaults {
        let mut defaults = self.broker.replication_defaults();
        if self.process.cluster.as_ref().is_none_or(|cluster| cluster.initial_voters == voters) {
            return defaults;
        }
        let derived = ReplicationDefaults::of_cluster(voters);
        let is_given = |name| {
            let line = self.lines.iter().find(|line| line.name == name);
            line.is_some_and(|line| !matches!(line.origin, Origin::Default | Origin::Derived(_)))
        };
        if !is_given("min.insync.replicas") {
            defaults.min_insync_replicas = derived.min_insync_replicas;
        }
        if !is_given("default.replication.factor") {
            defaults.replication_factor = derived.replication_factor;
        }
        if !is_given("offsets.topic.replication.factor") {
            defaults.offsets_replication_factor = derived.offsets_replication_factor;
        }
        defaults
    }

    /// The settings that are accepted, but probably do not do what the operator wants.
    pub fn doubts(&self) -> &[Doubt] {
        &self.doubts
    }

    /// A sentence for each setting of Kafka's that was given and is ignored.
    pub fn notices(&self) -> &[String] {
        &self.notices
    }

    /// Prints every setting with its value and origin, as a configuration file that gives the same settings.
    pub fn print(&self) -> String {
        let warnings = self.doubts.iter().map(|doubt| format!("# WARNING {doubt}\n"));
        let notices = self.notices.iter().map(|notice| format!("# NOTICE {notice}\n"));
        warnings.chain(notices).chain([print::print(&self.lines)]).collect()
    }
}

/// The defaults on a machine of two processors. For tests and simulations.
impl Default for Config {
    fn default() -> Config {
        let machine = Machine::with_processors(2);
        Config::load(&Sources::default(), &machine).expect("the defaults are valid")
    }
}

#[derive(Default)]
struct Layers {
    process: ProcessSettings,
    broker: BrokerConfig,
    security: security::Values,
    origins: BTreeMap<String, (String, Origin)>,
    /// The node's id under Kafka's names.
    node_ids: BTreeMap<String, (value::Value, Origin)>,
    notices: Vec<String>,
    doubts: Vec<Doubt>,
    errors: Vec<ConfigError>,
}

impl Layers {
    /// Adds a source, whose values override those of the sources before it.
    fn put(&mut self, layer: Vec<Given>) {
        let mut seen: BTreeMap<String, Origin> = BTreeMap::new();
        for given in layer {
            if let Some(first) = seen.insert(given.name.clone(), given.origin.clone()) {
                let why = format!("{} is given twice, first by {first}", given.name);
                self.errors.push(ConfigError::Invalid { origin: given.origin, why });
            } else if let Err(why) = self.assign(&given) {
                let why = if given.has_misplaced_secret() { hidden_refusal(&given.name) } else { why };
                self.errors.push(ConfigError::Invalid { origin: given.origin, why });
            }
        }
    }

    fn assign(&mut self, given: &Given) -> Result<(), String> {
        let own = ProcessSettings::TABLE.iter().find(|setting| setting.name == given.name);
        let value = if let Some(setting) = own {
            let value = setting.kind.parse(setting.name, &given.text)?;
            self.process.assign(setting.name, value.clone());
            value
        } else if let Some(setting) = security::setting(&given.name) {
            let value = setting.kind.parse(&given.name, &given.text)?;
            self.security.assign(&given.name, value.clone(), &given.origin);
            value
        } else if let Some(setting) = broker::setting(&given.name) {
            let value = broker::check_at_start(&given.name, &given.text)?;
            self.broker.assign(setting.name, value.clone());
            value
        } else if broker::NODE_ID_NAMES.contains(&given.name.as_str()) {
            let id = process::NODE_ID.parse(&given.name, &given.text)?;
            self.node_ids.insert(given.name.clone(), (id, given.origin.clone()));
            return Ok(());
        } else if let Some(why) = broker::why_ignored(&given.name, &given.text) {
            self.notices.push(format!("{}: {} is ignored: {why}", given.origin, given.name));
            return Ok(());
        } else {
            // Suggestions for an unknown name include our own settings.
            return Err(broker::refusal(&given.name).unwrap_or_else(|| broker::unknown(&given.name, names())));
        };
        let is_hidden = given.has_misplaced_secret();
        // The location of a store may be unused. If it is used, its reader refuses it in the same way.
        if is_hidden && misplaced::is_key(&given.text) && !given.name.ends_with(".location") {
            return Err(hidden_refusal(&given.name));
        }
        let shown = if is_hidden { HIDDEN.to_owned() } else { value.to_string() };
        self.origins.insert(given.name.clone(), (shown, given.origin.clone()));
        Ok(())
    }

    /// Lets Kafka's names set `node-id`. Different names must agree, whatever their sources.
    fn merge_node_ids(&mut self) {
        for (name, (id, origin)) in std::mem::take(&mut self.node_ids) {
            let (first, by) = self.origins.entry("node-id".into()).or_insert_with(|| (id.to_string(), origin.clone()));
            if *first == id.to_string() {
                self.process.assign("node-id", id);
            } else {
                let why = format!("{name} is {id}, but {by} sets the broker's id to {first}; remove one of them");
                self.errors.push(ConfigError::Invalid { origin, why });
            }
        }
    }

    fn finish(mut self, mode: Option<Mode>, machine: &Machine) -> Result<Config, ConfigErrors> {
        self.merge_node_ids();
        if ["listeners", "advertised.listeners"].iter().any(|name| self.origins.contains_key(*name)) {
            let is_replaced = |name: &str| security::REPLACED_BY_LISTENERS.contains(&name);
            self.origins.retain(|name, (_, origin)| !(is_replaced(name) && variables::is_fallback(origin)));
        }
        let listeners = match self.security.listeners(&mut self.process, |name| self.origins.contains_key(name)) {
            Ok(listeners) => listeners,
            Err(_) if !self.errors.is_empty() => return Err(ConfigErrors(self.errors)),
            Err(refusal) => return Err(self.refuse([refusal])),
        };
        let resolved = process::resolve(&self.process, mode.unwrap_or(Mode::implied_by(&self.process)), machine);
        let (mut process, mut derived) = match resolved {
            Ok(resolved) if self.errors.is_empty() => resolved,
            Ok(_) => return Err(ConfigErrors(self.errors)),
            Err(conflict) => return Err(self.refuse([conflict.into()])),
        };
        if let Some(listeners) = listeners {
            let values = [
                ("kafka-port", self.process.kafka_port.to_string()),
                ("advertised-addr", self.process.advertised_addr.clone()),
                ("bind-addr", listeners[0].bind.ip().to_string()),
            ];
            derived.extend(values.map(|(name, value)| Derived { name, value, from: "the first of listeners".into() }));
            process.listeners = listeners;
        }
        let (security, open_doors) = match self.security.resolve(&process) {
            Ok(resolved) => resolved,
            Err(refusal) => return Err(self.refuse([refusal])),
        };
        if let Some(text) = &self.broker.log_dirs {
            process.set_log_dirs(text, &mut derived);
        }
        let voters = process.cluster.as_ref().map_or(1, |cluster| cluster.initial_voters);
        derived.extend(self.broker.derive(voters, |name| self.origins.contains_key(name)));
        let Review { conflicts, doubts } = Review::of(&process, &self.broker, |name| self.origins.contains_key(name));
        if !conflicts.is_empty() {
            return Err(self.refuse(conflicts.into_iter().map(Refusal::from)));
        }
        let of_machine = Vec::from_iter(Doubt::if_unpinned_on_isolated_cpus(&process, machine));
        let settings = ProcessSettings::TABLE.iter().chain(broker::table());
        let mut lines: Vec<Line> = settings.map(|setting| line(setting, &self.origins, &derived)).collect();
        self.origins.retain(|name, _| lines.iter().all(|line| line.name != *name));
        lines.extend(self.origins.into_iter().map(|(name, (value, origin))| Line { name, value: Some(value), origin }));
        Ok(Config {
            process,
            broker: self.broker,
            security,
            injected: InjectedFaults::default(),
            journal: JournalBounds::default(),
            first_producer_epoch: 0,
            producer_bytes_max: None,
            fetched_bytes_max: None,
            window_bytes_max: None,
            heavy_traffic_min: None,
            log_limits: None,
            lines,
            doubts: [self.doubts, doubts, of_machine, open_doors].concat(),
            notices: self.notices,
        })
    }

    fn refuse(mut self, refusals: impl IntoIterator<Item = Refusal>) -> ConfigErrors {
        for (name, why) in refusals {
            let origin = self.origins.get(&name).map_or(Origin::Default, |(_, origin)| origin.clone());
            let is_hidden = self.origins.get(&name).is_some_and(|(value, _)| value == HIDDEN);
            let why = if is_hidden { hidden_refusal(&name) } else { format!("{name}: {why}") };
            self.errors.push(ConfigError::Invalid { origin, why });
        }
        ConfigErrors(self.errors)
    }
}

impl From<Conflict> for Refusal {
    fn from(Conflict { name, why }: Conflict) -> Refusal {
        (name.into(), why)
    }
}

fn line(setting: &'static Setting, origins: &BTreeMap<String, (String, Origin)>, derived: &[Derived]) -> Line {
    let name = setting.name.to_owned();
    if let Some((value, origin)) = origins.get(&name) {
        return Line { name, value: Some(value.clone()), origin: origin.clone() };
    }
    match derived.iter().find(|derived| derived.name == name) {
        Some(Derived { value, from, .. }) => {
            Line { name, value: Some(value.clone()), origin: Origin::Derived(from.clone()) }
        }
        None => Line { name, value: setting.default.map(str::to_owned), origin: Origin::Default },
    }
}

/// Every name that a configuration file may contain.
fn names() -> impl Iterator<Item = &'static str> {
    ProcessSettings::TABLE.iter().map(|setting| setting.name).chain(broker::names())
}

#[cfg(test)]
mod tests;
