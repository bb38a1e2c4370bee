//! Chronik's simulator: machines, network, disks and time on one thread, all driven by one seed.
//!
//! Owns: the command line. A seed draws a `mix`; `run` builds its `world`, in which the brokers (`process`) serve the
//! clients (`client`) while the `nemesis` causes faults, and the `operator` makes slips.
//! The checkers (`check`) examine what clients are told and what
//! the disks hold (`audit`). `injected` lists the deliberate bugs that they must find. See `docs/internals/simulator.md`.

mod audit;
mod check;
mod client;
mod console;
mod injected;
mod mix;
mod nemesis;
mod operator;
mod process;
mod record;
mod replicas;
mod run;
#[cfg(test)]
mod script;
mod search;
mod source;
mod status;
#[cfg(test)]
mod tests;
mod trace;
mod uploads;
mod wire;
mod world;

use std::collections::BTreeMap;
use std::fmt::Write;
use std::ops::Range;
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use clap::Parser;
use tracing_subscriber::EnvFilter;

use check::Breach;
use injected::{Bug, InjectedFaults};
use mix::{Constraints, Feature, Mix};
use operator::Slip;
use run::Report;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Simulates Chronik. Each seed draws its own mix of features and faults, and always gives the same run.
#[derive(Parser)]
#[command(group(clap::ArgGroup::new("which").required(true)))]
struct Cli {
    /// Runs one seed, and prints its mix and its trace.
    #[arg(long, group = "which", value_name = "N")]
    seed: Option<u64>,
    /// Searches the seeds from A up to, but not including, B.
    #[arg(long, group = "which", value_name = "A..B", value_parser = range)]
    seeds: Option<Range<u64>>,
    /// Injects each fault, or only that of --inject, into the mix that aims at it. One of the fault's checkers must
    /// fail within this many seeds, and that seed must pass without the fault.
    #[arg(long, group = "which", value_name = "SEEDS", conflicts_with = "aim")]
    find_injected: Option<u64>,
    /// Forces features into the mix.
    #[arg(long, value_name = "FEATURE", value_delimiter = ',')]
    with: Vec<Feature>,
    /// Keeps features out of the mix.
    #[arg(long, value_name = "FEATURE", value_delimiter = ',')]
    without: Vec<Feature>,
    /// Forces the careless operator into the mix, with these slips.
    #[arg(long = "slip", value_name = "SLIP", value_delimiter = ',')]
    slips: Vec<Slip>,
    /// Short for `--with cluster`.
    #[arg(long)]
    cluster: bool,
    /// Short for `--with compaction`.
    #[arg(long)]
    compacted: bool,
    /// Short for `--with groups`.
    #[arg(long)]
    groups: bool,
    /// Injects a deliberate fault, which the run should find.
    #[arg(long = "inject", value_name = "NAME", value_parser = injected::named)]
    bug: Option<&'static Bug>,
    /// Uses the mix that aims at this fault, without injecting it.
    #[arg(long, value_name = "NAME", value_parser = injected::named)]
    aim: Option<&'static Bug>,
    /// Ends a run after this many steps of virtual time.
    #[arg(long, value_name = "N")]
    steps: Option<u64>,
    /// Prints the brokers' log between the lines of the trace, e.g. `--log info`.
    #[arg(long, value_name = "FILTER")]
    log: Option<EnvFilter>,
}

fn range(text: &str) -> Result<Range<u64>> {
    let (start, end) = text.split_once("..").context("write it as 1..200")?;
    let range = start.trim().parse()?..end.trim().parse()?;
    ensure!(!range.is_empty(), "there is no seed in {text}");
    Ok(range)
}

/// Everything but the seed that determines a run.
#[derive(Clone)]
struct Options {
    with: Vec<Feature>,
    without: Vec<Feature>,
    slips: Vec<Slip>,
    aim: Option<&'static Bug>,
    bug: Option<&'static Bug>,
    steps_max: Option<u64>,
}

impl Options {
    fn mix(&self, seed: u64) -> Mix {
        let (with, without, slips) = (self.with.clone(), self.without.clone(), self.slips.clone());
        Mix::draw(seed, &Constraints { with, without, slips, aim: self.aim.map(|bug| &bug.aim) })
    }

    fn run(&self, seed: u64) -> Report {
        run::run(seed, self.mix(seed), self.bug.map_or_else(InjectedFaults::default, Bug::faults), self.steps_max)
    }

