//! Shows the stored results: the tables of the manual, and the README's sentence and chart.
//!
//! Invariants: in a page, only the text between the markers changes. That text and the chart depend on nothing but the
//!   table of measurements and the stored results. No stored row is left out, and the losses of named loads are marked.

mod batches;
mod chart;
mod headline;
mod origins;

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, Result};
use batches::BatchRemark;
pub(crate) use chart::CHART;
use headline::Headline;
use project::workspace;

use crate::shapes::{SHAPES, Shape};
use crate::statistics::Spread;
use crate::stored::{self, StoredRow};
use crate::table::{self, Method, Row, Section};
use crate::turns::{BATCH, CPU, Figure, MB_PER_S, P50, P99, Side, Turns, WRITTEN};

const PERFORMANCE: &str = "docs/reference/performance.md";
const MEASUREMENTS: &str = "docs/internals/measurements.md";

const BEGIN: &str = "<!-- written by cargo xtask measure -->\n";
const END: &str = "<!-- end -->\n";

/// The columns of the table that has Chronik's own figures under the named loads.
const OWN_COLUMNS: [Figure; 6] = [MB_PER_S, P50, P99, CPU, WRITTEN, BATCH];
const OVER_KAFKA: [RatioColumn; 4] = [
    ("rate over Kafka", Side::Kafka, MB_PER_S),
    ("p99 over Kafka", Side::Kafka, P99),
    ("CPU over Kafka", Side::Kafka, CPU),
    ("bytes written over Kafka", Side::Kafka, WRITTEN),
];
/// Few loads have these sides, so their ratios get a table of their own.
const OVER_OTHER_SIDES: [RatioColumn; 7] = [
    ("rate over Kafka in long turns", Side::KafkaLong, MB_PER_S),
    ("p99 over Kafka in long turns", Side::KafkaLong, P99),
    ("rate over flushing Kafka", Side::KafkaFlush, MB_PER_S),
    ("CPU over the floor", Side::Floor, CPU),
    ("p99 over the floor", Side::Floor, P99),
    ("rate over the baseline", Side::Baseline, MB_PER_S),
    ("CPU over the baseline", Side::Baseline, CPU),
];

/// A column's heading, the side that Chronik's figure is divided by, and the figure.
type RatioColumn = (&'static str, Side, Figure<'static>);

/// The heading and the text of each cell in a line of a table.
type Line = Vec<(&'static str, String)>;

/// Rewrites the chart, and the generated parts of each page.
pub(crate) fn write() -> Result<()> {
    files()?.into_iter().try_for_each(|(path, text)| fs::write(workspace::root().join(path), text).context(path))
}

/// The path and the whole text of each file that shows results.
fn files() -> Result<Vec<(&'static str, String)>> {
    let all = stored::all()?;
    let sections = table::sections();
    let headline = Headline::of(&sections, &all);
    let page = |path: &'static str, parts: &[String]| {
        let text = replace_generated_parts(&workspace::read(path)?, parts);
        anyhow::Ok((path, text.with_context(|| format!("{path} needs {} pairs of markers", parts.len()))?))
    };
    Ok(vec![
        page("README.md", &[headline.sentence(), chart::markdown(&headline)])?,
        page(PERFORMANCE, &[headline.disks(), headline.table()])?,
        page(MEASUREMENTS, &[measurements(&sections, &all, &headline)])?,
        (CHART, chart::svg(&headline)),
    ])
}

/// Returns `page` with `parts` in place of its generated parts, or `None` unless it has a pair of markers for each.
fn replace_generated_parts(page: &str, parts: &[String]) -> Option<String> {
    let mut pieces = page.split(BEGIN);
    let mut text = pieces.next()?.to_owned();
    for part in parts {
        text += &format!("{BEGIN}{part}{END}{}", pieces.next()?.split_once(END)?.1);
    }
    pieces.next().is_none().then_some(text)
}

/// The rows of a section that have a stored result.
fn measured<'a>(section: &'a Section, all: &'a [StoredRow]) -> Vec<(&'a Row, &'a StoredRow)> {
    section.rows.iter().filter_map(|row| Some((row, all.iter().find(|stored| stored.row == row.name)?))).collect()
}

/// The generated text of the page of all measurements: the machine, the loads, and the tables under each heading.
fn measurements(sections: &[Section], all: &[StoredRow], headline: &Headline) -> String {
    let rows = Vec::from_iter(sections.iter().flat_map(|section| measured(section, all)));
    let origins = origins::describe(&Vec::from_iter(rows.iter().map(|(row, stored)| (&*row.name, &stored.origin))));
    let is_shown = |shape: &&Shape| {
        rows.iter().any(|(row, _)| matches!(row.method, Method::Load(load) if load.name == shape.name))
    };
    let loads = markdown(SHAPES.iter().filter(is_shown).map(describe_load));
    let mut text = format!("## The machine\n\n{origins}## The loads\n\n{loads}");
    let mut headings = BTreeSet::new();
    for heading in sections.iter().map(|section| section.heading).filter(|heading| headings.insert(*heading)) {
        let under_heading = Vec::from_iter(sections.iter().filter(|section| section.heading == heading));
        text += &sections_text(&under_heading, all, headline);
    }
    text
}

