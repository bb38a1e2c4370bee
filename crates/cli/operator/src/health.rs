//! `chronik health`: whether a cluster is healthy, and what is wrong with it.
//!
//! The troubles are those of the status page, from the broker that answers. The command adds what it has seen itself
//! and that list lacks: a Kafka listener may fail while the brokers reach each other, and an earlier build has no list.

use std::fmt;

use extensions::trouble::{Kind, Trouble};
use kafka_client::NO_CONTROLLER;
use metadata::survival::Loss;
use serde::Serialize;
use units::count;

use crate::partition::list::{self, State};
use crate::survey::{self, Survey};
use crate::table::{ids, or_dash, printable, table};
use crate::{Common, Outcome, Verdict, note};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Lists what the loss of each site, rack and broker would stop
    #[arg(long)]
    losses: bool,
    #[command(flatten)]
    common: Common,
}

#[derive(Serialize)]
struct Health {
    healthy: bool,
    /// The sentences of the troubles that fail the command, the worst first.
    problems: Vec<String>,
    troubles: Vec<Row>,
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
    /// `None` if the broker's build does not tell.
    losses: Option<Vec<Loss>>,
    #[serde(skip)]
    lists_losses: bool,
}

#[derive(Serialize)]
struct Row {
    kind: String,
    severity: &'static str,
    fails: bool,
    what: String,
    remedy: String,
}

impl From<Trouble> for Row {
    fn from(it: Trouble) -> Row {
        Row { fails: it.fails_health(), kind: it.kind, severity: it.severity.name(), what: it.what, remedy: it.remedy }
    }
}

pub(crate) fn run(args: &Args) -> Outcome {
    let client = &mut args.common.client();
    let mut survey = Survey::take(client)?;
    survey.find_damage(client);
    let states = list::states(client, &survey)?;
    let [lost_offsets, no_leader, under_min_isr, under_replicated, damaged] =
        [State::LostOffsets, State::NoLeader, State::UnderMinIsr, State::UnderReplicated, State::Damaged]
            .map(|wanted| states.iter().filter(|states| states.contains(&wanted)).count());
    let stored = survey.stored(client, |_| true);
    let fenced_brokers: Vec<i32> = survey.brokers.iter().filter(|it| it.fenced).map(|it| it.id).collect();
    let silent = survey.brokers.iter().filter(|it| !it.fenced && !stored.contains_key(&it.id));
    let silent: Vec<i32> = silent.map(|it| it.id).collect();
    let mut seen = Vec::new();
    let mut add = |kind: Kind, what: String| seen.push(kind.trouble(what, ""));
    if survey.controller.is_none() {
        add(Kind::NoController, NO_CONTROLLER.to_owned());
    }
    for (number, kind, what) in [
        (lost_offsets, Kind::LostOffsets, "with offsets that no replica has intact"),
        (no_leader, Kind::NoLeader, "without a leader"),
        (under_min_isr, Kind::UnderMinIsr, "with too few in-sync replicas for acks=-1"),
        (under_replicated, Kind::UnderReplicated, "with a replica that is not in sync"),
        (damaged, Kind::LogsDamaged, "with damage whose repair waits for another broker"),
    ] {
        if number > 0 {
            add(kind, format!("{} {what}", count(number, "partition")));
        }
    }
    for (brokers, kind, what) in [
        (&fenced_brokers, Kind::BrokerDown, "down or cut off"),
        (&silent, Kind::BrokerSilent, "silent to this command"),
    ] {
        if !brokers.is_empty() {
            add(kind, format!("{} {what}: {}", count(brokers.len(), "broker"), ids(brokers)));
        }
    }
    for (broker, stored) in &stored {
        for path in stored.failed_directories() {
            add(Kind::DiskFailed, format!("{path} has failed on broker {broker}"));
        }
    }
    let mut troubles = survey::troubles(client)?.unwrap_or_else(|| {
        note("this broker's build does not list its troubles, such as a full disk: see its status page");
        Vec::new()
    });
    seen.retain(|seen| troubles.iter().all(|listed| listed.kind != seen.kind));
    troubles.extend(seen);
    troubles.sort_by_key(Trouble::rank);
    let problems: Vec<String> = troubles.iter().filter(|it| it.fails_health()).map(|it| it.what.clone()).collect();
    let losses = survey::losses(client)?;
    if args.losses && losses.is_none() {
        note("this broker's build does not tell what a loss would stop");
    }
    let health = Health {
        losses,
        lists_losses: args.losses,
        healthy: problems.is_empty(),
        problems,
        troubles: troubles.into_iter().map(Row::from).collect(),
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
        for trouble in &self.troubles {
            writeln!(f, "  {}{}", if trouble.fails { "" } else { "note: " }, printable(&trouble.what))?;
            if !trouble.remedy.is_empty() {
                writeln!(f, "    {}", printable(&trouble.remedy))?;
            }
        }
        let losses = self.losses.as_deref().unwrap_or_default();
        if self.lists_losses {
            table(f, ["LOST", "BROKERS", "METADATA", "NO WRITES", "NO READS"], losses.iter().map(loss_row))?;
        } else {
            for loss in losses.iter().filter(|loss| loss.kind != "broker" && loss.stops_anything()) {
                writeln!(f, "  the loss of {} {} would stop {}", loss.kind, printable(&loss.name), stopped_by(loss))?;
            }
        }
        let (brokers, partitions) = (count(self.brokers, "broker"), count(self.partitions, "partition"));
        writeln!(f, "controller {}, {brokers}, {partitions}, {} moving", or_dash(self.controller), self.moving)
    }
}

fn loss_row(loss: &Loss) -> [String; 5] {
    let brokers = ids(&Vec::from_iter(loss.brokers.iter().map(|broker| broker.0)));
    let metadata = if loss.stops_metadata { "stops" } else { "goes on" }.to_owned();
    [
        format!("{} {}", loss.kind, loss.name),
        brokers,
        metadata,
        loss.unwritable.to_string(),
        loss.unreadable.to_string(),
    ]
}

fn stopped_by(loss: &Loss) -> String {
    let parts = [
        loss.stops_metadata.then(|| "the metadata".to_owned()),
        (loss.unwritable > 0).then(|| format!("writes to {}", count(loss.unwritable, "partition"))),
        (loss.unreadable > 0).then(|| format!("reads of {}", count(loss.unreadable, "partition"))),
    ];
    Vec::from_iter(parts.into_iter().flatten()).join(", ")
}
