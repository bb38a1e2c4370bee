//! The types of the table of measurements, and the choice of rows by name. The module `sections` has the table itself.

mod sections;

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
pub(crate) use sections::sections;
use serde_json::Value;

use crate::disk::Disk;
use crate::rig::Rig;
use crate::shapes::Shape;
use crate::turns::{Figure, Side, Turns};

/// Related measurements, which have a common name on the command line.
pub(crate) struct Section {
    pub name: &'static str,
    pub title: &'static str,
    /// The heading in the docs. Sections with the same heading share their tables.
    pub heading: &'static str,
    /// A paragraph that the docs print above the section's tables. It describes the method, and states no result.
    pub introduction: &'static str,
    pub rows: Vec<Row>,
}

/// One measurement: its brokers, its load, and the figures that the docs show.
pub(crate) struct Row {
    /// The row's name in the form `section/row`. It is also the key of the stored result.
    pub name: String,
    pub about: &'static str,
    pub setup: Setup,
    pub method: Method,
    pub rounds: u32,
    /// How long each run of the load is measured. A method with a fixed amount of work ignores this.
    pub seconds: u32,
    /// The figures that the docs show for this row. If the list is empty, they show every figure under its key.
    pub shown: Vec<Figure<'static>>,
    pub goal: Option<Goal>,
    /// Whether the row runs the program `chronik`.
    pub needs_command: bool,
    /// Whether a page of the docs shows the row. Only the results of such rows are stored.
    pub is_published: bool,
    /// Whether a real client writes the row's records. Such a client forms its batches while it waits for the broker,
    /// so two sides may get different batches, and each turn must record the records per batch.
    pub has_real_producer: bool,
}

/// How a row is measured.
#[derive(Clone, Copy)]
pub(crate) enum Method {
    /// Runs one of the named loads of `shapes`. All rows with this method report the same set of figures.
    Load(&'static Shape),
    /// Calls a function that runs all rounds, on the brokers that the row's [`Setup`] describes.
    OnRig(fn(&mut Rig) -> Result<Turns>),
    /// Calls a function once for each round. The function starts its own brokers, and returns its figures as JSON.
    Alone(fn() -> Result<Value>),
}

/// The brokers that are started for a row.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Setup {
    /// The systems under test. The set is empty if the row's function starts its own brokers.
    pub sides: BTreeSet<Side>,
    /// The file system to make for the brokers' data. With `None`, the data lies in cargo's build folder.
    pub disk: Option<Disk>,
    /// If set, each broker has an emulated drive of its own with this rate, instead of the `disk`.
    pub drive_mib_per_s: Option<u32>,
    pub nodes: u16,
    /// The shards of each broker, unless its side has a number of its own.
    pub shards: u32,
    /// Broker settings in the form `name=value`. Every side gets them, except the baseline.
    pub settings: &'static [&'static str],
    /// The security protocol of a second listener, which the load uses. With TLS, the replication uses TLS too.
    pub protocol: Option<&'static str>,
    /// Whether the brokers run on the first core, and the load on the others.
    pub is_on_one_core: bool,
    /// Whether the side Chronik runs without io_uring, while the baseline must have it.
    pub is_without_io_uring: bool,
}

impl Setup {
    pub(crate) fn shards_of(&self, side: Side) -> u32 {
        if side == Side::Chronik15 { 15 } else { self.shards }
    }

    /// This setup with only the sides that have brokers of their own. Rows for which it is equal can share brokers.
    pub(crate) fn of_brokers(&self) -> Self {
        let sides = self.sides.iter().map(|side| side.served_by()).filter(|side| *side != Side::Floor).collect();
        Self { sides, ..self.clone() }
    }
}

/// An upper limit for the median of one of Chronik's figures. A row that exceeds the limit fails the command.
#[derive(Clone, Copy)]
pub(crate) struct Goal {
    figure: Figure<'static>,
    /// If this is set, the limit applies to Chronik's figure divided by that of this side.
    over: Option<Side>,
    max: f64,
}

impl Goal {
    pub(crate) fn check(self, turns: &Turns) -> Result<()> {
        let Goal { figure: figure @ Figure { key, .. }, over, max } = self;
        let spread = over.map_or_else(|| turns.spread(Side::Chronik, figure), |side| turns.ratio(side, figure));
        let value = spread.map_or(f64::NAN, |spread| spread.median);
        let over = over.map(|side| format!(" over the side {}", side.name())).unwrap_or_default();
        ensure!(value <= max, "{key}{over} is {value:.2}, and the goal is at most {max}");
        Ok(())
    }
}

/// Returns the rows that `names` name, directly or by their section. Without names, returns all rows that the docs
/// show.
pub(crate) fn select(names: &[String]) -> Result<Vec<Row>> {
    let mut rows = Vec::from_iter(sections().into_iter().flat_map(|section| section.rows));
    let matches = |row: &Row, name: &String| row.name == *name || row.name.starts_with(&format!("{name}/"));
    for name in names {
        ensure!(rows.iter().any(|row| matches(row, name)), "no row or section is named {name:?}: --list shows them");
    }
    rows.retain(|row| if names.is_empty() { row.is_published } else { names.iter().any(|name| matches(row, name)) });
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_selects_one_row_or_one_section() {
        let count = |name: &str| select(&[name.to_owned()]).ok().map(|rows| rows.len());
        assert!(sections().iter().flat_map(|section| &section.rows).all(|row| count(&row.name) == Some(1)));
        assert_eq!(["everyday", "every", "fast/", "bulk"].map(count), [Some(5), None, None, None]);
    }

    #[test]
    fn one_cluster_of_kafka_serves_all_rows_of_three_brokers_without_tls() {
        let rows = select(&["three-everyday", "three", "three-tls"].map(str::to_owned)).unwrap();
        assert_eq!(rows.chunk_by(|row, next| row.setup.of_brokers() == next.setup.of_brokers()).count(), 2);
    }
}
