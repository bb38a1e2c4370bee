//! What tells the runs of one command apart: the target, and the values of the swept flags.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A swept flag, without dashes, and its value as typed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Setting {
    pub flag: String,
    pub value: String,
}

/// Runs of the same case are repeats.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Case {
    /// `None` without `--target`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// The first is the horizontal axis of the charts. In a step of a search, that is the rate.
    pub swept: Vec<Setting>,
}

impl Setting {
    pub(super) fn rate(rate: f64) -> Self {
        Self { flag: "rate".to_owned(), value: rate.to_string() }
    }
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "--{}={}", self.flag, self.value)
    }
}

impl Case {
    /// The case of a step in this case's search.
    pub(crate) fn at_rate(&self, rate: f64) -> Self {
        Self { target: self.target.clone(), swept: [&[Setting::rate(rate)], &self.swept[..]].concat() }
    }

    /// What the cases on one line of a chart share: all but the first setting.
    pub(crate) fn series(&self) -> Self {
        Self { target: self.target.clone(), swept: self.swept.iter().skip(1).cloned().collect() }
    }

    /// Such as `--rate=100 on kafka`. A case without target and settings is called `fallback`.
    pub(crate) fn name_or(&self, fallback: &str) -> String {
        let settings = Vec::from_iter(self.swept.iter().map(Setting::to_string)).join(" ");
        match (self.target.as_deref(), settings.is_empty()) {
            (target, true) => target.unwrap_or(fallback).to_owned(),
            (None, false) => settings,
            (Some(target), false) => format!("{settings} on {target}"),
        }
    }
}

/// Groups the items that have equal keys, in the order in which the keys first appear. No group is empty.
pub(crate) fn grouped<T, K: PartialEq>(items: impl IntoIterator<Item = T>, key_of: impl Fn(&T) -> K) -> Vec<Vec<T>> {
    let mut groups: Vec<(K, Vec<T>)> = Vec::new();
    for item in items {
        let key = key_of(&item);
        match groups.iter_mut().find(|(known, _)| *known == key) {
            Some((_, group)) => group.push(item),
            None => groups.push((key, vec![item])),
        }
    }
    groups.into_iter().map(|(_, group)| group).collect()
}
