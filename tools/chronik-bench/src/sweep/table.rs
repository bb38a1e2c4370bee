//! The table that ends a sweep on the terminal.

use std::fmt::Write as _;

use super::{Results, Run};
use crate::figures::Figures;
use crate::report::thousands;

pub(super) fn text(results: &Results) -> String {
    // The leading columns say which run a line is about.
    let keys = |value: &str, target: &str| {
        let mut keys = Vec::new();
        if let Some(flag) = &results.flag {
            keys.push(padded(value, results.values.iter().chain([flag]).map(String::as_str)));
        }
        if results.flag.is_none() || results.clusters.len() > 1 {
            keys.push(padded(target, results.clusters.iter().map(|cluster| &*cluster.target.name).chain(["target"])));
        }
        keys.join("  ")
    };
    let mut text = keys(results.flag.as_deref().unwrap_or_default(), "target");
    for name in ["msg/s", "MB/s", "p50 ms", "p99 ms", "p99.9 ms", "max ms", "failed"] {
        let _ = write!(text, "  {name:>11}");
    }
    text.push('\n');
    for run in &results.runs {
        text += &keys(&results.values[run.step], &results.clusters[run.cluster].target.name);
        put_figures(&mut text, run);
    }
    text
}

fn padded<'a>(cell: &str, column: impl Iterator<Item = &'a str>) -> String {
    let width = column.map(|cell| cell.chars().count()).max().unwrap_or(0);
    format!("{cell:>width$}")
}

fn put_figures(text: &mut String, run: &Run) {
    let Figures { msgs_per_s, mb_per_s, p50_ms, p99_ms, p999_ms, max_ms, failed, .. } = &run.figures;
    let _ = write!(text, "  {:>11}  {mb_per_s:>11.1}", thousands(msgs_per_s.round() as u64));
    for latency in [p50_ms, p99_ms, p999_ms, max_ms] {
        let shown = latency.map_or_else(|| "-".to_owned(), |ms| format!("{ms:.3}"));
        let _ = write!(text, "  {shown:>11}");
    }
    let end = format!("  {:>11}  {}", thousands(*failed), run.troubles().join("; "));
    let _ = writeln!(text, "{}", end.trim_end());
}
