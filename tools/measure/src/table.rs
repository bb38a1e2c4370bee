//! What a row of the table of measurements consists of, and how rows are chosen. `sections` has the table itself.

mod sections;

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
pub(crate) use sections::{MEASURING, PERFORMANCE, sections};
use serde_json::Value;

use crate::disk::Disk;
use crate::rig::Rig;
use crate::shapes::Shape;
use crate::turns::{Figure, Side, Turns};

pub(crate) struct Section {
    pub name: &'static str,
    pub title: &'static str,
    /// A paragraph that the docs print above the section's tables. It describes the method, and states no result.
    pub introduction: &'static str,
    /// The page that shows the section. Without one, its results are only printed.
    pub page: Option<&'static str>,
    pub rows: Vec<Row>,
}

pub(crate) struct Row {
    /// `section/row`, which is also the key of the stored result.
    pub name: String,
    pub about: &'static str,
    pub setup: Setup,
    pub method: Method,
    pub rounds: u32,
    /// The measured time of a turn, unless the method has a fixed amount of work.
    pub seconds: u32,
    /// The figures that the docs show. If there are none, all are shown under their keys.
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

#[derive(Clone, Copy)]
pub(crate) enum Method {
    /// A named load. All such rows have the same figures.
    Load(&'static Shape),
    OnRig(fn(&mut Rig) -> Result<Turns>),
    /// A function that starts its own brokers, and returns the figures of one round.
    Alone(fn() -> Result<Value>),
}

/// The brokers that are started for a row.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Setup {
    /// Empty if the row starts its own brokers.
    pub sides: BTreeSet<Side>,
    /// `None` stands for the file system of the build folder.
    pub disk: Option<Disk>,
    pub nodes: u16,
    pub shards: u32,
    /// Settings of all sides but the baseline.
    pub settings: &'static [&'static str],
    /// The security protocol of a second listener, which the load uses.
    pub protocol: Option<&'static str>,
    /// Whether the brokers run on the first core, and the load on the others.
    pub is_on_one_core: bool,
    /// Whether the side Chronik runs without io_uring, while the baseline must have it.
    pub is_without_io_uring: bool,
}

/// The highest median that a figure of Chronik may have, alone or over that of another side.
#[derive(Clone, Copy)]
pub(crate) struct Goal {
    figure: Figure<'static>,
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

/// The named rows, and those of the named sections. Without names, these are all rows that the docs show.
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
}
