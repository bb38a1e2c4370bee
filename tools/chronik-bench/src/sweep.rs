//! Makes the runs that the command line asks for: at each point of the swept flags, on each target, and in each round
//! of `--repeat`, either one run or one search for the highest rate.
//!
//! Invariants: every value, target and output file is checked before the first run. The files are up to date after
//!   every run, so a sweep that fails or is killed keeps its finished runs. A run with failures does not stop the sweep.
//! Why each run uses the original command line with the swept flags appended: any flag can be swept, and any run can be
//!   reproduced on its own.
//! Why the order of the targets is reversed at every other step: no target always runs while another one still writes
//!   its last load to a shared disk.
//! Why repeats are whole rounds: a slow minute then widens the spread, instead of shifting all runs of one point.

mod answer;
mod case;
mod differences;
mod file;
mod headline;
mod output;
mod record;
mod results;
mod search;
mod spread;
mod table;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

pub(crate) use answer::SearchResult;
use anyhow::{Context, Result, ensure};
pub(crate) use case::{SweepCase, SweptValue, group_by_key};
pub(crate) use differences::describe_differences;
pub(crate) use output::Output;
pub(crate) use record::FinishedRun;
pub(crate) use results::{Cluster, SweepResults};
use search::RateSearch;
pub(crate) use spread::{RepeatedCase, Spread, format_figure};

use crate::options::{Options, Target};
use crate::page::Provenance;
use crate::{interrupt, report, run, topic};

/// Returns whether the command has succeeded: see [`SweepResults::is_success`].
pub(crate) fn run(options: &Options, arguments: &[String]) -> Result<bool> {
    let points = swept_combinations(options, arguments)?;
    let mut output = Output::open(&options.study, Provenance::new(arguments, options.study.broker_hardware.clone()))?;
    if options.study.is_single_run() && options.targets.is_empty() {
        let (options, figures) = run::run(options)?;
        let run = FinishedRun::new(SweepCase::default(), &options, figures)?;
        output.print(&report::text(&options, &run.figures));
        output.write_json_line(&run)?;
        return Ok(run.figures.is_clean());
    }
    let clusters = clusters(&options_with(options, arguments, &points[0])?)?;
    let mut sweep =
        RunningSweep { options, arguments, output, results: SweepResults { clusters, ..SweepResults::default() } };
    let outcome = sweep.measure_all(&points);
    sweep.results.early_end_reason = outcome.as_ref().err().map(|error| format!("{error:#}"));
    let finished = sweep.output.finish(&sweep.results);
    outcome.and(finished).map(|()| sweep.results.is_success())
}

/// Returns every combination of the values of the `--sweep` flags. Fails if one of them cannot be run, and prints
/// their warnings.
fn swept_combinations(options: &Options, arguments: &[String]) -> Result<Vec<Vec<SweptValue>>> {
    options.study.check_sweeps()?;
    let mut points = vec![Vec::new()];
    for sweep in &options.study.sweep {
        let swept = sweep.values.iter().map(|value| SweptValue { flag: sweep.flag.clone(), value: value.clone() });
        let extended = |setting| points.iter().map(move |point| [point, std::slice::from_ref(&setting)].concat());
        points = swept.flat_map(extended).collect();
    }
    let mut servers = Vec::new();
    let mut warnings = BTreeSet::new();
    for point in &points {
        let options_of_point = options_with(options, arguments, point)?;
        warnings.extend(options_of_point.warnings());
        servers.push(options_of_point.bootstrap_servers);
        if options.study.max_p99.is_some() {
            let step = options_with(options, arguments, &[&[SweptValue::rate(1.0)], &point[..]].concat())
                .context("--max-p99 needs a load that can have a --rate")?;
            ensure!(step.records.is_none(), "--max-p99 needs steps of a fixed time: give --duration, not --records");
        }
    }
    servers.dedup();
    ensure!(servers.len() == 1, "--sweep cannot change the brokers: give --target NAME=HOST:PORT for each cluster");
    warnings.iter().for_each(|warning| eprintln!("chronik-bench: {warning}"));
    Ok(points)
}

