//! Runs the clients' own test suites and our tests with other clients against this broker, and updates the table in
//! docs/reference/compatibility.md. `cargo xtask clients`, `compare`, `exactly-once` and `take-over` forward to this
//! program.
//!
//! Owns: the list of suites, and the verdict. Each suite has a module, which installs and runs it.
//! Invariants: every test must pass, unless `tests/clients/skips.txt` or its suite says why it is left out; only a suite
//!   that passed is written into the table.
//! Why the gate runs only a few of these tests: running all suites takes about two hours.

#![expect(unsafe_code, reason = "enters a new network namespace")]

mod checks;
mod compare;
mod connect;
mod exactly_once;
mod flink;
mod go;
mod java;
mod kafka_own;
mod kafka_tools;
mod kcat;
mod librdkafka;
mod lines;
mod mirror;
mod network;
mod node;
mod page;
mod python;
mod security;
mod selection;
mod skips;
mod streams;
mod table;
mod take_over;

use std::fmt;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::sync::OnceLock;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use clap::builder::PossibleValuesParser;
use clap::{Parser, Subcommand};
use harness::broker;
use harness::cluster::{Cluster, ports};
use project::build::{self, SERVER};
use project::workspace;

use librdkafka::share;
use security::Protocol;
use skips::Skip;

/// Port of the first broker. It is free, because the tests run in a separate network namespace.
const PORT: u16 = 9092;

/// Raises the broker session timeout to Kafka's default. The tests keep a small machine busy, and a slow broker must
/// not lose its leaderships.
const LONG_SESSIONS: &str = "broker.session.timeout.ms=9000";

/// Holds the keys and the brokers' data. Runs of different suites share no folder, so they can go on at the same time.
static RUN_FOLDER: OnceLock<PathBuf> = OnceLock::new();
/// The shards of each broker. If this is not set, a broker chooses their number for the machine.
static SHARDS: OnceLock<u32> = OnceLock::new();

/// Runs the clients' own test suites, and updates the table in docs/reference/compatibility.md.
#[derive(Parser)]
#[command(name = "cargo xtask clients", bin_name = "cargo xtask clients")]
struct Options {
    /// Run only this client's suite (may be repeated).
    #[arg(long, value_name = "NAME", value_parser = PossibleValuesParser::new(SUITES.map(|suite| suite.client)))]
    only: Vec<String>,
    /// Run only the tests whose names contain this text (may be repeated). The table is not changed.
    #[arg(long, value_name = "TEXT", requires = "only")]
    test: Vec<String>,
    /// Run only those tests of librdkafka that take seconds, as the gate does. The table is not changed.
    #[arg(long, conflicts_with = "only")]
    quick: bool,
    /// Connect over SASL_SSL, with ACLs and with TLS between the brokers. The results get rows of their own.
    #[arg(long, conflicts_with = "quick")]
    secure: bool,
    /// Shards of each broker. With several, requests cross between shards even on a small machine. With --quick, the
    /// brokers choose their number.
    #[arg(long, default_value_t = 8, conflicts_with = "quick", value_parser = clap::value_parser!(u32).range(1..=1024))]
    shards: u32,
    /// Flags for the program that runs Kafka's own tests, such as --continue; see `--only kafka -- --help`.
    #[arg(last = true, value_name = "FLAG", requires = "only")]
    kafka_flags: Vec<String>,
    #[command(subcommand)]
    task: Option<Task>,
}

#[derive(Subcommand)]
enum Task {
    /// Runs the common patterns of applications against Kafka and Chronik, and marks what is twice as bad here.
    #[command(hide = true, override_usage = "cargo xtask compare [OPTIONS]")]
    Compare(compare::Options),
    /// Kills brokers and transactional applications again and again: each input must be in the output exactly once.
    #[command(hide = true, override_usage = "cargo xtask exactly-once [OPTIONS]")]
    ExactlyOnce(exactly_once::Options),
    /// Takes over real Kafka clusters with `chronik take-over`, and measures it beside MirrorMaker.
    #[command(hide = true, override_usage = "cargo xtask take-over [OPTIONS]")]
    TakeOver(take_over::Options),
}

struct Suite {
    client: &'static str,
    /// Description of the tests, for the table.
    about: &'static str,
    /// Installs everything that the tests need, since they run without network access. Returns the client's version.
    /// Both functions get the client's name.
    install: fn(&str) -> Result<String>,
    /// Starts brokers, and runs every test that is not in the list of skips.
    run: fn(&str, &[Skip]) -> Result<Vec<Test>>,
}

const OWN: &str = "own tests";
const OURS: &str = "what applications do";

