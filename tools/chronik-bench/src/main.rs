//! chronik-bench: a benchmark that measures every Kafka-compatible broker in the same way.
//!
//! Owns: starting a sweep or a merge from the command line, and the exit status.
//! Map: `options` -> `sweep` (one run or many) -> `run` -> `topic` -> `client` (librdkafka or raw), which asks
//!   `load` when to send and reports answers to `figures` -> `audit` -> `report`, `plot`, `page`. Modes for consumer
//!   groups use `group` instead of `client`.
//! Not here: anything specific to our own broker. This tool knows only Kafka's protocol.
//!
//! The exit code is 1 if records failed, the audit found a fault, or nothing was measured, and 2 if the run could not
//! be made. Failed records include those of the warm-up. A search exits with 1 if no rate passed, or an audit found a
//! fault.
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
mod merge;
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

use crate::options::{Options, Pair, Study};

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
    match execute(&options) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            let error = without_secrets(&error, &options);
            eprintln!("chronik-bench: {error}");
            if let Some(remedy) = report::missing_acls(&error, &options) {
                eprintln!("chronik-bench: {remedy}");
            }
            ExitCode::from(EXIT_UNUSABLE)
        }
    }
}

/// Returns whether the command has succeeded.
fn execute(options: &Options) -> Result<bool> {
    let arguments = Vec::from_iter(std::env::args());
    if options.study.merge.is_empty() {
        interrupt::catch_signals();
        return sweep::run(options, &arguments);
    }
    Study::check_merge(&Options::command().try_get_matches_from(&arguments)?)?;
    merge::run(&options.study, &arguments)
}

/// The text of an error. One about a setting that librdkafka refuses ends with its name and value.
fn without_secrets(error: &anyhow::Error, options: &Options) -> String {
    let hide = |error: String, pair: &Pair| error.replace(&format!("{} {}", pair.name, pair.value), &pair.to_string());
    options.property.iter().fold(format!("{error:#}"), hide)
}
