//! Shows the stored results: the tables of the manual, and the README's headline.
//!
//! Invariants: only text between the markers changes, and it depends on nothing but the table and the stored results.
//!   No stored row is left out, and the losses of named loads are marked.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::{Context, Result};
use project::workspace;

use crate::shapes::{SHAPES, Shape};
use crate::statistics::Spread;
use crate::stored::{self, Origin, Stored};
use crate::table::{self, MEASURING, Method, PERFORMANCE, Row, Section};
use crate::turns::{BATCH, CPU, Figure, MB_PER_S, P50, P99, RATE, SLEEPS, Side, Turns, WRITTEN};

const BEGIN: &str = "<!-- written by cargo xtask measure -->\n";
const END: &str = "<!-- end -->\n";

/// The columns of a named load. A client's batches depend on the broker's speed, so their ratio explains the others.
const OWN: [Figure; 8] = [MB_PER_S, RATE, P50, P99, CPU, WRITTEN, SLEEPS, BATCH];
const RATIOS: [(&str, Side, Figure, Loss); 9] = [
    ("rate over Kafka", Side::Kafka, MB_PER_S, Loss::BelowOne),
    ("rate over flushing Kafka", Side::KafkaFlush, MB_PER_S, Loss::BelowOne),
    ("p99 over Kafka", Side::Kafka, P99, Loss::AboveOne),
    ("CPU over Kafka", Side::Kafka, CPU, Loss::AboveOne),
    ("batch over Kafka", Side::Kafka, BATCH, Loss::Never),
    ("CPU over the floor", Side::Floor, CPU, Loss::Never),
    ("p99 over the floor", Side::Floor, P99, Loss::Never),
    ("rate over the baseline", Side::Baseline, MB_PER_S, Loss::Never),
    ("CPU over the baseline", Side::Baseline, CPU, Loss::Never),
];

/// When a ratio is marked as a loss.
enum Loss {
    BelowOne,
    AboveOne,
    Never,
}

/// The heading and the text of each cell in a line of a table.
type Line = Vec<(&'static str, String)>;

pub(crate) fn write() -> Result<()> {
    files()?.into_iter().try_for_each(|(path, text)| fs::write(workspace::root().join(path), text).context(path))
}

/// The path and the whole text of each file that shows results.
fn files() -> Result<Vec<(&'static str, String)>> {
    let all = stored::all()?;
    let file = |(path, text): (&'static str, String)| {
        Ok((path, between_markers(&workspace::read(path)?, &text).with_context(|| format!("{path} has no markers"))?))
    };
    let is_shown = |shape: &&Shape| {
        table::sections()
            .iter()
            .flat_map(|section| measured(section, &all))
            .any(|(row, _)| matches!(row.method, Method::Load(load) if load.name == shape.name))
    };
    let loads = markdown(SHAPES.iter().filter(is_shown).map(describe));
    let performance = format!("{}### The loads\n\n{loads}", page(PERFORMANCE, &all));
    [("README.md", headline(&all)), (PERFORMANCE, performance), (MEASURING, page(MEASURING, &all))]
        .into_iter()
        .map(file)
        .collect()
}

fn between_markers(page: &str, text: &str) -> Option<String> {
    let (before, rest) = page.split_once(BEGIN)?;
    Some(format!("{before}{BEGIN}{text}{END}{}", rest.split_once(END)?.1))
}

/// The rows of a section that have a stored result.
fn measured<'a>(section: &'a Section, all: &'a [Stored]) -> Vec<(&'a Row, &'a Stored)> {
    section.rows.iter().filter_map(|row| Some((row, all.iter().find(|stored| stored.row == row.name)?))).collect()
}

fn page(path: &str, all: &[Stored]) -> String {
    let mut text = String::new();
    for section in table::sections().iter().filter(|section| section.page == Some(path)) {
        let rows = measured(section, all);
        if rows.is_empty() {
            continue;
        }
        let tables = tables(&Vec::from_iter(rows.iter().map(|(row, stored)| (*row, &stored.turns))));
        text +=
            &format!("### {}\n\n{tables}`cargo xtask measure {}` measures these rows.\n", section.title, section.name);
        let mut origins = BTreeMap::<String, Vec<&str>>::new();
        rows.iter().for_each(|(row, stored)| origins.entry(origin(&stored.origin)).or_default().push(short_name(row)));
        for (origin, names) in &origins {
            let which = if origins.len() > 1 { format!(" of `{}`", names.join("`, `")) } else { String::new() };
            text += &format!("The figures{which} come from {origin}\n");
        }
        text.push('\n');
    }
    text
}

fn short_name(row: &Row) -> &str {
    row.name.rsplit('/').next().unwrap_or_default()
}

/// Named loads get a table of Chronik's figures and one of ratios. Other rows get a line for each of their figures.
pub(crate) fn tables(rows: &[(&Row, &Turns)]) -> String {
    let mut own = Vec::new();
    let mut ratios = Vec::new();
    let mut others = Vec::new();
    for (row, turns) in rows {
        let name = match turns.failed() {
            0 => short_name(row).to_owned(),
            failed => format!("{} (failed turns: {failed})", short_name(row)),
        };
        let Method::Load(shape) = row.method else {
            others.extend(figure_lines(name, row, turns));
            continue;
        };
        let medians = OWN.map(|figure| (figure.1, turns.median(Side::Chronik, figure).map(number).unwrap_or_default()));
        own.push([&[("load", name.clone())][..], &medians].concat());
        let cells = RATIOS.map(|(heading, side, figure, loss)| {
            let ratio = turns.ratio(side, figure).filter(|_| figure.0 != MB_PER_S.0 || shape.rates.is_none());
            let is_loss = |ratio: Spread| match loss {
                Loss::BelowOne => ratio.median < 1.0,
                Loss::AboveOne => ratio.median > 1.0,
                Loss::Never => false,
            };
            (heading, ratio.map(|ratio| bold_if(is_loss(ratio), spread(ratio))).unwrap_or_default())
        });
        ratios.push([&[("load", name)][..], &cells].concat());
    }
    [own, ratios, others].map(markdown).concat()
}

