//! The page's tables: the figures of each run, its traffic, and the spread of repeats.

use std::fmt::Write as _;

use units::{size, thousands, time};

use crate::figures::Figures;
use crate::plot::escaped;
use crate::sweep::{FinishedRun, RepeatedCase, SweepResults, format_figure};

const EMPTY_CELL: &str = "–";

/// A column of the traffic table: its name, and the function that gives its cell for a run.
type TrafficColumn = (&'static str, fn(&Figures) -> Option<String>);

const TRAFFIC_COLUMNS: [TrafficColumn; 10] = [
    ("records a batch", |figures| figures.traffic?.records_per_batch.map(format_figure)),
    ("values", |figures| non_zero(figures.traffic?.value_bytes).map(size)),
    ("sent", |figures| non_zero(figures.traffic?.sent_bytes).map(size)),
    ("received", |figures| non_zero(figures.traffic?.received_bytes).map(size)),
    ("fetches", |figures| non_zero(figures.traffic?.fetches).map(thousands)),
    ("in sessions", |figures| non_zero(figures.traffic?.session_fetches).map(thousands)),
    ("commits", |figures| non_zero(figures.traffic?.commits).map(thousands)),
    ("throttled", |figures| non_zero(figures.traffic?.throttled_ms).map(time)),
    ("backlog read", |figures| {
        figures.backlog.map(|backlog| format!("{} of {}", thousands(backlog.records_read), thousands(backlog.records)))
    }),
    ("backlog MB/s", |figures| Some(format_figure(figures.backlog?.mb_per_s))),
];

#[derive(Default)]
struct Row {
    case_cells: Vec<String>,
    figure_cells: Vec<String>,
    outcome: Option<String>,
    is_highlighted: bool,
}

pub(super) fn put_figures_table(html: &mut String, results: &SweepResults) {
    let names = [results.rate_unit(), "MB/s", "p50", "p90", "p99", "p99.9", "p99.99", "max", "client CPU", "failed"];
    let mut rows = vec![Row { outcome: Some("outcome".to_owned()), ..header_row(results, names) }];
    for run in results.runs_by_swept_values().concat() {
        let is_highlighted = !run.troubles().is_empty();
        rows.push(Row {
            case_cells: results.case_cells(&run.case),
            figure_cells: figure_cells(run),
            outcome: Some(describe_outcome(run)),
            is_highlighted,
        });
    }
    let caption = "Latencies are in ms. With a fixed rate they count from the intended send time. Client CPU is in \
                 percent of one core: near 100 for each thread, the load generator may be the limit";
    put_table(html, "Figures", caption, &rows);
}

/// Writes the table of the clients' traffic, without the columns for which no run has a value.
pub(super) fn put_traffic_table(html: &mut String, results: &SweepResults) {
    let mut columns = TRAFFIC_COLUMNS.to_vec();
    columns.retain(|(_, cell)| results.runs.iter().any(|run| cell(&run.figures).is_some()));
    if columns.is_empty() {
        return;
    }
    let mut rows = vec![header_row(results, columns.iter().map(|(name, _)| *name))];
    for run in results.runs_by_swept_values().concat() {
        let numbers = columns.iter().map(|(_, cell)| cell(&run.figures).unwrap_or_else(|| EMPTY_CELL.to_owned()));
        rows.push(Row { case_cells: results.case_cells(&run.case), figure_cells: numbers.collect(), ..Row::default() });
    }
    let caption = "What the clients saw in the whole run, warm-up included. Values count before compression. Sent and \
                 received bytes are those on the wire, without TLS and TCP";
    put_table(html, "Traffic", caption, &rows);
}

pub(super) fn put_repeats_table(html: &mut String, results: &SweepResults) {
    let row = |cells: &Vec<String>| Row {
        case_cells: cells[..1].to_vec(),
        figure_cells: cells[1..].to_vec(),
        ..Row::default()
    };
    if let Some(rows) = results.repeats_table_rows() {
        put_table(html, "Spread", RepeatedCase::TABLE_CAPTION, &Vec::from_iter(rows.iter().map(row)));
    }
}

pub(super) fn describe_outcome(run: &FinishedRun) -> String {
    let troubles = run.troubles();
    let clean = if run.figures.audit.is_some() { "ok, audited" } else { "ok" };
    if troubles.is_empty() { clean.to_owned() } else { troubles.join("; ") }
}

fn header_row(results: &SweepResults, names: impl IntoIterator<Item = &'static str>) -> Row {
    Row {
        case_cells: results.case_column_names(),
        figure_cells: names.into_iter().map(str::to_owned).collect(),
        ..Row::default()
    }
}

fn figure_cells(FinishedRun { figures, .. }: &FinishedRun) -> Vec<String> {
    let shown = |number: Option<f64>| number.map_or_else(|| EMPTY_CELL.to_owned(), format_figure);
    let latencies = [figures.p50_ms, figures.p90_ms, figures.p99_ms, figures.p999_ms, figures.p9999_ms, figures.max_ms];
    let cpu = (figures.elapsed_s > 0.0).then(|| figures.client_cpu_s / figures.elapsed_s * 100.0);
    let mut cells = vec![format_figure(figures.msgs_per_s), format_figure(figures.mb_per_s)];
    cells.extend(latencies.map(shown));
    cells.extend([shown(cpu), thousands(figures.failed)]);
    cells
}

fn non_zero(number: u64) -> Option<u64> {
    (number > 0).then_some(number)
}

/// Writes a table under a heading. The first of `rows` is the table's header.
fn put_table(html: &mut String, heading: &str, caption: &str, rows: &[Row]) {
    let id = heading.to_lowercase();
    let _ = writeln!(html, "<h2 id=\"{id}\">{heading}</h2>\n<p>{caption}.</p>\n<div class=\"wide\"><table>");
    for (index, row) in rows.iter().enumerate() {
        let tag = if index == 0 { "th" } else { "td" };
        html.push_str(if row.is_highlighted { "<tr class=\"alert\">" } else { "<tr>" });
        let keys = row.case_cells.iter().map(|key| (" class=\"name\"", key));
        let numbers = row.figure_cells.iter().map(|number| (" class=\"number\"", number));
        for (class, cell) in keys.chain(numbers).chain(row.outcome.iter().map(|outcome| ("", outcome))) {
            let _ = write!(html, "<{tag}{class}>{}</{tag}>", escaped(cell));
        }
        html.push_str("</tr>\n");
    }
    html.push_str("</table></div>\n");
}
