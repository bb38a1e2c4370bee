//! The page's tables: the figures of each run, its traffic, and the spread of repeats.

use std::fmt::Write as _;

use units::{size, thousands, time};

use crate::figures::Figures;
use crate::plot::escaped;
use crate::sweep::{FinishedRun, RepeatedCase, SweepResults, rounded};

const MISSING: &str = "–";

/// A column of the traffic table: its name, and the function that gives its cell for a run.
type Column = (&'static str, fn(&Figures) -> Option<String>);

const TRAFFIC: [Column; 10] = [
    ("records a batch", |figures| figures.traffic?.records_per_batch.map(rounded)),
    ("values", |figures| positive(figures.traffic?.value_bytes).map(size)),
    ("sent", |figures| positive(figures.traffic?.sent_bytes).map(size)),
    ("received", |figures| positive(figures.traffic?.received_bytes).map(size)),
    ("fetches", |figures| positive(figures.traffic?.fetches).map(thousands)),
    ("in sessions", |figures| positive(figures.traffic?.session_fetches).map(thousands)),
    ("commits", |figures| positive(figures.traffic?.commits).map(thousands)),
    ("throttled", |figures| positive(figures.traffic?.throttled_ms).map(time)),
    ("backlog read", |figures| {
        figures.backlog.map(|backlog| format!("{} of {}", thousands(backlog.records_read), thousands(backlog.records)))
    }),
    ("backlog MB/s", |figures| Some(rounded(figures.backlog?.mb_per_s))),
];

#[derive(Default)]
struct Row {
    keys: Vec<String>,
    numbers: Vec<String>,
    outcome: Option<String>,
    is_troubled: bool,
}

pub(super) fn put_figures(html: &mut String, results: &SweepResults) {
    let names = [results.unit(), "MB/s", "p50", "p90", "p99", "p99.9", "p99.99", "max", "client CPU", "failed"];
    let mut rows = vec![Row { outcome: Some("outcome".to_owned()), ..head(results, names) }];
    for run in results.points().concat() {
        let is_troubled = !run.troubles().is_empty();
        rows.push(Row { keys: results.keys(&run.case), numbers: cells(run), outcome: Some(outcome(run)), is_troubled });
    }
    let about = "Latencies are in ms. With a fixed rate they count from the intended send time. Client CPU is in \
                 percent of one core: near 100 for each thread, the load generator may be the limit";
    put_table(html, "Figures", about, &rows);
}

/// Writes the table of the clients' traffic, without the columns for which no run has a value.
pub(super) fn put_traffic(html: &mut String, results: &SweepResults) {
    let mut columns = TRAFFIC.to_vec();
    columns.retain(|(_, cell)| results.runs.iter().any(|run| cell(&run.figures).is_some()));
    if columns.is_empty() {
        return;
    }
    let mut rows = vec![head(results, columns.iter().map(|(name, _)| *name))];
    for run in results.points().concat() {
        let numbers = columns.iter().map(|(_, cell)| cell(&run.figures).unwrap_or_else(|| MISSING.to_owned()));
        rows.push(Row { keys: results.keys(&run.case), numbers: numbers.collect(), ..Row::default() });
    }
    let about = "What the clients saw in the whole run, warm-up included. Values count before compression. Sent and \
                 received bytes are those on the wire, without TLS and TCP";
    put_table(html, "Traffic", about, &rows);
}

pub(super) fn put_spreads(html: &mut String, results: &SweepResults) {
    let row = |cells: &Vec<String>| Row { keys: cells[..1].to_vec(), numbers: cells[1..].to_vec(), ..Row::default() };
    if let Some(rows) = results.spread_rows() {
        put_table(html, "Spread", RepeatedCase::ABOUT, &Vec::from_iter(rows.iter().map(row)));
    }
}

pub(super) fn outcome(run: &FinishedRun) -> String {
    let troubles = run.troubles();
    let clean = if run.figures.audit.is_some() { "ok, audited" } else { "ok" };
    if troubles.is_empty() { clean.to_owned() } else { troubles.join("; ") }
}

fn head(results: &SweepResults, names: impl IntoIterator<Item = &'static str>) -> Row {
    Row { keys: results.key_names(), numbers: names.into_iter().map(str::to_owned).collect(), ..Row::default() }
}

fn cells(FinishedRun { figures, .. }: &FinishedRun) -> Vec<String> {
    let shown = |number: Option<f64>| number.map_or_else(|| MISSING.to_owned(), rounded);
    let latencies = [figures.p50_ms, figures.p90_ms, figures.p99_ms, figures.p999_ms, figures.p9999_ms, figures.max_ms];
    let cpu = (figures.elapsed_s > 0.0).then(|| figures.client_cpu_s / figures.elapsed_s * 100.0);
    let mut cells = vec![rounded(figures.msgs_per_s), rounded(figures.mb_per_s)];
    cells.extend(latencies.map(shown));
    cells.extend([shown(cpu), thousands(figures.failed)]);
    cells
}

fn positive(number: u64) -> Option<u64> {
    (number > 0).then_some(number)
}

/// Writes a table under a heading. The first of `rows` is the table's header.
fn put_table(html: &mut String, heading: &str, about: &str, rows: &[Row]) {
    let id = heading.to_lowercase();
    let _ = writeln!(html, "<h2 id=\"{id}\">{heading}</h2>\n<p>{about}.</p>\n<div class=\"wide\"><table>");
    for (index, row) in rows.iter().enumerate() {
        let tag = if index == 0 { "th" } else { "td" };
        html.push_str(if row.is_troubled { "<tr class=\"alert\">" } else { "<tr>" });
        let keys = row.keys.iter().map(|key| (" class=\"name\"", key));
        let numbers = row.numbers.iter().map(|number| (" class=\"number\"", number));
        for (class, cell) in keys.chain(numbers).chain(row.outcome.iter().map(|outcome| ("", outcome))) {
            let _ = write!(html, "<{tag}{class}>{}</{tag}>", escaped(cell));
        }
        html.push_str("</tr>\n");
    }
    html.push_str("</table></div>\n");
}
