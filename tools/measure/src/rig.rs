//! Starts the brokers of all systems that a measurement compares, and gives the load to one system after the other.
//!
//! Invariants: all sides run all the time on the same file systems, and only one has load at a time. The order of the
//!   sides is reversed in every other round, so that a drift in the machine's speed favours no side. A failed turn is
//!   recorded without figures, and the rounds go on.

mod brokers;
mod secure;
mod warm;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;

use anyhow::{Context, Result, ensure};
pub(crate) use brokers::Brokers;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

use crate::disk::{self, LimitedDrives, Mounted};
use crate::options::{Options, RowChanges};
use crate::table::{Row, Setup};
use crate::turns::{Side, Turn, Turns};

/// The running brokers of all sides of a [`Setup`], and the file system that they share.
pub(crate) struct RunningSides {
    pub setup: Setup,
    pub folder: PathBuf,
    pub brokers: BTreeMap<Side, Brokers>,
    /// Whether Kafka has been warmed up for an earlier row, so that its JVM has compiled the common code.
    pub is_kafka_warm: bool,
    /// The cores that this process had before the setup restricted them.
    cores: CpuSet,
    /// The brokers' drives, if the setup limits them. The file systems are the last fields, so that the brokers end first.
    pub drives: Rc<LimitedDrives>,
    _mounted: Option<Mounted>,
}

impl RunningSides {
    /// Starts a cluster for each side of `setup`, which comes from [`Setup::of_brokers`].
    pub(crate) fn start(setup: &Setup, options: &Options) -> Result<Self> {
        let folder = disk::folder("measure")?;
        let _mounted = setup.disk.map(|disk| disk.mount(&folder, options.gib)).transpose()?;
        let drives = setup.drive_mib_per_s.map(|rate| LimitedDrives::mount(&folder, setup.nodes, rate, options.gib));
        let drives = Rc::new(drives.transpose()?.unwrap_or_default());
        let cores = sched_getaffinity(None)?;
        let mut running = Self {
            setup: setup.clone(),
            folder,
            brokers: BTreeMap::new(),
            is_kafka_warm: false,
            cores,
            drives,
            _mounted,
        };
        let mut load_cores = cores;
        // A child inherits this process's CPU affinity. So this process moves to the brokers' core while it starts
        // them, and then to the cores of the load.
        if let Some(first) = (0..CpuSet::MAX_CPU).find(|core| setup.is_on_one_core && cores.is_set(*core)) {
            ensure!(cores.count() > 1, "this row needs a second core for the load");
            let mut broker_cores = CpuSet::new();
            broker_cores.set(first);
            load_cores.unset(first);
            sched_setaffinity(None, &broker_cores)?;
        }
        for &side in &setup.sides {
            let brokers = Brokers::start(side, setup, &options.changes.settings, &running.folder, &running.drives);
            running.brokers.insert(side, brokers.with_context(|| format!("the brokers of {}", side.name()))?);
        }
        sched_setaffinity(None, &load_cores)?;
        Ok(running)
    }

    /// Returns the brokers that serve `side`, and notes in them that this side now has the load.
    pub(crate) fn brokers_of(&mut self, side: Side) -> Result<&mut Brokers> {
        let brokers = self.brokers.get_mut(&side.served_by()).context("this side has no brokers")?;
        brokers.side = side;
        Ok(brokers)
    }
}

impl Drop for RunningSides {
    fn drop(&mut self) {
        let _restored = sched_setaffinity(None, &self.cores);
    }
}

/// All that the function of a row needs: the row, the user's options, and the running brokers.
pub(crate) struct Rig<'a> {
    pub row: &'a Row,
    pub changes: &'a RowChanges,
    pub running: &'a mut RunningSides,
    /// A sentence for the docs that says how Kafka was warmed up for this row.
    pub warm_up_note: String,
}

impl Rig<'_> {
    /// Scales the size `full` by the option `--percent`.
    pub(crate) fn scaled(&self, full: u32) -> u32 {
        (f64::from(full) * f64::from(self.changes.percent.unwrap_or(100)) / 100.0).ceil() as u32
    }

    /// Runs `turn` on each side until that side is warm, and then runs the measured rounds with it.
    pub(crate) fn compare(&mut self, mut turn: impl FnMut(&mut Brokers) -> Result<Turn>) -> Result<Turns> {
        self.warm(&mut turn)?;
        Ok(self.rounds(turn))
    }

    /// Runs the measured rounds without a warm-up. In each round, `turn` is called with the brokers of each side.
    pub(crate) fn rounds(&mut self, mut turn: impl FnMut(&mut Brokers) -> Result<Turn>) -> Turns {
        take_turns(self.row, self.row.setup.sides.iter().copied().collect(), |side| {
            turn(self.running.brokers_of(side)?)
        })
    }

    /// Runs the rounds of a row whose `turn` starts its own brokers. The figures count as Chronik's.
    pub(crate) fn rounds_with_own_brokers(&self, mut turn: impl FnMut() -> Result<Turn>) -> Turns {
        take_turns(self.row, vec![Side::Chronik], |_| turn())
    }
}

/// Calls `turn` for each of the `sides` in each of the row's rounds, and collects the figures.
pub(crate) fn take_turns(row: &Row, mut sides: Vec<Side>, mut turn: impl FnMut(Side) -> Result<Turn>) -> Turns {
    let mut turns = Turns::default();
    for round in 1..=row.rounds {
        for &side in &sides {
            turns.0.entry(side).or_default().push(report(row, &format!("round {round}"), side, turn(side)));
        }
        sides.reverse();
    }
    turns
}

/// Prints the figures or the error of one run of the load. Returns the figures, which are empty after an error.
fn report(row: &Row, round: &str, side: Side, outcome: Result<Turn>) -> Turn {
    let text = outcome.as_ref().map_or_else(|error| format!("  FAILED: {error:#}"), Turn::to_string);
    println!("{}, {round}, {:<11}{text}", row.name, side.name());
    outcome.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::turns::Side::{Chronik, Kafka};

    #[test]
    fn every_other_round_is_reversed_and_a_failure_leaves_a_gap() {
        let mut order = Vec::new();
        let turns = take_turns(&crate::table::sections()[0].rows[0], vec![Chronik, Kafka], |side| {
            order.push(side);
            ensure!(order.len() != 2, "the second turn fails");
            Ok(Turn::from_json(&serde_json::json!({ "pair": [1, order.len()] })))
        });
        assert_eq!(order, [Chronik, Kafka, Kafka, Chronik, Chronik, Kafka]);
        assert_eq!(turns.failed_count(), 1);
        assert_eq!(turns.0[&Kafka][1].0["pair.1"], 3.0);
    }
}
