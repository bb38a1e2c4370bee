//! Shows a run's figures as text for people.
//!
//! Invariants: the text says whether the raw client was used, and always contains failures and audit faults.

use std::fmt::Write as _;

use crate::figures::Figures;
use crate::options::{ClientKind, Mode, Options};

/// How the report names the raw client.
const RAW_NOTE: &str = "raw (pre-encoded batches over bare sockets; not what a real client gets)";

/// The remedy, if `error` is a refusal by ACLs, in the protocol's spelling or in librdkafka's.
pub(crate) fn missing_acls(error: &str, options: &Options) -> Option<String> {
    error.to_ascii_lowercase().replace(' ', "").contains("authorizationfailed").then(|| {
        format!(
            "this user needs ACLs: Create, Write and Read on the topic {}, Delete to remove it, and Read on the \
             run's groups. Add them with `chronik acl add`, or name a topic that the user may use with --topic",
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
    text
}

fn heading(options: &Options) -> String {
    let client = match options.client {
        ClientKind::Raw => RAW_NOTE,
        ClientKind::Librdkafka => "librdkafka",
    };
    let load = match (options.mode, options.rate) {
        (Mode::Consume, _) => "consume".to_owned(),
        (Mode::Commit, _) => format!("{} groups commit offsets, {} at a time", options.groups(), options.concurrency()),
        (Mode::Rebalance, _) => format!("a group of {} members rebalances", options.concurrency()),
        (_, Some(rate)) => format!("open loop, {rate} records/s"),
        (_, None) => format!("closed loop, {} records outstanding", options.concurrency()),
    };
    let mode = if options.mode == Mode::EndToEnd { "end-to-end, " } else { "" };
    let partitions = options.partitions.map_or_else(String::new, |count| format!(", {count} partitions"));
    let target = options.targets.first().map_or_else(String::new, |target| format!("{}: ", target.name));
    let security = options.command_config.as_ref().map_or_else(String::new, |config| format!("; {config}"));
    let mut text = format!("{target}{mode}{load}; client {client}{security}\n  topic {}{partitions}", options.topic);
    if matches!(options.mode, Mode::Produce | Mode::EndToEnd) {
        let _ = write!(text, ", {} B, acks {}", options.message_size, options.acks);
        match options.client {
            ClientKind::Librdkafka => {
                let _ = write!(text, ", linger {} ms, compression {}", options.linger_ms, options.compression.name());
                text += if options.idempotence { ", idempotent" } else { "" };
            }
            ClientKind::Raw => {
                let (records, partitions) = (options.batch_records, options.partitions_per_request);
                let _ = write!(text, ", {records} records a batch, {partitions} a request");
                let _ = write!(text, ", {} connections a broker", options.connections);
            }
        }
    }
    text += "\n";
    text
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

/// Formats 1234567 as 1,234,567.
pub(crate) fn thousands(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::with_capacity(digits.len() * 4 / 3);
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests;
