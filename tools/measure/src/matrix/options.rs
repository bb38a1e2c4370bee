//! The command line of `cargo xtask matrix`.
//!
//! Invariants: the command that is stored with a result names no path and no address.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::builder::{PossibleValue, PossibleValuesParser};
use clap::{Args, ValueEnum};

use super::sides::Side;
use crate::disk::Disk;
use crate::shapes::{Client, SHAPES, Shape};

const PREBUILT: &str = "CHRONIK_TEST_SERVER and CHRONIK_TEST_BENCH name a server and a chronik-bench to use instead of \
                        builds of this tree.";
/// Options whose values are private to a machine, and what the stored command has instead.
const PRIVATE: [(&str, &str); 4] = [
    ("--baseline", "BINARY"),
    ("--chronik-at", "HOST:PORT"),
    ("--kafka-at", "HOST:PORT"),
    ("--baseline-at", "HOST:PORT"),
];

/// Arguments of `cargo xtask matrix`.
#[derive(Args)]
#[command(after_help = PREBUILT)]
pub(crate) struct Options {
    /// Rows to measure [default: all].
    #[arg(long, value_name = "ROW,..", value_delimiter = ',', value_parser = rows())]
    only: Vec<String>,
    /// Sizes of the clusters. With three brokers each partition has three replicas, and two must be in sync.
    #[arg(long, value_name = "COUNT,..", value_delimiter = ',', default_value = "1,3", value_parser = crate::clusters::nodes_parser())]
    pub(super) nodes: Vec<u16>,
    /// Sides to measure [default: all that the other options allow, but not three Kafka brokers on this machine].
    #[arg(long, value_name = "SIDE,..", value_delimiter = ',', value_enum)]
    sides: Vec<Side>,
    /// Measured rounds of each row; each side has one turn in each.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) rounds: u32,
    /// Measured seconds of a turn; fewer if its data would not fit on the disk.
    #[arg(long, default_value_t = 10.0, value_parser = seconds)]
    pub(super) seconds: f64,
    /// Unmeasured seconds at the start of each turn.
    #[arg(long, value_name = "SECONDS", default_value_t = 2.0, value_parser = seconds)]
    pub(super) settle: f64,
    /// Longest warm-up of each Kafka cluster. It ends sooner when Kafka's rate stops rising.
    #[arg(long, value_name = "SECONDS", default_value_t = 600.0, value_parser = seconds)]
    pub(super) warm_up_max: f64,
    /// File system for all sides, made for this run in an image of 20 GiB, or 10 in memory [default: that of the build
    /// folder]. An image on the disk stays in target/peers for the next run.
    #[arg(long, value_enum, conflicts_with = "remote")]
    pub(super) disk: Option<Disk>,
    /// Another build of Chronik, for the side `baseline`. It runs with its defaults.
    #[arg(long, value_name = "BINARY", conflicts_with = "remote")]
    pub(super) baseline: Option<PathBuf>,
    /// What the docs call the baseline, such as its commit.
    #[arg(long, value_name = "NAME", default_value = "another build")]
    pub(super) baseline_name: String,
    /// Rows in which the baseline takes part [default: all].
    #[arg(long, value_name = "ROW,..", value_delimiter = ',', value_parser = rows())]
    baseline_only: Vec<String>,
    /// A setting of Chronik (may be repeated).
    #[arg(long = "set", value_name = "NAME=VALUE", conflicts_with = "remote")]
    pub(super) settings: Vec<String>,
    /// Shards of Chronik [default: its own].
    #[arg(long, conflicts_with = "remote")]
    pub(super) shards: Option<u32>,
    /// First of the 50 ports that the brokers use.
    #[arg(long, default_value_t = 27_692, value_parser = clap::value_parser!(u16).range(1024..60_000))]
    pub(super) port: u16,
    #[command(flatten)]
    remote: Remote,
    /// Print the results without storing them, and allow uncommitted changes.
    #[arg(long)]
    pub(super) no_store: bool,
    /// Measure nothing: only write the docs and plots from the stored results.
    #[arg(long, exclusive = true)]
    pub(super) write_docs: bool,
}

#[derive(Args)]
#[group(id = "remote", multiple = true)]
#[command(next_help_heading = "Brokers on other machines (nothing is started; no CPU, bytes written or disk's limit)")]
struct Remote {
    /// A running cluster of Chronik.
    #[arg(long, value_name = "HOST:PORT,..")]
    chronik_at: Option<String>,
    /// A running cluster of Apache Kafka.
    #[arg(long, value_name = "HOST:PORT,..")]
    kafka_at: Option<String>,
    /// A running cluster of another build.
    #[arg(long, value_name = "HOST:PORT,..")]
    baseline_at: Option<String>,
    /// What the docs say about those machines: cores, disks, file system, network.
    #[arg(long, value_name = "TEXT", requires = "chronik_at")]
    hardware: Option<String>,
}

