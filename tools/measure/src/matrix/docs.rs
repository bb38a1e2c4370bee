//! Shows the stored results: the tables of docs/reference/performance.md, and the README's headline.
//!
//! Invariants: only text between the markers changes, and it depends on nothing but the shapes and the stored results.
//!   No row is left out, and losses are marked.

use std::fs;

use anyhow::{Context, Result};
use project::workspace;

use super::plan::{self, FAST, SLOW};
use super::sides::Side;
use super::stored::{self, Figure, Machine, Row, Stored};
use crate::shapes::{SHAPES, Shape};
use crate::statistics::Spread;

const BEGIN: &str = "<!-- written by cargo xtask matrix -->\n";
const END: &str = "<!-- end -->\n";

const MB_PER_S: Figure = |turn| turn.mb_per_s;
const P99: Figure = |turn| turn.p99_ms;
const CPU: Figure = |turn| turn.cpu_s_per_gb;
const OWN: [(&str, Figure); 6] = [
    ("MB/s", MB_PER_S),
    ("records/s", |turn| turn.msgs_per_s),
    ("p50, ms", |turn| turn.p50_ms),
    ("p99, ms", P99),
    ("CPU, s/GB", CPU),
    ("bytes written", |turn| turn.write_amplification),
];
const RATES: [(&str, Side); 2] = [("rate over Kafka", Side::Kafka), ("rate over flushing Kafka", Side::KafkaFlush)];
const COSTS: [(&str, Side, Figure); 4] = [
    ("p99 over Kafka", Side::Kafka, P99),
    ("CPU over Kafka", Side::Kafka, CPU),
    ("CPU over the floor", Side::Floor, CPU),
    ("p99 over the floor", Side::Floor, P99),
];

pub(super) fn write() -> Result<()> {
    files()?.into_iter().try_for_each(|(path, text)| fs::write(workspace::root().join(path), text).context(path))
}

/// The path and the whole text of each file that shows results.
fn files() -> Result<Vec<(&'static str, String)>> {
    let mut all = stored::all()?;
    all.sort_by_key(|table| plan::published().iter().position(|plan| plan.title == table.title));
    let file = |(path, text): (&'static str, String)| {
        Ok((path, between_markers(&workspace::read(path)?, &text).with_context(|| format!("{path} has no markers"))?))
    };
    [("README.md", headline(&all)), ("docs/reference/performance.md", page(&all))].into_iter().map(file).collect()
}

fn between_markers(page: &str, text: &str) -> Option<String> {
    let (before, rest) = page.split_once(BEGIN)?;
    Some(format!("{before}{BEGIN}{text}{END}{}", rest.split_once(END)?.1))
}

fn page(all: &[Stored]) -> String {
    let sections = all.iter().map(|it| format!("### {}\n\n{}{}\n\n", it.title, tables(&it.result.rows), origin(it)));
    let is_shown = |shape: &&Shape| all.iter().flat_map(|it| &it.result.rows).any(|row| row.load == shape.name);
    String::from_iter(sections) + "### The loads\n\n" + &markdown(SHAPES.iter().filter(is_shown).map(describe))
}

/// This broker's own figures, and then its figures over those of the other sides.
pub(super) fn tables(rows: &[Row]) -> String {
    let load = |row: &Row| match row.failed_turns() {
        0 => [("load", row.load.clone())],
        failed => [("load", format!("{} (failed turns: {failed})", row.load))],
    };
    let own = |row: &Row| {
        let cells = OWN.map(|(head, figure)| (head, row.median(Side::Chronik, figure).map(number).unwrap_or_default()));
        [&load(row)[..], &cells].concat()
    };
    let ratios = |row: &Row| {
        let rates = RATES.map(|(head, side)| {
            let ratio = row.ratio(side, MB_PER_S).filter(|_| Shape::named(&row.load).rates.is_none());
            (head, ratio.map(|it| bold_if(it.median < 1.0, spread(it))).unwrap_or_default())
        });
        let costs = COSTS.map(|(head, side, figure)| {
            let cell = |it: Spread| bold_if(side.has_brokers() && it.median > 1.0, spread(it));
            (head, row.ratio(side, figure).map(cell).unwrap_or_default())
        });
        [&load(row)[..], &rates, &costs].concat()
    };
    markdown(rows.iter().map(own)) + &markdown(rows.iter().map(ratios))
}

fn bold_if(is_bold: bool, text: String) -> String {
    if is_bold { format!("**{text}**") } else { text }
}

/// A table and an empty line. Each cell is a heading and a text. Columns without any text are left out.
fn markdown(lines: impl IntoIterator<Item = Vec<(&'static str, String)>>) -> String {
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

fn origin(Stored { commit, machine, result, .. }: &Stored) -> String {
    let Machine { cpu, cores, memory_gib, kernel } = machine;
    let linux = Vec::from_iter(kernel.split(['.', '-']).take(2)).join(".");
    let mut text = format!("`{}` measured this at commit {commit:.7}.\n", result.command);
    text += &format!("Brokers and load share {cores} cores ({cpu}), {memory_gib} GiB of memory, Linux {linux}, ");
    text += &format!("and {}.", result.hardware);
    if let Some(warm_up) = &result.warm_up {
        let end = match warm_up.hit_cap {
            true => "**the cap, so its rate may still have been rising**",
            false => "until its rate stopped rising",
        };
        text += &format!("\nKafka {} was warmed for {:.0} s, {end}.", result.kafka_version, warm_up.seconds);
    }
    text
}

fn describe(shape: &Shape) -> Vec<(&'static str, String)> {
    vec![
        ("load", shape.name.to_owned()),
        ("what", format!("{}{}", shape.about, shape.rates.map_or("", |_| ", at a fixed rate"))),
        ("record, bytes", shape.record_bytes.to_string()),
        ("partitions", shape.partitions.to_string()),
    ]
}

/// The loads of the README, with words for a reader who knows no other: the largest and the smallest requests, and
/// ordinary ones.
const HEADLINE: [(&str, &str); 3] = [
    ("bulk", "4 producers, batches of 500 KiB"),
    ("many-producers", "32 producers, batches of 15 KiB"),
    ("one-record", "one record of 256 bytes at a time"),
];

/// One broker beside Kafka. The better figure of a pair is bold.
fn headline(all: &[Stored]) -> String {
    let mut lines = Vec::new();
    for (title, device) in [(FAST, "fast device"), (SLOW, "slow disk")] {
        for row in all.iter().filter(|table| table.title == title).flat_map(|table| &table.result.rows) {
            let Some((_, load)) = HEADLINE.iter().find(|(name, _)| *name == row.load) else { continue };
            let pair = |figure, is_better: fn(&f64, &f64) -> bool| {
                let [ours, theirs] = [Side::Chronik, Side::Kafka].map(|side| row.median(side, figure));
                [(ours, theirs), (theirs, ours)].map(|cell| match cell {
                    (Some(own), other) => bold_if(other.is_some_and(|other| is_better(&own, &other)), number(own)),
                    (None, _) => "failed".to_owned(),
                })
            };
            let cells = [[device.to_owned(), (*load).to_owned()], pair(MB_PER_S, f64::gt), pair(P99, f64::lt)].concat();
            let heads = ["Storage", "Load", "Chronik, MB/s", "Kafka, MB/s", "Chronik, p99 in ms", "Kafka, p99 in ms"];
            lines.push(heads.into_iter().zip(cells).collect());
        }
    }
    markdown(lines)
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
