//! `chronik partition move`: turns its flags or a file into a target for each partition.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::ArgGroup;

use super::file::{self, ANY, Target};
use super::moves::Look;
use super::reassign::{Balancer, Manner};
use super::selection::Selection;
use super::spread::spread;
use crate::survey::{Partition, Survey};
use crate::{Failure, Outcome};

#[derive(Debug, clap::Args)]
#[command(group = ArgGroup::new("destination").required(true).args(["to", "among", "dir", "file"]))]
#[command(mut_group("Selection", |group| group.required(false)))]
#[command(
    override_usage = "chronik partition move <TOPIC-N...|--topic TOPIC|--all> <--to|--among|--dir> [OPTIONS]\n       \
    chronik partition move --file FILE [OPTIONS]"
)]
pub struct Args {
    #[command(flatten)]
    selection: Selection,
    /// Exactly these brokers, the preferred leader first
    #[arg(long, value_name = "ID,..", value_delimiter = ',', requires = "Selection")]
    to: Vec<i32>,
    /// Moves the replicas on all other brokers to these, evenly and across racks
    #[arg(long, value_name = "ID,..", value_delimiter = ',', requires = "Selection")]
    among: Vec<i32>,
    /// Moves the replicas on one broker to this data directory
    #[arg(long, value_name = "PATH", requires_all = ["broker", "Selection"], conflicts_with = "throttle")]
    dir: Option<String>,
    /// The broker with that directory
    #[arg(long, value_name = "ID", conflicts_with_all = ["to", "among", "file"])]
    broker: Option<i32>,
    /// A plan in the JSON of Kafka's reassignment tool; `-` reads standard input
    #[arg(long, alias = "reassignment-json-file", conflicts_with = "Selection")]
    file: Option<PathBuf>,
    #[command(flatten)]
    manner: Manner,
}

pub(crate) fn run(args: &Args) -> Outcome {
    let (client, saved) = (&mut args.manner.common.client(), args.file.as_deref().map(file::read).transpose()?);
    let look = Look::take(client)?;
    let targets = match saved {
        Some(targets) => targets,
        None => targets(args, &look.survey, &args.selection.of(client, &look.survey)?)?,
    };
    args.manner.reassign(client, &look, targets, Balancer::Pauses)
}

fn targets(args: &Args, survey: &Survey, chosen: &[&Partition]) -> Result<Vec<Target>, Failure> {
    if let Some((broker, dir)) = args.broker.zip(args.dir.as_deref()) {
        let path = |id: i32| if id == broker { dir } else { ANY }.to_owned();
        let targets = Vec::from_iter(chosen.iter().filter(|it| it.target().contains(&broker)).map(|it| Target {
            log_dirs: Some(it.target().into_iter().map(path).collect()),
            ..Target::new(it, it.target())
        }));
        if targets.is_empty() {
            return Err(format!("broker {broker} has no replica of these partitions").into());
        }
        return Ok(targets);
    } else if !args.to.is_empty() {
        return Ok(chosen.iter().map(|it| Target::new(it, args.to.clone())).collect());
    }
    let among = args.among.iter().map(|id| Ok(survey.member(*id)?.id)).collect::<Result<BTreeSet<_>, Failure>>()?;
    match chosen.iter().find(|it| it.target().len() > among.len()) {
        Some(it) => {
            Err(format!("{} has {} replicas: name at least as many brokers", it.name(), it.target().len()).into())
        }
        None => Ok(spread(survey, chosen, |it| it.target().len(), |_, broker| among.contains(&broker))),
    }
}
