//! chronik-bench: a benchmark that measures every Kafka-compatible broker in the same way.
//!
//! Owns: starting a run or a sweep from the command line, and the exit status.
//! Map: `options` -> `run` (or `sweep`, many runs) -> `topic` -> `client` (librdkafka or raw), which asks
//!   `load` when to send and reports answers to `figures` -> `audit` -> `report`, `plot`, `page`. Modes for consumer
//!   groups use `group` instead of `client`.
//! Not here: anything specific to our own broker. This tool knows only Kafka's protocol.
//!
//! The exit code is 1 if records failed, the audit found a fault, or nothing was measured, and 2 if the run could not
//! be made. Failed records include those of the warm-up.
//!
//! A sweep measures up to eight clusters one at a time, and reverses their order for every second value.
//!
//! * A cross in a chart marks a run with failed records, an audit fault or a missed rate. A run misses its rate if it
//!   reaches less than 98 % of `--rate`, or leaves records unsent. A missed rate alone does not change the exit code.
//! * The report hides passwords and keys in `--property`. From `--command-config`, it shows only the protocol and the
//!   mechanism.
//! * If one run cannot be made, the sweep ends, and the files show the earlier runs.

mod audit;
mod bottleneck;
mod client;
mod clock;
mod figures;
mod group;
mod interrupt;
mod load;
mod options;
mod page;
mod payload;
mod plot;
mod report;
mod run;
mod sweep;
mod sys;
mod topic;
mod traffic;

use std::process::ExitCode;

use anyhow::Result;
use clap::{CommandFactory, FromArgMatches};

use crate::options::{Options, Pair};
use crate::report::Output;

/// Exit status when the run could not be started or finished.
const EXIT_UNUSABLE: u8 = 2;

fn main() -> ExitCode {
    program::record_commit!();
    program::refuse_misplaced_secrets(Options::command);
    program::print_docs_if_asked(Options::command);
    let mut command = Options::command();
    if std::env::args_os().any(|word| word == "-h") {
        command = command.override_help(options::SUMMARY);
    }
    let options = Options::from_arg_matches(&command.get_matches()).unwrap_or_else(|error| error.exit()).with_servers();
    interrupt::catch_signals();
    match measure(&options) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            // The error about a setting that librdkafka refuses ends with its name and value.
            let hide =
                |error: String, pair: &Pair| error.replace(&format!("{} {}", pair.name, pair.value), &pair.to_string());
            let error = options.property.iter().fold(format!("{error:#}"), hide);
            eprintln!("chronik-bench: {error}");
            if let Some(remedy) = report::missing_acls(&error, &options) {
                eprintln!("chronik-bench: {remedy}");
            }
            ExitCode::from(EXIT_UNUSABLE)
        }
    }
}

/// Returns whether the run was clean: records were measured, nothing failed, and the audit found no fault.
fn measure(options: &Options) -> Result<bool> {
    if options.study.sweep.is_some() || options.study.html.is_some() || !options.targets.is_empty() {
        return sweep::run(options, &std::env::args().collect::<Vec<_>>());
    }
    options.check()?;
    let mut output = Output::open(options)?;
    let (options, figures) = run::run(options)?;
    output.show(&options, &figures)?;
    Ok(figures.is_clean())
}
