//! The arguments that choose partitions.
//!
//! *Why* topics have a flag of their own: `orders-1` may be the name of a topic too.

use std::collections::BTreeSet;

use kafka_client::Client;

use crate::Failure;
use crate::survey::{Partition, Survey};

#[derive(Debug, clap::Args)]
#[group(required = true)]
pub(super) struct Selection {
    /// Partitions, such as orders-0
    #[arg(value_name = "TOPIC-N", value_delimiter = ',')]
    pub(super) partitions: Vec<String>,
    /// All partitions of these topics
    #[arg(short, long, value_name = "TOPIC,..", value_delimiter = ',')]
    pub(super) topic: Vec<String>,
    /// All partitions, also those of internal topics
    #[arg(long, conflicts_with_all = ["partitions", "topic"])]
    pub(super) all: bool,
}

impl Selection {
    /// Fails unless every name is found.
    pub(super) fn of<'a>(&self, client: &mut Client, survey: &'a Survey) -> Result<Vec<&'a Partition>, Failure> {
        if self.all {
            survey.check_whole(client)?;
        }
        let is_topic = |name: &str| survey.partition(name, 0).is_some();
        let mut missing = BTreeSet::from_iter(&self.partitions);
        let is_chosen = |it: &&Partition| missing.remove(&it.name()) || self.all || self.topic.contains(&it.topic);
        let chosen = survey.partitions.iter().filter(is_chosen).collect();
        Err(Failure::Final(match (missing.first(), self.topic.iter().find(|name| !is_topic(name))) {
            (Some(name), _) if is_topic(name) => format!("{name} is a topic: write {name}-0, or --topic {name}"),
            (Some(name), _) => format!("there is no partition {name}; see `chronik partition list --all`"),
            (_, Some(name)) => format!("there is no topic {name}; see `chronik topic list`"),
            (None, None) => return Ok(chosen),
        }))
    }
}
