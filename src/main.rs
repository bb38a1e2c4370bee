//! `chronik-server`: reads the command line, and runs a broker or a subcommand that prepares one.
//!
//! *Which core*: the main thread. *Invariants*: stop signals are blocked before the first thread starts, because
//! threads inherit the signal mask.
//! *Not here*: anything that runs while the broker runs (`server`).

use std::process::ExitCode;

use chronik::cli::{self, Action, CliError};
use config::Config;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The exit code for an invalid command line or invalid settings, the same as clap's.
const USAGE_EXIT_CODE: u8 = 2;

fn main() -> ExitCode {
    program::record_commit!();
    let words = Vec::from_iter(std::env::args_os());
    program::refuse_secrets_among(&words, cli::command);
    program::print_overview_if_asked(cli::OVERVIEW);
    program::print_docs_if_asked(cli::command);
    match cli::parse(words, std::env::vars_os(), &cli::machine()) {
        Ok(Action::Run(config)) => run(*config),
        Ok(Action::Print(text)) => program::print_and_exit(&text),
        Ok(Action::Operate(operation)) => operation.run(),
        // clap prints help to standard output with exit code 0, and errors to standard error.
        Err(CliError::Usage(error)) => program::exit_with(&error),
        Err(error) => {
            eprintln!("chronik-server: {error}");
            ExitCode::from(USAGE_EXIT_CODE)
        }
    }
}

fn run(config: Config) -> ExitCode {
    runtime::block_stop_signals();
    // Freed memory returns to the system after one second, and not after four.
    mimalloc::option_set(mimalloc::sys::mi_option_arena_purge_mult, 1);
    let _log = match cli::log::start(&config.process.log_level) {
        Ok(log) => log,
        Err(error) => {
            eprintln!("chronik-server: cannot start logging: {error}");
            return ExitCode::FAILURE;
        }
    };
    chronik::server::run(config)
}
