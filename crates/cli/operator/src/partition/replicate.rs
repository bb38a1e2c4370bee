//! `chronik partition replicate`: changes the replication factor of topics.

use metadata::image::{PLACEMENT, Placement};
use model::BrokerId;
use units::count;

use super::moves::Look;
use super::reassign::{Balancer, Manner};
use super::selection::Selection;
use super::spread::spread;
use crate::survey::{self, Partition};
use crate::{Outcome, note};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The topics
    #[arg(value_name = "TOPIC", required_unless_present = "all")]
    topics: Vec<String>,
    /// All topics without a replica.placement, also the internal ones
    #[arg(long, conflicts_with = "topics")]
    all: bool,
    /// The number of replicas of each partition
    #[arg(short = 'r', long, value_name = "N", alias = "replicas", value_parser = clap::value_parser!(u16).range(1..))]
    factor: u16,
    #[command(flatten)]
    manner: Manner,
}

pub(crate) fn run(args: &Args) -> Outcome {
    let (client, factor) = (&mut args.manner.common.client(), usize::from(args.factor));
    let mut look = Look::take(client)?;
    look.survey.find_damage(client);
    let selection = Selection { partitions: Vec::new(), topic: args.topics.clone(), all: args.all };
    let mut chosen = selection.of(client, &look.survey)?;
    let topics = chosen.iter().map(|it| it.topic.as_str()).collect();
    let placed = survey::configs(client, topics, PLACEMENT, |text| Placement::parse(text).ok()?)?;
    for (topic, placement) in &placed {
        let why =
            format!("{topic} gets its replicas from {PLACEMENT}={placement}: change that with `chronik topic alter`");
        if !args.all {
            return Err(why.into());
        }
        note(why);
    }
    chosen.retain(|it| !placed.contains_key(&it.topic));
    let draining = survey::balance(client)?.draining;
    let has_room = |id| look.stored.get(&id).is_some_and(|it| it.directories.iter().any(|it| !it.failed && !it.full));
    let allowed =
        |it: &Partition, id: i32| it.replicas.contains(&id) || has_room(id) && !draining.contains(&BrokerId(id));
    let targets = spread(&look.survey, &chosen, |_| factor, allowed);
    if let Some(it) = targets.iter().find(|it| it.replicas.len() < factor) {
        let (name, most) = (it.name(), count(it.replicas.len(), "replica"));
        return Err(format!("{name} can have only {most}: no further broker runs, has room and is not draining").into());
    }
    args.manner.reassign(client, &look, targets, Balancer::GoesOn)
}
