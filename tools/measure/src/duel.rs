//! Compares two builds finely enough to see a few percent, on a machine whose speed varies by a quarter.
//!
//! Owns: the options, and the rounds. `table` turns rounds into figures, and `bound` judges them.
//! Invariants: both sides run throughout a round, and their clients take turns. The side that starts first alternates.
//! Why short turns: both sides then meet the same noise.
//! Why new processes in each round: where a process's memory lies changes its speed, and the error must include that.
//!
//! * A load with retention first writes four segments of each partition, and is then measured for at least one more.
//!   Both sides of `wide-steady` keep about 9 GB together, and a nearly full disk stops the reuse of segments.
//! * A load with a fixed rate takes no turns. A stopped client would catch up in a burst of full batches, and its
//!   consumers would no longer wait at the end of the log. Both sides have such a load at the same time instead. They
//!   then delay each other, which moves the ratio of their latencies towards 1; `--apart` avoids that.
//! * A side's CPU time and counts include its idle work during the other side's turns. `--counts` adds to the CPU time.

mod bound;
mod table;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use project::build::{self, BENCH};

use crate::clusters::{Build, Usage, journal_files};
use crate::counts::Counting;
use crate::disk;
use crate::loaded::{LoadTotals, LoadedCluster, PORTS, Setup};
use crate::place::Place;
use crate::shapes::{self, Client, EVERYDAY, FILL_SEGMENTS, Shape};
use bound::Bound;
use table::{Outcome, Table};

const TURN: Duration = Duration::from_millis(50);
const SETTLE_S: f64 = 0.4;
/// The shortest and the longest warm-up of a load with a fixed rate.
const FIXED_RATE_SETTLE_MIN: Duration = Duration::from_secs(4);
const FIXED_RATE_SETTLE_MAX: Duration = Duration::from_secs(30);
/// The fraction by which a side may miss a load's fixed rate. A larger difference prints a warning about overload.
const RATE_ERROR_MAX: f64 = 0.1;
/// The name under which the geometric mean of all loads is printed and bounded.
const MEAN: &str = "mean";
/// Brokers count as quiet if they write less than this in two turns' time.
const QUIET_BYTES: f64 = 1e6;
const QUIET_TRIES: usize = 30;
/// A round ends early when the free disk space has fallen to this fraction of what was free at the round's start.
const FREE_FRACTION_MIN: f64 = 0.4;
/// A load with retention prints a warning if less than this fraction of the initial free space is left, because a
/// broker stops reusing segment files on a nearly full disk.
const FREE_FRACTION_FOR_REUSE_MIN: f64 = 0.25;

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
    #[arg(value_parser = shapes::parser())]
    #[arg(default_value = "bulk,many-producers,steady,one-window,wide,tiny")]
    only: Vec<&'static Shape>,
    /// Measures the five everyday workloads instead: keyed, logs-lz4, logs-zstd, fan-out and fleet.
    #[arg(long, conflicts_with = "only")]
    everyday: bool,
    /// Runs the sides of a round one after the other. That needs more rounds, but neither side delays the other.
    #[arg(long)]
    apart: bool,
    /// Further flags of chronik-bench, such as '--client librdkafka'.
    #[arg(long, value_name = "FLAGS", allow_hyphen_values = true, value_parser = shapes::further_flags)]
    bench_flags: Option<String>,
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
    /// Fails unless these hold: 'bulk:cpu<=0.8,rate>=0.97,written<=1.2'. `cpu`, `leader-cpu`, `rate`, `sleeps`, `p50`
    /// and `p99` are NEW over OLD, and `written` is NEW's own figure. A bound without a load applies to each load, and
    /// `mean:` to their geometric mean.
    #[arg(long = "bound", value_name = "BOUND,..", value_delimiter = ',')]
    bounds: Vec<Bound>,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let shapes = if options.everyday { EVERYDAY.split(',').map(Shape::named).collect() } else { options.only.clone() };
    for bound in &options.bounds {
        let mut names = shapes.iter().map(|shape| shape.name).chain([MEAN]);
        ensure!(names.any(|name| bound.applies_to(name)), "{bound} names no load of this duel");
    }
    for shape in shapes.iter().filter(|_| options.setup.consumer) {
        let is_raw = matches!(shape.client, Client::Raw(_));
        ensure!(!is_raw, "--consumer needs loads by librdkafka, unlike {}: try --only unbatched", shape.name);
    }
    build::binaries(&[BENCH])?;
    let folder = options.place.prepare("duel")?;
    let mut misses = Vec::new();
    let mut tables = Vec::new();
    for shape in &shapes {
        let rounds = (0..options.rounds).map(|number| round(options, shape, &folder.path, number % 2 == 1));
        let table = Table::of(&rounds.collect::<Result<Vec<_>>>().context(shape.name)?);
        println!("{}", table.text(shape.name));
        misses.extend(options.bounds.iter().filter_map(|bound| bound.miss(shape.name, &table)));
        tables.push(table);
    }
    let mean = Table::mean(&tables);
    if tables.len() > 1 {
        println!("{}", mean.text(MEAN));
    }
    misses.extend(options.bounds.iter().filter_map(|bound| bound.miss(MEAN, &mean)));
    ensure!(misses.is_empty(), "{}", misses.join("; "));
    Ok(())
}

