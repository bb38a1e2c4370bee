//! Shows the stored results: the tables of the manual, and the README's chart.
//!
//! Invariants: in a page, only the text between the markers changes. That text and the chart depend on nothing but the
//!   table of measurements and the stored results. No stored row is left out, and the losses of named loads are marked.

mod batches;
mod chart;
mod origins;

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, Result};
use batches::BatchRemark;
pub(crate) use chart::CHART;
use chart::Chart;
use project::workspace;

use crate::shapes::{SHAPES, Shape};
use crate::statistics::Spread;
use crate::stored::{self, StoredRow};
use crate::table::{self, MEASURING, Method, PERFORMANCE, Row, Section};
use crate::turns::{BATCH, CPU, Figure, MB_PER_S, P50, P99, RATE, SLEEPS, Side, Turns, WRITTEN};

const BEGIN: &str = "<!-- written by cargo xtask measure -->\n";
const END: &str = "<!-- end -->\n";

/// The columns of the table that has Chronik's own figures under the named loads.
const OWN_COLUMNS: [Figure; 8] = [MB_PER_S, RATE, P50, P99, CPU, WRITTEN, SLEEPS, BATCH];
/// The columns of the table of ratios. Each has its heading, the side that Chronik's figure is divided by, the figure,
/// and the rule for a loss.
const RATIO_COLUMNS: [(&str, Side, Figure, Loss); 12] = [
    ("rate over Kafka", Side::Kafka, MB_PER_S, Loss::BelowOne),
    ("rate over Kafka in long turns", Side::KafkaLong, MB_PER_S, Loss::BelowOne),
    ("rate over flushing Kafka", Side::KafkaFlush, MB_PER_S, Loss::BelowOne),
    ("p99 over Kafka", Side::Kafka, P99, Loss::AboveOne),
    ("p99 over Kafka in long turns", Side::KafkaLong, P99, Loss::AboveOne),
    ("CPU over Kafka", Side::Kafka, CPU, Loss::AboveOne),
    ("bytes written over Kafka", Side::Kafka, WRITTEN, Loss::AboveOne),
    ("batch over Kafka", Side::Kafka, BATCH, Loss::Never),
    ("CPU over the floor", Side::Floor, CPU, Loss::Never),
    ("p99 over the floor", Side::Floor, P99, Loss::Never),
    ("rate over the baseline", Side::Baseline, MB_PER_S, Loss::Never),
    ("CPU over the baseline", Side::Baseline, CPU, Loss::Never),
];

/// The values for which a ratio is printed in bold, as a loss against Kafka.
enum Loss {
    BelowOne,
    AboveOne,
    Never,
}

/// The heading and the text of each cell in a line of a table.
type Line = Vec<(&'static str, String)>;

/// Rewrites the chart, and the generated part of each page.
pub(crate) fn write() -> Result<()> {
    files()?.into_iter().try_for_each(|(path, text)| fs::write(workspace::root().join(path), text).context(path))
}

/// The path and the whole text of each file that shows results.
fn files() -> Result<Vec<(&'static str, String)>> {
    let all = stored::all()?;
    let sections = table::sections();
    let file = |(path, text): (&'static str, String)| {
        Ok((
            path,
            replace_generated_part(&workspace::read(path)?, &text).with_context(|| format!("{path} has no markers"))?,
        ))
    };
    let is_shown = |shape: &&Shape| {
        sections
            .iter()
            .flat_map(|section| measured(section, &all))
            .any(|(row, _)| matches!(row.method, Method::Load(load) if load.name == shape.name))
    };
    let loads = markdown(SHAPES.iter().filter(is_shown).map(describe_load));
    let performance = format!("{}### The loads\n\n{loads}", page(PERFORMANCE, &all));
    let chart = Chart::of(&sections, &all);
    [("README.md", chart.markdown()), (PERFORMANCE, performance), (MEASURING, page(MEASURING, &all))]
        .into_iter()
        .map(file)
        .chain([Ok((CHART, chart.svg()))])
        .collect()
}

/// Returns `page` with `text` in place of its generated part, or `None` if the page lacks a marker.
fn replace_generated_part(page: &str, text: &str) -> Option<String> {
    let (before, rest) = page.split_once(BEGIN)?;
    Some(format!("{before}{BEGIN}{text}{END}{}", rest.split_once(END)?.1))
}

/// The rows of a section that have a stored result.
fn measured<'a>(section: &'a Section, all: &'a [StoredRow]) -> Vec<(&'a Row, &'a StoredRow)> {
    section.rows.iter().filter_map(|row| Some((row, all.iter().find(|stored| stored.row == row.name)?))).collect()
}

