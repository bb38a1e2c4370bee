//! A sweep: the same run for each value of one flag and on each target, then a table, a plot and a page.
//!
//! Invariants: every value, target and output file is checked before the first run. A run with failures does not stop
//!   the sweep, but the sweep then fails. If a run cannot be made, the earlier ones are still reported.
//! Why each run uses the original command line with the swept flag appended: any flag can be swept, and any run can be
//!   reproduced on its own.
//! Why the order of the targets is reversed at every other step: no target always runs while another one still writes
//!   its last load to a shared disk.

mod results;
mod setup;
mod table;
#[cfg(test)]
pub(crate) mod tests;

use std::fs;

use anyhow::{Context, Result};
use clap::Parser;
pub(crate) use results::{Cluster, Results, Run};

use crate::options::{Options, Target};
use crate::page::{self, Origin};
use crate::report::Output;
use crate::{plot, run, topic};

/// Runs the sweep; without `--sweep` it has one step. Returns whether all runs were clean.
pub(crate) fn run(options: &Options, arguments: &[String]) -> Result<bool> {
    let steps = steps(options, arguments)?;
    let mut results = Results {
        flag: options.study.sweep.as_ref().map(|sweep| sweep.flag.clone()),
        values: options.study.sweep.as_ref().map_or_else(|| vec![String::new()], |sweep| sweep.values.clone()),
        clusters: clusters(&steps[0])?,
        runs: Vec::new(),
    };
    let mut output = Output::open(options)?;
    options.study.svg.iter().chain(&options.study.html).try_for_each(|file| write(file, ""))?;
    let origin = Origin::now(arguments, options.study.broker_hardware.clone());
    let outcome = measure(&steps, &mut results, &mut output);
    results.runs.sort_by_key(|run| (run.step, run.cluster));
    output.say(&table::text(&results));
    if let Some(file) = &options.study.svg {
        write(file, &plot::draw(&results))?;
    }
    if let Some(file) = &options.study.html {
        write(file, &page::render(&results, &origin, outcome.as_ref().err()))?;
    }
    outcome.map(|()| results.runs.iter().all(|run| run.figures.is_clean()))
}

fn write(file: &str, text: &str) -> Result<()> {
    fs::write(file, text).with_context(|| format!("cannot write {file}"))
}

/// Returns the options for each step of the sweep. Fails if any of them are invalid.
fn steps(options: &Options, arguments: &[String]) -> Result<Vec<Options>> {
    let Some(sweep) = &options.study.sweep else { return options.check().map(|()| vec![options.clone()]) };
    let step = |value: &String| {
        let said_again = format!("--{}={value}", sweep.flag);
        let options = Options::try_parse_from(arguments.iter().chain([&said_again]))?.with_servers();
        options.check().with_context(|| said_again)?;
        Ok(options)
    };
    sweep.values.iter().map(step).collect()
}

/// Contacts every target. Without `--target`, the bootstrap servers are the only one, and its name.
fn clusters(options: &Options) -> Result<Vec<Cluster>> {
    let servers = &options.bootstrap_servers;
    let unnamed = [Target { name: servers.clone(), bootstrap_servers: servers.clone() }];
    let targets = if options.targets.is_empty() { &unnamed[..] } else { &options.targets[..] };
    let contact = |target: &Target| {
        let options = Options { bootstrap_servers: target.bootstrap_servers.clone(), ..options.clone() };
        let brokers = topic::count_brokers(&options).with_context(|| format!("target {}", target.name))?;
        Ok(Cluster { target: target.clone(), brokers })
    };
    targets.iter().map(contact).collect()
}

/// The step and the cluster of each run, in the order of measuring.
fn turns(steps: usize, clusters: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..steps).flat_map(move |step| {
        (0..clusters).map(move |turn| (step, if step.is_multiple_of(2) { turn } else { clusters - 1 - turn }))
    })
}

fn measure(steps: &[Options], results: &mut Results, output: &mut Output) -> Result<()> {
    for (step, cluster) in turns(steps.len(), results.clusters.len()) {
        let target = &results.clusters[cluster].target;
        let mut options = Options { bootstrap_servers: target.bootstrap_servers.clone(), ..steps[step].clone() };
        options.targets.retain(|other| other == target);
        let name = results.name_of(step, cluster);
        eprintln!("chronik-bench: {name}");
        let (options, figures) = run::run(&options).context(name)?;
        output.show(&options, &figures)?;
        results.runs.push(Run { step, cluster, options, figures });
    }
    Ok(())
}
