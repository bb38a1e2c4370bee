//! `chronik-server health`: whether a cluster is healthy, and what is wrong with it.

use std::fmt;

use serde::Serialize;

use super::client::NO_CONTROLLER;
use super::operator::{Common, Outcome, Verdict};
use super::partitions::{self, State};
use super::survey::Survey;
use super::table::{count, ids, or_dash, printable};

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    common: Common,
}

#[derive(Serialize)]
struct Health {
    healthy: bool,
    /// Sentences, the worst first.
    problems: Vec<String>,
    cluster_id: String,
    controller: Option<i32>,
    brokers: usize,
    fenced_brokers: Vec<i32>,
    partitions: usize,
    lost_offsets: usize,
    damaged: usize,
    no_leader: usize,
    under_min_isr: usize,
    under_replicated: usize,
    moving: usize,
}

pub(super) fn run(args: &Args) -> Outcome {
    let client = &mut args.common.client();
    let mut survey = Survey::take(client)?;
    survey.find_damage(client);
    let states = partitions::states(client, &survey)?;
    let [lost_offsets, no_leader, under_min_isr, under_replicated, damaged] =
        [State::LostOffsets, State::NoLeader, State::UnderMinIsr, State::UnderReplicated, State::Damaged]
            .map(|wanted| states.iter().filter(|states| states.contains(&wanted)).count());
    let stored = survey.stored(client, |_| true);
    let fenced_brokers: Vec<i32> = survey.brokers.iter().filter(|it| it.fenced).map(|it| it.id).collect();
    let down: Vec<i32> = survey.brokers.iter().filter(|it| !stored.contains_key(&it.id)).map(|it| it.id).collect();
    let mut problems = Vec::new();
    if survey.controller.is_none() {
        problems.push(NO_CONTROLLER.to_owned());
    }
    for (number, what) in [
        (lost_offsets, "with offsets that no replica has intact"),
        (no_leader, "without a leader"),
        (under_min_isr, "with too few in-sync replicas for acks=-1"),
        (under_replicated, "with a replica that is not in sync"),
        (damaged, "with damage whose repair waits for another broker"),
    ] {
        problems.extend((number > 0).then(|| format!("{} {what}", count(number, "partition"))));
    }
    if !down.is_empty() {
        problems.push(format!("{} down or cut off: {}", count(down.len(), "broker"), ids(&down)));
    }
    for (broker, stored) in &stored {
        problems.extend(stored.failed_directories.iter().map(|path| format!("{path} has failed on broker {broker}")));
    }
    let health = Health {
        healthy: problems.is_empty(),
        problems,
        controller: survey.controller,
        brokers: survey.brokers.len(),
        fenced_brokers,
        partitions: states.len(),
        lost_offsets,
        damaged,
        no_leader,
        under_min_isr,
        under_replicated,
        moving: survey.partitions.iter().filter(|it| it.is_moving).count(),
        cluster_id: survey.cluster_id,
    };
    args.common.print(&health);
    Ok(Verdict::fine_if(health.healthy))
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "cluster {} is {}",
            printable(&self.cluster_id),
            if self.healthy { "healthy" } else { "in trouble" }
        )?;
        self.problems.iter().try_for_each(|problem| writeln!(f, "  {}", printable(problem)))?;
        let (brokers, partitions) = (count(self.brokers, "broker"), count(self.partitions, "partition"));
        writeln!(f, "controller {}, {brokers}, {partitions}, {} moving", or_dash(self.controller), self.moving)
    }
}
