//! Renders a sweep as one HTML page: troubles, charts, the table of figures, and how they were measured.
//!
//! Invariants: pure; the page has no script and loads nothing; every string is escaped.

mod origin;
mod style;

use std::collections::BTreeSet;
use std::fmt::Write as _;

pub(crate) use origin::Origin;

use crate::plot::{Chart, Charts, escaped};
use crate::report::thousands;
use crate::sweep::{Results, Run};

const CHART_WIDTH: f64 = 540.0;

/// `error` is why the sweep has ended early, if it has.
pub(crate) fn render(results: &Results, origin: &Origin, error: Option<&anyhow::Error>) -> String {
    let (title, setup) = (escaped(&results.title()), escaped(&results.setup().join(", ")));
    let mut html = format!(
        "<!DOCTYPE html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\">\n\
         <title>{title}</title>\n<style>{}</style>\n<h1>{title}</h1>\n<p>{setup}</p>\n",
        style::SHEET
    );
    put_troubles(&mut html, results, error);
    let charts = Charts::of(results);
    let dots = if results.flag.is_some() { "Each dot is a run, labelled with the swept value." } else { "" };
    let about = format!("Lower and further right is better. {dots}");
    put_charts(&mut html, "Latency against throughput", &about, &charts.latency_against_throughput());
    let about = "Each further nine has the same width. A curve ends where its samples end.";
    put_charts(&mut html, "Latency by percentile", about, &charts.percentiles());
    if let Some(flag) = &results.flag {
        let all: Vec<Chart> = [charts.throughput()].into_iter().chain(charts.latency().pop()).collect();
        put_charts(&mut html, &format!("By {flag}"), "", &all);
    }
    put_table(&mut html, results);
    put_origin(&mut html, results, origin);
    html + "</html>\n"
}

