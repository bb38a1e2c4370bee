//! What a merge adds up, warns of and refuses.

use super::*;
use crate::bottleneck::{Cause, Verdict};
use crate::sweep::tests::results;

/// Returns a made-up run of one second that began at `start_unix_ms`.
fn measured(flags: &str, start_unix_ms: i64) -> FinishedRun {
    let mut run = results(&format!("--target a=x:1 --rate 1000 {flags}")).runs.remove(0);
    run.figures.timeline.start_unix_ms = start_unix_ms;
    run
}

fn merged(one: &FinishedRun, other: &FinishedRun) -> Result<FinishedRun> {
    let [one, other] = [one, other].map(|run| serde_json::from_value(serde_json::to_value(run).unwrap()).unwrap());
    merge(&[GeneratorRun { file: "one", run: &one }, GeneratorRun { file: "other", run: &other }])
}

#[test]
fn rates_are_added_and_percentiles_come_from_all_records() {
    let mut slow = measured("", 10);
    slow.figures.histograms.latency.record(500_000_000, 100);
    slow.figures.failed = 3;
    slow.figures.bottleneck = Some(Verdict { cause: Some(Cause::LoadGenerator), ..Verdict::default() });
    let FinishedRun { figures, offered_per_s, merge_warnings, .. } = merged(&measured("", 0), &slow).unwrap();
    assert_eq!((figures.msgs_per_s, offered_per_s, figures.latencies, figures.failed), (2000.0, Some(2000.0), 2100, 3));
    assert!(figures.p90_ms.unwrap() < 1.0 && figures.p99_ms.unwrap() >= 500.0);
    assert_eq!(figures.timeline.intervals[1].msgs_per_s.round(), 2000.0);
    assert_eq!((figures.bottleneck.unwrap().cause, merge_warnings), (None, Vec::new()));
}

#[test]
fn one_generator_that_kept_its_rate_does_not_speak_for_all() {
    let [kept, missed] = ["The run kept its rate.", "The bottleneck is unclear."].map(|headline| {
        let mut run = measured("", 0);
        run.figures.bottleneck = Some(Verdict { headline: headline.to_owned(), ..Verdict::default() });
        run
    });
    assert!(merged(&kept, &missed).unwrap().figures.bottleneck.unwrap().headline.contains("disagree"));
}

#[test]
fn records_that_linger_at_the_end_are_no_missed_rate() {
    for (flags, is_kept) in [("--linger-ms 100", true), ("", false)] {
        let mut run = merged(&measured(flags, 0), &measured(flags, 0)).unwrap();
        run.figures.messages -= 200;
        assert_eq!(run.troubles().is_empty(), is_kept, "{flags}");
    }
}

#[test]
fn a_partial_overlap_and_unlike_settings_are_warnings() {
    let warnings = merged(&measured("", 0), &measured("--acks 1", 250)).unwrap().merge_warnings;
    assert!(warnings[0].contains("only 75 %") && warnings[1].contains("acks: all (one), 1 (other)"), "{warnings:?}");
}

#[test]
fn the_names_of_temporary_topics_are_no_difference() {
    let mut other = measured("--workload keyed", 0);
    other.config["topic"] = "chronik-bench-0a1b2c3d".into();
    assert!(merged(&measured("--workload keyed", 0), &other).unwrap().merge_warnings.is_empty());
}

#[test]
fn runs_that_cannot_be_added_are_refused() {
    let first = measured("", 0);
    for (other, reason) in [
        (first.clone(), "the same run"),
        (merged(&measured("", 0), &first).unwrap(), "the same run"),
        (measured("", 5000), "together for 0 %"),
        (measured("--mode end-to-end", 0), "--mode"),
        (measured("--sweep acks=1", 0), "the same command"),
    ] {
        let error = merged(&first, &other).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn a_file_of_another_kind_is_refused() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (text, reason) in [
        ("", "no runs"),
        ("<html>", "not what --json writes"),
        ("[1]", "not what --json writes"),
        (r#"{"tool":"chronik-bench"}"#, "no histograms"),
        (r#"{"tool":"chronik-bench","max_p99_ms":5}"#, "each search"),
    ] {
        std::fs::write(&file, text).unwrap();
        assert!(read_runs(file.path().to_str().unwrap()).unwrap_err().to_string().contains(reason), "{text}");
    }
}