const SUITES: [Suite; 15] = [
    Suite { client: kafka_own::NAME, about: OWN, install: kafka_own::install, run: kafka_own::run },
    Suite { client: "librdkafka", about: OWN, install: librdkafka::install, run: librdkafka::run },
    Suite { client: share::NAME, about: "own tests of share groups", install: librdkafka::install, run: share::run },
    Suite { client: "kafka-tools", about: OURS, install: kafka_tools::install, run: kafka_tools::run },
    Suite { client: "kafka-streams", about: OURS, install: java::install, run: streams::run },
    Suite { client: "kafka-connect", about: OURS, install: java::install, run: connect::run },
    Suite { client: "mirror-maker", about: "the guide to MirrorMaker", install: java::install, run: mirror::run },
    Suite { client: "flink", about: OURS, install: flink::install, run: flink::run },
    Suite { client: "confluent-kafka", about: OURS, install: python::install, run: python::run_ours },
    Suite { client: "kafka-python", about: OWN, install: python::install_kafka_python, run: python::run_kafka_python },
    Suite { client: "aiokafka", about: OURS, install: python::install, run: python::run_ours },
    Suite { client: "kafkajs", about: OURS, install: node::install, run: node::run },
    Suite { client: "platformatic", about: OURS, install: node::install, run: node::run },
    Suite { client: "sarama", about: OWN, install: go::install_sarama, run: go::run_sarama },
    Suite { client: "franz-go", about: OWN, install: |_| go::FRANZ.install(), run: go::run_franz },
];

/// Sarama's tests have no setting for a login, the commands of the guide to MirrorMaker are for plain text, and Kafka's
/// tests choose their own protocols.
const ONLY_PLAIN: [&str; 3] = ["sarama", "mirror-maker", kafka_own::NAME];

struct Test {
    name: String,
    outcome: Outcome,
    log: PathBuf,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Outcome {
    Passed,
    /// The test failed beside others, and then passed alone.
    PassedAlone,
    Failed,
    /// The suite has left the test out, for this reason.
    LeftOut(String),
    /// The test skipped itself, for this reason.
    SkippedItself(String),
}

impl fmt::Display for Test {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.outcome {
            Outcome::Passed => write!(f, "{}: passed", self.name),
            Outcome::PassedAlone => write!(f, "{}: passed only alone, see {}", self.name, self.log.display()),
            Outcome::LeftOut(reason) => write!(f, "{}: left out ({reason})", self.name),
            Outcome::Failed => write!(f, "{}: FAILED, see {}", self.name, self.log.display()),
            Outcome::SkippedItself(reason) => write!(f, "{}: SKIPPED ITSELF ({reason})", self.name),
        }
    }
}

