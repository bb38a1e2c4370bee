//! Renders a sweep as one HTML page: warnings, answers, charts, tables, and how they were measured.
//!
//! Invariants: pure; the page has no script and loads nothing; every string is escaped.

mod findings;
mod origin;
mod style;
mod tables;

use std::fmt::Write as _;

pub(crate) use origin::{Provenance, describe_this_machine};

use crate::clock;
use crate::plot::{Chart, Charts, escaped};
use crate::sweep::{SweepResults, group_by_key};

const CHART_WIDTH: f64 = 540.0;

pub(crate) fn render(results: &SweepResults, provenance: &Provenance) -> String {
    let title = escaped(&results.title());
    let setup = escaped(&results.common_settings().join(", "));
    let mut html = format!(
        "<!DOCTYPE html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\">\n\
         <title>{title}</title>\n<style>{}</style>\n<h1>{title}</h1>\n<p>{setup}</p>\n",
        style::SHEET
    );
    put_alerts(&mut html, results);
    match results.search_results.is_empty() {
        true => findings::put_headlines(&mut html, results),
        false => findings::put_search_results(&mut html, results),
    }
    tables::put_repeats_table(&mut html, results);
    let charts = Charts::of(results);
    if results.runs.len() > 1 {
        let about = "Lower and further right is better. A label is the swept value. Repeated runs have a dot at their \
                     median, and a bar over their range.";
        put_charts(&mut html, "Latency against throughput", about, &charts.latency_against_throughput());
    }
    if let Some(flag) = results.swept_flags().first() {
        let all: Vec<Chart> = [charts.throughput()].into_iter().chain(charts.latency().pop()).collect();
        put_charts(&mut html, &format!("By {flag}"), "", &all);
    }
    tables::put_figures_table(&mut html, results);
    findings::put_run_details(&mut html, results);
    let about =
        "Each further nine has the same width. A curve has the samples of all repeats, and ends where they end.";
    put_charts(&mut html, "Latency by percentile", about, &charts.percentiles());
    tables::put_traffic_table(&mut html, results);
    put_provenance(&mut html, results, provenance);
    html + "</html>\n"
}

fn put_alerts(html: &mut String, results: &SweepResults) {
    let warnings = Vec::from_iter(results.warnings().iter().map(|warning| escaped(warning)));
    if !warnings.is_empty() {
        let _ = writeln!(html, "<p class=\"alert\">{}</p>", warnings.join("<br>\n"));
    }
    let troubled = results.runs.iter().filter(|run| !run.troubles().is_empty()).count();
    // The alert about failed runs is not shown for `--max-p99`, because a search for the highest rate always has runs
    // that fail.
    if troubled > 0 && results.search_results.is_empty() {
        let _ = writeln!(
            html,
            "<p class=\"alert\">{troubled} of {} runs had errors or missed the rate. The charts mark them with a cross, \
             if they have a latency. <a href=\"#figures\">The table</a> says what happened.</p>",
            results.runs.len()
        );
    }
}

fn put_charts(html: &mut String, heading: &str, about: &str, charts: &[Chart]) {
    if charts.is_empty() {
        return;
    }
    let _ = writeln!(html, "<h2>{}</h2>\n<p>{about}</p>", escaped(heading));
    put_chart_grid(html, "charts", CHART_WIDTH, charts);
}

fn put_chart_grid(html: &mut String, class: &str, width: f64, charts: &[Chart]) {
    let _ = writeln!(html, "<div class=\"{class}\">");
    for chart in charts {
        let (elements, height) = chart.draw(width);
        let _ = writeln!(html, "<svg viewBox=\"0 0 {width} {height}\" font-size=\"12\">\n{elements}</svg>");
    }
    html.push_str("</div>\n");
}

