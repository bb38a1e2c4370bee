//! The benchmark of the docs: everyday loads on Chronik, a warm Apache Kafka with and without flushes, and the bare
//! disk, on one broker and on three.
//!
//! Owns: the order of rows, and the length of their turns.
//! Map: `shapes` are the rows, and `sides` the columns. `turn`, `limit` and `floor` measure a cell, after `warm` has warmed
//!   Kafka. `stored` keeps the results, and `docs` and `plot` show them.
//! Invariants: a row is stored as soon as it is measured. A failed turn leaves a gap and fails the command, but only at
//!   its end.

mod docs;
mod limit;
mod options;
mod plot;
mod sides;
mod stored;
mod turn;
mod warm;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Result, ensure};
use project::build::{BENCH, SERVER};
use project::install::kafka;
use project::results::{Store, Storing};

use crate::disk::{self, Disk};
use crate::floor::Floor;
use crate::runner::{self, Rounds, Turn};
use crate::shapes::{Client, Extra, Shape};
use limit::Limit;
pub(crate) use options::Options;
use sides::{Brokers, Side};
use stored::{Measured, Run, Setup};
use turn::{Length, NEW_TOPIC_SECONDS};

const IMAGE_GIB: u64 = 20;
/// The share of the free space that a turn may fill, at the rate of the unmeasured turn.
const SPACE_SHARE: f64 = 0.6;
/// The rate to expect of a side whose unmeasured turn has failed.
const GUESSED_MSGS_PER_S: f64 = 20_000.0;

pub(crate) fn run(options: &Options) -> Result<()> {
    if options.write_docs {
        return docs::write();
    }
    let sides = options.sides()?;
    let sizes: Vec<u16> = options.nodes.iter().copied().filter(|nodes| !options.shapes(*nodes).is_empty()).collect();
    ensure!(!sizes.is_empty(), "these rows run on one broker only");
    let store = prepare(options, &sides)?;
    let folder = disk::folder("matrix")?;
    let _mounted = options.disk.map(|disk| disk.mount(&folder, disk.affordable(IMAGE_GIB))).transpose()?;
    let mut matrix = Matrix { options, sides, folder, started: Instant::now(), failures: 0 };
    let mut runs = Vec::new();
    for nodes in sizes {
        let brokers = Brokers::of_each(&matrix.sides_on(nodes), options, &matrix.folder, nodes)?;
        let kafka = brokers.iter().find(|brokers| brokers.side.is_kafka());
        let setup = Setup::new(options, kafka.map(|kafka| warm::run(kafka, options.warm_up_max)))?;
        for shape in options.shapes(nodes) {
            let mut run = Run::new(shape, nodes, matrix.row(shape, nodes, &brokers)?, setup.clone());
            run.on_fast_device = options.disk.is_some_and(Disk::is_fast);
            if store.is_enabled() {
                run.store(&store)?;
                docs::write()?;
            }
            runs.push(run);
        }
    }
    println!("\n{}", docs::tables(&runs));
    ensure!(matrix.failures == 0, "{} turns failed: see above", matrix.failures);
    Ok(())
}

fn prepare(options: &Options, sides: &[Side]) -> Result<Store> {
    let needs_server = sides.contains(&Side::Chronik) && !options.is_remote();
    let binaries: &[_] = if needs_server { &[SERVER, BENCH] } else { &[BENCH] };
    let store = runner::prepare_only(Storing::Required.unless(options.no_store), binaries)?;
    if options.shapes(1).iter().any(|shape| matches!(shape.client, Client::Java(_))) {
        kafka::install()?;
    }
    Ok(store)
}

struct Matrix<'a> {
    options: &'a Options,
    sides: Vec<Side>,
    /// Holds the data of all sides.
    folder: PathBuf,
    started: Instant,
    failures: u32,
}

impl Matrix<'_> {
    fn sides_on(&self, nodes: u16) -> Vec<Side> {
        self.sides.iter().copied().filter(|side| self.options.runs_on(*side, nodes)).collect()
    }

    fn row(&mut self, shape: &'static Shape, nodes: u16, brokers: &[Brokers]) -> Result<Measured> {
        let options = self.options;
        let sides = Vec::from_iter(self.sides_on(nodes).into_iter().filter(|side| options.takes_part(*side, shape)));
        let brokers: BTreeMap<Side, &Brokers> =
            brokers.iter().filter(|each| sides.contains(&each.side)).map(|each| (each.side, each)).collect();
        let label = |what: &str, side: Side| format!("{} on {nodes}, {what}, {}", shape.name, side.name());

        let mut rates = BTreeMap::new();
        for (&side, brokers) in &brokers {
            let rate = turn::rehearse(brokers, shape, (options.seconds / 2.0).max(1.0));
            let rate = self.report(&label("unmeasured", side), rate, |rate| format!("msgs_per_s {rate:.2}"));
            rates.insert(side, rate.unwrap_or(GUESSED_MSGS_PER_S));
        }
        let space = if options.is_remote() { f64::INFINITY } else { disk::free_bytes(&self.folder)? * SPACE_SHARE };
        let seconds_that_fit = |rate: f64| space / (rate * shape.record_bytes as f64 * f64::from(nodes));
        let fastest = rates.values().copied().fold(0.0, f64::max);
        let scale = (seconds_that_fit(fastest) / (options.settle + options.seconds)).min(1.0);
        let mut measured = Measured { seconds: options.seconds * scale, ..Measured::default() };

        let limit = sides.contains(&Side::Limit).then(|| Limit::prepare(&self.folder, shape, nodes)).transpose()?;
        let floor = sides.contains(&Side::Floor).then(|| Floor::prepare(&self.folder)).transpose()?;
        let rounds = Rounds::measured(options.rounds);
        let turns = rounds.run(&sides, |round, side| {
            let outcome = match (side, &limit, &floor) {
                // These have nothing to settle, and need less time for the same precision.
                (Side::Limit, Some(limit), _) => limit.turn(measured.seconds / 3.0),
                (Side::Floor, _, Some(floor)) => floor.turn(shape, measured.seconds / 3.0),
                _ => {
                    let (settle_s, measured_s) = (options.settle * scale, measured.seconds);
                    turn::run(brokers[&side], shape, Length { settle_s, measured_s, msgs_per_s: rates[&side] })
                }
            };
            Ok(self.report(&label(&rounds.label(round), side), outcome, Turn::line).unwrap_or_default())
        })?;
        measured.turns = sides.into_iter().zip(turns).collect();

        for (&side, brokers) in brokers.iter().filter(|(side, _)| shape.extra == Extra::NewTopic && !side.is_kafka()) {
            let label = label("new topic", side);
            if seconds_that_fit(rates[&side]) < NEW_TOPIC_SECONDS[3] as f64 {
                println!("{label}: left out, because the data would not fit on the disk");
                continue;
            }
            let ratio =
                self.report(&label, turn::new_topic(brokers, shape), |ratio| format!("{ratio:.2} of the later rate"));
            measured.new_topic.extend(ratio.map(|ratio| (side, ratio)));
        }
        Ok(measured)
    }

    /// Prints the outcome of a turn, and counts it if it failed.
    fn report<T>(&mut self, label: &str, outcome: Result<T>, line: impl Fn(&T) -> String) -> Option<T> {
        let text = outcome.as_ref().map_or_else(|error| format!("FAILED: {error:#}"), line);
        println!("{:>5.0} s  {label:<45} {text}", self.started.elapsed().as_secs_f64());
        self.failures += u32::from(outcome.is_err());
        outcome.ok()
    }
}
