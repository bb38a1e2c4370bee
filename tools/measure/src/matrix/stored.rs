//! The results of the matrix: a line of bench-results/matrix.jsonl for each table.
//!
//! Invariants: a table is replaced as a whole, so all its figures come from one run, one machine and one commit.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use project::results::{self, Store};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::sides::Side;
use super::warm::WarmUp;
use crate::runner::{Turn, ratio};
use crate::statistics::{Spread, median};

const FILE: &str = "matrix";

/// Selects one figure of a turn.
pub(super) type Figure = fn(&Turn) -> Option<f64>;

#[derive(Deserialize)]
pub(super) struct Stored {
    pub title: String,
    pub commit: String,
    pub machine: Machine,
    pub result: Table,
}

#[derive(Deserialize)]
pub(super) struct Machine {
    pub cpu: String,
    pub cores: u32,
    pub memory_gib: u32,
    pub kernel: String,
}

#[derive(Deserialize, Serialize)]
pub(super) struct Table {
    pub command: String,
    /// The file system and the disk.
    pub hardware: String,
    pub kafka_version: String,
    pub warm_up: Option<WarmUp>,
    pub rows: Vec<Row>,
}

#[derive(Deserialize, Serialize)]
pub(super) struct Row {
    pub load: String,
    /// Measured time of a turn. It is less than the command asks for if the data would not fit on the disk.
    pub seconds: f64,
    /// A turn for each round. A failed one has no figures.
    pub turns: BTreeMap<Side, Vec<Turn>>,
}

pub(super) fn put(store: &Store, title: &str, table: &Table) -> Result<()> {
    store.put(FILE, json!({ "title": title, "result": table }))
}

pub(super) fn all() -> Result<Vec<Stored>> {
    let lines = results::stored(FILE)?;
    lines.lines().map(|line| serde_json::from_str(line).context("bench-results/matrix.jsonl")).collect()
}

impl Row {
    pub(super) fn median(&self, side: Side, figure: Figure) -> Option<f64> {
        median(self.turns.get(&side)?.iter().filter_map(figure).collect())
    }

    /// This broker's figure over that of another side in the same round.
    pub(super) fn ratio(&self, other: Side, figure: Figure) -> Option<Spread> {
        let column = |side| Some(Vec::from_iter(self.turns.get(&side)?.iter().map(figure)));
        ratio::paired(&column(other)?, &column(Side::Chronik)?)
    }

    pub(super) fn failed_turns(&self) -> usize {
        self.turns.values().flatten().filter(|turn| turn.msgs_per_s.is_none()).count()
    }
}
