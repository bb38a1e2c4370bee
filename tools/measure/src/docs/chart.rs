//! Draws the README's chart: one Chronik broker beside one Kafka broker, as pairs of bars in an SVG file.
//!
//! Invariants: the picture depends only on the stored results. Every bar starts at zero. A win of Kafka is drawn in the
//!   same way as a win of Chronik.
//! Why each pair of bars has its own scale: the loads' figures differ by a factor of a thousand, so a common scale
//!   would hide the small loads.
//! Why the picture has an opaque background: a browser may choose the picture's colours by the system's theme, while
//!   the page around it has the other theme.

use super::batches::{self, BatchRemark};
use super::{measured, number, short_name};
use crate::stored::{Origin, StoredRow};
use crate::table::{Method, Row, Section};
use crate::turns::{CPU, Figure, MB_PER_S, P99, Side, WRITTEN};

/// The path of the chart in the repository.
pub(crate) const CHART: &str = "docs/speed.svg";

/// The sections that the chart shows, each with the words for its storage.
const SECTIONS: [(&str, &str); 3] = [("fast", "Fast device"), ("slow", "Slow disk"), ("librdkafka-15", "Fast device")];
/// The loads that the chart shows: the largest requests, the smallest ones, and ordinary ones. Each load has a label of
/// two lines, for a reader who has seen no other page.
const LOADS: [(&str, [&str; 2]); 5] = [
    ("bulk", ["4 producers", "raw batches of 500 KiB"]),
    ("many-producers", ["32 producers", "raw batches of 15 KiB"]),
    ("one-record", ["One record at a time", "librdkafka, 256 bytes"]),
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
const SECTION_HEADING_HEIGHT: usize = 32;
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

/// A load that has a stored result, and so a line in the chart.
struct ChartLine<'a> {
    section: &'static str,
    storage: &'static str,
    label: [&'static str; 2],
    row: &'a Row,
    stored: &'a StoredRow,
}

pub(super) struct Chart<'a> {
    lines: Vec<ChartLine<'a>>,
}

impl<'a> Chart<'a> {
    pub(super) fn of(sections: &'a [Section], all: &'a [StoredRow]) -> Self {
        let mut lines = Vec::new();
        for section in sections {
            let Some(&(_, storage)) = SECTIONS.iter().find(|(name, _)| *name == section.name) else { continue };
            for (row, stored) in measured(section, all) {
                let Some(&(_, label)) = LOADS.iter().find(|(name, _)| *name == short_name(row)) else { continue };
                lines.push(ChartLine { section: section.name, storage, label, row, stored });
            }
        }
        Self { lines }
    }

    /// The README's text for the chart: the picture, and the footnotes about batches.
    pub(super) fn markdown(&self) -> String {
        let remark = |line: &ChartLine| {
            BatchRemark::of(line.row, &line.stored.turns, Side::Kafka).map(|remark| (line.row.name.clone(), remark))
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
        for lines in self.lines.chunk_by(|one, other| one.section == other.section) {
            body += &section_heading(lines, top);
            top += SECTION_HEADING_HEIGHT;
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
        self.stored.turns.median(side, column.figure)
    }

    /// Returns `None` for a tie, for a missing figure, and for the rate of a load whose rate is fixed.
    fn better_side(&self, column: &Column) -> Option<Side> {
        let is_rate_fixed = matches!(self.row.method, Method::Load(shape) if shape.rates.is_some());
        if is_rate_fixed && column.figure.key == MB_PER_S.key {
            return None;
        }
        let ratio = self.stored.turns.ratio(Side::Kafka, column.figure)?;
        let is_chronik_higher = ratio.min > TIE_FACTOR;
        let is_tie = !is_chronik_higher && ratio.max >= 1.0 / TIE_FACTOR;
        let is_chronik_better = is_chronik_higher == column.is_higher_better;
        (!is_tie).then_some(if is_chronik_better { Side::Chronik } else { Side::Kafka })
    }

    fn svg(&self, top: usize) -> String {
        let [first_line, second_line] = self.label;
        let sign = batches::sign(self.row, &self.stored.turns, Side::Kafka);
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

/// Draws the storage and the shards of a section's `lines`, and the machines and commits that they were measured on.
fn section_heading(lines: &[ChartLine], top: usize) -> String {
    let shards = lines[0].row.setup.shards;
    let title = format!("{}, {shards} {}", lines[0].storage, if shards == 1 { "shard" } else { "shards" });
    let describe = |Origin { commit, cpu, cores, .. }: &Origin| format!("{cores} cores ({cpu}), commit {commit:.7}");
    let mut origins = Vec::from_iter(lines.iter().map(|line| describe(&line.stored.origin)));
    origins.sort();
    origins.dedup();
    let origin = if origins.len() == 1 { origins.remove(0) } else { "several commits or machines".to_owned() };
    let rule = format!(
        "<line x1=\"{MARGIN}\" y1=\"{0}.5\" x2=\"{1}\" y2=\"{0}.5\" opacity=\"0.5\"/>\n",
        top + 4,
        WIDTH - MARGIN
    );
    rule + &text("bold", MARGIN, top + 24, &title) + &text("muted", column_left(0), top + 24, &origin)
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
