//! Shows the stored results: the tables and plots of docs/internals/benchmarks.md, and the README's headline.
//!
//! Invariants: only text between the markers changes, and it depends on nothing but the shapes and the stored results.
//!   No row is left out, and losses are marked.

use std::fs;

use anyhow::{Context, Result};
use clap::ValueEnum;
use project::workspace;

use super::limit::Cycle;
use super::plot;
use super::sides::Side;
use super::stored::{CPU, Figure, MB_PER_S, Outcome, P50, P99, RATE, Row, Run, WRITTEN, others};
use crate::shapes::{Pace, SHAPES, Shape};
use crate::statistics::Spread;

const BEGIN: &str = "<!-- written by cargo xtask matrix -->\n";
const END: &str = "<!-- end -->\n";
/// The number of brokers, whether the device is the fast one, and the title.
const SETUPS: [(u16, bool, &str); 4] = [
    (1, true, "One broker, fast device"),
    (3, true, "Three brokers, fast device"),
    (1, false, "One broker"),
    (3, false, "Three brokers"),
];
const NOTHING: &str = "No results are stored: `cargo xtask matrix` measures them.\n";

pub(super) fn write() -> Result<()> {
    for (path, text) in files(&Run::load_all()?)? {
        fs::write(workspace::root().join(&path), text).context(path)?;
    }
    Ok(())
}

/// The path and the whole text of each file that shows results.
fn files(runs: &[Run]) -> Result<Vec<(String, String)>> {
    let mut files = Vec::new();
    for (path, text) in [("README.md", headline(runs)), ("docs/internals/benchmarks.md", page(runs))] {
        let page = between_markers(&workspace::read(path)?, &text).with_context(|| format!("{path} has no markers"))?;
        files.push((path.to_owned(), page));
    }
    files.extend(sizes(runs).map(|(title, rows)| (plot_path(&rows), plot::draw(title, &rows))));
    Ok(files)
}

fn between_markers(page: &str, text: &str) -> Option<String> {
    let (before, rest) = page.split_once(BEGIN)?;
    Some(format!("{before}{BEGIN}{text}{END}{}", rest.split_once(END)?.1))
}

/// The title and the rows of each size of cluster that has results.
fn sizes(runs: &[Run]) -> impl Iterator<Item = (&'static str, Vec<Row<'_>>)> {
    SETUPS
        .into_iter()
        .map(|(nodes, is_fast, title)| (title, Row::all(runs, nodes, is_fast)))
        .filter(|(_, rows)| !rows.is_empty())
}

fn plot_path(rows: &[Row]) -> String {
    let is_fast = rows[0].run_with(&[]).is_some_and(|run| run.on_fast_device);
    format!("bench-results/matrix-{}{}.svg", rows[0].nodes, if is_fast { "-fast" } else { "" })
}

/// The tables alone, for a terminal.
pub(super) fn tables(runs: &[Run]) -> String {
    sizes(runs)
        .map(|(title, rows)| format!("{title}\n\n{}{}{}", figures(&rows), ratios(&rows), new_topic(&rows)))
        .collect()
}

fn page(runs: &[Run]) -> String {
    let mut page = if runs.is_empty() { format!("{NOTHING}\n") } else { String::new() };
    for (title, rows) in sizes(runs) {
        page +=
            &format!("### {title}\n\n![{title}: Chronik divided by the other sides](../../{})\n\n", plot_path(&rows));
        page += &format!("{}{}", ratios(&rows), new_topic(&rows));
        page += &format!("<details><summary>The figures of each side</summary>\n\n{}</details>\n\n", figures(&rows));
        page += &(origins(&rows) + &shortened(&rows));
    }
    page + "### The loads\n\n" + &loads()
}

