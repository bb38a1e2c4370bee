//! The scenarios that can be run for a seed, and the result of a run.

use anyhow::{Result, anyhow, bail};

use crate::check::History;
use crate::injected::{self, InjectedFaults, Sought};
use crate::world::{Stopped, World};
use crate::{broker, cluster, compacted, groups};

/// Runs a seed, for at most this many steps of virtual time. If a guarantee was violated, the error says which one.
pub(crate) type Run = fn(u64, Option<u64>, InjectedFaults) -> (Report, Result<()>);

pub(crate) struct Scenario {
    pub run: Run,
    /// Faults that the scenario must be able to find.
    pub planted: &'static [Sought],
    /// The command-line flag that chooses the scenario.
    pub flag: &'static str,
}

pub(crate) const BROKER: Scenario = Scenario { run: broker::run, planted: injected::IN_ONE, flag: "" };
pub(crate) const CLUSTER: Scenario = Scenario { run: cluster::run, planted: injected::IN_CLUSTER, flag: "--cluster " };
/// One broker, with a compacted topic.
pub(crate) const COMPACTED: Scenario =
    Scenario { run: compacted::run, planted: injected::IN_COMPACTED, flag: "--compacted " };
/// A cluster with a consumer group.
pub(crate) const GROUPS: Scenario = Scenario { run: groups::run, planted: injected::IN_GROUPS, flag: "--groups " };

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Report {
    /// What happened, as text.
    pub trace: String,
    /// Hash of everything that happened.
    pub digest: u64,
    /// How many steps of virtual time the run took.
    pub steps: u64,
}

impl Report {
    pub(crate) fn of(world: &World) -> Report {
        Report { trace: world.trace.to_string(), digest: world.digest(), steps: world.steps() }
    }
}

/// The verdict on a run that ends when its clients are done or have noticed a broken promise.
pub(crate) fn finished(breach: Option<&str>, stopped: Stopped) -> Result<()> {
    match (breach, stopped) {
        (Some(breach), _) => Err(anyhow!("{breach}")),
        (None, Stopped::Condition | Stopped::Steps) => Ok(()),
        (None, stopped) => Err(anyhow!("nothing breaks any more, and the clients are not done: {stopped:?}")),
    }
}

/// The verdict on a run, from what its clients were told and why it stopped.
pub(crate) fn verdict(history: &History, stopped: Stopped) -> Result<()> {
    history.verdict(stopped == Stopped::Condition)?;
    match stopped {
        Stopped::Condition | Stopped::Steps => Ok(()),
        Stopped::Died => bail!("a broker ended itself, though its disk had not failed"),
        Stopped::Time | Stopped::Quiet => {
            let (producers, consumers) = history.done();
            bail!("nothing breaks any more, but only {producers} producers and {consumers} consumers are done")
        }
    }
}
