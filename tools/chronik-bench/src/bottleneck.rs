//! Names the likely bottleneck of a run, with its evidence.
//!
//! Invariants: a cause is named only if measurements show it. A missing measurement is never evidence.
//! Map: `observer` reads the counters of the `brokers` and of this process (`generator`) during the run. Their
//!   differences are the `facts`, from which the pure `judge` makes the [`Verdict`].

mod brokers;
mod facts;
mod generator;
mod judge;
mod observer;

use serde::{Deserialize, Serialize};

pub(crate) use observer::{Observed, Observer};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Cause {
    LoadGenerator,
    Quota,
    OneShard,
    AllProcessors,
    Drive,
    Follower,
}

/// All texts are plain sentences.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Verdict {
    /// `None` if nothing was saturated, or the evidence is unclear.
    pub cause: Option<Cause>,
    /// The finding, and what to try.
    pub headline: String,
    pub evidence: Vec<String>,
    /// What could not be measured, and why.
    pub unknown: Vec<String>,
}

impl Verdict {
    /// The lines of the text report: each sentence, and a label for the first one of each part.
    pub(crate) fn lines(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let headline = std::slice::from_ref(&self.headline);
        let parts = [("bottleneck", headline), ("evidence", &self.evidence), ("unknown", &self.unknown)];
        parts.into_iter().flat_map(|(label, texts)| {
            let sentences = texts.iter().flat_map(|text| text.split_inclusive(". ")).map(str::trim_end);
            std::iter::once(label).chain(std::iter::repeat("")).zip(sentences)
        })
    }
}
