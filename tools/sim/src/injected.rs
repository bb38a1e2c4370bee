//! Bugs that can be injected into a broker, its disk or its network, to show that the simulator finds them.
//!
//! *Invariants*: a row of [`BUGS`] is the only way to inject a bug into a run, and it is also the bug's test
//! (`--find-injected`).

mod table;
mod tunes;

pub(crate) use table::BUGS;

use anyhow::{Context, Result};
use net::stream::sim::SimNetOptions;
use storage::disk::SimDiskOptions;

use crate::check::Checker;
use crate::client::import::ImportFaults;
use crate::mix::Aim;

/// Bugs that few seeds find, each with a seed that once did. A search tries that seed first, which only saves time: a
/// change of the broker may make another seed the lucky one, and `--find-injected` then prints it.
const LUCKY_SEEDS: [(&str, u64); 10] = [
    ("check-import-in-handler", 13),
    ("drop-cut-batch", 4),
    ("hide-lost-directory", 9),
    ("keep-producer-epoch", 4),
    ("keep-torn-tail", 9),
    ("lead-from-log-end", 12),
    ("remove-markers-early", 9),
    ("replay-what-was-cut", 13),
    ("trust-restored-directory", 15),
    ("trust-source", 9),
];

pub(crate) struct Bug {
    pub name: &'static str,
    inject: fn(&mut InjectedFaults),
    pub aim: Aim,
    /// The bug counts as found only if one of these fails.
    pub checkers: &'static [Checker],
}

impl Bug {
    pub(crate) fn faults(&self) -> InjectedFaults {
        let mut faults = InjectedFaults::default();
        (self.inject)(&mut faults);
        faults
    }

    /// The seeds from 1 to `seeds_max`, in the order in which a search for this bug tries them.
    pub(crate) fn seeds_to_try(&self, seeds_max: u64) -> impl Iterator<Item = u64> {
        let lucky = LUCKY_SEEDS.iter().find(|(name, seed)| *name == self.name && *seed <= seeds_max);
        let lucky = lucky.map(|(_, seed)| *seed);
        lucky.into_iter().chain((1..=seeds_max).filter(move |seed| Some(*seed) != lucky))
    }
}

pub(crate) fn named(name: &str) -> Result<&'static Bug> {
    let names = || BUGS.iter().map(|bug| bug.name).collect::<Vec<_>>().join(", ");
    BUGS.iter().find(|bug| bug.name == name).with_context(|| format!("the bugs are {}", names()))
}

/// The injected faults of a broker, its disk, its network, and a take-over.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct InjectedFaults {
    pub broker: model::injected::InjectedFaults,
    pub import: ImportFaults,
    skip_flush: bool,
    forget_barrier: bool,
    take_over_early: bool,
    never_probe: bool,
}

impl InjectedFaults {
    pub(crate) fn of_net(&self, options: SimNetOptions) -> SimNetOptions {
        SimNetOptions { bug_never_probe: self.never_probe, ..options }
    }

    pub(crate) fn of_disk(&self, options: SimDiskOptions) -> SimDiskOptions {
        SimDiskOptions {
            bug_skip_flush: self.skip_flush,
            bug_forget_barrier: self.forget_barrier,
            bug_take_over_early: self.take_over_early,
            ..options
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The names of the fields that have this value.
    fn fields(faults: InjectedFaults, value: bool) -> Vec<String> {
        let (text, suffix) = (format!("{faults:#?}"), format!(": {value},"));
        text.lines().filter_map(|line| Some(line.trim().strip_suffix(&suffix)?.to_owned())).collect()
    }

    #[test]
    fn every_fault_that_the_broker_offers_has_a_row() {
        let mut all = InjectedFaults::default();
        for bug in BUGS {
            // A sound broker refuses what this copier sends.
            let count = 1 + usize::from(bug.faults().import.copier.keep_producer_ids.is_on());
            assert_eq!(fields(bug.faults(), true).len(), count, "{}", bug.name);
            (bug.inject)(&mut all);
        }
        assert_eq!(fields(all, false), [""; 0]);
    }

    #[test]
    fn a_lucky_seed_changes_only_the_order_of_a_search() {
        for (name, lucky) in LUCKY_SEEDS {
            let bug = named(name).unwrap();
            let mut seeds = Vec::from_iter(bug.seeds_to_try(200));
            assert_eq!(seeds[0], lucky);
            seeds.sort_unstable();
            assert_eq!(seeds, Vec::from_iter(1..=200));
            assert!(bug.seeds_to_try(lucky - 1).eq(1..lucky));
        }
    }

    #[test]
    fn a_crash_does_not_count_as_finding_a_bug() {
        assert!(BUGS.iter().all(|bug| !bug.checkers.is_empty() && !bug.checkers.contains(&Checker::NoCrash)));
    }
}