impl Options {
    /// The bootstrap servers of a side that runs on other machines.
    pub(super) fn address(&self, side: Side) -> Option<&str> {
        match side {
            Side::Chronik => self.remote.chronik_at.as_deref(),
            Side::Kafka | Side::KafkaFlush => self.remote.kafka_at.as_deref(),
            Side::Baseline => self.remote.baseline_at.as_deref(),
            Side::Limit | Side::Floor => None,
        }
    }

    pub(super) fn is_remote(&self) -> bool {
        Side::value_variants().iter().any(|side| self.address(*side).is_some())
    }

    pub(super) fn remote_hardware(&self) -> Option<&str> {
        self.is_remote().then(|| self.remote.hardware.as_deref().unwrap_or("not described"))
    }

    /// The sides to measure, in the order of their turns.
    pub(super) fn sides(&self) -> Result<Vec<Side>> {
        ensure!(!self.is_remote() || self.nodes.len() == 1, "say with --nodes how many brokers the clusters have");
        let is_possible = |side: &Side| match self.is_remote() {
            true => self.address(*side).is_some(),
            false => *side != Side::Baseline || self.baseline.is_some(),
        };
        for side in &self.sides {
            let needs = if self.is_remote() { "has no address" } else { "needs --baseline" };
            ensure!(is_possible(side), "the side {} {needs}", side.name());
        }
        let is_wanted = |side: &Side| self.sides.is_empty() || self.sides.contains(side);
        Ok(Side::value_variants().iter().copied().filter(is_possible).filter(is_wanted).collect())
    }

    pub(super) fn shapes(&self, nodes: u16) -> Vec<&'static Shape> {
        SHAPES.iter().filter(|shape| is_listed(&self.only, shape) && shape.runs_on(nodes)).collect()
    }

    /// Three Kafka brokers saturate a small machine, and a ratio to that says nothing. They run only if asked for.
    pub(super) fn runs_on(&self, side: Side, nodes: u16) -> bool {
        match side {
            Side::Kafka | Side::KafkaFlush => nodes == 1 || self.is_remote() || self.sides.contains(&side),
            Side::Floor => nodes == 1,
            Side::Chronik | Side::Limit | Side::Baseline => true,
        }
    }

    pub(super) fn takes_part(&self, side: Side, shape: &Shape) -> bool {
        match side {
            Side::Baseline => is_listed(&self.baseline_only, shape),
            Side::Floor => matches!(shape.client, Client::Raw(_)),
            Side::Chronik | Side::Kafka | Side::KafkaFlush | Side::Limit => true,
        }
    }
}

fn is_listed(names: &[String], shape: &Shape) -> bool {
    names.is_empty() || names.iter().any(|name| name == shape.name)
}

fn rows() -> PossibleValuesParser {
    PossibleValuesParser::new(SHAPES.iter().map(|shape| PossibleValue::new(shape.name)))
}

fn seconds(text: &str) -> Result<f64> {
    let seconds = text.parse()?;
    ensure!((0.1..=86_400.0).contains(&seconds), "seconds from 0.1 to 86400");
    Ok(seconds)
}

/// The command line as the docs show it. `arguments` are those after the program's name.
pub(super) fn public_command(mut arguments: impl Iterator<Item = String>) -> String {
    let mut command = "cargo xtask".to_owned();
    while let Some(word) = arguments.next() {
        command += &match PRIVATE.iter().find(|(flag, _)| word.split('=').next() == Some(flag)) {
            Some((flag, instead)) => {
                if !word.contains('=') {
                    arguments.next();
                }
                format!(" {flag} {instead}")
            }
            None if word.contains(' ') => format!(" '{word}'"),
            None => format!(" {word}"),
        };
    }
    command
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::Task;

    fn sides(arguments: &str) -> Result<Vec<Side>> {
        match Task::try_parse_from(format!("measure matrix {arguments}").split_whitespace())? {
            Task::Matrix(options) => options.sides(),
            _ => unreachable!(),
        }
    }

    #[test]
    fn the_sides_are_those_that_can_run() {
        assert_eq!(sides("").unwrap(), [Side::Chronik, Side::Kafka, Side::KafkaFlush, Side::Limit, Side::Floor]);
        assert_eq!(sides("--sides baseline,chronik --baseline old").unwrap(), [Side::Chronik, Side::Baseline]);
        assert_eq!(sides("--nodes 3 --kafka-at a:1").unwrap(), [Side::Kafka, Side::KafkaFlush]);
        for refused in ["--sides baseline", "--kafka-at a:1", "--nodes 1 --kafka-at a:1 --sides limit", "--nodes 2"] {
            assert!(sides(refused).is_err(), "{refused}");
        }
    }

    #[test]
    fn the_stored_command_has_no_path_and_no_address() {
        let typed = "matrix --baseline /a/b --baseline-name old --kafka-at=host:9092 --rounds 2";
        let stored = "cargo xtask matrix --baseline BINARY --baseline-name old --kafka-at HOST:PORT --rounds 2";
        assert_eq!(public_command(typed.split(' ').map(str::to_owned)), stored);
    }
}
