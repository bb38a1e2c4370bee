//! The few loads that users see first: in the README's sentence and chart, and in the table of the page Performance.
//!
//! Invariants: the chart and the table have the same lines. A load appears only if it has a stored result beside Kafka.

use super::batches::{self, BatchRemark};
use super::{
    Line, bold_if, count_of_shards, is_loss, markdown, measured, name_with_failures, number, section_of, short_name,
};
use crate::stored::{Origin, StoredRow};
use crate::table::{Row, Section};
use crate::turns::{CPU, Figure, MB_PER_S, P50, P99, Side, Turns, WRITTEN};

/// A disk as the docs name it. Its speed is that of one broker on it, in the rows of `section`.
#[derive(Clone, Copy)]
struct NamedDisk {
    name: &'static str,
    about: &'static str,
    section: &'static str,
}

const RAM_DISK: NamedDisk = NamedDisk {
    name: "RAM disk",
    about: "needs no flush, and stands for an NVMe drive with power-loss protection",
    section: "fast",
};
const VIRTUAL_DISK: NamedDisk =
    NamedDisk { name: "virtual disk", about: "must flush a volatile cache for every acknowledgement", section: "slow" };

/// Lines that have the same brokers and the same disk, under a common title.
struct Group {
    disk: NamedDisk,
    /// The Chronik whose figures are shown.
    side: Side,
    rows: &'static [&'static str],
}

/// Clusters come first, because that is how brokers are run.
#[rustfmt::skip]
const GROUPS: [Group; 4] = [
    Group { disk: RAM_DISK, side: Side::Chronik15, rows: &[
        "three/bulk", "three/many-producers", "three/one-record", "three-everyday/keyed", "three-everyday/keyed-firehose",
    ] },
    Group { disk: RAM_DISK, side: Side::Chronik, rows: &["three/bulk", "three/many-producers", "three-everyday/keyed"] },
    Group { disk: RAM_DISK, side: Side::Chronik, rows: &["fast/bulk", "fast/many-producers", "fast/one-record"] },
    Group { disk: VIRTUAL_DISK, side: Side::Chronik, rows: &["slow/bulk", "slow/many-producers", "slow/one-record"] },
];
/// The largest requests, the smallest ones, and ordinary ones. Each load has a label of two lines for the chart, whose
/// reader has seen no other page.
const LOADS: [(&str, [&str; 2]); 5] = [
    ("bulk", ["4 producers", "raw batches of 500 KiB"]),
    ("many-producers", ["32 producers", "raw batches of 15 KiB"]),
    ("one-record", ["One record at a time", "librdkafka, 256 bytes"]),
    ("keyed", ["8 producers, 1 group", "with keys, at a fixed rate"]),
    ("keyed-firehose", ["2 busy producers, 1 group", "with keys, at a fixed rate"]),
];
const TABLE_COLUMNS: [Figure; 5] = [MB_PER_S, P50, P99, CPU, WRITTEN];

pub(super) struct HeadlineLine<'a> {
    /// The title of the line's group.
    pub title: String,
    pub label: [&'static str; 2],
    pub row: &'a Row,
    shards: u32,
    pub turns: Turns,
    pub origin: &'a Origin,
    /// The median time in which one broker acknowledges a single record on the line's disk.
    pub disk_ms: Option<f64>,
}

#[derive(Default)]
pub(super) struct Headline<'a> {
    pub lines: Vec<HeadlineLine<'a>>,
    all: &'a [StoredRow],
}

impl<'a> Headline<'a> {
    pub(super) fn of(sections: &'a [Section], all: &'a [StoredRow]) -> Self {
        let line = |group: &Group, name: &str| {
            let mut rows = sections.iter().flat_map(|section| measured(section, all));
            let (row, stored) = rows.find(|(row, _)| row.name == name)?;
            let &(_, label) = LOADS.iter().find(|(load, _)| *load == short_name(row))?;
            let turns = stored.turns.seen_from(group.side).filter(|turns| turns.0.contains_key(&Side::Kafka))?;
            let shards = row.setup.shards_of(group.side);
            let brokers = if row.setup.nodes == 1 { "One broker" } else { "Three brokers" };
            let title = format!("{brokers}, {}, {}", count_of_shards(shards), group.disk.name);
            let disk_ms = group.disk.record_ms(all);
            Some(HeadlineLine { title, label, row, shards, turns, origin: &stored.origin, disk_ms })
        };
        let lines = GROUPS.iter().flat_map(|group| group.rows.iter().filter_map(|name| line(group, name))).collect();
        Self { lines, all }
    }

