//! Draws a flame graph of a broker: one that is built, started and loaded here, or one that already runs.
//!
//! Owns: the command line, the build, and the load.
//! Not here: sampling and drawing, which `chronik flamegraph` does.
//!
//! Inlined functions count as their caller. The Cargo profile `profiling` has line tables, so `perf report` can name the
//! lines of samples.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use clap::Args;
use project::build::{self, BENCH, COMMAND, SERVER};
use project::command::{self, cargo};
use project::install::{Need, ensure_packages};
use project::workspace;

use crate::{chronik_bench, clusters, disk};

const WARM_UP_S: u64 = 2;
/// Flags that turn a consumer's load into one that fills its topic quickly.
const FILL_BACKLOG: &str = "--mode produce --concurrency 10000 --linger-ms 5";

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
    /// Only this shard of each broker.
    #[arg(long)]
    shard: Option<u32>,
    /// How perf finds the callers. A build without frame pointers needs dwarf.
    #[arg(long, default_value = "fp", value_parser = ["fp", "dwarf"])]
    call_graph: String,
    /// Where to write the picture [default: target/flamegraph/broker.svg].
    #[arg(long, value_name = "FILE")]
    output: Option<PathBuf>,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let folder = workspace::target().join("flamegraph");
    fs::create_dir_all(&folder).with_context(|| folder.display().to_string())?;
    let output = options.output.clone().unwrap_or_else(|| folder.join("broker.svg"));
    let output = std::path::absolute(output)?;
    ensure!(output.parent().is_some_and(Path::is_dir), "the folder of {} does not exist", output.display());
    ensure_packages(Need::Profiles)?;
    build::binaries(if options.pid.is_some() { &[COMMAND] } else { &[COMMAND, BENCH] })?;
    let data = folder.join("perf.data");
    let mut draw = command::command(COMMAND.path(), ["flamegraph", "--call-graph", &options.call_graph]);
    draw.arg(format!("--duration={}", options.seconds)).args(options.shard.map(|shard| format!("--shard={shard}")));
    draw.arg("--output").arg(output).arg("--perf-data").arg(&data);
    match options.pid {
        Some(pid) => command::run(draw.arg(format!("--pid={pid}")))?,
        None => draw_under_load(&mut draw, options)?,
    }
    println!("by function: perf report --no-children --input {}", data.display());
    Ok(())
}

fn build_server() -> Result<PathBuf> {
    println!("building chronik-server with the profile `profiling`");
    command::run(&mut cargo(["build", "--quiet", "--profile", "profiling", "--bin", "chronik-server"]))?;
    Ok(workspace::target().join("profiling/chronik-server"))
}

fn draw_under_load(draw: &mut Command, options: &Options) -> Result<()> {
    let load = options.load.as_deref().unwrap_or_default();
    let nodes = options.nodes;
    let is_time = |word: &str| ["--duration", "--warm-up"].iter().any(|flag| word.starts_with(flag));
    ensure!(!load.split_whitespace().any(is_time), "--load takes neither --duration nor --warm-up: use --seconds");
    let server = SERVER.prebuilt().map_or_else(build_server, Ok)?;
    let cluster = clusters::chronik(&server, &disk::folder("flamegraph")?, options.port, nodes, &options.set)?;
    let bench = |load: &str, seconds: u64| {
        let flags = format!("--replication-factor {nodes} {load} --warm-up 0s --duration {seconds}s");
        chronik_bench::run(&cluster.bootstrap(), &flags)
    };
    // A first run creates the topic, so that the flame graph shows only steady work. If the load is a consumer, the
    // first run writes the backlog that it will read.
    let consumes = load.split([' ', '=']).collect::<Vec<_>>().windows(2).any(|pair| pair == ["--mode", "consume"]);
    if consumes { bench(&format!("{load} {FILL_BACKLOG}"), options.seconds) } else { bench(load, WARM_UP_S) }?;
    for broker in &cluster.brokers {
        draw.arg(format!("--pid={}", broker.pid()?));
    }
    std::thread::scope(|scope| {
        let drawing = scope.spawn(|| command::run(draw));
        println!("the load: {:.0} msg/s", bench(load, options.seconds)?.number("msgs_per_s")?);
        drawing.join().expect("it does not panic")
    })
}
