//! Names the likely bottleneck of a run, with its evidence.
//!
//! Invariants: a cause is named only if measurements show it. A missing measurement is never evidence.

use serde::{Deserialize, Serialize};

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

/// All texts are plain sentences, which may quote a broker's error.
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
