//! `chronik broker demote` and `promote`: take a broker's leaderships away without moving data, and allow them again.
//!
//! *Invariants*: the wish is a config of the broker, so it outlasts restarts. The controller moves the leaders.

use std::fmt;

use metadata::image::DEMOTED;
use serde::Serialize;
use units::count;

use crate::progress::{Left, Patience};
use crate::survey::{self, Partition, Survey};
use crate::{Common, Outcome, Verdict};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The broker's node id
    #[arg(value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    node: i32,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, clap::Args)]
pub struct Demotion {
    #[command(flatten)]
    args: Args,
    #[command(flatten)]
    patience: Patience,
}

#[derive(Serialize)]
struct Done {
    broker: i32,
    demoted: bool,
    /// The partitions that the broker leads now.
    leaders: usize,
}

pub(crate) fn demote(Demotion { args, patience }: &Demotion) -> Outcome {
    let (client, broker) = (&mut args.common.client(), args.node);
    Survey::take(client)?.member(broker)?;
    client.persist(|client| client.set_broker_config(Some(broker), DEMOTED, Some("true")))?;
    let demoted = client.persist(survey::balance)?.demoted;
    let may_lead = |id: &i32| demoted.iter().all(|demoted| demoted.0 != *id);
    let can_move = |it: &&Partition| it.leader == Some(broker) && it.isr.iter().any(may_lead);
    patience.watch(
        client,
        "the broker stays demoted, and the controller goes on moving its leaderships",
        |client| {
            let steps = Survey::take_current(client)?.partitions.iter().filter(can_move).count();
            let summary = format!("broker {broker} still leads {}", count(steps, "partition"));
            Ok((steps > 0).then(|| Left { summary, steps, ..Left::default() }))
        },
    )?;
    args.common.print(&Done { broker, demoted: true, leaders: leaders(&Survey::take(client)?, broker) });
    Ok(Verdict::Fine)
}

pub(crate) fn promote(args: &Args) -> Outcome {
    let (client, broker) = (&mut args.common.client(), args.node);
    let survey = Survey::take(client)?;
    survey.member(broker)?;
    client.persist(|client| client.set_broker_config(Some(broker), DEMOTED, None))?;
    args.common.print(&Done { broker, demoted: false, leaders: leaders(&survey, broker) });
    Ok(Verdict::Fine)
}

fn leaders(survey: &Survey, broker: i32) -> usize {
    survey.partitions.iter().filter(|it| it.leader == Some(broker)).count()
}

impl fmt::Display for Done {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Done { broker, demoted, leaders } = *self;
        match (demoted, leaders) {
            (false, _) => writeln!(f, "broker {broker} is no longer demoted"),
            (true, 0) => writeln!(f, "broker {broker} is demoted, and leads nothing"),
            (true, _) => {
                let partitions = count(leaders, "partition");
                writeln!(
                    f,
                    "broker {broker} is demoted, but leads {partitions} whose other replicas are missing, behind or demoted"
                )
            }
        }
    }
}
