//! Draws a flame graph of a broker: one that is built, started and loaded here, or one that already runs.
//!
//! Owns: the command line, the build, and the load.
//! Not here: perf (`perf`), the picture (`stacks`).
//!
//! * **Permissions.** Run the command as root, or as the broker's user with `kernel.perf_event_paranoid=1`. With the
//!   value 2, the kernel's frames are missing. The samples come from a timer, so a virtual machine needs no hardware
//!   counters.
//! * **Whole stacks.** The command prints the share of stacks that do not reach the start of their thread. Its own
//!   build has frame pointers. For `--pid` and `CHRONIK_TEST_SERVER`, `perf` copies the stack instead, which writes
//!   13 MB a second for each busy core. Copying also cuts off stacks above 64 KiB, which a Fetch can reach.
//!   `--call-graph fp` avoids both problems if the build has frame pointers. The program must not be stripped of its
//!   symbols.
//! * **Inlined functions** count as their caller. The Cargo profile `profiling` has line tables, so `perf` can name
//!   the lines of samples. To make that build for another machine, also set `RUSTFLAGS=-Cforce-frame-pointers=yes`.

mod perf;
mod stacks;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;
use perf::{Perf, Unwinding};
use project::build::{BENCH, SERVER};
use project::command::{self, cargo};
use project::results::Storing;
use project::workspace;
use stacks::Stacks;

use crate::{chronik_bench, clusters, disk, runner};

/// With a larger share of broken stacks, the picture misleads.
const BROKEN_SHARE_MAX: f64 = 0.1;
const WARM_UP_S: u64 = 2;
/// Flags that turn a consumer's load into one that fills its topic quickly.
const BACKLOG: &str = "--mode produce --concurrency 10000 --linger-ms 5";

/// Arguments of `cargo xtask flamegraph`.
#[derive(Args)]
pub(crate) struct Options {
    /// Records this running broker under the load that it has, instead of starting and loading one.
    #[arg(long, conflicts_with_all = ["load", "nodes", "set", "port"])]
    pid: Option<u32>,
    /// How long to record.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..=600))]
    seconds: u64,
    /// Flags of chronik-bench, such as '--client raw --batch-records 100' [default: its own defaults].
    #[arg(long, value_name = "FLAGS", allow_hyphen_values = true)]
    load: Option<String>,
    /// Brokers to start, each with a replica of every partition. The picture is the sum of all.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=9))]
    nodes: u16,
    /// A setting of the brokers (repeatable).
    #[arg(long, value_name = "NAME=VALUE")]
    set: Vec<String>,
    /// The first broker's port.
    #[arg(long, default_value_t = 27_092, value_parser = clap::value_parser!(u16).range(1024..=60_000))]
    port: u16,
    /// How perf finds the callers [default: fp for the broker that this command builds, otherwise dwarf].
    #[arg(long, value_enum)]
    call_graph: Option<Unwinding>,
    /// Where to write the picture [default: target/flamegraph/broker.svg].
    #[arg(long, value_name = "FILE")]
    output: Option<PathBuf>,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let folder = workspace::target().join("flamegraph");
    fs::create_dir_all(&folder).with_context(|| folder.display().to_string())?;
    let output = options.output.clone().unwrap_or_else(|| folder.join("broker.svg"));
    let cannot_write = || format!("cannot write {}", output.display());
    // Finds a wrong path before the build, and keeps an earlier picture until there is a new one.
    fs::File::options().append(true).create(true).open(&output).with_context(cannot_write)?;
    let is_built_here = options.pid.is_none() && SERVER.prebuilt().is_none();
    let unwinding = options.call_graph.unwrap_or(if is_built_here { Unwinding::Fp } else { Unwinding::Dwarf });
    let data = folder.join("perf.data");
    let perf = Perf::new(&data, unwinding)?;
    let subject = match options.pid {
        Some(pid) => record_running(&perf, pid, options.seconds)?,
        None => record_loaded(&perf, &if is_built_here { build_server()? } else { SERVER.path() }, options)?,
    };
    let stacks = perf.read(Stacks::fold)?;
    let svg = stacks.draw(&format!("{subject}; {} s", options.seconds))?;
    fs::write(&output, svg).with_context(cannot_write)?;
    let (samples, broken) = (stacks.samples(), stacks.broken_share());
    println!("{}: {samples} samples, {:.1} % with a broken stack", output.display(), broken * 100.0);
    if broken > BROKEN_SHARE_MAX {
        println!("many stacks are broken: {}", unwinding.remedy());
    }
    println!("by function: perf report --no-children --input {}", data.display());
    Ok(())
}

fn build_server() -> Result<PathBuf> {
    println!("building chronik-server with the profile `profiling`");
    // Cargo's profiles cannot ask for frame pointers.
    let flags = format!("{} -Cforce-frame-pointers=yes", std::env::var("RUSTFLAGS").unwrap_or_default());
    let mut build = cargo(["build", "--quiet", "--profile", "profiling", "--bin", "chronik-server"]);
    command::run(build.env("RUSTFLAGS", flags.trim()))?;
    Ok(workspace::target().join("profiling/chronik-server"))
}

/// Returns what was recorded, for the subtitle.
fn record_running(perf: &Perf, pid: u32, seconds: u64) -> Result<String> {
    let name = fs::read_to_string(format!("/proc/{pid}/comm"))
        .with_context(|| format!("no process has the id {pid}; `pgrep -x chronik-server` lists brokers"))?;
    println!("recording for {seconds} s");
    perf.record(&[pid], || {
        std::thread::sleep(Duration::from_secs(seconds));
        Ok(())
    })?;
    Ok(format!("{}, process {pid}", name.trim()))
}

/// Returns what was recorded, for the subtitle.
fn record_loaded(perf: &Perf, server: &Path, options: &Options) -> Result<String> {
    let (load, nodes) = (options.load.as_deref().unwrap_or_default(), options.nodes);
    let is_time = |word: &str| ["--duration", "--warm-up"].iter().any(|flag| word.starts_with(flag));
    ensure!(!load.split_whitespace().any(is_time), "--load takes neither --duration nor --warm-up: use --seconds");
    runner::prepare_only(Storing::Never, &[BENCH])?;
    let cluster = clusters::chronik(server, &disk::folder("flamegraph")?, options.port, nodes, &options.set)?;
    let bench = |load: &str, seconds: u64| {
        let flags = format!("--replication-factor {nodes} {load} --warm-up 0s --duration {seconds}s");
        chronik_bench::run(&cluster.bootstrap(), &flags)
    };
    // This creates the topic, so the picture shows steady work. A consumer needs a backlog instead.
    let consumes = load.split([' ', '=']).collect::<Vec<_>>().windows(2).any(|pair| pair == ["--mode", "consume"]);
    if consumes { bench(&format!("{load} {BACKLOG}"), options.seconds) } else { bench(load, WARM_UP_S) }?;
    println!("recording for {} s", options.seconds);
    let pids: Vec<u32> = cluster.brokers.iter().map(|broker| broker.pid()).collect::<Result<_>>()?;
    let rate = perf.record(&pids, || bench(load, options.seconds))?.number("msgs_per_s")?;
    let brokers = if nodes == 1 { "1 broker".to_owned() } else { format!("{nodes} brokers") };
    Ok(format!("{brokers}; {}; {rate:.0} msg/s", format!("chronik-bench {load}").trim()))
}