fn put_provenance(html: &mut String, results: &SweepResults, provenance: &Provenance) {
    let _ = writeln!(html, "<h2>How it was measured</h2>\n<pre>{}</pre>\n<dl>", escaped(&provenance.command));
    let mut put = |term: &str, text: &str| {
        let _ = writeln!(html, "<dt>{}</dt><dd>{}</dd>", escaped(term), escaped(text));
    };
    for cluster in &results.clusters {
        let target = &cluster.target;
        put(
            &format!("Target {}", target.name),
            &format!("{} at {}", cluster.describe_size(), target.bootstrap_servers),
        );
    }
    if results.clusters.len() > 1 {
        put("Order", "one target at a time, in reverse order at every other step");
    }
    for alike in group_by_key(results.runs.iter().flat_map(|run| &run.generators), |generator| &generator.machine) {
        put("Load generator's machine", &alike[0].machine);
    }
    put("Brokers' hardware", provenance.broker_hardware.as_deref().unwrap_or("not stated (--broker-hardware)"));
    let started = clock::utc(results.runs.first().map_or(0, |run| run.figures.timeline.start_unix_ms));
    put("Started", &format!("{started}, by chronik-bench {}", program::version::text()));
    html.push_str("</dl>\n");
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sweep::tests::results;

    fn page(results: &SweepResults) -> String {
        let origin = Provenance::new(&["chronik-bench".to_owned(), "<i>".to_owned()], Some("<b>".to_owned()));
        render(results, &origin)
    }

    #[test]
    fn the_page_is_complete_and_self_contained() {
        let html = page(&results("--target a=x:1 --target b=y:1 --sweep rate=100,2000,30000"));
        assert_eq!(html.matches("<svg").count(), 2 + 2 + 6 * 3 + 3);
        assert_eq!(html.matches("<tr").count(), 1 + 6);
        for part in [">30,000</td>", "throughput, records/s", "99.99", "Load generator's machine", "3 brokers at y:1"] {
            assert!(html.contains(part), "{part}");
        }
        for part in ["<script", "src=", "url(", "//", "NaN", "class=\"alert\""] {
            assert!(!html.contains(part), "{part}");
        }
    }

    #[test]
    fn text_from_users_and_brokers_stays_text() {
        let mut results = results("--target <script>\"=<u>:1 --sweep property=client.id=<img>,client.id=b");
        results.runs[0].figures.errors.insert("<hr>".to_owned(), 1);
        results.runs[0].figures.bottleneck = Some(crate::bottleneck::Verdict {
            cause: None,
            headline: "<q>".to_owned(),
            evidence: vec!["<s>".to_owned()],
            unknown: vec!["<em>".to_owned()],
        });
        results.early_end_reason = Some("<tt>".to_owned());
        let html = page(&results);
        for tag in ["q", "s", "em", "tt", "script", "u", "img", "hr", "i", "b"] {
            assert!(html.contains(&format!("&lt;{tag}&gt;")) && !html.contains(&format!("<{tag}>")), "{tag}");
        }
    }

    #[test]
    fn a_missed_rate_is_named_at_the_top_and_in_the_table() {
        let mut results = results("--target a=x:1 --sweep rate=100,2000");
        results.runs[1].figures.messages = 500;
        results.runs[1].figures.msgs_per_s = 500.0;
        let html = page(&results);
        assert!(html.contains("1 of 2 runs") && html.contains("<td>missed the rate: reached 25 %</td>"));
        assert!(!html.contains(">target</th>"), "a single target leaves its room to the outcome");
    }

    #[test]
    fn differences_between_targets_come_before_the_charts() {
        let mut results = results("--target a=x:1 --target b=y:1 --replication-factor 3");
        results.runs[1].config["replication_factor"] = 1.into();
        let html = page(&results);
        assert!(html.find("differ in replication factor: 3 (a), 1 (b)").unwrap() < html.find("<svg").unwrap());
    }

    #[test]
    fn a_sweep_without_latencies_has_only_the_chart_of_throughput() {
        let mut results = results("--target a=x:1 --mode consume --sweep threads=1");
        results.runs[0].figures = crate::figures::Figures::default();
        assert_eq!(page(&results).matches("<svg").count(), 1);
    }
}