/// Measures both builds once, and returns the figures of OLD and then of NEW. With `is_swapped`, NEW starts first.
fn round(options: &Options, shape: &'static Shape, folder: &Path, is_swapped: bool) -> Result<[Outcome; 2]> {
    let [first, second] = swapped([&options.old, &options.new], is_swapped);
    let measure_alone = |build| measure(options, shape, folder, [build]).map(|[outcome]| outcome);
    let outcomes = match options.apart {
        true => [measure_alone(first)?, measure_alone(second)?],
        false => measure(options, shape, folder, [first, second])?,
    };
    Ok(swapped(outcomes, is_swapped))
}

/// Starts a cluster of each build, and measures all these clusters during the same period.
fn measure<const N: usize>(
    options: &Options,
    shape: &Shape,
    folder: &Path,
    builds: [&Build; N],
) -> Result<[Outcome; N]> {
    let space = disk::free_bytes(folder)?;
    let flags = options.bench_flags.as_deref().unwrap_or_default();
    let start = |(build, port)| LoadedCluster::start(build, shape, flags, options.setup, folder, port);
    let mut sides = builds.into_iter().zip(PORTS).map(start).collect::<Result<Vec<_>>>()?;
    let rate = shape.rate(options.setup.nodes);
    let run_loads = |sides: &mut [LoadedCluster], seconds, segments| match shape.has_retention {
        true => alternate_until_written(sides, seconds, shape.records_in(segments) as f64),
        false => alternate(sides, seconds, || Ok(disk::free_bytes(folder)? > space * FREE_FRACTION_MIN)),
    };
    // Each shard fills a new journal with zeros after its first writes. More shards need longer to get there.
    if rate.is_some() {
        await_journals(&mut sides)?;
    } else {
        for _ in 0..=(options.setup.shards * u32::from(options.setup.nodes)).ilog2() {
            run_loads(&mut sides, SETTLE_S, 0)?;
            sides.iter().try_for_each(await_quiet)?;
        }
    }
    run_loads(&mut sides, SETTLE_S, FILL_SEGMENTS)?;

    let begin = |side: &LoadedCluster| options.counts.then(|| Counting::start(&side.cluster)).transpose();
    let counting = sides.iter().map(begin).collect::<Result<Vec<_>>>()?;
    let before = totals(&mut sides)?;
    // A load with retention is measured for at least a whole segment of each partition. All partitions roll and delete
    // at about the same time, so a shorter period could miss that work.
    run_loads(&mut sides, options.seconds.into(), 1)?;
    if shape.has_retention && disk::free_bytes(folder)? < space * FREE_FRACTION_FOR_REUSE_MIN {
        eprintln!("{}: the file system is nearly full, so the brokers may have reused fewer segments", shape.name);
    }
    let mut outcomes = std::array::from_fn(|_| Outcome::default());
    for (index, (work, counting)) in work_since(&mut sides, &before)?.into_iter().zip(counting).enumerate() {
        if rate.is_some_and(|rate| (work.records() / work.seconds / rate as f64 - 1.0).abs() > RATE_ERROR_MAX) {
            eprintln!(
                "{}: a side did not keep the fixed rate, so this round measures an overloaded machine",
                shape.name
            );
        }
        let counts = counting.map(|counting| counting.finish(&sides[index].cluster)).transpose()?;
        outcomes[index] = Outcome::of(work, shape, options.setup.nodes, counts);
    }
    Ok(outcomes)
}

