//! chronik-log: inspects the files of a partition offline, and changes nothing.
//!
//! Owns: the command line and the exit status.
//! Map: `options` -> `partition` (which files) -> `mapped` and `journalled` (their bytes) -> `walk` (their batches, up to
//!   the first bad one), with `companions` (the files beside a segment) -> `dump`, `verify`, `stats` -> `print`,
//!   with `decode` (the records of the internal topics).
//! Invariants: files are opened only for reading; no file content causes a panic.
//! Not here: repair. Damaged data is restored from a replica.

#![expect(unsafe_code, reason = "maps files into memory")]

mod companions;
mod decode;
mod dump;
mod journalled;
mod mapped;
mod options;
mod partition;
mod print;
mod stats;
#[cfg(test)]
mod tests;
mod transactions;
mod verify;
mod walk;

use std::io::{self, BufWriter, ErrorKind, Write};
use std::process::ExitCode;

use anyhow::Result;
use clap::{CommandFactory, Parser};

use options::{Command, Options};

/// Exit status when a path could not be read or is not a partition.
const EXIT_UNUSABLE: u8 = 2;

fn main() -> ExitCode {
    program::record_commit!();
    program::refuse_misplaced_secrets(Options::command);
    program::print_docs_if_asked(Options::command);
    let options = Options::parse();
    let mut out = BufWriter::new(io::stdout().lock());
    let outcome = run(&options, &mut out).and_then(|is_good| Ok(out.flush().map(|()| is_good)?));
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        // The reader closed the pipe early, as `head` does.
        Err(error) if is_closed_pipe(&error) => ExitCode::SUCCESS,
        Err(error) => {
            let _nobody_listens = out.flush();
            eprintln!("chronik-log: {error:#}");
            ExitCode::from(EXIT_UNUSABLE)
        }
    }
}

/// Runs the command. Returns true if it found no corruption.
fn run(options: &Options, out: &mut impl Write) -> Result<bool> {
    let json = options.json;
    match &options.command {
        Command::Dump(dump) => dump::run(dump, json, out),
        Command::Verify(verify) => verify::run(verify, json, out),
        Command::Stats(stats) => stats::run(stats, json, out),
    }
}

fn is_closed_pipe(error: &anyhow::Error) -> bool {
    error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == ErrorKind::BrokenPipe)
}
