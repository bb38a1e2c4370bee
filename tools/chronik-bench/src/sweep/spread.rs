//! How far the figures of repeated runs, and the answers of repeated searches, lie apart.
//!
//! Why median and range: a few repeats say nothing about a distribution, and one stall would shift a mean.

use std::fmt;

use serde::Serialize;

use super::{FinishedRun, SearchResult, SweepCase, SweepResults, group_by_key};

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct Spread {
    pub min: f64,
    pub median: f64,
    pub max: f64,
}

impl Spread {
    pub(crate) fn of(values: impl IntoIterator<Item = f64>) -> Option<Self> {
        let mut values = Vec::from_iter(values);
        values.sort_by(f64::total_cmp);
        let last = values.len().checked_sub(1)?;
        Some(Self { min: values[0], median: values[last / 2].midpoint(values[last.div_ceil(2)]), max: values[last] })
    }
}

impl fmt::Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({} to {})", format_figure(self.median), format_figure(self.min), format_figure(self.max))
    }
}

/// The median and the range of the figures over the repeats of one case (one target with one set of swept values). A
/// repeat is a single run, or a whole search for the highest rate.
#[derive(Serialize)]
pub(crate) struct RepeatedCase {
    #[serde(flatten)]
    case: SweepCase,
    repeats: usize,
    /// The median and the range of the records per second. A search in which no rate has passed counts as 0.
    msgs_per_s: Option<Spread>,
    p50_ms: Option<Spread>,
    p99_ms: Option<Spread>,
}

impl RepeatedCase {
    pub(crate) const TABLE_CAPTION: &str = "The median of the repeats, and their lowest and highest value";

    fn of_runs(runs: Vec<&FinishedRun>) -> Self {
        Self {
            case: runs[0].case.clone(),
            repeats: runs.len(),
            msgs_per_s: Spread::of(runs.iter().map(|run| run.figures.msgs_per_s)),
            p50_ms: Spread::of(runs.iter().filter_map(|run| run.figures.p50_ms)),
            p99_ms: Spread::of(runs.iter().filter_map(|run| run.figures.p99_ms)),
        }
    }

    fn of_searches(searches: Vec<&SearchResult>) -> Self {
        Self {
            case: searches[0].case.clone(),
            repeats: searches.len(),
            msgs_per_s: Spread::of(searches.iter().map(|search| search.rate.unwrap_or(0.0))),
            p50_ms: Spread::of(searches.iter().filter_map(|search| search.p50_ms)),
            p99_ms: Spread::of(searches.iter().filter_map(|search| search.p99_ms)),
        }
    }

    fn table_row(&self) -> Vec<String> {
        let shown = |spread: Option<Spread>| spread.map_or_else(|| "-".to_owned(), |spread| spread.to_string());
        let mut row = vec![self.case.name_or("all"), self.repeats.to_string()];
        row.extend([self.msgs_per_s, self.p50_ms, self.p99_ms].map(shown));
        row
    }
}

impl SweepResults {
    /// Returns the median and the range of the figures for each case that was run, or searched for its highest rate,
    /// more than once.
    pub(super) fn repeated_cases(&self) -> Vec<RepeatedCase> {
        let mut all: Vec<RepeatedCase> = match self.search_results.is_empty() {
            true => self.runs_by_case().into_iter().map(RepeatedCase::of_runs).collect(),
            false => group_by_key(&self.search_results, |search| &search.case)
                .into_iter()
                .map(RepeatedCase::of_searches)
                .collect(),
        };
        all.retain(|repeated| repeated.repeats > 1);
        all
    }

    /// Returns the rows of the table of repeated runs' medians and ranges, header first. `None` if nothing was
    /// repeated.
    pub(crate) fn repeats_table_rows(&self) -> Option<Vec<Vec<String>>> {
        let mut rows = vec![["", "repeats", self.rate_unit(), "p50 ms", "p99 ms"].map(str::to_owned).to_vec()];
        rows.extend(self.repeated_cases().iter().map(RepeatedCase::table_row));
        (rows.len() > 1).then_some(rows)
    }
}

/// Formats a number with about three significant digits, as many as the histograms have. Digits before the decimal
/// point are never dropped.
pub(crate) fn format_figure(number: f64) -> String {
    match number {
        0.0 => "0".to_owned(),
        ..1.0 => format!("{number:.3}"),
        ..10.0 => format!("{number:.2}"),
        ..100.0 => format!("{number:.1}"),
        _ => units::thousands(number.round() as u64),
    }
}
