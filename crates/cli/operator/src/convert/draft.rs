//! The result of a conversion while it is made: settings, gaps, and what is dropped.
//!
//! *Invariants*: after [`Draft::validate`], the broker accepts every value that is left.

use std::collections::{BTreeMap, BTreeSet};

use config::process::{Machine, ProcessSettings};
use config::value::Kind;
use config::{Config, ConfigError, Given, Origin, Setting, Sources, broker};

use super::properties::Property;
use super::security::EXAMPLE_VALUES;

#[derive(Debug, Default)]
pub(super) struct Draft {
    pub entries: Vec<Entry>,
    /// The properties that are dropped, by reason.
    pub dropped: BTreeMap<String, Vec<String>>,
    /// What is not carried over, each with the properties and listeners that show it.
    pub lost: BTreeMap<Loss, BTreeSet<String>>,
    /// Commands that the operator must run in the new cluster.
    pub commands: Vec<String>,
    pub notes: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Loss {
    Users,
    Acls,
    Peers,
    /// Plugins, delegation tokens and vendors' settings.
    Other,
}

#[derive(Debug)]
pub(super) struct Entry {
    /// With its prefix, if it has one.
    pub name: String,
    pub kind: Kind,
    pub content: Content,
}

impl Entry {
    fn is_secret(&self) -> bool {
        matches!((self.kind, &self.content), (Kind::Secret, Content::Value { .. }))
    }
}

#[derive(Debug)]
pub(super) enum Content {
    /// `from` says where the value comes from.
    Value { text: String, from: String },
    /// The operator must give the value. The example stands in for it while the other settings are validated.
    Gap { why: String, example: Option<String> },
}

impl Draft {
    pub(super) fn set(&mut self, name: &str, text: impl Into<String>, from: impl Into<String>) {
        self.put(name, Content::Value { text: text.into(), from: from.into() });
    }

    pub(super) fn gap(&mut self, name: &str, why: impl Into<String>, example: Option<&str>) {
        self.put(name, Content::Gap { why: why.into(), example: example.map(str::to_owned) });
    }

    fn put(&mut self, name: &str, content: Content) {
        let kind = setting(name).expect("only our settings are converted to").kind;
        match self.entries.iter_mut().find(|entry| entry.name == name) {
            Some(entry) => entry.content = content,
            None => self.entries.push(Entry { name: name.to_owned(), kind, content }),
        }
    }

    /// Whether the setting has a value or is a gap.
    pub(super) fn has(&self, name: &str) -> bool {
        self.entries.iter().any(|entry| entry.name == name)
    }

    pub(super) fn value(&self, name: &str) -> Option<&str> {
        match &self.entries.iter().find(|entry| entry.name == name)?.content {
            Content::Value { text, .. } => Some(text),
            Content::Gap { .. } => None,
        }
    }

    pub(super) fn has_secrets(&self) -> bool {
        self.entries.iter().any(Entry::is_secret)
    }

    pub(super) fn hide_secrets(&mut self) {
        for entry in self.entries.iter_mut().filter(|entry| entry.is_secret()) {
            let why = "it is not shown on a terminal: convert again with `> chronik.toml`".into();
            entry.content = Content::Gap { why, example: None };
        }
    }

    pub(super) fn lose(&mut self, loss: Loss, evidence: impl Into<String>) {
        self.lost.entry(loss).or_default().insert(evidence.into());
    }

    pub(super) fn discard(&mut self, property: &Property, why: &str) {
        self.dropped.entry(why.to_owned()).or_default().push(property.origin());
    }

    /// Whether the operator has nothing more to do.
    pub(super) fn is_complete(&self) -> bool {
        self.gaps().next().is_none() && self.commands.is_empty() && self.lost.is_empty()
    }

    pub(super) fn gaps(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().filter(|entry| matches!(entry.content, Content::Gap { .. }))
    }

    /// Loads the settings as a broker would, and turns each one that it refuses into a gap.
    pub(super) fn validate(&mut self) {
        while let Some((name, why)) = self.refusal() {
            // If one setting needs another, the missing one is the gap.
            match EXAMPLE_VALUES
                .iter()
                .find(|(needed, _)| why.contains(needed) && !self.has(needed) && !why.contains("both"))
            {
                Some((needed, example)) => self.gap(needed, why, Some(example)),
                None => self.gap(&name, why, self.example_value_for_cluster(&name).as_deref()),
            }
        }
    }

    /// Returns an example to suggest for the setting `name`, after the broker has refused its converted value. Only the
    /// addresses that a member of a cluster needs have an example, and only if the draft is for a cluster (it has
    /// `raft-addr`).
    fn example_value_for_cluster(&self, name: &str) -> Option<String> {
        let example = match name {
            "raft-addr" => format!("0.0.0.0:{}", self.value(name)?.rsplit_once(':')?.1),
            "bind-addr" => "0.0.0.0".to_owned(),
            "advertised-addr" => "kafka1.example.com".to_owned(),
            "listeners" => with_host(self.value(name)?, "0.0.0.0")?,
            "advertised.listeners" => with_host(self.value(name)?, "kafka1.example.com")?,
            "peers" => "2@kafka2.example.com:9192,3@kafka3.example.com:9192".to_owned(),
            _ => return None,
        };
        self.has("raft-addr").then_some(example)
    }

    /// The first refusal of a setting that is not a gap yet.
    fn refusal(&self) -> Option<(String, String)> {
        let given = |entry: &Entry| {
            let (Content::Value { text, .. } | Content::Gap { example: Some(text), .. }) = &entry.content else {
                return None;
            };
            let name = entry.name.clone();
            Some(Given { origin: Origin::Flag(name.clone()), name, text: text.clone() })
        };
        let sources = Sources { flags: self.entries.iter().filter_map(given).collect(), ..Sources::default() };
        // The file is for another machine, whose size is not known.
        let errors = Config::load(&sources, &Machine::with_processors(2)).err()?;
        errors.0.into_iter().find_map(|error| {
            let ConfigError::Invalid { origin, why } = error else { return None };
            // A conflict begins with the name of its setting, which may have its default.
            let name = if let Origin::Flag(name) = &origin { name } else { why.split(':').next()? };
            // The broker names the settings of a single listener, which cannot stand beside the lists that replace them.
            let (blamed, name) = match name {
                "advertised-addr" if self.has("listeners") => (name, "advertised.listeners"),
                "bind-addr" if self.has("listeners") => (name, "listeners"),
                _ => (name, name),
            };
            setting(name)?;
            // Which settings have an effect is not known before the listeners are.
            if why.contains("has no effect") && self.value("listeners").is_none() {
                return None;
            }
            let why = why.strip_prefix(&format!("{blamed}: ")).unwrap_or(&why).to_owned();
            self.gaps().all(|gap| gap.name != name).then(|| (name.to_owned(), why))
        })
    }
}

/// Puts `host` into each `NAME://HOST:PORT` of a list.
fn with_host(listeners: &str, host: &str) -> Option<String> {
    let replace = |url: &str| Some(format!("{}://{host}:{}", url.split_once("://")?.0, url.rsplit_once(':')?.1));
    Some(listeners.split(',').map(replace).collect::<Option<Vec<_>>>()?.join(","))
}

fn setting(name: &str) -> Option<&'static Setting> {
    ProcessSettings::TABLE.iter().find(|setting| setting.name == name).or_else(|| broker::setting(name))
}
