//! The page's findings: the answers of searches, and each run's bottleneck and course over time.

use std::fmt::Write as _;

use super::{put_chart_grid, tables};
use crate::bottleneck::Verdict;
use crate::clock;
use crate::plot::{escaped, timeline_charts};
use crate::sweep::{FinishedRun, SweepResults, format_figure};

/// The width of a chart over time, chosen so that three fit into a row.
const TIME_CHART_WIDTH: f64 = 370.0;
/// Up to this many runs, the page shows the details of every run unfolded. With more runs, it unfolds only those with
/// failures, and those whose figures appear in the result of a `--max-p99` search.
const UNFOLDED_RUNS_MAX: usize = 4;

pub(super) fn put_search_results(html: &mut String, results: &SweepResults) {
    for answer in &results.search_results {
        let class = if answer.rate.is_some() { "answer" } else { "answer alert" };
        let _ = writeln!(html, "<div class=\"{class}\"><h3>{}</h3>", escaped(&answer.headline()));
        for sentence in answer.details() {
            let _ = writeln!(html, "<div>{}</div>", escaped(&sentence));
        }
        if let Some(verdict) = &answer.bottleneck {
            put_evidence(html, verdict);
        }
        html.push_str("</div>\n");
    }
}

/// Writes the best run of each target with its verdict, and why the next higher rate was not kept.
pub(super) fn put_headlines(html: &mut String, results: &SweepResults) {
    for headline in results.headlines() {
        let _ = writeln!(html, "<div class=\"answer\"><h3>{}</h3>", escaped(&headline.text()));
        let verdict = |run: &FinishedRun| run.figures.bottleneck.clone().unwrap_or_default().headline;
        let _ = writeln!(html, "<div>{}</div>", escaped(&verdict(headline.best)));
        if let Some(run) = headline.next_higher {
            let why = format!("{}: {}. {}", run.case.name_or(""), run.troubles().join("; "), verdict(run));
            let _ = writeln!(html, "<div>{}</div>", escaped(&why));
        }
        html.push_str("</div>\n");
    }
}

pub(super) fn put_run_details(html: &mut String, results: &SweepResults) {
    html.push_str(
        "<h2>Each run over time, and its bottleneck</h2>\n<p>A record counts at the time of its answer, so a stall shows \
         as a dip in the throughput and then a peak in the latency.</p>\n",
    );
    let runs = results.runs_by_swept_values().concat();
    for (index, run) in runs.iter().enumerate() {
        let figures = &run.figures;
        // A search may run several times at one rate. Only the last of those runs is unfolded, because it has decided
        // whether the rate passed.
        let is_last = runs.get(index + 1).is_none_or(|next| next.case != run.case);
        let is_quoted = is_last && results.search_results.iter().any(|answer| answer.cites_runs_of(&run.case));
        let open =
            if is_quoted || figures.failed > 0 || results.runs.len() <= UNFOLDED_RUNS_MAX { " open" } else { "" };
        let name = escaped(&run.case.name_or("The run"));
        let gist = escaped(&format!(
            "{} {}, {}",
            format_figure(figures.msgs_per_s),
            run.rate_unit(),
            tables::describe_outcome(run)
        ));
        let started = clock::utc(figures.timeline.start_unix_ms);
        let _ = writeln!(html, "<details{open}><summary title=\"{started}\"><strong>{name}</strong>: {gist}</summary>");
        put_chart_grid(html, "charts narrow", TIME_CHART_WIDTH, &timeline_charts(run));
        if let Some(verdict) = &figures.bottleneck {
            let _ = writeln!(html, "<div>{}</div>", escaped(&verdict.headline));
            put_evidence(html, verdict);
        }
        html.push_str("</details>\n");
    }
}

fn put_evidence(html: &mut String, verdict: &Verdict) {
    html.push_str("<ul>\n");
    for (class, sentences) in [("evidence", &verdict.evidence), ("unknown", &verdict.unknown)] {
        for sentence in sentences {
            let _ = writeln!(html, "<li class=\"{class}\">{}</li>", escaped(sentence));
        }
    }
    html.push_str("</ul>\n");
}
