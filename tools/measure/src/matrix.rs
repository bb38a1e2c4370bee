//! The benchmark of the docs: everyday loads on Chronik, a warm Apache Kafka, and the floor.
//!
//! Owns: the order of tables and rows, and the length of their turns.
//! Map: `plan` names the rows and `sides` of a table. `turn` measures a cell, after `warm` has warmed Kafka. `stored`
//!   keeps the results, and `docs` shows them.
//! Invariants: a table is stored as soon as it is measured. A failed turn leaves a gap and fails the command, but only
//!   at its end.

mod docs;
mod options;
mod plan;
mod sides;
mod stored;
mod turn;
mod warm;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Instant;

use anyhow::{Result, ensure};
use project::build::{BENCH, SERVER};
use project::install::kafka;
use project::results::Storing;

use crate::disk;
use crate::floor::Floor;
use crate::runner::{self, Rounds, Turn};
use crate::shapes::{Client, Shape};
pub(crate) use options::Options;
use plan::Plan;
use sides::{Brokers, Side};
use stored::{Row, Table};
use turn::Length;

/// The share of the free space that a turn may fill, at the rate of the unmeasured turn.
const SPACE_SHARE: f64 = 0.6;
/// The rate to expect of a side whose unmeasured turn has failed.
const GUESSED_MSGS_PER_S: f64 = 20_000.0;

pub(crate) fn run(options: &Options) -> Result<()> {
    if options.write_docs {
        return docs::write();
    }
    let plans = options.plans()?;
    let binaries: &[_] = if options.is_remote() { &[BENCH] } else { &[SERVER, BENCH] };
    let store = runner::prepare_only(Storing::Required.unless(options.no_store || !options.is_published()), binaries)?;
    let mut matrix = Matrix { options, started: Instant::now(), failures: 0 };
    for plan in plans {
        let table = matrix.table(&plan)?;
        println!("\n{}\n\n{}", plan.title, docs::tables(&table.rows));
        if store.is_enabled() {
            stored::put(&store, plan.title, &table)?;
            docs::write()?;
        }
    }
    ensure!(matrix.failures == 0, "{} turns failed: see above", matrix.failures);
    Ok(())
}

struct Matrix<'a> {
    options: &'a Options,
    started: Instant,
    failures: u32,
}

impl Matrix<'_> {
    fn table(&mut self, plan: &Plan) -> Result<Table> {
        if plan.shapes.iter().any(|shape| matches!(shape.client, Client::Java(_))) {
            kafka::install()?;
        }
        let folder = disk::folder("matrix")?;
        let _mounted = plan.disk.map(|disk| disk.mount(&folder, self.options.gib)).transpose()?;
        let brokers = Brokers::of_each(&plan.sides, self.options, &folder, plan.nodes)?;
        let kafka = brokers.iter().find(|brokers| brokers.side.is_kafka());
        Ok(Table {
            command: format!("cargo xtask {}", Vec::from_iter(std::env::args().skip(1)).join(" ")),
            hardware: disk::describe(plan.disk)?,
            kafka_version: kafka::version()?,
            warm_up: kafka.map(|kafka| warm::run(kafka, self.options.warm_up_max)),
            rows: plan.shapes.iter().map(|shape| self.row(plan, shape, &brokers, &folder)).collect::<Result<_>>()?,
        })
    }

    fn row(&mut self, plan: &Plan, shape: &Shape, brokers: &[Brokers], folder: &Path) -> Result<Row> {
        let (options, nodes, is_raw) = (self.options, plan.nodes, matches!(shape.client, Client::Raw(_)));
        let sides = Vec::from_iter(plan.sides.iter().copied().filter(|side| side.has_brokers() || is_raw));
        let brokers = BTreeMap::from_iter(brokers.iter().map(|each| (each.side, each)));
        let label = |what: &str, side: Side| format!("{} on {nodes}, {what}, {}", shape.name, side.name());

        let mut rates = BTreeMap::new();
        for (&side, brokers) in &brokers {
            let rate = turn::rehearse(brokers, shape, (options.seconds / 2.0).max(1.0));
            let rate = self.report(&label("unmeasured", side), rate, |rate| format!("msgs_per_s {rate:.2}"));
            rates.insert(side, rate.unwrap_or(GUESSED_MSGS_PER_S));
        }
        let space = if options.is_remote() { f64::INFINITY } else { disk::free_bytes(folder)? * SPACE_SHARE };
        let seconds_that_fit = |rate: f64| space / (rate * shape.record_bytes as f64 * f64::from(nodes));
        let fastest = rates.values().copied().fold(0.0, f64::max);
        let scale = (seconds_that_fit(fastest) / (options.settle + options.seconds)).min(1.0);
        let (settle_s, measured_s) = (options.settle * scale, options.seconds * scale);

        let floor = sides.contains(&Side::Floor).then(|| Floor::prepare(folder)).transpose()?;
        let rounds = Rounds::measured(options.rounds);
        let turns = rounds.run(&sides, |round, side| {
            let outcome = match (side, &floor) {
                // The floor has nothing to settle, and needs less time for the same precision.
                (Side::Floor, Some(floor)) => floor.turn(shape, measured_s / 2.0),
                _ => turn::run(brokers[&side], shape, Length { settle_s, measured_s, msgs_per_s: rates[&side] }),
            };
            Ok(self.report(&label(&rounds.label(round), side), outcome, Turn::line).unwrap_or_default())
        })?;
        Ok(Row { load: shape.name.to_owned(), seconds: measured_s, turns: sides.into_iter().zip(turns).collect() })
    }

    /// Prints the outcome of a turn, and counts it if it failed.
    fn report<T>(&mut self, label: &str, outcome: Result<T>, line: impl Fn(&T) -> String) -> Option<T> {
        let text = outcome.as_ref().map_or_else(|error| format!("FAILED: {error:#}"), line);
        println!("{:>5.0} s  {label:<45} {text}", self.started.elapsed().as_secs_f64());
        self.failures += u32::from(outcome.is_err());
        outcome.ok()
    }
}