/// The common heading of `sections`, the command that measures them, and their tables. The text is empty if none of
/// their rows has a stored result.
fn sections_text(sections: &[&Section], all: &[StoredRow], headline: &Headline) -> String {
    let rows = sections.iter().flat_map(|section| measured(section, all));
    let rows = Vec::from_iter(rows.map(|(row, stored)| (row, &stored.turns)));
    if rows.is_empty() {
        return String::new();
    }
    let names = Vec::from_iter(sections.iter().map(|section| section.name));
    let mut text = format!("## {}\n\n`cargo xtask measure {}`\n\n", sections[0].heading, names.join(" "));
    for section in sections.iter().filter(|section| !section.introduction.is_empty()) {
        text += &format!("{}\n\n", section.introduction);
    }
    text += &tables_beside(&rows, headline);
    let names = sections.iter().flat_map(|section| &section.rows).map(|row| &*row.name);
    let unmeasured = Vec::from_iter(names.filter(|name| all.iter().all(|stored| stored.row != *name)));
    if !unmeasured.is_empty() {
        text += &format!("Not measured yet: `{}`.\n\n", unmeasured.join("`, `"));
    }
    text
}

/// The section in a row's full name.
fn section_of(row_name: &str) -> &str {
    row_name.split('/').next().unwrap_or_default()
}

/// The row's name without its section.
fn short_name(row: &Row) -> &str {
    row.name.rsplit('/').next().unwrap_or_default()
}

/// Returns the results as Markdown. Named loads get a table of Chronik's figures, and tables of ratios. Other rows get
/// a line for each of their figures. Footnotes about the clients' batches follow the tables.
pub(crate) fn tables(rows: &[(&Row, &Turns)]) -> String {
    tables_beside(rows, &Headline::default())
}

/// Like [`tables`], but without Chronik's own figures for the lines of the `headline`, whose table has them.
fn tables_beside(rows: &[(&Row, &Turns)], headline: &Headline) -> String {
    let results = Vec::from_iter(rows.iter().flat_map(|(row, turns)| by_shards(row, turns)));
    let do_shards_differ = results.iter().any(|(_, shards, _)| *shards != results[0].1);
    let mut own = Vec::new();
    let mut over_kafka = Vec::new();
    let mut over_other_sides = Vec::new();
    let mut others = Vec::new();
    let mut remarks = Vec::new();
    for (row, shards, turns) in &results {
        let named_shards = do_shards_differ.then_some(*shards);
        let with_shards = named_shards.map(|shards| format!(" with {}", count_of_shards(shards))).unwrap_or_default();
        for side in [Side::Kafka, Side::KafkaFlush] {
            let subject = format!("`{}`{with_shards}", short_name(row));
            remarks.extend(BatchRemark::of(row, turns, side).map(|remark| (subject, remark)));
        }
        let name = name_with_failures(row, turns);
        if !matches!(row.method, Method::Load(_)) {
            others.extend(figure_lines(name, row, turns));
            continue;
        }
        let label = [("load", name), ("shards", named_shards.map(|shards| shards.to_string()).unwrap_or_default())];
        if !headline.has_line(row, *shards) {
            let medians = OWN_COLUMNS
                .map(|figure| (figure.heading, turns.median(Side::Chronik, figure).map(number).unwrap_or_default()));
            own.push([&label[..], &medians].concat());
        }
        for (table, columns) in [(&mut over_kafka, &OVER_KAFKA[..]), (&mut over_other_sides, &OVER_OTHER_SIDES[..])] {
            let cells = Vec::from_iter(columns.iter().map(|column| ratio_cell(row, turns, column)));
            if cells.iter().any(|(_, text)| !text.is_empty()) {
                table.push([&label[..], &cells].concat());
            }
        }
    }
    [own, over_kafka, over_other_sides, others].map(markdown).concat() + &batches::footnotes(remarks)
}

fn name_with_failures(row: &Row, turns: &Turns) -> String {
    match turns.failed_count() {
        0 => short_name(row).to_owned(),
        failed => format!("{} (failed turns: {failed})", short_name(row)),
    }
}

fn ratio_cell(row: &Row, turns: &Turns, (heading, side, figure): &RatioColumn) -> (&'static str, String) {
    let text = |ratio: Spread| {
        let is_bold = side.served_by() == Side::Kafka && is_loss(row, *figure, ratio.median);
        bold_if(is_bold, spread(ratio)) + &batches::sign(row, turns, *side)
    };
    (heading, turns.ratio(*side, *figure).filter(|_| !is_fixed(row, *figure)).map(text).unwrap_or_default())
}

/// Whether Chronik has lost, if its figure is `ratio` times that of the other side.
fn is_loss(row: &Row, figure: Figure, ratio: f64) -> bool {
    let is_worse = if figure.is_higher_better() { ratio < 1.0 } else { ratio > 1.0 };
    is_worse && !is_fixed(row, figure)
}

/// Whether the row's load prescribes the figure, so that no side can win it.
fn is_fixed(row: &Row, figure: Figure) -> bool {
    figure.key == MB_PER_S.key && matches!(row.method, Method::Load(shape) if shape.rates.is_some())
}

/// Splits a result into one for each Chronik that took part, with its number of shards.
fn by_shards<'a>(row: &'a Row, turns: &Turns) -> impl Iterator<Item = (&'a Row, u32, Turns)> {
    [Side::Chronik, Side::Chronik15]
        .into_iter()
        .filter_map(move |side| Some((row, row.setup.shards_of(side), turns.seen_from(side)?)))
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
            ("flushing Kafka", turns.median(Side::KafkaFlush, figure).map(number).unwrap_or_default()),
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
