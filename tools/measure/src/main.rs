//! Measures brokers under load. `cargo xtask` forwards its commands of the same names to this program.
//!
//! Map: `table` lists every measurement as a row, and `shapes` has the named loads that the rows and the `duel` share.
//!   `run` starts a row's brokers (`rig`), and calls the row's function in `rows`. That function returns the measured
//!   figures (`turns`). `stored` saves the figures, and `docs` writes them into the manual.
//! Terms: a *side* is a system under test, such as Chronik or Kafka. A *turn* is one run of a load against one side. A
//!   *round* has one turn of each side.
//! Not here: the load generator (chronik-bench).

#![expect(unsafe_code, reason = "calls libc and librdkafka directly")]

mod chronik_bench;
mod clusters;
mod counts;
mod disk;
mod docs;
mod duel;
mod flamegraph;
mod floor;
mod interrupt;
mod jvm;
mod loaded;
mod memory;
mod options;
mod place;
mod rig;
mod rows;
mod run;
mod shapes;
mod soak;
mod statistics;
mod stored;
mod table;
mod topics;
mod train;
mod turns;

use std::process::ExitCode;

use clap::Parser;

#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
enum Task {
    /// Runs rows of the table of measurements, stores their figures, and writes them into the docs.
    Measure(options::Options),
    /// Compares two builds under the same loads, and prints the ratios with their standard errors.
    Duel(duel::Options),
    /// Draws a flame graph of a loaded broker.
    Flamegraph(flamegraph::Options),
    /// Runs three brokers while topics, groups and clients come and go: their use of resources must level off.
    Soak(soak::Options),
    /// The training load of `cargo xtask package --guided`.
    #[command(hide = true)]
    Train(train::Options),
}

fn main() -> ExitCode {
    let outcome = match Task::parse() {
        Task::Measure(options) => run::run(&options),
        Task::Duel(options) => duel::run(&options),
        Task::Flamegraph(options) => flamegraph::run(&options),
        Task::Soak(options) => soak::run(&options),
        Task::Train(options) => train::run(&options),
    };
    outcome.inspect_err(|error| eprintln!("xtask: {error:#}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}