/// This broker over each other side: a table of rates, and one of latencies and CPU time.
fn ratios(rows: &[Row]) -> String {
    let others = others(rows);
    let cell = |name: &str, (side, title): (Side, &str), ratio: Option<Spread>, is_loss: fn(f64) -> bool| {
        let text = match ratio {
            Some(ratio) if side.has_brokers() && is_loss(ratio.median) => format!("**{}**", spread(ratio)),
            _ => ratio.map_or_else(String::new, spread),
        };
        (format!("{name} over {title}"), text)
    };
    let load = |row: &Row| ("load".to_owned(), row.shape.name.to_owned());
    let rates = rows.iter().filter(|row| !row.has_fixed_rate()).map(|row| {
        let cells = others.iter().map(|other| cell("rate", *other, row.rate_ratio(other.0), |ratio| ratio < 1.0));
        [load(row)].into_iter().chain(cells).collect()
    });
    let costs = rows.iter().map(|row| {
        let brokers = others.iter().filter(|(side, _)| side.has_brokers());
        // Only the tail is compared with every broker, to keep the table narrow.
        let columns = brokers.clone().map(|other| ("p99", P99, other));
        let columns = columns.chain(brokers.take(1).flat_map(|other| [("p50", P50, other), ("CPU", CPU, other)]));
        let columns = columns.chain([("CPU", CPU, &(Side::Floor, "the floor"))]);
        let cells =
            columns.map(|(name, figure, other)| cell(name, *other, row.ratio(other.0, figure), |ratio| ratio > 1.0));
        [load(row)].into_iter().chain(cells).collect()
    });
    markdown(rates) + &markdown(costs)
}

/// A table and an empty line. Each cell is a heading and a text. Columns without any text are left out.
fn markdown<H: AsRef<str>>(lines: impl IntoIterator<Item = Vec<(H, String)>>) -> String {
    let lines = Vec::from_iter(lines);
    let is_used = |column: &usize| lines.iter().any(|line| !line[*column].1.is_empty());
    let used: Vec<usize> = (0..lines.first().map_or(0, Vec::len)).filter(is_used).collect();
    if used.len() < 2 {
        return String::new();
    }
    let join = |cells: Vec<&str>| format!("| {} |\n", cells.join(" | "));
    let head = join(used.iter().map(|column| lines[0][*column].0.as_ref()).collect());
    let body: String = lines.iter().map(|line| join(used.iter().map(|column| &*line[*column].1).collect())).collect();
    format!("{head}{}|\n{body}\n", "|---".repeat(used.len()))
}

fn figures(rows: &[Row]) -> String {
    const COLUMNS: [(&str, Figure); 5] =
        [("records/s", RATE), ("p50, ms", P50), ("p99, ms", P99), ("CPU, s/GB", CPU), ("bytes written", WRITTEN)];
    let mut lines = Vec::new();
    for row in rows {
        let sides = Side::value_variants().iter().filter(|side| row.run_with(&[**side]).is_some());
        for (index, &side) in sides.enumerate() {
            let name = if index == 0 { row.shape.name } else { "" };
            let has_failed = row.figure(side, P50).or(row.figure(side, RATE)).is_none();
            let title = format!("{}{}", row.title(side), if has_failed { " (failed)" } else { "" });
            let mb_per_s = row.figure(side, MB_PER_S).map_or_else(String::new, |rate| number(rate.median));
            let mut cells = vec![("load", name.to_owned()), ("side", title), ("MB/s", mb_per_s)];
            cells.extend(
                COLUMNS.map(|(head, figure)| (head, row.figure(side, figure).map_or_else(String::new, spread))),
            );
            lines.push(cells);
        }
    }
    markdown(lines)
}

fn new_topic(rows: &[Row]) -> String {
    let sentence = |row: &Row, side| {
        let ratio = number(*row.run_with(&[side])?.result.measured.new_topic.get(&side)?);
        let (load, title) = (row.shape.name, row.title(side));
        Some(format!(
            "In the first 3 s of a new topic, {title} has {ratio} of its rate after 20 s ({load}, one run).\n\n"
        ))
    };
    rows.iter().flat_map(|row| [Side::Chronik, Side::Baseline].map(|side| sentence(row, side))).flatten().collect()
}

/// A paragraph for each command that the rows' figures come from.
fn origins(rows: &[Row]) -> String {
    let mut origins: Vec<(String, Vec<&str>)> = Vec::new();
    for row in rows {
        let shown = Side::value_variants()
            .iter()
            .flat_map(|side| [row.run_with(&[*side]), row.run_with(&[Side::Chronik, *side])]);
        for text in shown.flatten().map(origin) {
            match origins.iter_mut().find(|(known, _)| *known == text) {
                Some((_, names)) => names.push(row.shape.name),
                None => origins.push((text, vec![row.shape.name])),
            }
        }
    }
    let paragraph = |(text, mut names): (String, Vec<&str>)| {
        names.dedup();
        format!("{}: {text}\n\n", if names.len() == rows.len() { "All rows".to_owned() } else { names.join(", ") })
    };
    origins.into_iter().map(paragraph).collect()
}

