//! Names the likely bottleneck of a run, with its evidence.
//!
//! Invariants: a cause is named only if measurements show it. A missing measurement is never evidence.
//! Map: `observer` reads the counters of the brokers (`brokers`) and of this process (`generator`) during the run. The
//!   differences between the readings are the `facts`, from which `judge` makes the [`Verdict`] without any I/O.
//!   `changes` counts the changes of leaders and ISRs.

mod brokers;
mod changes;
mod facts;
mod generator;
mod judge;
mod observer;

use serde::{Deserialize, Serialize};

pub(crate) use changes::Changes;
pub(crate) use observer::{Observer, StoppedObserver};

/// The kind of resource or setting that has limited a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Cause {
    LoadGenerator,
    Quota,
    OneShard,
    AllProcessors,
    Drive,
    Follower,
    /// A broker's whole process did not run for a while.
    Pause,
}

/// The likely bottleneck of a run and the evidence for it, in plain sentences for the report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Verdict {
    /// The bottleneck. `None` if nothing was saturated, or the evidence is unclear.
    pub cause: Option<Cause>,
    /// States the finding, and what the user should try next.
    pub headline: String,
    pub evidence: Vec<String>,
    /// What could not be measured, and why.
    pub unknown: Vec<String>,
}

impl Verdict {
    /// Returns the verdict for the text report, as one (label, sentence) pair for each line. The verdict has three
    /// parts: `headline`, `evidence` and `unknown`. The first sentence of each part gets the part's label, and the
    /// other sentences get an empty label.
    pub(crate) fn labels_and_sentences(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let headline = std::slice::from_ref(&self.headline);
        let parts = [("bottleneck", headline), ("evidence", &self.evidence), ("unknown", &self.unknown)];
        parts.into_iter().flat_map(|(label, texts)| {
            let sentences = texts.iter().flat_map(|text| text.split_inclusive(". ")).map(str::trim_end);
            std::iter::once(label).chain(std::iter::repeat("")).zip(sentences)
        })
    }
}
