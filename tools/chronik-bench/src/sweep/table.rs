//! The text that ends a sweep on the terminal: the table of runs, warnings, answers and spreads.

use units::thousands;

use super::{FinishedRun, RepeatedCase, SearchResult, SweepResults};
use crate::figures::Figures;

pub(super) fn final_report(results: &SweepResults) -> String {
    let mut paragraphs = vec![runs_table(results), results.warnings().join("\n")];
    paragraphs.extend(results.search_results.iter().map(describe_search));
    paragraphs.extend(
        results
            .repeats_table_rows()
            .map(|rows| format!("{}:\n{}", RepeatedCase::TABLE_CAPTION, align_columns(&rows).join("\n"))),
    );
    paragraphs.retain(|paragraph| !paragraph.is_empty());
    paragraphs.join("\n\n")
}

fn runs_table(results: &SweepResults) -> String {
    let runs = results.runs_by_swept_values().concat();
    let names = ["msg/s", "MB/s", "p50 ms", "p99 ms", "p99.9 ms", "max ms", "failed"].map(str::to_owned);
    let mut rows = vec![[results.case_column_names(), names.into()].concat()];
    rows.extend(runs.iter().map(|run| [results.case_cells(&run.case), figure_cells(run)].concat()));
    let mut lines = align_columns(&rows);
    for (line, run) in lines[1..].iter_mut().zip(runs) {
        *line += format!("  {}", run.troubles().join("; ")).trim_end();
    }
    lines.join("\n")
}

fn figure_cells(run: &FinishedRun) -> Vec<String> {
    let Figures { msgs_per_s, mb_per_s, p50_ms, p99_ms, p999_ms, max_ms, failed, .. } = run.figures;
    let shown = |latency: Option<f64>| latency.map_or_else(|| "-".to_owned(), |ms| format!("{ms:.3}"));
    let mut cells = vec![thousands(msgs_per_s.round() as u64), format!("{mb_per_s:.1}")];
    cells.extend([p50_ms, p99_ms, p999_ms, max_ms].map(shown));
    cells.push(thousands(failed));
    cells
}

fn describe_search(answer: &SearchResult) -> String {
    let mut lines = [vec![answer.headline()], answer.details()].concat();
    if let Some(verdict) = &answer.bottleneck {
        lines.extend(verdict.evidence.iter().chain(&verdict.unknown).map(|sentence| format!("- {sentence}")));
    }
    lines.join("\n  ")
}

/// A line for each row, with the columns aligned to the right.
fn align_columns(rows: &[Vec<String>]) -> Vec<String> {
    let width = |column: usize| rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.chars().count()).max();
    let widths: Vec<usize> = (0..).map_while(width).collect();
    let padded = |(cell, width): (&String, &usize)| " ".repeat(width - cell.chars().count()) + cell;
    rows.iter().map(|row| Vec::from_iter(row.iter().zip(&widths).map(padded)).join("   ")).collect()
}
