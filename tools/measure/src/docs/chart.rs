//! Draws the README's chart: Chronik beside Kafka, as pairs of bars in an SVG file.
//!
//! Invariants: the picture depends only on the stored results. Every bar starts at zero. A win of Kafka is drawn in the
//!   same way as a win of Chronik.
//! Why each pair of bars has its own scale: the loads' figures differ by a factor of a thousand, so a common scale
//!   would hide the small loads.
//! Why the picture has an opaque background: a browser may choose the picture's colours by the system's theme, while
//!   the page around it has the other theme.

use super::batches;
use super::headline::{Headline, HeadlineLine};
use super::{is_fixed, is_loss, number};
use crate::stored::Origin;
use crate::turns::{CPU, Figure, MB_PER_S, P99, Side, WRITTEN};

/// The path of the chart in the repository.
pub(crate) const CHART: &str = "docs/speed.svg";

const ALTERNATIVE_TEXT: &str = "Bar chart of the rate, p99 latency, CPU time and write amplification of Chronik and \
    Kafka, for three brokers and for one. The page Performance has the same figures as a table.";

/// A column of the chart, which shows one figure for every load.
struct Column {
    figure: Figure<'static>,
    heading: &'static str,
}

const COLUMNS: [Column; 4] = [
    Column { figure: MB_PER_S, heading: "Rate, MB/s" },
    Column { figure: P99, heading: "p99 latency, ms" },
    Column { figure: CPU, heading: "CPU time, s/GB" },
    Column { figure: WRITTEN, heading: "Write amplification" },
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

/// The README's text for the chart: the picture, and the footnotes about batches.
pub(super) fn markdown(headline: &Headline) -> String {
    format!("![{ALTERNATIVE_TEXT}]({CHART})\n\n{}", headline.footnotes())
}

pub(super) fn svg(headline: &Headline) -> String {
    let mut body = head() + &machine(&headline.lines);
    let mut top = HEAD_HEIGHT;
    for lines in headline.groups() {
        body += &group_heading(&lines[0], top);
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
         <title>{ALTERNATIVE_TEXT}</title>\n{STYLE}\
         <rect class=\"card\" x=\"0.5\" y=\"0.5\" width=\"{}\" height=\"{}\" rx=\"6\"/>\n{body}</svg>\n",
        WIDTH - 1,
        height - 1,
    )
}

impl HeadlineLine<'_> {
    fn median(&self, side: Side, column: &Column) -> Option<f64> {
        self.turns.median(side, column.figure)
    }

    /// Returns `None` for a tie, for a missing figure, and for the rate of a load whose rate is fixed.
    fn better_side(&self, column: &Column) -> Option<Side> {
        if is_fixed(self.row, column.figure) {
            return None;
        }
        let ratio = self.turns.ratio(Side::Kafka, column.figure)?;
        let is_tie = ratio.min <= TIE_FACTOR && ratio.max >= 1.0 / TIE_FACTOR;
        (!is_tie).then_some(if is_loss(self.row, column.figure, ratio.median) { Side::Kafka } else { Side::Chronik })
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
        let direction = if column.figure.is_higher_better() { "higher is better" } else { "lower is better" };
        svg += &text("bold", column_left(index), 58, column.heading);
        svg += &text("muted", column_left(index), 74, direction);
    }
    svg
}

/// Draws the machine that the `lines` were measured on.
fn machine(lines: &[HeadlineLine]) -> String {
    let describe = |Origin { cpu, cores, .. }: &Origin| format!("{cores} cores ({cpu})");
    let mut machines = Vec::from_iter(lines.iter().map(|line| describe(line.origin)));
    machines.dedup();
    text("muted", MARGIN, 74, if machines.len() == 1 { &machines[0] } else { "several machines" })
}

/// Draws the title of the group that begins with `line`, and the speed of its disk.
fn group_heading(line: &HeadlineLine, top: usize) -> String {
    let speed = line.disk_ms.map(|ms| format!("On this disk, a flushed record takes {} ms.", number(ms)));
    let rule = format!(
        "<line x1=\"{MARGIN}\" y1=\"{0}.5\" x2=\"{1}\" y2=\"{0}.5\" opacity=\"0.5\"/>\n",
        top + 4,
        WIDTH - MARGIN
    );
    rule + &text("bold", MARGIN, top + 24, &line.title)
        + &text("muted", column_left(2), top + 24, &speed.unwrap_or_default())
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
