//! Draws the README's chart: Chronik beside Kafka, as pairs of bars in an SVG file.
//!
//! Invariants: the picture depends only on the stored results. Every bar starts at zero. A win of Kafka is drawn in the
//!   same way as a win of Chronik.
//! Why each pair of bars has its own scale: the loads' figures differ by a factor of a thousand, so a common scale
//!   would hide the small loads.
//! Why the picture has an opaque background: a browser may choose the picture's colours by the system's theme, while
//!   the page around it has the other theme.

use super::batches::{self, BatchRemark};
use super::{count_of_shards, measured, number, short_name};
use crate::stored::{Origin, StoredRow};
use crate::table::{Method, Row, Section};
use crate::turns::{CPU, Figure, MB_PER_S, P99, Side, Turns, WRITTEN};

/// The path of the chart in the repository.
pub(crate) const CHART: &str = "docs/speed.svg";

/// Lines of the chart that have the same brokers and the same storage, under a common heading.
struct Group {
    storage: &'static str,
    /// The Chronik whose bars are drawn.
    side: Side,
    rows: &'static [&'static str],
}

/// Clusters come first, because that is how brokers are run.
#[rustfmt::skip]
const GROUPS: [Group; 5] = [
    Group { storage: "fast device", side: Side::Chronik15, rows: &[
        "three/bulk", "three/many-producers", "three/one-record", "three-everyday/keyed", "three-everyday/keyed-firehose",
    ] },
    Group { storage: "fast device", side: Side::Chronik, rows: &["three/bulk", "three/many-producers", "three-everyday/keyed"] },
    Group { storage: "fast device", side: Side::Chronik, rows: &["fast/bulk", "fast/many-producers", "fast/one-record"] },
    Group { storage: "slow disk", side: Side::Chronik, rows: &["slow/bulk", "slow/many-producers", "slow/one-record"] },
    Group { storage: "fast device", side: Side::Chronik, rows: &["librdkafka-15/keyed-librdkafka", "librdkafka-15/fan-out-librdkafka"] },
];
/// The loads that the chart shows: the largest requests, the smallest ones, and ordinary ones. Each load has a label of
/// two lines, for a reader who has seen no other page.
const LOADS: [(&str, [&str; 2]); 7] = [
    ("bulk", ["4 producers", "raw batches of 500 KiB"]),
    ("many-producers", ["32 producers", "raw batches of 15 KiB"]),
    ("one-record", ["One record at a time", "librdkafka, 256 bytes"]),
    ("keyed", ["8 producers, 1 group", "with keys, at a fixed rate"]),
    ("keyed-firehose", ["2 busy producers, 1 group", "with keys, at a fixed rate"]),
    ("keyed-librdkafka", ["8 producers, 1 group", "librdkafka at a fixed rate"]),
    ("fan-out-librdkafka", ["2 producers, 8 groups", "librdkafka at a fixed rate"]),
];

/// A column of the chart, which shows one figure for every load.
struct Column {
    figure: Figure<'static>,
    heading: &'static str,
    /// The figure's name in the picture's alternative text.
    noun: &'static str,
    is_higher_better: bool,
}

const COLUMNS: [Column; 4] = [
    Column { figure: MB_PER_S, heading: "Rate, MB/s", noun: "rate", is_higher_better: true },
    Column { figure: P99, heading: "p99 latency, ms", noun: "p99 latency", is_higher_better: false },
    Column { figure: CPU, heading: "CPU time, s/GB", noun: "CPU time", is_higher_better: false },
    Column { figure: WRITTEN, heading: "Write amplification", noun: "write amplification", is_higher_better: false },
];

/// The two brokers, in the order of their bars. A side's name is also the CSS class of its colour.
const SIDES: [Side; 2] = [Side::Chronik, Side::Kafka];
/// A broker counts as better only if the two figures differ by more than this factor, in its favour, in every round.
const TIE_FACTOR: f64 = 1.03;

// The layout, in pixels. GitHub shows a README about 840 pixels wide.
const WIDTH: usize = 840;
const MARGIN: usize = 16;
const LABEL_WIDTH: usize = 176;
const COLUMN_WIDTH: usize = 159;
const LONGEST_BAR: f64 = 98.0;
const HEAD_HEIGHT: usize = 80;
const GROUP_HEADING_HEIGHT: usize = 32;
const LOAD_HEIGHT: usize = 46;

