//! The results of the matrix: a line of bench-results/matrix.jsonl for each row, size of cluster, kind of device and set of sides.
//!
//! Invariants: a side's figures come from the newest run that has the side. A ratio comes from the newest run that has
//!   both sides, so it is always paired.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use project::install::kafka;
use project::results::{self, Store};
use serde::{Deserialize, Serialize};

use super::options::{Options, public_command};
use super::sides::Side;
use super::warm::WarmUp;
use crate::runner::{Turn, ratio};
use crate::shapes::{SHAPES, Shape};
use crate::statistics::Spread;

const FILE: &str = "matrix";

/// Selects one figure of a turn.
pub(super) type Figure = fn(&Turn) -> Option<f64>;
pub(super) const RATE: Figure = |turn| turn.msgs_per_s;
pub(super) const MB_PER_S: Figure = |turn| turn.mb_per_s;
pub(super) const P50: Figure = |turn| turn.p50_ms;
pub(super) const P99: Figure = |turn| turn.p99_ms;
pub(super) const CPU: Figure = |turn| turn.cpu_s_per_gb;
pub(super) const WRITTEN: Figure = |turn| turn.write_amplification;

/// All rounds of one row.
#[derive(Deserialize, Serialize)]
pub(super) struct Run {
    /// [`Store`] adds the commit and the machine.
    #[serde(skip_serializing)]
    pub commit: String,
    #[serde(skip_serializing)]
    pub machine: Machine,
    row: String,
    pub nodes: u16,
    #[serde(default)]
    pub on_fast_device: bool,
    sides: Vec<Side>,
    pub result: Outcome,
}

#[derive(Default, Deserialize)]
pub(super) struct Machine {
    pub cpu: String,
    pub cores: u32,
    pub memory_gib: u32,
    pub kernel: String,
}

#[derive(Deserialize, Serialize)]
pub(super) struct Outcome {
    pub setup: Setup,
    pub measured: Measured,
}

/// What the rows of one command and size of cluster have in common.
#[derive(Clone, Default, Deserialize, Serialize)]
pub(super) struct Setup {
    pub command: String,
    /// Measured time of a turn, as the command asks for it.
    pub seconds: f64,
    /// The file system and disk, or the user's description of other machines.
    pub hardware: String,
    pub is_remote: bool,
    /// Unknown on other machines.
    pub kafka_version: Option<String>,
    pub warm_up: Option<WarmUp>,
    pub baseline_name: String,
}

#[derive(Default, Deserialize, Serialize)]
pub(super) struct Measured {
    /// Measured time of a turn. It is less than the command asks for if the data would not fit on the disk.
    pub seconds: f64,
    /// A turn for each round. A failed one has no figures.
    pub turns: BTreeMap<Side, Vec<Turn>>,
    /// The rate in the first seconds of a new topic over the later rate.
    pub new_topic: BTreeMap<Side, f64>,
}

impl Setup {
    pub(super) fn new(options: &Options, warm_up: Option<WarmUp>) -> Result<Self> {
        let is_remote = options.is_remote();
        Ok(Self {
            command: public_command(std::env::args().skip(1)),
            hardware: options
                .remote_hardware()
                .map_or_else(|| crate::disk::describe(options.disk), |text| Ok(text.into()))?,
            seconds: options.seconds,
            is_remote,
            kafka_version: (warm_up.is_some() && !is_remote).then(kafka::version).transpose()?,
            warm_up,
            baseline_name: options.baseline_name.clone(),
        })
    }
}

impl Run {
    pub(super) fn new(shape: &Shape, nodes: u16, measured: Measured, setup: Setup) -> Self {
        let (row, sides) = (shape.name.to_owned(), measured.turns.keys().copied().collect());
        Self {
            commit: String::new(),
            machine: Machine::default(),
            row,
            nodes,
            on_fast_device: false,
            sides,
            result: Outcome { setup, measured },
        }
    }

    pub(super) fn store(&self, store: &Store) -> Result<()> {
        store.put(FILE, serde_json::to_value(self)?)
    }

    /// Oldest first.
    pub(super) fn load_all() -> Result<Vec<Self>> {
        let lines = results::stored(FILE)?;
        lines.lines().map(|line| serde_json::from_str(line).context("bench-results/matrix.jsonl")).collect()
    }

    fn column(&self, side: Side, figure: Figure) -> Vec<Option<f64>> {
        self.result.measured.turns[&side].iter().map(figure).collect()
    }
}

/// The runs of one shape on one size of cluster.
pub(super) struct Row<'a> {
    pub shape: &'static Shape,
    pub nodes: u16,
    runs: Vec<&'a Run>,
}

impl<'a> Row<'a> {
    /// The rows that have a run, in the order of the shapes.
    pub(super) fn all(runs: &'a [Run], nodes: u16, on_fast_device: bool) -> Vec<Self> {
        let here = || runs.iter().filter(|run| run.nodes == nodes && run.on_fast_device == on_fast_device);
        let of = |shape: &Shape| here().filter(|run| run.row == shape.name).collect();
        SHAPES.iter().map(|shape| Self { shape, nodes, runs: of(shape) }).filter(|row| !row.runs.is_empty()).collect()
    }

    /// The newest run that has all these sides.
    pub(super) fn run_with(&self, sides: &[Side]) -> Option<&'a Run> {
        self.runs.iter().rfind(|run| sides.iter().all(|side| run.result.measured.turns.contains_key(side))).copied()
    }

    pub(super) fn figure(&self, side: Side, figure: Figure) -> Option<Spread> {
        Spread::of(self.run_with(&[side])?.column(side, figure).into_iter().flatten().collect())
    }

    /// This broker's figure over that of another side.
    pub(super) fn ratio(&self, other: Side, figure: Figure) -> Option<Spread> {
        let run = self.run_with(&[Side::Chronik, other])?;
        ratio::paired(&run.column(other, figure), &run.column(Side::Chronik, figure))
    }

    /// As [`Self::ratio`], for the rate. A fixed rate has none.
    pub(super) fn rate_ratio(&self, other: Side) -> Option<Spread> {
        self.ratio(other, RATE).filter(|_| !self.has_fixed_rate())
    }

    pub(super) fn has_fixed_rate(&self) -> bool {
        self.shape.rate(self.nodes).is_some()
    }

    /// What the docs call a side.
    pub(super) fn title(&self, side: Side) -> &'a str {
        match side {
            Side::Chronik => "Chronik",
            Side::Kafka => "Kafka",
            Side::KafkaFlush => "flushing Kafka",
            Side::Limit => "the disk's limit",
            Side::Floor => "the floor",
            Side::Baseline => self.run_with(&[side]).map_or("", |run| &run.result.setup.baseline_name),
        }
    }
}

/// The sides that Chronik is compared with in any of these rows, with their titles.
pub(super) fn others<'a>(rows: &[Row<'a>]) -> Vec<(Side, &'a str)> {
    let titled =
        |side| Some((side, rows.iter().find(|row| row.run_with(&[Side::Chronik, side]).is_some())?.title(side)));
    [Side::Kafka, Side::KafkaFlush, Side::Limit, Side::Baseline].into_iter().filter_map(titled).collect()
}
