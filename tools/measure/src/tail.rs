//! Compares a broker's latency at a fixed rate with the floor's, which is the share of the machine.
//!
//! Why many short rounds: one stall of the machine decides the p99 of a turn, and the median leaves such rounds out.

use anyhow::{Context, Result, ensure};
use clap::Args;
use harness::cluster::Cluster;
use project::build::{self, BENCH};
use project::workspace;

use crate::clusters::Build;
use crate::floor::Floor;
use crate::paired::PORTS;
use crate::place::Place;
use crate::runner::{Rounds, Turn};
use crate::shapes::Shape;
use crate::{chronik_bench, interrupt};

/// Arguments of `cargo xtask tail`.
#[derive(Args)]
pub(crate) struct Options {
    /// A chronik-server with optional flags, as one argument. It has one shard unless they say otherwise.
    server: Build,
    /// Measured rounds; the broker and the floor have one turn in each.
    #[arg(long, default_value_t = 11, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Measured seconds of a turn.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=60))]
    seconds: u32,
    /// Fails if the broker's p99 over the floor's is above this.
    #[arg(long, value_name = "RATIO", default_value_t = 2.0)]
    bound: f64,
    #[command(flatten)]
    place: Place,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let Options { server: build, rounds, seconds, bound, place } = options;
    build::binaries(&[BENCH])?;
    let (shape, folder) = (Shape::named("paced"), place.prepare("tail")?);
    let floor = Floor::prepare(&folder.path)?;
    let data = workspace::empty_folder(folder.path.join("chronik"))?;
    let cluster = Cluster::chronik(&build.server, &data, PORTS[0], 1, |_| build.options(1))?;
    let load = format!("{} --warm-up 200ms --duration {seconds}s", shape.arguments(1));
    let rounds = Rounds { unmeasured: 1, measured: *rounds };
    let [compared] = rounds.compare(["the broker over the floor"], |_, side| {
        interrupt::check()?;
        Ok([match side {
            0 => floor.turn(shape, f64::from(*seconds))?,
            _ => Turn::from(chronik_bench::run(&cluster.bootstrap(), &load)?.report()?),
        }])
    })?;
    let p99 = compared.ratios.iter().find(|it| it.what == "p99_ms").context("a side has reported no p99")?.ratio;
    ensure!(p99 <= *bound, "the p99 is {p99:.2} times the floor's, and misses the bound of {bound}");
    Ok(())
}
