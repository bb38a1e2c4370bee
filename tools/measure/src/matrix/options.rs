//! The command line of `cargo xtask matrix`.
//!
//! Invariants: only the published tables are stored, so a stored command names no address.
//!
//! With `--chronik-at`, the command measures running clusters on other machines. `--nodes` is their size, and
//! `--kafka-at` is optional. The command creates and deletes topics named `matrix-*`, and leaves out CPU time and
//! written bytes. Start both clusters with `log.retention.check.interval.ms=500`, and Kafka with
//! `log.segment.delete.delay.ms=100`. The command cannot sync remote disks between turns, so give each cluster its
//! own disks.

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};

use super::plan::{self, Plan};
use super::sides::Side;
use crate::disk::Disk;
use crate::shapes::{self, SHAPES, Shape};

const PREBUILT: &str = "CHRONIK_TEST_SERVER and CHRONIK_TEST_BENCH name a server and a chronik-bench to use instead of \
                        builds of this tree.";

/// Arguments of `cargo xtask matrix`.
#[derive(Args)]
#[command(after_help = PREBUILT)]
pub(crate) struct Options {
    /// Measures only these loads. A stored table loses its other rows.
    #[arg(long, value_name = "LOAD,..", value_delimiter = ',', value_parser = shapes::parser(|_| true))]
    only: Vec<&'static Shape>,
    /// Measured rounds of each row; each side has one turn in each.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(2..))]
    pub(super) rounds: u32,
    /// Measured seconds of a turn; fewer if its data would not fit on the disk.
    #[arg(long, default_value_t = 2.0, value_parser = seconds)]
    pub(super) seconds: f64,
    /// Unmeasured seconds at the start of each turn.
    #[arg(long, value_name = "SECONDS", default_value_t = 1.0, value_parser = seconds)]
    pub(super) settle: f64,
    /// Longest warm-up of each Kafka cluster. It ends sooner when Kafka's rate stops rising.
    #[arg(long, value_name = "SECONDS", default_value_t = 300.0, value_parser = seconds)]
    pub(super) warm_up_max: f64,
    /// Size in GiB of each file system that the run makes. An image on the disk stays in target/peers for the next run.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=1024))]
    pub(super) gib: u64,
    /// First of the 50 ports that the brokers use.
    #[arg(long, default_value_t = 27_692, value_parser = clap::value_parser!(u16).range(1024..60_000))]
    pub(super) port: u16,
    /// Print the results without storing them, and allow uncommitted changes.
    #[arg(long)]
    pub(super) no_store: bool,
    /// Measure nothing: only write the docs from the stored results.
    #[arg(long, exclusive = true)]
    pub(super) write_docs: bool,
    #[command(flatten)]
    pub(super) own: Own,
}

#[derive(Args, Default, PartialEq)]
#[command(next_help_heading = "One table of your own, which is printed and not stored")]
pub(super) struct Own {
    /// Brokers of each side. With three, each partition has three replicas, and two must be in sync [default: 1].
    #[arg(long, value_parser = crate::clusters::nodes_parser())]
    nodes: Option<u16>,
    /// Sides beside Chronik [default: all that the other options allow, but not three Kafka brokers on this machine].
    #[arg(long, value_name = "SIDE,..", value_delimiter = ',', value_enum)]
    sides: Vec<Side>,
    /// File system to make for all sides [default: that of the build folder].
    #[arg(long, value_enum)]
    disk: Option<Disk>,
    /// A setting of Chronik (may be repeated).
    #[arg(long = "set", value_name = "NAME=VALUE")]
    pub settings: Vec<String>,
    /// Shards of Chronik [default: its own].
    #[arg(long)]
    pub shards: Option<u32>,
    /// A running cluster of Chronik. Nothing is started, and CPU time and written bytes are left out.
    #[arg(long, value_name = "HOST:PORT,..", conflicts_with_all = ["disk", "settings", "shards"])]
    chronik_at: Option<String>,
    /// A running cluster of Apache Kafka.
    #[arg(long, value_name = "HOST:PORT,..", requires = "chronik_at")]
    kafka_at: Option<String>,
}

impl Options {
    /// The bootstrap servers of a side that runs on other machines.
    pub(super) fn address(&self, side: Side) -> Option<&str> {
        match side {
            Side::Chronik => self.own.chronik_at.as_deref(),
            Side::Kafka | Side::KafkaFlush => self.own.kafka_at.as_deref(),
            Side::Floor => None,
        }
    }

    pub(super) fn is_remote(&self) -> bool {
        self.own.chronik_at.is_some()
    }

    pub(super) fn is_published(&self) -> bool {
        self.own == Own::default()
    }

    pub(super) fn plans(&self) -> Result<Vec<Plan>> {
        let mut plans = if self.is_published() { plan::published() } else { vec![self.own_plan()?] };
        for plan in plans.iter_mut().filter(|_| !self.only.is_empty()) {
            plan.shapes.retain(|shape| self.only.iter().any(|wanted| wanted.name == shape.name));
        }
        plans.retain(|plan| !plan.shapes.is_empty());
        ensure!(!plans.is_empty(), "no table has these loads: add --nodes 1 for a table of your own");
        Ok(plans)
    }

    fn own_plan(&self) -> Result<Plan> {
        let (nodes, named) = (self.own.nodes.unwrap_or(1), &self.own.sides);
        for side in named.iter().filter(|_| self.is_remote()) {
            ensure!(self.address(*side).is_some(), "the side {} has no address", side.name());
        }
        // Three Kafka brokers saturate a small machine, and a ratio to that says nothing.
        let is_default = |side| if self.is_remote() { self.address(side).is_some() } else { nodes == 1 };
        let is_wanted =
            |side: &Side| *side == Side::Chronik || named.contains(side) || (named.is_empty() && is_default(*side));
        let sides = Side::value_variants().iter().copied().filter(is_wanted).collect();
        // Three replicas of a full topic do not fit on one image.
        let shapes = SHAPES.iter().filter(|shape| nodes == 1 || !shape.has_retention).collect();
        Ok(Plan { title: "Results", disk: self.own.disk, nodes, sides, shapes })
    }
}

fn seconds(text: &str) -> Result<f64> {
    let seconds = text.parse()?;
    ensure!((0.1..=86_400.0).contains(&seconds), "seconds from 0.1 to 86400");
    Ok(seconds)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::Task;

    fn sides(arguments: &str) -> Result<Vec<Side>> {
        match Task::try_parse_from(format!("measure matrix {arguments}").split_whitespace())? {
            Task::Matrix(options) => Ok(options.plans()?.remove(0).sides),
            _ => unreachable!(),
        }
    }

    #[test]
    fn the_sides_are_those_that_can_run() {
        assert_eq!(sides("--nodes 1").unwrap(), Side::value_variants());
        assert_eq!(sides("--nodes 3").unwrap(), [Side::Chronik]);
        assert_eq!(sides("--sides floor").unwrap(), [Side::Chronik, Side::Floor]);
        assert_eq!(sides("--chronik-at a:1 --kafka-at b:1").unwrap(), [Side::Chronik, Side::Kafka, Side::KafkaFlush]);
        for refused in ["--kafka-at a:1", "--chronik-at a:1 --sides floor", "--nodes 2", "--only java"] {
            assert!(sides(refused).is_err(), "{refused}");
        }
    }
}