    pub(super) fn groups(&self) -> impl Iterator<Item = &[HeadlineLine<'a>]> {
        self.lines.chunk_by(|one, other| one.title == other.title)
    }

    pub(super) fn has_line(&self, row: &Row, shards: u32) -> bool {
        self.lines.iter().any(|line| line.row.name == row.name && line.shards == shards)
    }

    /// The README's result for three replicas. It is that of 15 shards, which a larger machine would have.
    pub(super) fn sentence(&self) -> String {
        let sentence = |line: &HeadlineLine| {
            let ratio = |figure| line.turns.ratio(Side::Kafka, figure).map(|ratio| ratio.median);
            Some(format!(
                "With three replicas on {} cores and a {}, Chronik stores batches of 500 KiB at\n\
                 [{:.1} times Kafka's rate](#speed), and needs {:.0} % of Kafka's CPU time for each byte.\n",
                line.origin.cores,
                RAM_DISK.name,
                ratio(MB_PER_S)?,
                ratio(CPU)? * 100.0,
            ))
        };
        let line = self.lines.iter().find(|line| line.row.name == "three/bulk" && line.shards == 15);
        line.and_then(sentence).unwrap_or_default()
    }

    /// Introduces the disks with their figures.
    pub(super) fn disks(&self) -> String {
        let describe = |disk: NamedDisk| {
            let figures = disk.median(self.all, "bulk", MB_PER_S).zip(disk.record_ms(self.all));
            let speed = figures.map(|(rate, ms)| {
                format!("  One broker writes {} MB/s to it, or one record in {} ms.\n", number(rate), number(ms))
            });
            format!("* The *{}* {}.\n{}", disk.name, disk.about, speed.unwrap_or_default())
        };
        [RAM_DISK, VIRTUAL_DISK].map(describe).concat()
    }

    /// The table of both brokers' own figures, and the command that measures them.
    pub(super) fn table(&self) -> String {
        let lines =
            self.groups().flat_map(|lines| lines.iter().enumerate().map(|(index, line)| line.cells(index == 0)));
        let mut sections = Vec::from_iter(self.lines.iter().map(|line| section_of(&line.row.name)));
        sections.sort_unstable();
        sections.dedup();
        format!(
            "{}{}`cargo xtask measure {}` measures these loads.\n",
            markdown(lines),
            self.footnotes(),
            sections.join(" ")
        )
    }

    pub(super) fn footnotes(&self) -> String {
        let remark = |line: &HeadlineLine| {
            let subject = format!("`{}` with {}", line.row.name, count_of_shards(line.shards));
            BatchRemark::of(line.row, &line.turns, Side::Kafka).map(|remark| (subject, remark))
        };
        batches::footnotes(self.lines.iter().filter_map(remark))
    }
}

impl HeadlineLine<'_> {
    fn cells(&self, has_title: bool) -> Line {
        let title = if has_title { self.title.clone() } else { String::new() };
        let load = name_with_failures(self.row, &self.turns) + &batches::sign(self.row, &self.turns, Side::Kafka);
        let figures = TABLE_COLUMNS.map(|figure| (figure.heading, self.both_figures(figure)));
        [("setup", title), ("load", load)].into_iter().chain(figures).collect()
    }

    /// Formats Chronik's figure and Kafka's, in bold if Chronik's is worse.
    fn both_figures(&self, figure: Figure) -> String {
        let [chronik, kafka] = [Side::Chronik, Side::Kafka].map(|side| self.turns.median(side, figure));
        let is_bold = chronik.zip(kafka).is_some_and(|(ours, theirs)| is_loss(self.row, figure, ours / theirs));
        bold_if(is_bold, [chronik, kafka].map(|median| median.map_or("failed".to_owned(), number)).join(" / "))
    }
}

impl NamedDisk {
    fn record_ms(self, all: &[StoredRow]) -> Option<f64> {
        self.median(all, "one-record", P50)
    }

    fn median(self, all: &[StoredRow], load: &str, figure: Figure) -> Option<f64> {
        let name = format!("{}/{load}", self.section);
        all.iter().find(|stored| stored.row == name)?.turns.median(Side::Chronik, figure)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_row_of_the_headline_has_its_sides_and_a_label() {
        for Group { side, rows, .. } in GROUPS {
            for name in rows {
                let row = crate::table::select(&[(*name).to_owned()]).unwrap().remove(0);
                assert!(row.setup.sides.is_superset(&[side, Side::Kafka].into()), "{name}");
                assert!(LOADS.iter().any(|(load, _)| *load == short_name(&row)), "{name}");
            }
        }
    }
}