/// The generated text of the page at `path`: all sections that the page shows.
fn page(path: &str, all: &[StoredRow]) -> String {
    let sections = table::sections();
    sections.iter().filter(|section| section.page == Some(path)).map(|section| section_text(section, all)).collect()
}

/// A section's heading and tables, the command that measures it, and where its figures come from. The text
/// is empty if no row of the section has a stored result.
fn section_text(section: &Section, all: &[StoredRow]) -> String {
    let rows = measured(section, all);
    if rows.is_empty() {
        return String::new();
    }
    let mut text = format!("### {}\n\n", section.title);
    if !section.introduction.is_empty() {
        text += &format!("{}\n\n", section.introduction);
    }
    text += &tables(&Vec::from_iter(rows.iter().map(|(row, stored)| (*row, &stored.turns))));
    text += &format!("`cargo xtask measure {}` measures these rows.\n", section.name);
    let is_unmeasured = |row: &&Row| all.iter().all(|stored| stored.row != row.name);
    let unmeasured = Vec::from_iter(section.rows.iter().filter(is_unmeasured).map(short_name));
    if !unmeasured.is_empty() {
        text += &format!("Not measured yet: `{}`.\n", unmeasured.join("`, `"));
    }
    let origins = Vec::from_iter(rows.iter().map(|(row, stored)| (short_name(row), &stored.origin)));
    format!("{text}{}\n", origins::describe(&origins))
}

/// The row's name without its section.
fn short_name(row: &Row) -> &str {
    row.name.rsplit('/').next().unwrap_or_default()
}

/// Returns the results as Markdown. Named loads get a table of Chronik's figures and a table of ratios. Other rows get
/// a line for each of their figures. Footnotes about the clients' batches follow the tables.
pub(crate) fn tables(rows: &[(&Row, &Turns)]) -> String {
    let mut own = Vec::new();
    let mut ratios = Vec::new();
    let mut others = Vec::new();
    let mut remarks = Vec::new();
    for (row, shards, turns) in rows.iter().flat_map(|(row, turns)| by_shards(row, turns)) {
        let turns = &turns;
        let with_shards = shards.map(|shards| format!(" with {}", count_of_shards(shards))).unwrap_or_default();
        for side in [Side::Kafka, Side::KafkaFlush] {
            let subject = format!("`{}`{with_shards}", short_name(row));
            remarks.extend(BatchRemark::of(row, turns, side).map(|remark| (subject, remark)));
        }
        let name = match turns.failed_count() {
            0 => short_name(row).to_owned(),
            failed => format!("{} (failed turns: {failed})", short_name(row)),
        };
        let Method::Load(shape) = row.method else {
            others.extend(figure_lines(name, row, turns));
            continue;
        };
        let label = [("load", name), ("shards", shards.map(|shards| shards.to_string()).unwrap_or_default())];
        let medians = OWN_COLUMNS
            .map(|figure| (figure.heading, turns.median(Side::Chronik, figure).map(number).unwrap_or_default()));
        // The floor reports latencies only for a load with a fixed rate.
        let floor_p99 = turns.median(Side::Floor, P99).map(number).unwrap_or_default();
        own.push([&label[..], &medians, &[("the floor's p99, ms", floor_p99)]].concat());
        let cells = RATIO_COLUMNS.map(|(heading, side, figure, loss)| {
            let ratio = turns.ratio(side, figure).filter(|_| figure.key != MB_PER_S.key || shape.rates.is_none());
            let is_loss = |ratio: Spread| match loss {
                Loss::BelowOne => ratio.median < 1.0,
                Loss::AboveOne => ratio.median > 1.0,
                Loss::Never => false,
            };
            let sign = if figure.key == BATCH.key { String::new() } else { batches::sign(row, turns, side) };
            (heading, ratio.map(|ratio| bold_if(is_loss(ratio), spread(ratio)) + &sign).unwrap_or_default())
        });
        if cells.iter().any(|(_, text)| !text.is_empty()) {
            ratios.push([&label[..], &cells].concat());
        }
    }
    [own, ratios, others].map(markdown).concat() + &batches::footnotes(remarks)
}

