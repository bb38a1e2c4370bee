//! What a row is measured on: the running brokers of its sides, which take turns.
//!
//! Invariants: all sides run all the time on one file system, and only one has load at a time. The turns go A B, B A,
//!   A B and so on, so that a drift favours no side. A failed turn leaves a gap, and the rounds go on.

mod brokers;
mod warm;

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
pub(crate) use brokers::Brokers;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

use crate::disk::{self, Mounted};
use crate::options::{Changes, Options};
use crate::table::{Row, Setup};
use crate::turns::{Side, Turn, Turns};

pub(crate) struct Running {
    pub setup: Setup,
    pub folder: PathBuf,
    pub brokers: BTreeMap<Side, Brokers>,
    is_kafka_warm: bool,
    /// The cores that this process had before the setup restricted them.
    cores: CpuSet,
    /// Dropped after the brokers.
    _mounted: Option<Mounted>,
}

impl Running {
    pub(crate) fn start(setup: &Setup, options: &Options) -> Result<Self> {
        let folder = disk::folder("measure")?;
        let _mounted = setup.disk.map(|disk| disk.mount(&folder, options.gib)).transpose()?;
        let cores = sched_getaffinity(None)?;
        let mut running =
            Self { setup: setup.clone(), folder, brokers: BTreeMap::new(), is_kafka_warm: false, cores, _mounted };
        let mut load_cores = cores;
        // A process inherits the cores that its parent has at that moment.
        if let Some(first) = (0..CpuSet::MAX_CPU).find(|core| setup.is_on_one_core && cores.is_set(*core)) {
            ensure!(cores.count() > 1, "this row needs a second core for the load");
            let mut broker_cores = CpuSet::new();
            broker_cores.set(first);
            load_cores.unset(first);
            sched_setaffinity(None, &broker_cores)?;
        }
        for side in setup.sides.iter().copied().map(served_by) {
            if side != Side::Floor && !running.brokers.contains_key(&side) {
                let brokers = Brokers::start(side, setup, &options.changes.settings, &running.folder);
                running.brokers.insert(side, brokers.with_context(|| format!("the brokers of {}", side.name()))?);
            }
        }
        sched_setaffinity(None, &load_cores)?;
        Ok(running)
    }

    /// The brokers that serve a side.
    pub(crate) fn of(&mut self, side: Side) -> Result<&mut Brokers> {
        let brokers = self.brokers.get_mut(&served_by(side)).context("this side has no brokers")?;
        brokers.side = side;
        Ok(brokers)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _restored = sched_setaffinity(None, &self.cores);
    }
}

/// One Kafka serves two sides, because `flush.messages` is a topic config.
fn served_by(side: Side) -> Side {
    if side == Side::KafkaFlush { Side::Kafka } else { side }
}

pub(crate) struct Rig<'a> {
    pub row: &'a Row,
    pub changes: &'a Changes,
    pub running: &'a mut Running,
    /// How Kafka was warmed for this row.
    pub note: String,
}

impl Rig<'_> {
    /// A size after `--percent`.
    pub(crate) fn scaled(&self, full: u32) -> u32 {
        (f64::from(full) * f64::from(self.changes.percent.unwrap_or(100)) / 100.0).ceil() as u32
    }

    /// Warms the sides with `turn`, and then measures it.
    pub(crate) fn compare(&mut self, mut turn: impl FnMut(&mut Brokers) -> Result<Turn>) -> Result<Turns> {
        self.warm(&mut turn)?;
        Ok(self.rounds(turn))
    }

    pub(crate) fn rounds(&mut self, mut turn: impl FnMut(&mut Brokers) -> Result<Turn>) -> Turns {
        take_turns(self.row, self.row.setup.sides.iter().copied().collect(), |side| turn(self.running.of(side)?))
    }

    /// The rounds of a row that starts its own brokers.
    pub(crate) fn alone(&self, mut turn: impl FnMut() -> Result<Turn>) -> Turns {
        take_turns(self.row, vec![Side::Chronik], |_| turn())
    }
}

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

/// Prints the outcome of a turn.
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
        assert_eq!(turns.failed(), 1);
        assert_eq!(turns.0[&Kafka][1].0["pair.1"], 3.0);
    }
}
