//! `cargo xtask take-over`: takes over real Kafka clusters with `chronik take-over`.
//!
//! Owns: the list of parts. Each has a module; `clusters`, `load`, `readers`, `release` and `topics` are what they share.
//! Invariants: no part trusts `take-over verify` alone. Other clients read both clusters.

mod applications;
mod clusters;
mod figures;
mod guide;
mod kills;
mod load;
mod old;
mod readers;
mod release;
mod secure;
pub(crate) mod topics;

use std::path::PathBuf;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use clap::Args;
use clap::builder::PossibleValuesParser;
use project::build::{self, COMMAND, SERVER};
use project::command::command;
use project::install::kafka;
use project::workspace;

use self::release::Release;
use crate::{java, kafka_tools, logs, network, python};

const NAME: &str = "take-over";
const OLD: &str = "old";
const FIGURES: &str = "figures";

#[derive(Args)]
#[command(
    after_help = "CHRONIK_TEST_SERVER and CHRONIK_TEST_COMMAND name a chronik-server and a chronik to use instead \
    of builds of this tree."
)]
pub(crate) struct Options {
    /// Run only this part (may be repeated). `figures` runs only if it is named, as `cargo xtask measure take-over` does.
    #[arg(long, value_name = "NAME", value_parser = PossibleValuesParser::new(PARTS.map(|part| part.name)))]
    only: Vec<String>,
    /// Copy from this release of Kafka, such as 3.7.2. One before 4.0 runs with ZooKeeper. The part `old` has a
    /// fixed release, and then runs only if --only names it.
    #[arg(long, value_name = "VERSION")]
    kafka: Option<String>,
    /// Number of kills. They hit a broker of Kafka, the copier and a broker of Chronik in turns, and a group moves after
    /// each.
    #[arg(long, default_value_t = 6)]
    kills: usize,
    #[command(flatten)]
    figures: figures::Options,
}

struct Part {
    name: &'static str,
    /// Installs what only this part needs.
    install: fn() -> Result<()>,
    run: fn(&Options, Release<'_>) -> Result<()>,
}

const PARTS: [Part; 5] = [
    Part { name: "kills", install: readers::install, run: |options, release| kills::run(release, options.kills) },
    Part {
        name: "applications",
        install: || install_jars(&applications::SUITES),
        run: |_, release| applications::run(release),
    },
    Part { name: "secure", install: || Ok(()), run: |_, release| secure::run(release) },
    Part { name: OLD, install: || old::RELEASE.install(), run: |_, _| old::run() },
    Part {
        name: FIGURES,
        install: || install_jars(&[figures::SUITE]),
        run: |options, _| figures::run(&options.figures),
    },
];

pub(crate) fn run(options: &Options) -> Result<()> {
    let is_chosen = |part: &&Part| match &options.only[..] {
        [] => part.name != FIGURES && (options.kafka.is_none() || part.name != OLD),
        only => only.iter().any(|name| name == part.name),
    };
    let parts: Vec<&Part> = PARTS.iter().filter(is_chosen).collect();
    build::binaries(&[SERVER, COMMAND])?;
    crate::begin(&format!("{NAME}-{}", parts[0].name), false)?;
    kafka_tools::install(NAME)?;
    let version = options.kafka.clone().map_or_else(kafka::version, Ok)?;
    Release(&version).install().with_context(|| format!("installing Kafka {version}"))?;
    python::install("confluent-kafka")?;
    parts.iter().try_for_each(|part| (part.install)().with_context(|| format!("installing for {}", part.name)))?;
    network::leave()?;
    let mut failed = Vec::new();
    for part in parts {
        println!("\n== {}", part.name);
        let (started, logs) = (Instant::now(), workspace::empty_folder(logs(&format!("{NAME}/{}", part.name))?)?);
        match (part.run)(options, Release(&version)) {
            Ok(()) => println!("== {}: passed in {} s", part.name, started.elapsed().as_secs()),
            Err(error) => {
                println!("== {}: FAILED, the logs are in {}: {error:#}", part.name, logs.display());
                failed.push(part.name);
            }
        }
    }
    ensure!(failed.is_empty(), "these parts failed: {}", failed.join(", "));
    Ok(())
}

fn install_jars(suites: &[&str]) -> Result<()> {
    suites.iter().try_for_each(|suite| java::install(suite).map(drop))
}

/// A file of this command's test programs.
fn source(name: &str) -> PathBuf {
    workspace::root().join("tests/clients").join(NAME).join(name)
}

fn python_script(name: &str, arguments: &[&str]) -> Command {
    let mut python = command(python::python(), [source(name)]);
    python.args(arguments);
    python
}