/// Splits a result into one for each Chronik that took part. If there were several, each comes with its shards.
fn by_shards<'a>(row: &'a Row, turns: &Turns) -> impl Iterator<Item = (&'a Row, Option<u32>, Turns)> {
    let shards = move |side| turns.0.contains_key(&Side::Chronik15).then(|| row.setup.shards_of(side));
    [Side::Chronik, Side::Chronik15]
        .into_iter()
        .filter_map(move |side| Some((row, shards(side), turns.seen_from(side)?)))
}

fn count_of_shards(shards: u32) -> String {
    format!("{shards} {}", if shards == 1 { "shard" } else { "shards" })
}

/// Returns a table line for each figure of a row. Only the first line has the row's name and description.
fn figure_lines(mut name: String, row: &Row, turns: &Turns) -> Vec<Line> {
    let keys = BTreeSet::from_iter(turns.0.values().flatten().flat_map(|turn| turn.0.keys()));
    let unnamed = keys.into_iter().filter(|_| row.shown.is_empty()).map(|key| Figure::new(key, key));
    let mut about = row.about.to_owned();
    let sign = batches::sign(row, turns, Side::Kafka);
    let line = |figure: Figure| {
        vec![
            ("row", std::mem::take(&mut name)),
            ("what", std::mem::take(&mut about)),
            ("figure", figure.heading.to_owned()),
            ("Chronik", turns.spread(Side::Chronik, figure).map_or("missing".to_owned(), spread)),
            ("Kafka", turns.median(Side::Kafka, figure).map(number).unwrap_or_default()),
            ("over Kafka", turns.ratio(Side::Kafka, figure).map(|ratio| spread(ratio) + &sign).unwrap_or_default()),
            ("over the baseline", turns.ratio(Side::Baseline, figure).map(spread).unwrap_or_default()),
        ]
    };
    row.shown.iter().copied().chain(unnamed).map(line).collect()
}

fn bold_if(is_bold: bool, text: String) -> String {
    if is_bold { format!("**{text}**") } else { text }
}

/// Returns a Markdown table, followed by an empty line. Columns without any text are left out.
fn markdown(lines: impl IntoIterator<Item = Line>) -> String {
    let lines = Vec::from_iter(lines);
    let is_used = |column: &usize| lines.iter().any(|line| !line[*column].1.is_empty());
    let used: Vec<usize> = (0..lines.first().map_or(0, Vec::len)).filter(is_used).collect();
    if used.len() < 2 {
        return String::new();
    }
    let join = |cells: Vec<&str>| format!("| {} |\n", cells.join(" | "));
    let head = join(used.iter().map(|column| lines[0][*column].0).collect());
    let body: String = lines.iter().map(|line| join(used.iter().map(|column| &*line[*column].1).collect())).collect();
    format!("{head}{}|\n{body}\n", "|---".repeat(used.len()))
}

fn describe_load(shape: &Shape) -> Line {
    vec![
        ("load", shape.name.to_owned()),
        ("what", format!("{}{}", shape.about, shape.rates.map_or("", |_| ", at a fixed rate"))),
        ("record, bytes", shape.record_bytes.to_string()),
        ("partitions", shape.partitions.to_string()),
    ]
}

/// Formats the median, followed by the lowest and the highest value in parentheses if they differ.
fn spread(spread: Spread) -> String {
    let [median, min, max] = [spread.median, spread.min, spread.max].map(number);
    if min == max { median } else { format!("{median} ({min}–{max})") }
}

/// Formats a figure with three significant digits, or with two if it is below 1. Commas separate the thousands.
fn number(value: f64) -> String {
    if value <= 0.0 {
        return "0".to_owned();
    }
    let magnitude = value.log10().floor() as i32;
    if value.round() < 1000.0 {
        let decimals = if magnitude < 0 { 1 - magnitude } else { 2 - magnitude };
        return format!("{value:.*}", decimals as usize);
    }
    let unit = 10_f64.powi(magnitude - 2);
    let mut digits = format!("{:.0}", (value / unit).round() * unit);
    for position in (1..digits.len()).rev().skip(2).step_by(3) {
        digits.insert(position, ',');
    }
    digits
}

#[cfg(test)]
mod tests;
