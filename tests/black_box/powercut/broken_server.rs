//! A broker that acknowledges before it flushes. `cargo xtask powercut --broken` must detect that.
//!
//! Not here: a setting of the real server. Only a program that is linked with the broker can turn this fault on.

use std::process::ExitCode;

use chronik::cli::{self, Action};

fn main() -> ExitCode {
    match cli::parse(std::env::args_os(), std::env::vars_os(), &cli::machine()) {
        Ok(Action::Run(mut config)) => {
            config.injected.log.acknowledge_early = true.into();
            let _log = cli::log::start(&config.process.log_level);
            runtime::block_stop_signals();
            chronik::server::run(*config)
        }
        Ok(Action::Print(_) | Action::Operate(_)) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("broken-server: {error}");
            ExitCode::FAILURE
        }
    }
}
