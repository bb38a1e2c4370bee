//! Compares two builds finely enough to see a few percent, on a machine whose speed varies by a quarter.
//!
//! Owns: the options, and the rounds. `table` turns rounds into figures, and `bound` judges them.
//! Invariants: both sides run throughout a round, and their clients take turns. The side that starts first alternates.
//! Why short turns: both sides then meet the same noise.
//! Why new processes in each round: where a process's memory lies changes its speed, and the error must include that.
//!
//! * A load with retention first writes four segments of each partition, and is then measured for at least one more.
//!   Both sides of `wide-steady` keep about 9 GB together, and a nearly full disk stops the reuse of segments.
//! * A side's CPU time and counts include its idle work during the other side's turns. `--counts` adds to the CPU time.

mod bound;
mod table;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use project::build::{self, BENCH};

use crate::clusters::{Build, Usage};
use crate::counts::Counting;
use crate::disk;
use crate::loaded::{Loaded, Setup};
use crate::paired::PORTS;
use crate::place::Place;
use crate::shapes::{self, Client, FILL_SEGMENTS, Shape};
use bound::Bound;
use table::{Outcome, Table};

const TURN: Duration = Duration::from_millis(50);
const SETTLE_S: f64 = 0.4;
/// Brokers count as quiet if they write less than this in two turns' time.
const QUIET_BYTES: f64 = 1e6;
const QUIET_TRIES: usize = 30;
/// A round ends early when only this share of the space is left that was free at its start.
const SPACE_SHARE_MIN: f64 = 0.4;
/// A load with retention cannot end early. With less space left than this share, its peaks may stop the reuse of segments.
const REUSE_SHARE_MIN: f64 = 0.25;

/// Arguments of `cargo xtask duel`.
#[derive(Args)]
#[command(after_help = "CHRONIK_TEST_BENCH names a chronik-bench to use instead of a build of this tree.")]
pub(crate) struct Options {
    /// A chronik-server with optional flags, as one argument: 'target/before --set NAME=VALUE'.
    old: Build,
    /// The same for the side whose figures are divided by those of OLD.
    new: Build,
    /// Loads to measure.
    #[arg(long, value_name = "LOAD,..", value_delimiter = ',')]
    #[arg(value_parser = shapes::parser(|shape| !matches!(shape.client, Client::Java(_))))]
    #[arg(default_value = "bulk,many-producers,steady,one-window,wide,tiny")]
    only: Vec<&'static Shape>,
    /// Rounds of each load, at least two. Four times as many halve the error.
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u32).range(2..))]
    rounds: u32,
    /// Measured seconds of a round, for both sides together; fewer if its data would not fit on the disk.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=600))]
    seconds: u32,
    #[command(flatten)]
    setup: Setup,
    #[command(flatten)]
    place: Place,
    /// Also counts system calls, wake-ups and messages between cores. Needs perf, which adds to the CPU time.
    #[arg(long)]
    counts: bool,
    /// Fails unless these hold: 'bulk:cpu<=0.8,rate>=0.97,written<=1.2'. `cpu` and `rate` are NEW over OLD, and `written`
    /// is NEW's own figure. A bound without a load applies to all loads.
    #[arg(long = "bound", value_name = "BOUND,..", value_delimiter = ',')]
    bounds: Vec<Bound>,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    for bound in &options.bounds {
        ensure!(options.only.iter().any(|shape| bound.applies_to(shape.name)), "{bound} names no load of --only");
    }
    for shape in options.only.iter().filter(|_| options.setup.consumer) {
        let is_raw = matches!(shape.client, Client::Raw(_));
        ensure!(!is_raw, "--consumer needs loads by librdkafka, unlike {}: try --only unbatched", shape.name);
    }
    build::binaries(&[BENCH])?;
    let folder = options.place.prepare("duel")?;
    let mut misses = Vec::new();
    for shape in &options.only {
        let rounds = (0..options.rounds).map(|number| round(options, shape, &folder.path, number % 2 == 1));
        let table = Table(rounds.collect::<Result<_>>().context(shape.name)?);
        println!("{}", table.text(shape.name));
        misses.extend(options.bounds.iter().filter_map(|bound| bound.miss(shape.name, &table)));
    }
    ensure!(misses.is_empty(), "{}", misses.join("; "));
    Ok(())
}

