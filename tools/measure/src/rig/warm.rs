//! Warms the brokers up with unmeasured runs of a row's load. Apache Kafka gets many runs, because its JVM needs
//! minutes to compile the hot paths. Chronik gets runs until no shard creates its journal file during one.
//!
//! Why Kafka's CPU time for a record decides: under a load with a fixed rate, the rate cannot show an improvement.
//! Why groups of turns are compared: a single turn varies more than the JVM gains in it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use anyhow::{Result, ensure};

use super::brokers::KAFKA_RELEASE;
use super::{Brokers, Rig, report};
use crate::clusters::journal_files;
use crate::turns::{CPU_EACH, Side, Turn};

/// The number of consecutive warm-up runs whose CPU times are added up, and compared with the group before them.
const TURNS_PER_GROUP: usize = 3;
/// Kafka counts as warm when a group of runs needs at most this fraction less CPU time than the previous group.
const CPU_SAVING_MAX: f64 = 0.03;
/// The shortest warm-up of a newly started Kafka, with one broker and with three. The JIT compilers are busy for about
/// this long, and the CPU time may meanwhile look as if it had stopped falling.
const FIRST_WARM_UP_SECONDS_MIN: [u64; 2] = [90, 150];
const WARM_UP_SECONDS_MAX: u32 = 300;

impl Rig<'_> {
    /// Repeats `turn` on each side that has brokers, until that side is warm. Returns each side's last figures.
    pub(crate) fn warm(&mut self, mut turn: impl FnMut(&mut Brokers) -> Result<Turn>) -> Result<BTreeMap<Side, Turn>> {
        let seconds_max = self.changes.warm_up_max.unwrap_or(WARM_UP_SECONDS_MAX).into();
        let mut last_turns = BTreeMap::new();
        let mut is_capped = false;
        let first_seconds_min = FIRST_WARM_UP_SECONDS_MIN[usize::from(self.row.setup.nodes > 1)];
        let sides = BTreeSet::from_iter(self.row.setup.sides.iter().map(|side| side.in_usual_turns()));
        for side in sides.into_iter().filter(|side| *side != Side::Floor) {
            let is_kafka = side.served_by() == Side::Kafka;
            let started = Instant::now();
            let mut costs = Vec::new();
            let last = loop {
                let journals = journal_files(&self.running.brokers_of(side)?.cluster);
                // A cold Kafka may fail records, so a failed turn does not end its warm-up.
                let last = report(self.row, "warm-up", side, turn(self.running.brokers_of(side)?));
                costs.extend(last.get(CPU_EACH));
                let seconds = started.elapsed().as_secs();
                let is_warm = match is_kafka {
                    true => has_levelled(&costs) && (self.running.is_kafka_warm || seconds >= first_seconds_min),
                    false => journal_files(&self.running.brokers_of(side)?.cluster) == journals,
                };
                if is_warm || seconds >= seconds_max {
                    is_capped |= is_kafka && !is_warm;
                    break last;
                }
                let brokers = &mut self.running.brokers_of(side)?.cluster.brokers;
                ensure!(brokers.iter_mut().all(|broker| broker.is_running()), "a broker has ended");
            };
            ensure!(!last.0.is_empty(), "the warm-up of {} has failed", side.name());
            last_turns.insert(side, last);
            if is_kafka {
                self.running.is_kafka_warm = true;
                let end =
                    if is_capped { "**but may still have been getting faster**" } else { "until it got no faster" };
                self.warm_up_note = format!("Kafka {KAFKA_RELEASE} was warmed with each load, {end}.");
                println!("{}", self.warm_up_note);
            }
        }
        Ok(last_turns)
    }
}

/// Whether Kafka's CPU time for a record has stopped falling. `costs` has that time for each warm-up run so far.
fn has_levelled(costs: &[f64]) -> bool {
    let mut sums = costs.rchunks_exact(TURNS_PER_GROUP).map(|turns| turns.iter().sum::<f64>());
    sums.next().zip(sums.next()).is_some_and(|(last, before)| last >= before * (1.0 - CPU_SAVING_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_slow_turn_does_not_end_the_warm_up() {
        let costs = [100.0, 50.0, 33.0, 25.0, 20.0, 29.0, 17.0, 16.0, 17.0, 17.0, 16.0, 16.0];
        assert_eq!((0..=costs.len()).find(|turns| has_levelled(&costs[..*turns])), Some(12));
    }
}
