//! Runs Kafka's own load generator, ProducerPerformance, and reads its summary.
//!
//! Invariants: a run that did not send every record is an error.

use anyhow::{Context, Result, ensure};
use project::command::capture;
use project::install::kafka;

use crate::runner::Report;

/// Sends `unmeasured` records and then `measured` ones. The arguments are separated by spaces. The tool reports
/// whole milliseconds.
pub(crate) fn run(bootstrap: &str, unmeasured: u64, measured: u64, arguments: &str) -> Result<Report> {
    let mut tool = kafka::tool("ProducerPerformance", bootstrap)?;
    tool.args(["--num-records", &(unmeasured + measured).to_string(), "--warmup-records", &unmeasured.to_string()]);
    let printed = capture(tool.args(arguments.split_whitespace()))?;
    // After a warm-up, a second summary covers only the measured records.
    let last = printed.lines().rfind(|line| line.contains("99.9th"));
    let summary = last.and_then(summary).with_context(|| format!("no summary in\n{printed}"))?;
    ensure!(summary.records == measured as f64, "not every record was sent:\n{printed}");
    Ok(summary)
}

/// Parses `500000 records sent, 77000.5 records/sec (...), ..., 5 ms 50th, ..., 99 ms 99th, ...`
fn summary(line: &str) -> Option<Report> {
    let before =
        |words: &str| line.split(words).next()?.rsplit([' ', ',']).find(|word| !word.is_empty())?.parse::<f64>().ok();
    Some(Report {
        records: line.split(' ').next()?.parse().ok()?,
        msgs_per_s: before(" records/sec")?,
        p50_ms: before(" ms 50th"),
        p99_ms: before(" ms 99th"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_of_kafkas_producer_is_read() {
        let rest = "records sent, 77041.6 records/sec (18.81 MB/sec), 10.12 ms avg latency, 310.00 ms max latency, \
                    5 ms 50th, 30 ms 95th, 99 ms 99th, 150 ms 99.9th.";
        for line in [format!("500000 {rest}"), format!("500000 steady state {rest}")] {
            let summary = summary(&line).expect("a summary");
            assert_eq!((summary.records, summary.msgs_per_s), (500_000.0, 77_041.6));
            assert_eq!((summary.p50_ms, summary.p99_ms), (Some(5.0), Some(99.0)));
        }
        assert!(summary("nothing").is_none());
    }
}