fn put_troubles(html: &mut String, results: &Results, error: Option<&anyhow::Error>) {
    if let Some(error) = error {
        let _ = writeln!(html, "<p class=\"alert\">The sweep ended early: {}</p>", escaped(&format!("{error:#}")));
    }
    let troubled = results.runs.iter().filter(|run| !run.troubles().is_empty()).count();
    if troubled > 0 {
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
    let _ = writeln!(html, "<h2>{}</h2>\n<p>{about}</p>\n<div class=\"charts\">", escaped(heading));
    for chart in charts {
        let (elements, height) = chart.draw(CHART_WIDTH);
        let _ = writeln!(html, "<svg viewBox=\"0 0 {CHART_WIDTH} {height}\" font-size=\"12\">\n{elements}</svg>");
    }
    html.push_str("</div>\n");
}

fn put_table(html: &mut String, results: &Results) {
    html.push_str(
        "<h2 id=\"figures\">Figures</h2>\n<p>Latencies are in ms. With a fixed rate they count from the intended send \
         time. Client CPU is in percent of one core: near 100 for each thread, the load generator may be the limit.</p>\n\
         <div class=\"wide\"><table>\n<tr>",
    );
    let figures = [results.unit(), "MB/s", "p50", "p90", "p99", "p99.9", "p99.99", "max", "client CPU", "failed"];
    let flag = results.flag.as_deref();
    // A single target needs no column, and its name may be a long list of addresses.
    let compares = results.clusters.len() > 1;
    put_row(html, "th", flag, compares.then_some("target"), &figures.map(str::to_owned), "outcome");
    for run in &results.runs {
        let troubles = run.troubles();
        let clean = if run.figures.audit.is_some() { "ok, audited" } else { "ok" };
        let outcome = if troubles.is_empty() { clean.to_owned() } else { troubles.join("; ") };
        html.push_str(if troubles.is_empty() { "<tr>" } else { "<tr class=\"alert\">" });
        let value = flag.map(|_| results.values[run.step].as_str());
        let target = compares.then_some(results.clusters[run.cluster].target.name.as_str());
        put_row(html, "td", value, target, &cells(run), &outcome);
    }
    html.push_str("</table></div>\n");
}

fn put_row(html: &mut String, tag: &str, value: Option<&str>, target: Option<&str>, figures: &[String], outcome: &str) {
    let figures = figures.iter().map(|figure| (" class=\"number\"", figure.as_str()));
    let names = [(" class=\"name\"", value), (" class=\"target\"", target)];
    let names = names.into_iter().filter_map(|(class, name)| Some((class, name?)));
    for (class, cell) in names.chain(figures).chain([("", outcome)]) {
        let _ = write!(html, "<{tag}{class}>{}</{tag}>", escaped(cell));
    }
    html.push_str("</tr>\n");
}

fn cells(Run { figures, .. }: &Run) -> Vec<String> {
    let shown = |number: Option<f64>| number.map_or_else(|| "–".to_owned(), rounded);
    let latencies = [figures.p50_ms, figures.p90_ms, figures.p99_ms, figures.p999_ms, figures.p9999_ms, figures.max_ms];
    let cpu = (figures.elapsed_s > 0.0).then(|| figures.client_cpu_s / figures.elapsed_s * 100.0);
    let mut cells = vec![rounded(figures.msgs_per_s), rounded(figures.mb_per_s)];
    cells.extend(latencies.map(shown));
    cells.extend([shown(cpu), thousands(figures.failed)]);
    cells
}

/// Keeps three significant digits, as many as the histograms have, but all digits before the point.
fn rounded(number: f64) -> String {
    match number {
        ..1.0 => format!("{number:.3}"),
        ..10.0 => format!("{number:.2}"),
        ..100.0 => format!("{number:.1}"),
        _ => thousands(number.round() as u64),
    }
}

fn put_origin(html: &mut String, results: &Results, origin: &Origin) {
    let _ = writeln!(html, "<h2>How it was measured</h2>\n<pre>{}</pre>\n<dl>", escaped(&origin.command));
    let mut put = |term: &str, text: &str| {
        let _ = writeln!(html, "<dt>{}</dt><dd>{}</dd>", escaped(term), escaped(text));
    };
    for (index, cluster) in results.clusters.iter().enumerate() {
        // The subtitle has the factor only if all targets share it.
        let runs = results.runs.iter().filter(|run| run.cluster == index);
        let factors = BTreeSet::from_iter(runs.map(|run| run.options.replication_factor).filter(|factor| *factor > 0));
        let factors = Vec::from_iter(factors.iter().map(i16::to_string)).join(" and ");
        let replicas = if factors.is_empty() { factors } else { format!(", replication factor {factors}") };
        put(
            &format!("Target {}", cluster.target.name),
            &format!("{} at {}{replicas}", cluster.size(), cluster.target.bootstrap_servers),
        );
    }
    if results.clusters.len() > 1 {
        put("Order", "one target at a time, in reverse order at every other step");
    }
    put("Load generator's machine", &origin.machine);
    put("Brokers' hardware", origin.broker_hardware.as_deref().unwrap_or("not stated (--broker-hardware)"));
    put("Started", &format!("{}, by chronik-bench {}", origin.started, program::version::text()));
    html.push_str("</dl>\n");
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sweep::tests::results;

    fn page(results: &Results) -> String {
        let origin = Origin::now(&["chronik-bench".to_owned(), "<i>".to_owned()], Some("<b>".to_owned()));
        render(results, &origin, None)
    }

    #[test]
    fn the_page_is_complete_and_self_contained() {
        let html = page(&results("--target a=x:1 --target b=y:1 --sweep rate=100,2000,30000"));
        assert_eq!(html.matches("<svg").count(), 2 + 3 + 2);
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
        let mut results = results("--target <script>\"=<u>:1 --sweep topic=<img>,b");
        results.runs[0].figures.errors.insert("<hr>".to_owned(), 1);
        let html = page(&results);
        for tag in ["script", "u", "img", "hr", "i", "b"] {
            assert!(html.contains(&format!("&lt;{tag}&gt;")) && !html.contains(&format!("<{tag}>")), "{tag}");
        }
    }

    #[test]
    fn a_missed_rate_is_named_at_the_top_and_in_the_table() {
        let mut results = results("--target a=x:1 --sweep rate=100,2000");
        (results.runs[1].figures.messages, results.runs[1].figures.msgs_per_s) = (500, 500.0);
        let html = page(&results);
        assert!(html.contains("1 of 2 runs") && html.contains("<td>missed the rate: reached 25 %</td>"));
        assert!(!html.contains(">target</th>"), "a single target leaves its room to the outcome");
    }

    #[test]
    fn a_sweep_without_latencies_has_only_the_chart_of_throughput() {
        let mut results = results("--target a=x:1 --mode consume --sweep threads=1");
        results.runs[0].figures = crate::figures::Figures::default();
        assert_eq!(page(&results).matches("<svg").count(), 1);
    }
}
