//! The page's findings: the answers of searches, and each run's bottleneck and course over time.

use std::fmt::Write as _;

use super::{put_grid, tables};
use crate::bottleneck::Verdict;
use crate::clock;
use crate::plot::{escaped, over_time};
use crate::sweep::{Results, rounded};

/// Three charts fit into a row.
const TIME_CHART_WIDTH: f64 = 370.0;
/// A page with more runs unfolds only those with failures, and those that an answer rests on.
const UNFOLDED_RUNS_MAX: usize = 4;

pub(super) fn put_answers(html: &mut String, results: &Results) {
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

pub(super) fn put_runs(html: &mut String, results: &Results) {
    html.push_str(
        "<h2>Each run over time, and its bottleneck</h2>\n<p>A record counts at the time of its answer, so a stall shows \
         as a dip in the throughput and then a peak in the latency.</p>\n",
    );
    for (repeat, run) in results.cases().into_iter().flat_map(|runs| runs.into_iter().enumerate()) {
        let figures = &run.figures;
        let is_quoted = repeat == 0 && results.answers.iter().any(|answer| answer.rests_on(&run.case));
        let open =
            if is_quoted || figures.failed > 0 || results.runs.len() <= UNFOLDED_RUNS_MAX { " open" } else { "" };
        let name = escaped(&run.case.name_or("The run"));
        let gist = escaped(&format!("{} {}, {}", rounded(figures.msgs_per_s), run.unit(), tables::outcome(run)));
        let started = clock::utc(figures.timeline.start_unix_ms);
        let _ = writeln!(html, "<details{open}><summary title=\"{started}\"><strong>{name}</strong>: {gist}</summary>");
        put_grid(html, "charts narrow", TIME_CHART_WIDTH, &over_time(run));
        if let Some(verdict) = &figures.bottleneck {
            let _ = writeln!(html, "<div><strong>Bottleneck:</strong> {}</div>", escaped(&verdict.headline));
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
