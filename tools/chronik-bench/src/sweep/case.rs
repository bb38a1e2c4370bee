//! What tells the runs of one command apart: the target, and the values of the swept flags.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A swept flag, without dashes, and its value as typed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SweptValue {
    pub flag: String,
    pub value: String,
}

/// What distinguishes a run from the others of a sweep: its target cluster and its values of the `--sweep` flags. Runs
/// with the same case are repeats of each other.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SweepCase {
    /// The name of the run's `--target`, or `None` if that flag is not given.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// The flags of `--sweep`, with their values in this run. The first is the horizontal axis of the charts. In a run
    /// of a `--max-p99` search, the rate is added as the first.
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
    /// Returns this case with `--rate=RATE` added as its first swept value. That is the case of one run in a search for
    /// the highest rate.
    pub(crate) fn at_rate(&self, rate: f64) -> Self {
        Self { target: self.target.clone(), swept: [&[SweptValue::rate(rate)], &self.swept[..]].concat() }
    }

    /// Returns this case without its first swept value. Cases for which the result is equal form one line of a chart,
    /// because the first swept flag is the horizontal axis.
    pub(crate) fn without_first_swept(&self) -> Self {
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
pub(crate) fn group_by_key<T, K: PartialEq>(
    items: impl IntoIterator<Item = T>,
    key_of: impl Fn(&T) -> K,
) -> Vec<Vec<T>> {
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
