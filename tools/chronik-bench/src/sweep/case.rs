//! What tells the runs of one command apart: the target, and the values of the swept flags.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A swept flag, without dashes, and its value as typed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SweptValue {
    pub flag: String,
    pub value: String,
}

/// The target and the swept values of a run. Runs with the same case are repeats of each other.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SweepCase {
    /// The name of the run's `--target`, or `None` if that flag is not given.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// The swept flags with their values. The first is the horizontal axis of the charts. In a step of a search, the
    /// first is the rate.
    pub swept: Vec<SweptValue>,
}

impl SweptValue {
    pub(super) fn rate(rate: f64) -> Self {
        Self { flag: "rate".to_owned(), value: rate.to_string() }
    }
}

impl fmt::Display for SweptValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "--{}={}", self.flag, self.value)
    }
}

impl SweepCase {
    /// Returns the case of the step at `rate` in the search for this case.
    pub(crate) fn at_rate(&self, rate: f64) -> Self {
        Self { target: self.target.clone(), swept: [&[SweptValue::rate(rate)], &self.swept[..]].concat() }
    }

    /// Returns this case without its first swept value. The cases on one line of a chart have that in common.
    pub(crate) fn series(&self) -> Self {
        Self { target: self.target.clone(), swept: self.swept.iter().skip(1).cloned().collect() }
    }

    /// Returns a name such as `--rate=100 on kafka`, or `fallback` if the case has no target and no swept values.
    pub(crate) fn name_or(&self, fallback: &str) -> String {
        let settings = Vec::from_iter(self.swept.iter().map(SweptValue::to_string)).join(" ");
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
