//! Chronik's simulator: machines, network, disks and time on one thread, all driven by one seed.
//!
//! Owns: the command line. `world` has the simulated parts, `nemesis` injects faults, `trace` records what happens,
//! `search` runs many seeds. A scenario (`broker`, `cluster`, `compacted`, `groups`, and `toy` in tests) says what runs
//! in the world and what must hold.

mod broker;
mod check;
mod client;
mod cluster;
mod compacted;
mod consume;
mod groups;
mod injected;
mod inspect;
mod nemesis;
mod process;
mod produce;
mod replicas;
mod scenario;
mod search;
#[cfg(test)]
mod tests;
mod trace;
mod wire;
mod world;

use std::ops::Range;
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use clap::Parser;
use tracing_subscriber::EnvFilter;

use injected::InjectedFaults;
use scenario::Scenario;

/// Simulates Chronik: the same seed gives the same run, byte for byte.
#[derive(Parser)]
#[command(group(clap::ArgGroup::new("which").required(true)))]
struct Cli {
    /// Replays one seed, and prints its trace.
    #[arg(long, group = "which", value_name = "N")]
    seed: Option<u64>,
    /// Searches the seeds from A up to, but not including, B.
    #[arg(long, group = "which", value_name = "A..B", value_parser = range)]
    seeds: Option<Range<u64>>,
    /// Injects each fault of the scenario in turn; each must be found within this many seeds.
    #[arg(long, group = "which", value_name = "SEEDS")]
    find_planted: Option<u64>,
    /// Ends a run after this many steps of virtual time.
    #[arg(long, value_name = "N")]
    steps: Option<u64>,
    /// Runs a cluster instead of one broker.
    #[arg(long)]
    cluster: bool,
    /// Runs one broker with a compacted topic.
    #[arg(long, conflicts_with = "cluster")]
    compacted: bool,
    /// Runs a cluster with a consumer group.
    #[arg(long, conflicts_with_all = ["cluster", "compacted"])]
    groups: bool,
    /// Injects a fault, which the run should find.
    #[arg(long, value_name = "NAME", value_parser = planted)]
    bug: Option<InjectedFaults>,
    /// Prints the brokers' log between the lines of the trace, e.g. `--log info`.
    #[arg(long, value_name = "FILTER")]
    log: Option<EnvFilter>,
}

fn planted(name: &str) -> Result<InjectedFaults> {
    InjectedFaults::planted(name).context("there is no such bug")
}

fn range(text: &str) -> Result<Range<u64>> {
    let (start, end) = text.split_once("..").context("write it as 1..200")?;
    let range = start.trim().parse()?..end.trim().parse()?;
    ensure!(!range.is_empty(), "there is no seed in {text}");
    Ok(range)
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    if let Some(filter) = cli.log {
        tracing_subscriber::fmt().with_env_filter(filter).without_time().with_writer(std::io::stdout).init();
    }
    let injected = cli.bug.unwrap_or_default();
    let scenario = match (cli.cluster, cli.compacted, cli.groups) {
        (true, ..) => scenario::CLUSTER,
        (_, true, _) => scenario::COMPACTED,
        (.., true) => scenario::GROUPS,
        _ => scenario::BROKER,
    };
    match (cli.seed, cli.seeds, cli.find_planted) {
        (Some(seed), _, _) => replay(&scenario, seed, cli.steps, injected),
        (None, Some(seeds), _) => search_for_failures(&scenario, seeds, cli.steps, injected),
        (None, None, Some(seeds_max)) => find_planted(&scenario, seeds_max),
        (None, None, None) => unreachable!("clap asks for one of them"),
    }
}

fn replay(scenario: &Scenario, seed: u64, steps_max: Option<u64>, injected: InjectedFaults) -> ExitCode {
    let (report, verdict) = (scenario.run)(seed, steps_max, injected);
    print!("{}", report.trace);
    println!("seed {seed}: {} steps, digest {:016x}", report.steps, report.digest);
    match verdict {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("seed {seed} FAILED: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn find_planted(scenario: &Scenario, seeds_max: u64) -> ExitCode {
    // A broker's own assertion may find the fault. The search reports such a panic, so the panic hook need not print
    // it.
    std::panic::set_hook(Box::new(|_| {}));
    let mut all_found = true;
    for (name, first) in scenario.planted {
        let injected = InjectedFaults::planted(name).expect("it is one of them");
        let run = |seed| (scenario.run)(seed, None, injected).1;
        match search::first_failure(*first..first + 1, run).or_else(|| search::first_failure(1..seeds_max + 1, run)) {
            Some((seed, reason)) => {
                println!("{name} is found by seed {seed}: {reason}");
                if seed != *first {
                    println!(
                        "  seed {first} no longer finds it; to save the search, set {seed} in tools/sim/src/injected.rs"
                    );
                }
            }
            None => {
                eprintln!("{name} is NOT FOUND by {seeds_max} seeds");
                all_found = false;
            }
        }
    }
    if all_found { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn search_for_failures(
    scenario: &Scenario,
    seeds: Range<u64>,
    steps_max: Option<u64>,
    injected: InjectedFaults,
) -> ExitCode {
    let count = seeds.end - seeds.start;
    let flags = format!("{}{}", scenario.flag, injected.flag());
    let tell = |seed, reason: &str| {
        eprintln!("seed {seed} FAILED: {reason}\n  replay it: cargo xtask sim {flags}--seed {seed}");
    };
    let failed = search::search(seeds, |seed| (scenario.run)(seed, steps_max, injected).1, tell);
    println!("{count} seeds, {} failed", failed.len());
    if failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
