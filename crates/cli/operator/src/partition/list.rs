//! `chronik partition list`: the partitions that are in trouble, the worst first.
//!
//! *Invariants*: a replica that a move is still copying is no trouble, and neither is an asynchronous one.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use config::topic::loss::show_offsets;
use extensions::damage::{DamagedOffsets, OUTCOME_WARNING};
use kafka_client::{Client, NO_CONTROLLER};
use metadata::controller::is_internal_topic;
use serde::Serialize;

use crate::survey::{self, Partition, Stored, Survey};
use crate::table::{ids, or_dash, printable, table};
use crate::{Common, Failure, Outcome, Verdict};

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    common: Common,
    /// Also lists the partitions that are not in trouble
    #[arg(long)]
    all: bool,
}

/// The worst comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum State {
    /// No replica has a usable copy of some offsets.
    LostOffsets,
    NoLeader,
    /// Too few replicas are in sync for acks=-1.
    UnderMinIsr,
    /// The disk of an in-sync replica is full or at its limit, so writes are refused.
    NoSpace,
    UnderReplicated,
    /// A repair waits for a replica that does not answer.
    Damaged,
    Ok,
}

impl State {
    fn of(partition: &Partition, min_insync_replicas: usize) -> State {
        let established = partition.established();
        if partition.leader.is_none() {
            State::NoLeader
        } else if partition.isr.len() < min_insync_replicas.min(established.len()) {
            State::UnderMinIsr
        } else if established.iter().any(|replica| !partition.isr.contains(replica)) {
            State::UnderReplicated
        } else {
            State::Ok
        }
    }

    fn by_damage(partition: &Partition) -> State {
        let each =
            partition.damaged.iter().map(|it| it.waits_for.as_ref().map_or(State::LostOffsets, |_| State::Damaged));
        each.min().unwrap_or(State::Ok)
    }

    fn name(self) -> &'static str {
        match self {
            State::LostOffsets => "lost-offsets",
            State::Damaged => "damaged",
            State::NoLeader => "no-leader",
            State::UnderMinIsr => "under-min-isr",
            State::UnderReplicated => "under-replicated",
            State::NoSpace => "no-space",
            State::Ok => "ok",
        }
    }
}

/// The states of each partition of the survey, in its order: by its replicas, and by its damage.
pub(crate) fn states(client: &mut Client, survey: &Survey) -> Result<Vec<[State; 2]>, Failure> {
    let short = survey.partitions.iter().filter(|partition| State::of(partition, 1) == State::UnderReplicated);
    let minimums = survey::minimums(client, short)?;
    let both = |it: &Partition| [State::of(it, minimums.get(&it.topic).copied().unwrap_or(1)), State::by_damage(it)];
    Ok(survey.partitions.iter().map(both).collect())
}

#[derive(Serialize)]
struct Listing {
    is_outdated: bool,
    partitions: Vec<Row>,
}

#[derive(Serialize)]
struct Row {
    state: State,
    /// The in-sync replicas on full disks.
    without_space: Vec<i32>,
    #[serde(flatten)]
    partition: Partition,
}

impl Row {
    fn new(state: State, partition: Partition, stored: &BTreeMap<i32, Stored>) -> Row {
        let is_full = |broker: &i32| stored.get(broker).is_some_and(|it| it.without_space.contains(&partition.name()));
        let without_space = Vec::from_iter(partition.isr.iter().copied().filter(is_full));
        // Coordinators may write beyond a disk's limit.
        let refuses = !without_space.is_empty() && !is_internal_topic(&partition.topic);
        let state = if refuses { state.min(State::NoSpace) } else { state };
        Row { state, without_space, partition }
    }
}