    /// The command that repeats a run.
    fn command(&self, seed: u64) -> String {
        let features = [("with", &self.with), ("without", &self.without)];
        let features = features.into_iter().flat_map(|(flag, all)| all.iter().map(move |it| format!("--{flag} {it} ")));
        let slips = self.slips.iter().map(|slip| format!("--slip {slip} "));
        let bugs = [("aim", self.aim), ("inject", self.bug)];
        let bugs = bugs.into_iter().filter_map(|(flag, bug)| Some(format!("--{flag} {} ", bug?.name)));
        format!("cargo xtask sim {}--seed {seed}", features.chain(slips).chain(bugs).collect::<String>())
    }

    fn failure(&self, seed: u64, breach: &Breach) -> String {
        format!("seed {seed} FAILED: {breach}\n{}\n  repeat it: {}", self.mix(seed), self.command(seed))
    }
}

fn main() -> ExitCode {
    let Cli { seed, seeds, find_injected, mut with, without, slips, cluster, compacted, groups, bug, aim, steps, log } =
        Cli::parse();
    let short = [(cluster, Feature::Cluster), (compacted, Feature::Compaction), (groups, Feature::Groups)];
    with.extend(slips.first().map(|_| Feature::CarelessOperator));
    with.extend(slips.iter().filter_map(|slip| slip.needs()));
    with.extend(short.into_iter().filter_map(|(is_given, feature)| is_given.then_some(feature)));
    let options = Options { with, without, slips, aim, bug, steps_max: steps };
    if let Some(filter) = log {
        tracing_subscriber::fmt().with_env_filter(filter).without_time().with_writer(std::io::stdout).init();
    }
    if seed.is_none() {
        // A panic is reported as the failure of its seed.
        std::panic::set_hook(Box::new(|_| {}));
    }
    let has_passed = match (seed, seeds, find_injected) {
        (Some(seed), _, _) => replay(&options, seed),
        (None, Some(seeds), _) => search_for_failures(&options, seeds),
        (None, None, Some(seeds_max)) => find_bugs(&options, seeds_max),
        (None, None, None) => unreachable!("clap asks for one of them"),
    };
    if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn replay(options: &Options, seed: u64) -> bool {
    println!("{}\n{}", options.command(seed), options.mix(seed));
    trace::print_from_now_on();
    let Report { verdict, digest, steps } = options.run(seed);
    println!("seed {seed}: {steps} steps, digest {digest:016x}");
    verdict.inspect_err(|breach| eprintln!("{}", options.failure(seed, breach))).is_ok()
}

fn search_for_failures(options: &Options, seeds: Range<u64>) -> bool {
    let verdicts = search::in_parallel(seeds, |seed| {
        // At once, because a long search may be stopped early.
        options.run(seed).verdict.inspect_err(|breach| eprintln!("{}", options.failure(seed, breach)))
    });
    let mut failed = BTreeMap::new();
    verdicts.iter().filter_map(|it| it.as_ref().err()).for_each(|it| *failed.entry(it.checker).or_insert(0) += 1);
    let mut summary = format!("{} seeds, {} failed", verdicts.len(), failed.values().sum::<u64>());
    failed.iter().for_each(|(checker, count)| write!(summary, ", {checker}: {count}").expect("it is a string"));
    println!("{summary}");
    failed.is_empty()
}

fn find_bugs(options: &Options, seeds_max: u64) -> bool {
    let bugs = injected::BUGS.iter().filter(|bug| options.bug.is_none_or(|only| only.name == bug.name));
    let found = search::in_parallel(bugs, |bug| {
        find_bug(options, bug, seeds_max).map(|how| println!("{how}")).map_err(|why| eprintln!("{why}")).is_ok()
    });
    println!("{} injected faults, {} found", found.len(), found.iter().filter(|is_found| **is_found).count());
    !found.contains(&false)
}

/// Tells how the bug was found, or why its test has failed.
fn find_bug(options: &Options, bug: &'static Bug, seeds_max: u64) -> Result<String, String> {
    let faulty = Options { aim: Some(bug), bug: Some(bug), ..options.clone() };
    let mut others = String::new();
    let caught = |seed| match faulty.run(seed).verdict.err()? {
        breach if bug.checkers.contains(&breach.checker) => Some((seed, breach)),
        breach => {
            others += &format!("\n  seed {seed} fails, but not with one of its checkers: {breach}");
            None
        }
    };
    let Some((seed, breach)) = bug.seeds_to_try(seeds_max).find_map(caught) else {
        return Err(format!("{} is NOT FOUND by {seeds_max} seeds; try: {}{others}", bug.name, faulty.command(1)));
    };
    let sound = Options { bug: None, ..faulty };
    sound.run(seed).verdict.map_err(|breach| format!("without {}, {}", bug.name, sound.failure(seed, &breach)))?;
    Ok(format!("{} is found by seed {seed}: {breach}", bug.name))
}
