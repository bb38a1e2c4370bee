//! chronik-bench: a benchmark that measures every Kafka-compatible broker in the same way.
//!
//! Owns: starting a sweep or a merge from the command line, and the exit status.
//! Map: `options` -> `sweep` (one run or many) -> `run` -> `topic` -> `client` (one of three), which asks
//!   `load` when to send and reports answers to `figures` -> `audit` -> `report`, `plot`, `page`. Modes for consumer
//!   groups use `group` instead of `client`.
//! Not here: a load that is specific to our own broker. Only `bottleneck` asks for more than Kafka's protocol has.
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

#![expect(unsafe_code, reason = "calls librdkafka's C interface")]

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
mod wait;

use std::process::ExitCode;

use anyhow::Result;
use clap::CommandFactory;

use crate::options::{Options, SweepAndOutputFlags};

/// Exit status when the run could not be started or finished.
const EXIT_UNUSABLE: u8 = 2;

fn main() -> ExitCode {
    program::record_commit!();
    program::refuse_misplaced_secrets(Options::command);
    program::print_docs_if_asked(Options::command);
    let arguments = Vec::from_iter(std::env::args_os().map(|word| word.to_string_lossy().into_owned()));
    let options = match Options::from_arguments(&arguments).map_err(anyhow::Error::downcast::<clap::Error>) {
        Ok(options) => options,
        Err(Ok(usage)) => usage.exit(),
        Err(Err(error)) => {
            eprintln!("chronik-bench: {error:#}");
            return ExitCode::from(EXIT_UNUSABLE);
        }
    };
    if let Some(text) = options.print_workload {
        program::print_and_exit(text);
    }
    match execute(&options, &arguments) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            let error = format!("{error:#}");
            eprintln!("chronik-bench: {error}");
            if let Some(remedy) = report::missing_acls(&error, &options) {
                eprintln!("chronik-bench: {remedy}");
            }
            ExitCode::from(EXIT_UNUSABLE)
        }
    }
}

/// Returns whether the command has succeeded.
fn execute(options: &Options, arguments: &[String]) -> Result<bool> {
    if options.study.merge.is_empty() {
        interrupt::catch_signals();
        return sweep::run(options, arguments);
    }
    SweepAndOutputFlags::check_merge_flags(&Options::command().try_get_matches_from(arguments)?)?;
    merge::run(&options.study, arguments)
}