/// Only the first line names the row.
fn figure_lines(mut name: String, row: &Row, turns: &Turns) -> Vec<Line> {
    let keys = BTreeSet::from_iter(turns.0.values().flatten().flat_map(|turn| turn.0.keys()));
    let unnamed = keys.into_iter().filter(|_| row.shown.is_empty()).map(|key| Figure(key, key));
    let mut about = row.about.to_owned();
    let line = |figure: Figure| {
        vec![
            ("row", std::mem::take(&mut name)),
            ("what", std::mem::take(&mut about)),
            ("figure", figure.1.to_owned()),
            ("Chronik", turns.spread(Side::Chronik, figure).map_or("missing".to_owned(), spread)),
            ("Kafka", turns.median(Side::Kafka, figure).map(number).unwrap_or_default()),
            ("over Kafka", turns.ratio(Side::Kafka, figure).map(spread).unwrap_or_default()),
            ("over the baseline", turns.ratio(Side::Baseline, figure).map(spread).unwrap_or_default()),
        ]
    };
    row.shown.iter().copied().chain(unnamed).map(line).collect()
}

fn bold_if(is_bold: bool, text: String) -> String {
    if is_bold { format!("**{text}**") } else { text }
}

/// A table and an empty line. Columns without any text are left out.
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

fn origin(Origin { commit, cpu, cores, memory_gib, kernel, storage, note, .. }: &Origin) -> String {
    let linux = Vec::from_iter(kernel.split(['.', '-']).take(2)).join(".");
    let machine = format!("{cores} cores ({cpu}), {memory_gib} GiB of memory, Linux {linux}, and {storage}");
    format!("commit {commit:.7}.\nBrokers and load share {machine}.\n{note}").trim_end().to_owned()
}

fn describe(shape: &Shape) -> Line {
    vec![
        ("load", shape.name.to_owned()),
        ("what", format!("{}{}", shape.about, shape.rates.map_or("", |_| ", at a fixed rate"))),
        ("record, bytes", shape.record_bytes.to_string()),
        ("partitions", shape.partitions.to_string()),
    ]
}

/// The sections of the README, with their storage.
const HEADLINE_SECTIONS: [(&str, &str); 3] =
    [("fast", "fast device"), ("slow", "slow disk"), ("librdkafka-15", "fast device")];
/// The loads of the README, with words for a reader who knows no other: the largest and the smallest requests, and
/// ordinary ones.
const HEADLINE_LOADS: [(&str, &str); 5] = [
    ("bulk", "4 producers, batches of 500 KiB"),
    ("many-producers", "32 producers, batches of 15 KiB"),
    ("one-record", "one record of 256 bytes at a time"),
    ("keyed-librdkafka", "librdkafka at a fixed rate: 8 producers with keys, 1 consumer group"),
    ("fan-out-librdkafka", "librdkafka at a fixed rate: 2 producers with keys, 8 consumer groups"),
];

/// One broker beside Kafka.
fn headline(all: &[Stored]) -> String {
    let mut lines = Vec::new();
    for section in table::sections() {
        let Some((_, storage)) = HEADLINE_SECTIONS.iter().find(|(name, _)| *name == section.name) else { continue };
        for (row, Stored { turns, .. }) in measured(&section, all) {
            let Some((name, load)) = HEADLINE_LOADS.iter().find(|(name, _)| *name == short_name(row)) else { continue };
            let is_rate_fixed = Shape::named(name).rates.is_some();
            lines.push(vec![
                ("Storage", storage.to_string()),
                ("Shards", row.setup.shards.to_string()),
                ("Load", load.to_string()),
                ("MB/s: Chronik / Kafka", pair(turns, MB_PER_S, |own, other| !is_rate_fixed && own > other)),
                ("p99 in ms: Chronik / Kafka", pair(turns, P99, f64::lt)),
                ("CPU in s/GB: Chronik / Kafka", pair(turns, CPU, f64::lt)),
            ]);
        }
    }
    markdown(lines)
}

/// A figure of Chronik and that of Kafka. The better one is bold.
fn pair(turns: &Turns, figure: Figure, is_better: impl Fn(&f64, &f64) -> bool) -> String {
    let [ours, theirs] = [Side::Chronik, Side::Kafka].map(|side| turns.median(side, figure));
    let texts = [(ours, theirs), (theirs, ours)].map(|figures| match figures {
        (Some(own), other) => bold_if(other.is_some_and(|other| is_better(&own, &other)), number(own)),
        (None, _) => "failed".to_owned(),
    });
    texts.join(" / ")
}

fn spread(spread: Spread) -> String {
    let [median, min, max] = [spread.median, spread.min, spread.max].map(number);
    if min == max { median } else { format!("{median} ({min}–{max})") }
}

/// Three significant digits, but two below 1; with commas between thousands.
fn number(value: f64) -> String {
    if value <= 0.0 {
        return "0".to_owned();
    }
    let magnitude = value.log10().floor() as i32;
    if magnitude < 3 {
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