pub(crate) fn run(args: &Args) -> Outcome {
    let client = &mut args.common.client();
    let mut survey = Survey::take(client)?;
    survey.find_damage(client);
    let (is_outdated, stored) = (survey.controller.is_none(), survey.stored(client, |_| true));
    let rows = states(client, &survey)?.into_iter().zip(survey.partitions);
    let rows = rows.map(|([one, other], partition)| Row::new(one.min(other), partition, &stored));
    let mut partitions: Vec<Row> = rows.filter(|row| args.all || row.state != State::Ok).collect();
    partitions.sort_by_key(|row| row.state);
    let verdict = Verdict::fine_if(!is_outdated && partitions.iter().all(|row| row.state == State::Ok));
    args.common.print(&Listing { is_outdated, partitions });
    Ok(verdict)
}

impl fmt::Display for Listing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_outdated {
            writeln!(f, "{NO_CONTROLLER}\nThis is the last state that it knew:")?;
        }
        if self.partitions.is_empty() {
            return writeln!(f, "no partition {} in trouble", if self.is_outdated { "was" } else { "is" });
        }
        let rows = self.partitions.iter().map(|Row { state, partition: it, .. }| {
            let [replicas, isr, eligible, offline, asynchronous] =
                [&it.replicas, &it.isr, &it.eligible, &it.offline, &it.asynchronous].map(|brokers| ids(brokers));
            [it.name(), state.name().to_owned(), or_dash(it.leader), replicas, isr, eligible, offline, asynchronous]
        });
        table(f, ["PARTITION", "STATE", "LEADER", "REPLICAS", "IN-SYNC", "ELIGIBLE", "OFFLINE", "ASYNC"], rows)?;
        for broker in BTreeSet::from_iter(self.partitions.iter().flat_map(|row| &row.without_space)) {
            writeln!(f, "a full disk of broker {broker} refuses writes: see `chronik broker dirs {broker}`")?;
        }
        let mut damaged = self.partitions.iter().flat_map(|row| &row.partition.damaged);
        damaged.try_for_each(|damaged| writeln!(f, "{}", printable(&describe(damaged))))
    }
}

pub(crate) fn describe(damaged: &DamagedOffsets) -> String {
    let DamagedOffsets { broker, topic, partition, waits_for, .. } = damaged;
    if let Some(folder) = &damaged.store_folder {
        let offsets = show_offsets(&damaged.offsets());
        return format!(
            "{topic}-{partition}: offsets {offsets} are damaged or missing in {folder}; no replica has a usable copy. \
             Put the objects back, or give the records up with `chronik partition accept-loss {topic}-{partition} {offsets}`"
        );
    }
    let state = waits_for.as_ref().map_or("no replica has a usable copy".to_owned(), |it| format!("waiting for {it}"));
    let risk = if damaged.risks_outcomes { format!(". Without them, {OUTCOME_WARNING}") } else { String::new() };
    format!(
        "{topic}-{partition}: offsets {} are damaged on broker {broker}; {state}{risk}",
        show_offsets(&damaged.offsets())
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_trouble_for_the_partitions_that_are_in_sync_on_it() {
        let partition = Partition { isr: vec![1, 2], ..Partition::default() };
        let full = || Stored { without_space: [partition.name()].into(), ..Stored::default() };
        let state = |broker| Row::new(State::Ok, partition.clone(), &[(broker, full())].into()).state;
        assert_eq!([2, 3].map(state), [State::NoSpace, State::Ok]);
    }

    #[test]
    fn replicas_that_are_being_added_do_not_count_as_missing() {
        let state = |isr: &[i32], adding: &[i32]| {
            let (isr, adding, leader) = (isr.to_vec(), adding.to_vec(), isr.first().copied());
            State::of(&Partition { replicas: vec![1, 2, 3], isr, adding, leader, ..Partition::default() }, 2)
        };
        assert_eq!(state(&[1, 2, 3], &[]), State::Ok);
        assert_eq!(state(&[1], &[2, 3]), State::Ok);
        assert_eq!(state(&[1, 2], &[]), State::UnderReplicated);
        assert_eq!(state(&[1], &[3]), State::UnderMinIsr);
        assert_eq!(state(&[], &[]), State::NoLeader);
    }
}
