//! The page's findings: the answers of searches, and each run's bottleneck and course over time.

use std::fmt::Write as _;

use super::{put_grid, tables};
use crate::bottleneck::Verdict;
use crate::clock;
use crate::plot::{escaped, over_time};
use crate::sweep::{SweepResults, grouped, rounded};

/// The width of a chart over time, chosen so that three fit into a row.
const TIME_CHART_WIDTH: f64 = 370.0;
/// Up to this many runs, the page shows the details of every run unfolded. With more, it unfolds only the runs with
/// failures and those that a search's result quotes.
const UNFOLDED_RUNS_MAX: usize = 4;

pub(super) fn put_answers(html: &mut String, results: &SweepResults) {
    for answer in &results.answers {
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

/// Writes the bottleneck of each target's fastest run. On a page without a search, that run says most about the
/// target's limit.
pub(super) fn put_bottlenecks(html: &mut String, results: &SweepResults) {
    for runs in grouped(&results.runs, |run| &run.case.target) {
        let fastest = runs.iter().max_by(|one, other| one.figures.msgs_per_s.total_cmp(&other.figures.msgs_per_s));
        let Some((run, verdict)) = fastest.and_then(|run| Some((run, run.figures.bottleneck.as_ref()?))) else {
            continue;
        };
        let rank = if runs.len() > 1 { ", in the fastest run" } else { "" };
        let heading =
            format!("{}: {} {}{rank}", run.case.name_or("Result"), rounded(run.figures.msgs_per_s), run.unit());
        let _ =
            writeln!(html, "<div class=\"answer\"><h3>{}</h3>{}</div>", escaped(&heading), escaped(&verdict.headline));
    }
}

pub(super) fn put_runs(html: &mut String, results: &SweepResults) {
    html.push_str(
        "<h2>Each run over time, and its bottleneck</h2>\n<p>A record counts at the time of its answer, so a stall shows \
         as a dip in the throughput and then a peak in the latency.</p>\n",
    );
    let runs = results.points().concat();
    for (index, run) in runs.iter().enumerate() {
        let figures = &run.figures;
        // Of several steps at one rate, the last one has decided whether the rate passed.
        let is_last = runs.get(index + 1).is_none_or(|next| next.case != run.case);
        let is_quoted = is_last && results.answers.iter().any(|answer| answer.quotes_case(&run.case));
        let open =
            if is_quoted || figures.failed > 0 || results.runs.len() <= UNFOLDED_RUNS_MAX { " open" } else { "" };
        let name = escaped(&run.case.name_or("The run"));
        let gist = escaped(&format!("{} {}, {}", rounded(figures.msgs_per_s), run.unit(), tables::outcome(run)));
        let started = clock::utc(figures.timeline.start_unix_ms);
        let _ = writeln!(html, "<details{open}><summary title=\"{started}\"><strong>{name}</strong>: {gist}</summary>");
        put_grid(html, "charts narrow", TIME_CHART_WIDTH, &over_time(run));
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