/// Blue and orange, which colour-blind readers can tell apart.
const STYLE: &str = "<style>
text { font: 13px -apple-system, 'Segoe UI', Helvetica, Arial, sans-serif; fill: #1f2328 }
.bold { font-weight: 700 }
.muted { font-size: 12px; fill: #59636e }
.card { fill: #ffffff; stroke: #d1d9e0 }
line { stroke: #818b98 }
.chronik { fill: #0969da }
.kafka { fill: #d4690a }
.better { opacity: 0.16 }
@media (prefers-color-scheme: dark) {
  text { fill: #f0f6fc }
  .muted { fill: #9198a1 }
  .card { fill: #0d1117; stroke: #3d444d }
  .chronik { fill: #4493f8 }
  .kafka { fill: #f0883e }
  .better { opacity: 0.24 }
}
</style>
";

/// A load that has a stored result beside Kafka, and so a line in the chart.
struct ChartLine<'a> {
    /// The heading of the line's group.
    title: String,
    label: [&'static str; 2],
    row: &'a Row,
    shards: u32,
    turns: Turns,
    origin: &'a Origin,
}

pub(super) struct Chart<'a> {
    lines: Vec<ChartLine<'a>>,
}

impl<'a> Chart<'a> {
    pub(super) fn of(sections: &'a [Section], all: &'a [StoredRow]) -> Self {
        let line = |group: &Group, name: &str| {
            let mut rows = sections.iter().flat_map(|section| measured(section, all));
            let (row, stored) = rows.find(|(row, _)| row.name == name)?;
            let &(_, label) = LOADS.iter().find(|(load, _)| *load == short_name(row))?;
            let turns = stored.turns.seen_from(group.side).filter(|turns| turns.0.contains_key(&Side::Kafka))?;
            let shards = row.setup.shards_of(group.side);
            let brokers = if row.setup.nodes == 1 { "One broker" } else { "Three brokers, three replicas" };
            let title = format!("{brokers}, {}, {}", count_of_shards(shards), group.storage);
            Some(ChartLine { title, label, row, shards, turns, origin: &stored.origin })
        };
        Self { lines: GROUPS.iter().flat_map(|group| group.rows.iter().filter_map(|name| line(group, name))).collect() }
    }

    /// The README's text for the chart: the picture, and the footnotes about batches.
    pub(super) fn markdown(&self) -> String {
        let remark = |line: &ChartLine| {
            let subject = format!("`{}` with {}", line.row.name, count_of_shards(line.shards));
            BatchRemark::of(line.row, &line.turns, Side::Kafka).map(|remark| (subject, remark))
        };
        format!(
            "![{}]({CHART})\n\n{}",
            self.alternative_text(),
            batches::footnotes(self.lines.iter().filter_map(remark))
        )
    }

    /// Says for each column under how many loads each broker is better.
    fn alternative_text(&self) -> String {
        let mut text = format!("Bar chart of Chronik and Kafka under {} loads.", self.lines.len());
        for column in &COLUMNS {
            let wins = |side| self.lines.iter().filter(|line| line.better_side(column) == Some(side)).count();
            let [chronik, kafka] = SIDES.map(wins);
            text += &format!(" In {}, Chronik is better under {chronik} and Kafka under {kafka}.", column.noun);
        }
        text
    }

    pub(super) fn svg(&self) -> String {
        let mut body = head();
        let mut top = HEAD_HEIGHT;
        for lines in self.lines.chunk_by(|one, other| one.title == other.title) {
            body += &group_heading(lines, top);
            top += GROUP_HEADING_HEIGHT;
            for line in lines {
                body += &line.svg(top);
                top += LOAD_HEIGHT;
            }
        }
        let height = top + MARGIN / 2;
        format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" height=\"{height}\" \
             viewBox=\"0 0 {WIDTH} {height}\" role=\"img\">\n<!-- written by cargo xtask measure -->\n\
             <title>{}</title>\n{STYLE}\
             <rect class=\"card\" x=\"0.5\" y=\"0.5\" width=\"{}\" height=\"{}\" rx=\"6\"/>\n{body}</svg>\n",
            self.alternative_text(),
            WIDTH - 1,
            height - 1,
        )
    }
}

impl ChartLine<'_> {
    fn median(&self, side: Side, column: &Column) -> Option<f64> {
        self.turns.median(side, column.figure)
    }

    /// Returns `None` for a tie, for a missing figure, and for the rate of a load whose rate is fixed.
    fn better_side(&self, column: &Column) -> Option<Side> {
        let is_rate_fixed = matches!(self.row.method, Method::Load(shape) if shape.rates.is_some());
        if is_rate_fixed && column.figure.key == MB_PER_S.key {
            return None;
        }
        let ratio = self.turns.ratio(Side::Kafka, column.figure)?;
        let is_chronik_higher = ratio.min > TIE_FACTOR;
        let is_tie = !is_chronik_higher && ratio.max >= 1.0 / TIE_FACTOR;
        let is_chronik_better = is_chronik_higher == column.is_higher_better;
        (!is_tie).then_some(if is_chronik_better { Side::Chronik } else { Side::Kafka })
    }

    fn svg(&self, top: usize) -> String {
        let [first_line, second_line] = self.label;
        let sign = batches::sign(self.row, &self.turns, Side::Kafka);
        let mut svg = text("label", MARGIN, top + 18, &format!("{first_line}{sign}"));
        svg += &text("muted", MARGIN, top + 34, second_line);
        for (index, column) in COLUMNS.iter().enumerate() {
            svg += &self.pair_of_bars(column, column_left(index), top);
        }
        svg
    }

    /// Draws both brokers' bars, from an axis at `left` that stands for zero.
    fn pair_of_bars(&self, column: &Column, left: usize, top: usize) -> String {
        let better_side = self.better_side(column);
        let largest = SIDES.iter().filter_map(|side| self.median(*side, column)).fold(f64::MIN_POSITIVE, f64::max);
        let mut svg = String::new();
        if let Some(side) = better_side {
            svg += &rectangle(&format!("{} better", side.name()), left, top + 1, (COLUMN_WIDTH - 10) as f64, 40);
        }
        for (side, bar_top) in SIDES.into_iter().zip([top + 6, top + 23]) {
            let median = self.median(side, column);
            let length = median.unwrap_or(0.0) / largest * LONGEST_BAR;
            svg += &rectangle(&side.name(), left, bar_top, length, 13);
            let class = if better_side == Some(side) { "bold" } else { "label" };
            svg += &text(class, left + length as usize + 5, bar_top + 11, &median.map_or("failed".to_owned(), number));
        }
        svg + &format!("<line x1=\"{left}\" y1=\"{}\" x2=\"{left}\" y2=\"{}\"/>\n", top + 1, top + 41)
    }
}

/// Draws the legend and the headings of the columns.
fn head() -> String {
    let mut svg = String::new();
    for (side, name, left) in [(Side::Chronik, "Chronik", MARGIN), (Side::Kafka, "Kafka", MARGIN + 84)] {
        svg += &rectangle(&side.name(), left, 16, 13.0, 13);
        svg += &text("bold", left + 18, 27, name);
    }
    let legend =
        "Each pair of bars has its own scale, from zero. A tint marks the broker that was better in every round.";
    svg += &text("muted", column_left(0), 27, legend);
    for (index, column) in COLUMNS.iter().enumerate() {
        let direction = if column.is_higher_better { "higher is better" } else { "lower is better" };
        svg += &text("bold", column_left(index), 58, column.heading);
        svg += &text("muted", column_left(index), 74, direction);
    }
    svg
}

/// Draws the title of a group's `lines`, and the machines and commits that they were measured on.
fn group_heading(lines: &[ChartLine], top: usize) -> String {
    let describe = |Origin { commit, cpu, cores, .. }: &Origin| format!("{cores} cores ({cpu}), commit {commit:.7}");
    let mut origins = Vec::from_iter(lines.iter().map(|line| describe(line.origin)));
    origins.sort();
    origins.dedup();
    let origin = if origins.len() == 1 { origins.remove(0) } else { "several commits or machines".to_owned() };
    let rule = format!(
        "<line x1=\"{MARGIN}\" y1=\"{0}.5\" x2=\"{1}\" y2=\"{0}.5\" opacity=\"0.5\"/>\n",
        top + 4,
        WIDTH - MARGIN
    );
    rule + &text("bold", MARGIN, top + 24, &lines[0].title) + &text("muted", column_left(2), top + 24, &origin)
}

fn column_left(index: usize) -> usize {
    MARGIN + LABEL_WIDTH + index * COLUMN_WIDTH
}

fn rectangle(class: &str, left: usize, top: usize, width: f64, height: usize) -> String {
    format!("<rect class=\"{class}\" x=\"{left}\" y=\"{top}\" width=\"{width:.1}\" height=\"{height}\"/>\n")
}

fn text(class: &str, left: usize, baseline: usize, content: &str) -> String {
    let content = content.replace('&', "&amp;").replace('<', "&lt;");
    format!("<text class=\"{class}\" x=\"{left}\" y=\"{baseline}\">{content}</text>\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_row_of_the_chart_has_its_sides_and_a_label() {
        for Group { side, rows, .. } in GROUPS {
            for name in rows {
                let row = crate::table::select(&[(*name).to_owned()]).unwrap().remove(0);
                assert!(row.setup.sides.is_superset(&[side, Side::Kafka].into()), "{name}");
                assert!(LOADS.iter().any(|(load, _)| *load == short_name(&row)), "{name}");
            }
        }
    }
}
