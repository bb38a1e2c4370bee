//! Shows a run's figures as text for people.
//!
//! Invariants: the text says whether the raw client was used, and always contains failures and audit faults.

pub(crate) mod settings;

use std::fmt::Write as _;

use units::{count, thousands};

use crate::bottleneck::Verdict;
use crate::figures::Figures;
use crate::options::{ClientKind, Compression, Options};
use crate::traffic::{BacklogFigures, Traffic};

/// If `error` is an authorization failure, as the protocol or librdkafka spells it, returns advice on the ACLs that the
/// user needs.
pub(crate) fn missing_acls(error: &str, options: &Options) -> Option<String> {
    error.to_ascii_lowercase().replace(' ', "").contains("authorizationfailed").then(|| {
        let others = if options.temporary_topic || options.topics > 1 { " as a prefix" } else { "" };
        format!(
            "this user needs ACLs: Create, Write and Read on the topic {}{others}, DescribeConfigs to check it, \
             Delete to remove it, and Read and Delete on groups with that prefix. Add them with `chronik acl add`, \
             or name a topic that the user may use with --topic",
            options.topic
        )
    })
}

pub(crate) fn text(options: &Options, figures: &Figures) -> String {
    let mut text = heading(options);
    let mut line = |name: &str, what: String| {
        let _ = writeln!(text, "  {name:<11}{what}");
    };
    line("measured", format!("{:.2} s, after {:.1} s of warm-up", figures.elapsed_s, options.warm_up().as_secs_f64()));
    let rates = format!("{} msg/s   {:.1} MB/s", thousands(figures.msgs_per_s.round() as u64), figures.mb_per_s);
    line("messages", format!("{}   {rates}", thousands(figures.messages)));
    if figures.max_ms.is_some() {
        line("latency ms", latencies(figures));
    }
    if let Some((p50, p99)) = figures.ack_p50_ms.zip(figures.ack_p99_ms) {
        line("", format!("until acknowledged: p50 {p50:.3}   p99 {p99:.3}"));
    }
    if let Some(((p50, p99), more)) =
        figures.probe_p50_ms.zip(figures.probe_p99_ms).zip(figures.produce_minus_probe_p50_ms)
    {
        line("empty", format!("request on the same connection: p50 {p50:.3}   p99 {p99:.3}"));
        line("", format!("a produce beyond it: p50 {more:.3}"));
    }
    if let Some(late) = figures.send_late_p99_ms {
        line("schedule", format!("the client itself sent late by: p99 {late:.3} ms"));
    }
    if figures.unsent > 0 {
        let unsent = thousands(figures.unsent);
        line("UNSENT", format!("{unsent} records were due and never sent: broker or client cannot keep this rate"));
    }
    if let Some(BacklogFigures { records, records_read, elapsed_s, mb_per_s }) = figures.backlog {
        let part = format!("{} of {} records", thousands(records_read), thousands(records));
        line("backlog", format!("{part} read in {elapsed_s:.2} s   {mb_per_s:.1} MB/s"));
        if elapsed_s < figures.elapsed_s / 2.0 {
            line("", "most latencies come from after that: raise --backlog to see its whole effect".to_owned());
        }
    }
    for (name, what) in figures.traffic.iter().flat_map(|traffic| traffic_lines(traffic, options)) {
        line(name, what);
    }
    let share = if figures.elapsed_s > 0.0 { figures.client_cpu_s / figures.elapsed_s * 100.0 } else { 0.0 };
    line("client CPU", format!("{:.2} s ({share:.0} % of one core)", figures.client_cpu_s));
    line(if figures.failed > 0 { "FAILED" } else { "failed" }, thousands(figures.failed));
    for (code, count) in &figures.errors {
        line("", format!("{} {code}", thousands(*count)));
    }
    if let Some(remedy) = figures.errors.keys().find_map(|code| missing_acls(code, options)) {
        line("", remedy);
    }
    if figures.messages == 0 {
        line("NOTHING", "was measured".to_owned());
    }
    if let Some(audit) = &figures.audit {
        let read = format!("{} acknowledged, {} read back", thousands(audit.acknowledged), thousands(audit.read));
        match audit.is_clean() {
            true => line("audit", format!("clean: {read}, all at their offsets, in order, none twice")),
            false => line("AUDIT", format!("FAULTS: {read}")),
        }
        for (fault, count) in audit.faults() {
            line("", format!("{} {fault}", thousands(count)));
        }
    }
    for (name, sentence) in figures.bottleneck.iter().flat_map(Verdict::labels_and_sentences) {
        line(name, sentence.to_owned());
    }
    text
}

fn heading(options: &Options) -> String {
    let mut subjects =
        settings::describe_by_subject(options).into_iter().map(|(name, settings)| (name, settings.join(", ")));
    let target = options.targets.first().map_or_else(String::new, |target| format!("{}: ", target.name));
    let mut text = format!("{target}{}\n", subjects.next().unwrap_or_default().1);
    let caveat = match options.client {
        ClientKind::Raw => Some("pre-encoded batches over bare sockets; not what a real client gets"),
        ClientKind::JavaLike => Some("a model of Java's client: requests of the same shape, for less CPU time"),
        ClientKind::Librdkafka => None,
    };
    for (name, mut settings) in caveat.map(|it| ("client", it.to_owned())).into_iter().chain(subjects) {
        if name == "topic" {
            let temporary = if options.temporary_topic { " (temporary)" } else { "" };
            settings = format!("{}{temporary}, {settings}", options.topic);
        }
        let _ = writeln!(text, "  {name:<11}{settings}");
    }
    text
}

fn traffic_lines(traffic: &Traffic, options: &Options) -> Vec<(&'static str, String)> {
    let mut lines = Vec::new();
    let mb = |bytes: u64| format!("{:.2} MB", bytes as f64 / 1e6);
    if let Some(records) = traffic.records_per_batch {
        let bytes = format!("{} on the wire for {} of values", mb(traffic.sent_bytes), mb(traffic.value_bytes));
        lines.push(("sent", format!("{records:.1} records a batch; {bytes}, warm-up included")));
        let repeats = options.payload_file.as_ref().is_some_and(|file| records > file.value_count() as f64);
        if repeats && options.compression != Compression::None {
            lines
                .push(("REPEATS", "a batch has more values than --payload-file, so it compresses too well".to_owned()));
        }
    }
    if traffic.fetches > 0 {
        let [fetches, in_sessions, commits] =
            [traffic.fetches, traffic.session_fetches, traffic.commits].map(thousands);
        let fetches = format!("{} ({in_sessions} within sessions)", count(fetches, "fetch"));
        let commits = count(commits, "commit");
        lines.push(("received", format!("{} on the wire in {fetches}; {commits}", mb(traffic.received_bytes))));
    }
    if traffic.throttled_ms > 0 {
        lines.push(("THROTTLED", format!("quotas asked for pauses of {} ms in all", thousands(traffic.throttled_ms))));
    }
    lines
}

fn latencies(figures: &Figures) -> String {
    let all = [
        ("p50", figures.p50_ms),
        ("p90", figures.p90_ms),
        ("p99", figures.p99_ms),
        ("p99.9", figures.p999_ms),
        ("p99.99", figures.p9999_ms),
        ("max", figures.max_ms),
        ("mean", figures.mean_ms),
    ];
    let shown = all.iter().filter_map(|(name, value)| value.map(|value| format!("{name} {value:.3}")));
    shown.collect::<Vec<_>>().join("   ")
}

#[cfg(test)]
mod tests;
