//! The sides of the matrix, and the clusters behind them: started here, or running on other machines.
//!
//! Invariants: all started clusters share one file system, and run until the last row of their table is measured.
//! Why one Kafka serves two sides: `flush.messages` is a topic config, and warming a second cluster takes minutes.

use std::path::Path;
use std::rc::Rc;

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use harness::broker;
use harness::cluster::Cluster;
use project::build::SERVER;
use project::workspace;
use serde::{Deserialize, Serialize};

use super::Options;
use crate::clusters::{self, RETENTION_CHECK, Started};
use crate::topics::Topics;

/// Kafka keeps deleted files for a minute, and deletes none in its first half minute. They would fill the disk.
const PROMPT_DELETION: [&str; 2] = ["log.segment.delete.delay.ms=100", "log.initial.task.delay.ms=100"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Side {
    /// This broker.
    Chronik,
    /// Apache Kafka, which acknowledges without a flush.
    Kafka,
    /// Apache Kafka with `flush.messages=1`.
    KafkaFlush,
    /// A program that only receives, checksums, writes and answers.
    Floor,
}

impl Side {
    pub(super) fn name(self) -> String {
        self.to_possible_value().expect("no side is hidden").get_name().to_owned()
    }

    pub(super) fn has_brokers(self) -> bool {
        self != Side::Floor
    }

    pub(super) fn is_kafka(self) -> bool {
        matches!(self, Side::Kafka | Side::KafkaFlush)
    }
}

#[derive(Clone)]
pub(super) struct Brokers {
    pub side: Side,
    pub nodes: u16,
    /// The `host:port` of each broker.
    pub addresses: Vec<String>,
    /// `None` if the brokers run on other machines.
    started: Option<Rc<Started>>,
}

impl Brokers {
    /// Starts or reaches the brokers of all sides that have some.
    pub(super) fn of_each(sides: &[Side], options: &Options, folder: &Path, nodes: u16) -> Result<Vec<Self>> {
        let mut all: Vec<Self> = Vec::new();
        for &side in sides.iter().filter(|side| side.has_brokers()) {
            let brokers =
                match (all.iter().find(|other| other.side.is_kafka() && side.is_kafka()), options.address(side)) {
                    (Some(kafka), _) => Ok(kafka.as_side(side)),
                    (None, Some(bootstrap)) => Self::reach(side, bootstrap, nodes),
                    (None, None) => Self::start(side, options, folder, nodes),
                };
            all.push(brokers.with_context(|| format!("the brokers of {}", side.name()))?);
        }
        Ok(all)
    }

    fn reach(side: Side, bootstrap: &str, nodes: u16) -> Result<Self> {
        let addresses = Topics::at_any(bootstrap)?.brokers()?;
        ensure!(addresses.len() == usize::from(nodes), "--nodes is {nodes}, but the cluster has {}", addresses.len());
        Ok(Self { side, nodes, addresses, started: None })
    }

    fn start(side: Side, options: &Options, folder: &Path, nodes: u16) -> Result<Self> {
        let folder = workspace::empty_folder(folder.join(side.name()))?;
        let port = options.port + 10 * side as u16;
        let mut ours = broker::Options::with(&[RETENTION_CHECK]);
        ours.settings.extend_from_slice(&options.own.settings);
        let ours = options.own.shards.into_iter().fold(ours, broker::Options::shards);
        let cluster = match side.is_kafka() {
            true => clusters::kafka(&folder, port, nodes, &[&PROMPT_DELETION[..], &[RETENTION_CHECK]].concat())?,
            false => Cluster::chronik(&SERVER.path(), &folder, port, nodes, |_| ours.clone())?,
        };
        let started = Started::new(cluster)?;
        Ok(Self { side, nodes, addresses: started.addresses.clone(), started: Some(Rc::new(started)) })
    }

    /// The same brokers, with the topic configs of another side.
    pub(super) fn as_side(&self, side: Side) -> Self {
        Self { side, ..self.clone() }
    }

    pub(super) fn bootstrap(&self) -> String {
        self.addresses.join(",")
    }

    /// The processes, if they run on this machine.
    pub(super) fn cluster(&self) -> Option<&Cluster> {
        self.started.as_ref().map(|started| &started.cluster)
    }
}