fn totals(sides: &mut [LoadedCluster]) -> Result<Vec<LoadTotals>> {
    sides.iter_mut().map(LoadedCluster::work).collect()
}

fn work_since(sides: &mut [LoadedCluster], before: &[LoadTotals]) -> Result<Vec<LoadTotals>> {
    sides.iter_mut().zip(before).map(|(side, before)| side.work()?.since(before)).collect()
}

/// Runs a load with a fixed rate until the shards have stopped creating journal files. [`await_quiet`] cannot detect
/// that, because such a load never pauses.
///
/// The wait lasts a little over twice the time until the latest new file, because a shard with half as many writes
/// needs twice as long to create its journal. A side that has no file yet may still get one: if most batches are large,
/// the first journal comes late.
fn await_journals(sides: &mut [LoadedCluster]) -> Result<()> {
    let started = Instant::now();
    let mut files = Vec::new();
    let mut last_change = Duration::ZERO;
    while started.elapsed() < last_change.mul_f64(2.2).clamp(FIXED_RATE_SETTLE_MIN, FIXED_RATE_SETTLE_MAX) {
        sides.iter_mut().try_for_each(|side| side.turn(TURN))?;
        let found = Vec::from_iter(sides.iter().map(|side| journal_files(&side.cluster)));
        if found != files || found.contains(&0) {
            files = found;
            last_change = started.elapsed();
        }
    }
    Ok(())
}

/// Waits until the brokers have almost stopped writing. Gives up without an error after [`QUIET_TRIES`] checks, so a
/// build that never stops writing is measured with those writes.
fn await_quiet(side: &LoadedCluster) -> Result<()> {
    for _ in 0..QUIET_TRIES {
        let before = Usage::so_far(&side.cluster)?;
        std::thread::sleep(2 * TURN);
        if Usage::so_far(&side.cluster)?.since(&before).written_bytes < QUIET_BYTES {
            break;
        }
    }
    Ok(())
}

fn swapped<T>([first, second]: [T; 2], is_swapped: bool) -> [T; 2] {
    if is_swapped { [second, first] } else { [first, second] }
}

/// Gives the sides their load in short turns for `seconds`, or until `has_space` returns false.
fn alternate(sides: &mut [LoadedCluster], seconds: f64, has_space: impl Fn() -> Result<bool>) -> Result<()> {
    ensure!(has_space()?, "the file system is too small for this load");
    let started = Instant::now();
    while started.elapsed().as_secs_f64() < seconds && has_space()? {
        (0..sides.len()).chain((0..sides.len()).rev()).try_for_each(|index| sides[index].turn(TURN))?;
    }
    // The brokers finish the requests that are in flight.
    std::thread::sleep(TURN);
    Ok(())
}

/// Repeats [`alternate`] until each side has taken `records`.
fn alternate_until_written(sides: &mut [LoadedCluster], seconds: f64, records: f64) -> Result<()> {
    let before = totals(sides)?;
    loop {
        alternate(sides, seconds, || Ok(true))?;
        if work_since(sides, &before)?.iter().all(|work| work.records() >= records) {
            return Ok(());
        }
    }
}
