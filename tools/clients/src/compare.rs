//! `cargo xtask compare`: runs the common patterns of applications against Apache Kafka and against Chronik.
//!
//! A *pattern* is a small application that uses a client library in a typical way, such as a Spring listener.
//!
//! Map: `patterns` lists the patterns, and `program` runs the client programs that implement them. `side` starts a
//!   broker on the slow `disk`, behind a TCP `relay` that counts its requests. `report` judges the figures.
//! Invariants: a pattern runs once on each side before it is measured, which warms both JVMs and creates the internal
//!   topics. Each run has its own topics and group.
//! Why 8 shards and a slow disk: work that a broker repeats for each shard, or flushes that it does not share, cost
//!   nothing visible on a small machine with a fast disk.

mod disk;
mod patterns;
mod program;
mod relay;
mod report;
mod side;

use anyhow::{Context, Result, ensure};
use clap::Args;
use project::workspace;

use self::disk::SlowDisk;
use self::patterns::{PATTERNS, Pattern};
use self::program::ClientProgram;
use self::report::PatternRun;
use self::side::Side;
use crate::{logs, network, selection};

const NAME: &str = "compare";

#[derive(Args)]
#[command(after_help = "This needs root and FUSE. CHRONIK_TEST_SERVER names a chronik-server to use instead of a \
    build of this tree.")]
pub(crate) struct Options {
    /// Run only the patterns whose names contain this text, such as `share` or `java/` (may be repeated).
    #[arg(long, value_name = "TEXT")]
    only: Vec<String>,
    /// Print the requests of each API for all patterns, and not only for those that fail.
    #[arg(long)]
    requests: bool,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    selection::choose(&options.only);
    let chosen = Vec::from_iter(PATTERNS.iter().filter(|pattern| selection::includes(&pattern.to_string())));
    ensure!(!chosen.is_empty(), "no pattern has such a name: {}", PATTERNS.map(|it| it.to_string()).join(", "));
    let logs = workspace::empty_folder(logs(NAME)?)?;
    crate::begin(NAME, false)?;
    program::install()?;
    let disk = SlowDisk::mount().context("making a slow disk, which needs root and FUSE")?;
    network::leave()?;
    let sides = [Side::chronik(&disk.folder("chronik")?)?, Side::kafka(&disk.folder("kafka")?)?];
    report::print_head();
    let mut failed = Vec::new();
    for patterns in chosen.chunk_by(|one, other| one.client == other.client) {
        let mut program = ClientProgram::start(patterns[0].client)?;
        for pattern in patterns {
            let has_passed = match measure(pattern, &mut program, &sides) {
                Ok(runs) => report::print_row(pattern, &runs, options.requests),
                Err(error) => {
                    println!("{pattern}: FAILED: {error:#}");
                    program = ClientProgram::start(pattern.client)?;
                    false
                }
            };
            failed.extend((!has_passed).then(|| pattern.to_string()));
        }
    }
    ensure!(failed.is_empty(), "these patterns failed: {}\nthe logs are in {}", failed.join(", "), logs.display());
    Ok(())
}

/// Runs a pattern on both brokers, first unmeasured and then measured. Returns Chronik's run and then Kafka's.
fn measure(pattern: &Pattern, program: &mut ClientProgram, sides: &[Side; 2]) -> Result<[PatternRun; 2]> {
    sides.iter().try_for_each(|side| side.warm_up(pattern, program).context(side.name))?;
    let [chronik, kafka] = sides.each_ref().map(|side| side.measure(pattern, program).context(side.name));
    Ok([chronik?, kafka?])
}