/// Returns the options of one point of a sweep: those of the user's command line `arguments`, with the flags `swept`
/// appended. `typed_options` is the result of parsing `arguments` alone.
fn options_with(typed_options: &Options, arguments: &[String], swept: &[SweptValue]) -> Result<Options> {
    let checked = |options: Options| options.check().map(|()| options);
    if swept.is_empty() {
        // The command line is not parsed again: parsing reads the files that flags name, and a pipe can be read only
        // once.
        return checked(typed_options.clone());
    }
    let appended = Vec::from_iter(swept.iter().map(SweptValue::to_string));
    Options::from_arguments(&[arguments, &appended].concat()).and_then(checked).context(appended.join(" "))
}

/// Contacts every target to count its brokers. Without `--target`, the only target is the bootstrap servers, named by
/// their address.
fn clusters(options: &Options) -> Result<Vec<Cluster>> {
    let servers = &options.bootstrap_servers;
    let unnamed = [Target { name: servers.clone(), bootstrap_servers: servers.clone() }];
    let targets = if options.targets.is_empty() { &unnamed[..] } else { &options.targets[..] };
    let contact = |target: &Target| {
        let brokers =
            topic::count_brokers(&options.on_target(target)).with_context(|| format!("target {}", target.name))?;
        Ok(Cluster { target: target.clone(), brokers: Some(brokers) })
    };
    targets.iter().map(contact).collect()
}

/// Returns the (step, cluster) indexes of all runs, in the order in which they are made. A step is one combination of
/// swept values in one round of `--repeat`. Every second step visits the clusters in reverse order.
fn measuring_order(steps: usize, clusters: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..steps).flat_map(move |step| {
        (0..clusters).map(move |turn| (step, if step.is_multiple_of(2) { turn } else { clusters - 1 - turn }))
    })
}

/// A sweep in progress.
struct RunningSweep<'a> {
    options: &'a Options,
    arguments: &'a [String],
    output: Output,
    results: SweepResults,
}

impl RunningSweep<'_> {
    fn measure_all(&mut self, points: &[Vec<SweptValue>]) -> Result<()> {
        let study = &self.options.study;
        self.results.early_end_reason = Some("chronik-bench was killed, or is still running".to_owned());
        for (step, cluster) in measuring_order(points.len() * usize::from(study.repeat), self.results.clusters.len()) {
            let target = self.options.targets.get(cluster).map(|target| target.name.clone());
            let case = SweepCase { target, swept: points[step % points.len()].clone() };
            match study.max_p99 {
                Some(max_p99) => self.search_highest_rate(&case, max_p99)?,
                None => {
                    let run = self.measure_case(case, None)?;
                    self.save_run(run)?;
                }
            }
        }
        Ok(())
    }

    fn search_highest_rate(&mut self, case: &SweepCase, max_p99: Duration) -> Result<()> {
        let options = options_with(self.options, self.arguments, &case.swept)?;
        let max_p99_ms = max_p99.as_nanos() as f64 / 1e6;
        let mut search = RateSearch::new(options.rate(), options.duration);
        let mut steps = Vec::new();
        let earlier_answers = self.results.search_results.len();
        for _ in 0..options.study.search_steps {
            let lacks_cause =
                self.results.search_results.get(earlier_answers).is_some_and(SearchResult::lacks_bottleneck_cause);
            let Some(rate) = search.next_rate().or(search.next_overload_rate().filter(|_| lacks_cause)) else {
                break;
            };
            let step = self.measure_case(case.at_rate(rate), Some(max_p99_ms))?;
            search.record_step(rate, step.troubles().is_empty());
            steps.push(step.clone());
            // The search's result is replaced after every step, so that a search that ends early still has one.
            self.results.search_results.truncate(earlier_answers);
            self.results.search_results.push(SearchResult::new(case, max_p99_ms, &search, &steps));
            self.save_run(step)?;
        }
        Ok(())
    }

    fn measure_case(&self, case: SweepCase, max_p99_ms: Option<f64>) -> Result<FinishedRun> {
        interrupt::check()?;
        let target = &self.results.clusters[self.results.cluster_index(&case)].target;
        let options = options_with(self.options, self.arguments, &case.swept)?.on_target(target);
        let name = case.name_or(&target.name);
        eprintln!("chronik-bench: {name}");
        let (options, figures) = run::run(&options).context(name)?;
        self.output.print(&report::text(&options, &figures));
        Ok(FinishedRun { max_p99_ms, ..FinishedRun::new(case, &options, figures)? })
    }

    fn save_run(&mut self, run: FinishedRun) -> Result<()> {
        let written = self.output.write_json_line(&run);
        self.results.runs.push(run);
        written.and(self.output.update_svg_and_html(&self.results))
    }
}