fn main() -> ExitCode {
    let outcome = run(&Options::parse());
    outcome.inspect_err(|error| eprintln!("xtask: {error:#}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

/// Runs the suites, and updates the table in the docs for each suite that passed.
fn run(options: &Options) -> Result<()> {
    if let Some(Task::TakeOver(options)) = &options.task {
        // It builds for itself, because it may store figures.
        return take_over::run(options);
    }
    build::binaries(&[SERVER])?;
    if let Some(Task::Compare(options)) = &options.task {
        return compare::run(options);
    }
    if let Some(Task::ExactlyOnce(options)) = &options.task {
        return exactly_once::run(options);
    }
    begin(if options.quick { "quick" } else { options.only.first().map_or("all", String::as_str) }, options.secure)?;
    selection::choose(&options.test);
    kafka_own::choose_flags(&options.kafka_flags);
    if options.quick {
        return run_quick();
    }
    SHARDS.get_or_init(|| options.shards);
    let can_run = |client: &str| !options.secure || !ONLY_PLAIN.contains(&client);
    ensure!(options.only.iter().all(|name| can_run(name)), "{} run without --secure only", ONLY_PLAIN.join(", "));
    let chosen =
        SUITES.iter().filter(|suite| options.only.is_empty() || options.only.iter().any(|name| name == suite.client));
    let installed: Vec<(&Suite, String)> = chosen
        .filter(|suite| can_run(suite.client))
        .map(|suite| {
            Ok((suite, (suite.install)(suite.client).with_context(|| format!("installing {}", suite.client))?))
        })
        .collect::<Result<_>>()?;
    network::leave()?;
    let mut failures = Vec::new();
    for (suite, version) in installed {
        println!("\n== {} {version}", suite.client);
        let started = Instant::now();
        let client = match security::protocol_for(suite.client) {
            Protocol::Plaintext => suite.client.to_owned(),
            protocol => format!("{}, {}", suite.client, protocol.name()),
        };
        let mut skips = skips::of(&[suite.client, &client])?;
        let mut tests = match (suite.run)(suite.client, &skips) {
            Ok(tests) => tests,
            Err(error) => {
                println!("== {}: {error:#}", suite.client);
                failures.push(format!("{}: {error:#}", suite.client));
                continue;
            }
        };
        ensure!(!tests.is_empty(), "{} has no such test", suite.client);
        kafka_own::move_left_out(suite.client, &mut tests, &mut skips);
        tests.iter().filter(|test| test.outcome == Outcome::PassedAlone).for_each(|test| println!("{test}"));
        let count = |outcome: Outcome| tests.iter().filter(|test| test.outcome == outcome).count();
        let row = table::Row {
            client: &client,
            about: suite.about,
            version: &version,
            passed: count(Outcome::Passed),
            passed_alone: count(Outcome::PassedAlone),
            skips: &skips,
        };
        let bad =
            Vec::from_iter(tests.iter().filter(|it| ![Outcome::Passed, Outcome::PassedAlone].contains(&it.outcome)));
        println!(
            "== {}: {} passed, {} failed, {} left out, in {} s",
            suite.client,
            row.passes(),
            bad.len(),
            skips.len(),
            started.elapsed().as_secs()
        );
        if bad.is_empty() && options.test.is_empty() && kafka_own::is_whole_run() {
            table::write(&row)?;
        }
        failures.extend(bad.into_iter().map(|test| format!("{} {test}", suite.client)));
    }
    ensure!(failures.is_empty(), "{} tests failed:\n{}", failures.len(), failures.join("\n"));
    Ok(())
}

/// Makes the keys of this run, in a folder with this name.
fn begin(run: &str, is_secure: bool) -> Result<()> {
    let folder = workspace::empty_folder(workspace::target().join("client-runs").join(run))?;
    security::prepare(&workspace::empty_folder(folder.join("secrets"))?, is_secure)?;
    RUN_FOLDER.get_or_init(|| folder);
    Ok(())
}

fn run_quick() -> Result<()> {
    librdkafka::quick::install()?;
    network::leave()?;
    let tests = librdkafka::quick::run()?;
    let failures: Vec<String> =
        tests.iter().filter(|test| test.outcome != Outcome::Passed).map(ToString::to_string).collect();
    // The gate reads this line, which has the form of cargo's.
    println!("test result: {} passed; {} failed", tests.len() - failures.len(), failures.len());
    ensure!(failures.is_empty(), "{} of {} tests failed:\n{}", failures.len(), tests.len(), failures.join("\n"));
    Ok(())
}

/// Runs a suite's test program, and parses the test results from its output.
fn run_suite(
    client: &str,
    program: &mut Command,
    verdicts: impl Fn(&str) -> Vec<(String, Outcome)>,
) -> Result<Vec<Test>> {
    let log = logs(client)?.join("tests.log");
    let output = File::create(&log)?;
    program.envs(security::variables());
    let status = program.stdout(output.try_clone()?).stderr(output).status().with_context(|| client.to_owned())?;
    let printed = fs::read(&log)?;
    let verdicts = verdicts(&String::from_utf8_lossy(&printed)).into_iter();
    let tests: Vec<Test> = verdicts.map(|(name, outcome)| Test { name, outcome, log: log.clone() }).collect();
    tests.iter().for_each(|test| println!("{client} {test}"));
    let explained = status.success() || tests.iter().any(|test| test.outcome == Outcome::Failed);
    ensure!(explained && !tests.is_empty(), "the tests ended with {status}, see {}", log.display());
    Ok(tests)
}

/// Starts brokers with these settings; several brokers form a cluster.
fn brokers(nodes: u16, settings: &[&str]) -> Result<Cluster> {
    brokers_with(security::protocol(), nodes, settings, |_, options| options)
}

/// As [`brokers`], with this protocol, and the options that `adapt` returns for each node id.
fn brokers_with(
    protocol: Protocol,
    nodes: u16,
    settings: &[&str],
    adapt: fn(i32, broker::Options) -> broker::Options,
) -> Result<Cluster> {
    let folder = run_folder("brokers")?;
    let options = |node| {
        let mut options = broker::Options::with(&[settings, &[LONG_SESSIONS]].concat());
        let (_, port) = ports(PORT, nodes).find(|(id, _)| *id == node).expect("a node of this cluster");
        options.settings.extend(protocol.settings(port));
        if protocol != Protocol::Plaintext && nodes > 1 {
            options.settings.extend(security::secrets().peer_settings());
        }
        if let Some(shards) = SHARDS.get() {
            options = options.shards(*shards);
        }
        adapt(node, options)
    };
    Cluster::chronik(&SERVER.path(), &folder, PORT, nodes, options)
}

fn run_folder(name: &str) -> Result<PathBuf> {
    workspace::empty_folder(RUN_FOLDER.get().expect("the run has begun").join(name))
}

fn logs(client: &str) -> Result<PathBuf> {
    let folder = workspace::target().join("client-logs").join(client);
    fs::create_dir_all(&folder).with_context(|| folder.display().to_string())?;
    Ok(folder)
}