/// Returns the outcomes of OLD and NEW.
fn round(options: &Options, shape: &'static Shape, folder: &Path, is_swapped: bool) -> Result<[Outcome; 2]> {
    let space = disk::free_bytes(folder)?;
    let start = |build, port| Loaded::start(build, shape, options.setup, folder, port);
    let [first, second] = swapped([&options.old, &options.new], is_swapped);
    let mut sides = [start(first, PORTS[0])?, start(second, PORTS[1])?];
    let play = |sides: &mut _, seconds, segments| match shape.has_retention {
        true => alternate_until_written(sides, seconds, shape.records_in(segments) as f64),
        false => alternate(sides, seconds, || Ok(disk::free_bytes(folder)? > space * SPACE_SHARE_MIN)),
    };
    // Each shard fills a new journal with zeros after its first writes. More shards need longer to get there.
    for _ in 0..=(options.setup.shards * u32::from(options.setup.nodes)).ilog2() {
        play(&mut sides, SETTLE_S, 0)?;
        sides.iter().try_for_each(await_quiet)?;
    }
    play(&mut sides, SETTLE_S, FILL_SEGMENTS)?;

    let begin = |side: &mut Loaded| options.counts.then(|| Counting::start(&side.cluster)).transpose();
    let mut counting = [begin(&mut sides[0])?, begin(&mut sides[1])?];
    let before = [sides[0].work()?, sides[1].work()?];
    // The partitions roll and delete at about the same time, so a part of a segment would not be typical.
    play(&mut sides, options.seconds.into(), 1)?;
    if shape.has_retention && disk::free_bytes(folder)? < space * REUSE_SHARE_MIN {
        eprintln!("{}: the file system is nearly full, so the brokers may have reused fewer segments", shape.name);
    }
    let mut outcome = |index: usize| {
        let work = sides[index].work()?.since(before[index])?;
        let counts = counting[index].take().map(|counting| counting.finish(&sides[index].cluster)).transpose()?;
        anyhow::Ok(Outcome::of(work, shape, options.setup.nodes, counts))
    };
    Ok(swapped([outcome(0)?, outcome(1)?], is_swapped))
}

/// Gives up silently, because a load with a fixed rate never pauses.
fn await_quiet(side: &Loaded) -> Result<()> {
    for _ in 0..QUIET_TRIES {
        let before = Usage::so_far(&side.cluster)?;
        std::thread::sleep(2 * TURN);
        if Usage::so_far(&side.cluster)?.since(before).written_bytes < QUIET_BYTES {
            break;
        }
    }
    Ok(())
}

fn swapped<T>([first, second]: [T; 2], is_swapped: bool) -> [T; 2] {
    if is_swapped { [second, first] } else { [first, second] }
}

fn alternate(sides: &mut [Loaded; 2], seconds: f64, has_space: impl Fn() -> Result<bool>) -> Result<()> {
    ensure!(has_space()?, "the file system is too small for this load");
    let started = Instant::now();
    while started.elapsed().as_secs_f64() < seconds && has_space()? {
        [0, 1, 1, 0].into_iter().try_for_each(|index| sides[index].turn(TURN))?;
    }
    // The brokers finish the requests that are in flight.
    std::thread::sleep(TURN);
    Ok(())
}

/// Repeats [`alternate`] until each side has taken `records`.
fn alternate_until_written(sides: &mut [Loaded; 2], seconds: f64, records: f64) -> Result<()> {
    let before = [sides[0].work()?, sides[1].work()?];
    loop {
        alternate(sides, seconds, || Ok(true))?;
        let taken = [sides[0].work()?.since(before[0])?, sides[1].work()?.since(before[1])?];
        if taken.iter().all(|work| work.records >= records) {
            return Ok(());
        }
    }
}