fn shortened(rows: &[Row]) -> String {
    let named = |row: &Row| {
        let Outcome { setup, measured } = &row.run_with(&[])?.result;
        (measured.seconds < setup.seconds).then(|| format!("{} ({} s)", row.shape.name, number(measured.seconds)))
    };
    let names: Vec<String> = rows.iter().filter_map(named).collect();
    if names.is_empty() {
        String::new()
    } else {
        format!("Shorter turns, to fit on the disk: {}.\n\n", names.join(", "))
    }
}

fn origin(run: &Run) -> String {
    let (setup, machine) = (&run.result.setup, &run.machine);
    let linux: Vec<&str> = machine.kernel.split(['.', '-']).take(2).collect();
    let host = format!(
        "{} cores ({}), {} GiB of memory, Linux {}",
        machine.cores,
        machine.cpu,
        machine.memory_gib,
        linux.join(".")
    );
    let mut text = format!("`{}` at commit {:.7}, {} s a turn.\n", setup.command, run.commit, setup.seconds);
    text += &match setup.is_remote {
        true => format!("The load comes from {host}. The brokers run on other machines: {}.", setup.hardware),
        false => format!("Brokers and load share {host}, and {}.", setup.hardware),
    };
    if let Some(warm_up) = &setup.warm_up {
        let version = setup.kafka_version.as_ref().map_or_else(String::new, |version| format!(" {version}"));
        let end = if warm_up.hit_cap {
            "**the cap, so its rate may still have been rising**"
        } else {
            "until its rate stopped rising"
        };
        text += &format!("\nKafka{version} was warmed for {:.0} s, {end}.", warm_up.seconds);
    }
    text
}

fn loads() -> String {
    let line = |shape: &Shape| {
        let rate = match shape.pace {
            Pace::Rate(one, three) if one == three => format!("{} records/s; ", number(one as f64)),
            Pace::Rate(one, three) => {
                format!("{} records/s, on three brokers {}; ", number(one as f64), number(three as f64))
            }
            Pace::InFlight(_) | Pace::InFlightToEachBroker(_) => String::new(),
        };
        let cycles = [1, 3].into_iter().filter(|nodes| shape.runs_on(*nodes)).map(|nodes| Cycle::of(shape, nodes));
        let cycles: Vec<String> = cycles.map(|cycle| format!("{} x {}", cycle.files, cycle.bytes >> 10)).collect();
        let cells = [
            ("load", shape.name.to_owned()),
            ("what", rate + shape.about),
            ("record, bytes", shape.record_bytes.to_string()),
            ("partitions", shape.partitions.to_string()),
            ("cycle of the disk's limit, files x KiB: one broker; three", cycles.join("; ")),
        ];
        cells.to_vec()
    };
    markdown(SHAPES.iter().map(line))
}

/// The loads of the README, with words for a reader who knows no other: the largest and the smallest requests, and
/// ordinary ones.
const HEADLINE: [(&str, &str); 3] = [
    ("bulk", "4 producers, batches of 500 KiB"),
    ("many-producers", "32 producers, batches of 15 KiB"),
    ("one-record", "one record of 256 bytes at a time"),
];

/// One broker beside Kafka. Both figures of a pair are from the same run, and the better one is bold.
fn headline(runs: &[Run]) -> String {
    let mut lines = Vec::new();
    for (is_fast, device) in [(true, "fast device"), (false, "slow disk")] {
        for row in Row::all(runs, 1, is_fast) {
            let Some((_, load)) = HEADLINE.iter().find(|(name, _)| *name == row.shape.name) else { continue };
            let Some(run) = row.run_with(&[Side::Chronik, Side::Kafka]) else { continue };
            let paired = &Row::all(std::slice::from_ref(run), 1, is_fast)[0];
            let pair = |figure, is_better: fn(&f64, &f64) -> bool| {
                let [ours, theirs] =
                    [Side::Chronik, Side::Kafka].map(|side| paired.figure(side, figure).map(|it| it.median));
                [(ours, theirs), (theirs, ours)].map(|cell| match cell {
                    (Some(own), Some(other)) if is_better(&own, &other) => format!("**{}**", number(own)),
                    (own, _) => own.map_or_else(|| "failed".to_owned(), number),
                })
            };
            let cells = [[device.to_owned(), (*load).to_owned()], pair(MB_PER_S, f64::gt), pair(P99, f64::lt)].concat();
            let heads = ["Storage", "Load", "Chronik, MB/s", "Kafka, MB/s", "Chronik, p99 in ms", "Kafka, p99 in ms"];
            lines.push(heads.into_iter().zip(cells).collect());
        }
    }
    if lines.is_empty() { NOTHING.to_owned() } else { markdown(lines) }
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
