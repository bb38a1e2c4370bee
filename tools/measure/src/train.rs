//! The mixed load from which `cargo xtask package --guided` takes its profile.
//!
//! Invariants: every broker exits by itself, because a killed one writes no profile. `tiny` is left out, so that it can
//!   show the gain under a load that the compiler has not seen.
//! Why so many loads: the compiler optimises code that never ran for size.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;

use crate::chronik_bench;
use crate::clusters::Build;
use crate::loaded::{LoadedCluster, PORTS, Setup};
use crate::place::Place;
use crate::shapes::{Client, Shape};

const ONE: Setup = Setup { nodes: 1, shards: 1, consumer: false, tls: false };
const SHARDED: Setup = Setup { shards: 4, ..ONE };
const CLUSTER: Setup = Setup { nodes: 3, shards: 2, ..ONE };
const LOADS: [(&str, Setup); 10] = [
    ("bulk", ONE),
    ("wide", SHARDED),
    ("many-producers", ONE),
    ("many-producers", CLUSTER),
    ("one-window", Setup { tls: true, ..SHARDED }),
    ("unbatched", ONE),
    ("unbatched", Setup { consumer: true, ..CLUSTER }),
    ("retention", SHARDED),
    ("compressed", Setup { consumer: true, tls: true, ..CLUSTER }),
    ("tail-100", CLUSTER),
];
/// The codecs besides LZ4 that are written in Rust.
const CODECS: [&str; 2] = ["--linger-ms 5 --compression gzip", "--linger-ms 5 --compression snappy"];
const READERS: [&str; 2] = ["--mode consume", "--client raw --mode commit"];
/// Ends a load early on a fast disk. A load with retention always gets this far, and reuses segments by then.
const BYTES_MAX: f64 = 4e8;
const STEP: Duration = Duration::from_millis(250);
const STOP_LIMIT: Duration = Duration::from_secs(120);

#[derive(Args)]
pub(crate) struct Options {
    server: Build,
    /// Length of each load.
    #[arg(long, default_value_t = 6.0)]
    seconds: f64,
    #[command(flatten)]
    place: Place,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let folder = options.place.prepare("train")?;
    let codecs = CODECS.map(|codec| Shape { client: Client::Bench(codec), ..*Shape::named("compressed") });
    let named = LOADS.map(|(name, setup)| (Shape::named(name), setup));
    for (shape, setup) in named.into_iter().chain(codecs.iter().map(|shape| (shape, ONE))) {
        println!("training with {}: {setup:?}", shape.name);
        train(options, shape, setup, &folder.path).context(shape.name)?;
    }
    Ok(())
}

fn train(options: &Options, shape: &Shape, setup: Setup, folder: &Path) -> Result<()> {
    let mut loaded = LoadedCluster::start(&options.server, shape, "", setup, folder, PORTS[0])?;
    let mut work = loaded.work()?;
    while work.records() * (shape.record_bytes as f64) < BYTES_MAX
        && (shape.has_retention || work.seconds < options.seconds)
    {
        loaded.turn(STEP)?;
        work = loaded.work()?;
    }
    for reader in READERS.iter().filter(|_| shape.name == "many-producers") {
        chronik_bench::run(&loaded.cluster.bootstrap(), &format!("{reader} --warm-up 0s --duration 2s"))?;
    }
    loaded.cluster.brokers.iter().for_each(|broker| broker.request_stop());
    for broker in &mut loaded.cluster.brokers {
        ensure!(broker.wait(STOP_LIMIT)?.success(), "a broker did not stop cleanly:\n{}", broker.log_tail());
    }
    Ok(())
}
