//! `--merge`: adds up the JSON files of load generators that ran at the same time. It contacts no broker.
//!
//! Invariants: the n-th runs of all files make the n-th merged run. Whatever would make the sum meaningless is refused
//!   before any output is written. Lesser differences become warnings, which stay with the merged run.
//! Not here: the arithmetic (`sum`).

mod sum;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::BufReader;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Deserializer, Value};
use units::count;

use crate::options::{SweepAndOutputFlags, Target};
use crate::page::Provenance;
use crate::sweep::{Cluster, FinishedRun, Output, SweepResults, describe_differences, group_by_key};

/// Runs are not merged if they overlap in time for less than this fraction of the longest run's measured time. Their
/// sum would then describe a load that the brokers hardly ever had.
const TIME_OVERLAP_FRACTION_MIN: f64 = 0.5;
/// Runs that overlap for less than this fraction of the longest run's measured time are merged with a warning.
const TIME_OVERLAP_WARNING_FRACTION: f64 = 0.95;

/// One load generator's run that goes into a merge, with the name of the file that it came from.
struct GeneratorRun<'a> {
    file: &'a str,
    run: &'a FinishedRun,
}

/// Merges the files of `--merge` and writes the outputs. Returns whether all merged runs were free of failures and
/// audit faults.
pub(crate) fn run(study: &SweepAndOutputFlags, arguments: &[String]) -> Result<bool> {
    let mut output = Output::open(study, Provenance::new(arguments, study.broker_hardware.clone()))?;
    let runs = merge_files(&study.merge)?;
    for run in &runs {
        output.print(&describe_merged_run(run));
        output.write_json_line(run)?;
    }
    let clusters = group_by_key(&runs, |run| &run.case.target).iter().map(|runs| cluster_of(runs[0])).collect();
    let results = SweepResults { clusters, runs, ..SweepResults::default() };
    output.finish(&results)?;
    Ok(results.is_success())
}

fn merge_files(paths: &[String]) -> Result<Vec<FinishedRun>> {
    let files = paths.iter().map(|name| read_runs(name).with_context(|| format!("cannot merge {name}")));
    let files: Vec<Vec<FinishedRun>> = files.collect::<Result<_>>()?;
    let expected = files[0].len();
    for (name, runs) in paths.iter().zip(&files) {
        ensure!(runs.len() == expected, "{name} has {}, but {} has {expected}", count(runs.len(), "run"), paths[0]);
    }
    let merged = |index: usize| {
        let parts =
            Vec::from_iter(paths.iter().zip(&files).map(|(file, runs)| GeneratorRun { file, run: &runs[index] }));
        merge(&parts).with_context(|| format!("cannot merge {}", parts[0].run.case.name_or("the runs")))
    };
    (0..expected).map(merged).collect()
}

fn read_runs(path: &str) -> Result<Vec<FinishedRun>> {
    let mut runs = Vec::new();
    for line in Deserializer::from_reader(BufReader::new(File::open(path)?)).into_iter::<Value>() {
        let line = line.context("it is not what --json writes")?;
        ensure!(line["tool"] == "chronik-bench", "it is not what --json writes");
        ensure!(line["max_p99_ms"].is_null(), "each search chooses its own rates: merge runs with --rate instead");
        if line["spread"].is_null() {
            ensure!(!line["histograms"].is_null(), "it has no histograms: measure again with this chronik-bench");
            runs.push(serde_json::from_value(line).with_context(|| format!("run {}", runs.len() + 1))?);
        }
    }
    ensure!(!runs.is_empty(), "it has no runs");
    Ok(runs)
}

fn merge(parts: &[GeneratorRun]) -> Result<FinishedRun> {
    check_same_mode_and_case(parts)?;
    check_no_duplicate_run(parts)?;
    let overlap_warning = check_time_overlap(parts)?;
    let mut merged = sum::sum(parts);
    merged.merge_warnings.extend(overlap_warning);
    let configs = Vec::from_iter(parts.iter().map(|part| (part.file, part.run.config.clone())));
    for difference in describe_differences(&configs, &["seed"]) {
        merged.merge_warnings.push(format!("The load generators differ in {difference}."));
    }
    Ok(merged)
}

/// Refuses to merge runs that differ in their mode, target or swept values.
fn check_same_mode_and_case(parts: &[GeneratorRun]) -> Result<()> {
    let first = &parts[0];
    for GeneratorRun { file, run } in parts {
        ensure!(
            run.mode == first.run.mode,
            "{file} has --mode {}, but {} has {}",
            run.mode,
            first.file,
            first.run.mode
        );
        let name = run.case.name_or("a run without --sweep and --target");
        ensure!(run.case == first.run.case, "{file} has {name} in that place: give every machine the same command");
    }
    Ok(())
}

/// Fails if the same run appears in more than one of the files, because it would count twice.
fn check_no_duplicate_run(parts: &[GeneratorRun]) -> Result<()> {
    let mut files = BTreeMap::new();
    for GeneratorRun { file, run } in parts {
        for generator in &run.generators {
            if let Some(other) = files.insert(&generator.run_id, file) {
                bail!("{other} and {file} hold the same run, which would count twice");
            }
        }
    }
    Ok(())
}

/// Checks that the runs were measured at the same time. Fails if they hardly overlap, and returns a warning if they
/// overlap only in part.
fn check_time_overlap(parts: &[GeneratorRun]) -> Result<Option<String>> {
    let mut shared = f64::MIN..f64::MAX;
    let mut longest_s = f64::MIN_POSITIVE;
    for figures in parts.iter().map(|part| &part.run.figures) {
        let from_s = figures.timeline.start_unix_ms as f64 / 1e3 + figures.timeline.warm_up_s;
        shared = shared.start.max(from_s)..shared.end.min(from_s + figures.elapsed_s);
        longest_s = longest_s.max(figures.elapsed_s);
    }
    let overlap = (shared.end - shared.start).max(0.0) / longest_s;
    let share = format!("{:.0} % of the measured time", (overlap * 100.0).floor());
    ensure!(
        overlap >= TIME_OVERLAP_FRACTION_MIN,
        "the load generators ran together for {share}: start them at the same time, and synchronise their clocks"
    );
    let name = parts[0].run.case.name_or("this run");
    let warning = format!("In {name}, the load generators ran together for only {share}: the sum overstates the load.");
    Ok((overlap < TIME_OVERLAP_WARNING_FRACTION).then_some(warning))
}

fn cluster_of(run: &FinishedRun) -> Cluster {
    let bootstrap_servers = run.config["bootstrap_servers"].as_str().unwrap_or_default().to_owned();
    let name = run.case.target.clone().unwrap_or_else(|| bootstrap_servers.clone());
    Cluster { target: Target { name, bootstrap_servers }, brokers: None }
}

/// Describes a merged run's settings and bottleneck, which the table of figures leaves out.
fn describe_merged_run(run: &FinishedRun) -> String {
    let mut lines = vec![format!("{}: {}", run.case.name_or("merged"), run.setting_labels.join(", "))];
    if let Some(verdict) = &run.figures.bottleneck {
        lines.push(verdict.headline.clone());
        lines.extend(verdict.evidence.iter().chain(&verdict.unknown).map(|sentence| format!("- {sentence}")));
    }
    lines.join("\n  ") + "\n"
}
