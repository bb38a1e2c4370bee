//! Puts measurements, and the lack of them, into sentences.
//!
//! Invariants: the number of sentences does not grow with the number of brokers or shards.

use std::collections::BTreeMap;

use units::count;

use super::processors::is_cpu_exhausted;
use super::waits::SLOW_WAIT_MS_MIN;
use super::{has_other_producers, is_everything_measured, max_by_f64};
use crate::bottleneck::Changes;
use crate::bottleneck::facts::{
    BrokerLoad, ClientMeasurements, ProcessUsage, RunMeasurements, RunOutcome, STALL_SHARE_OF_RUN_MIN, ThreadUsage,
    UnmeasuredReason,
};

/// A pause of this length is shown even if it is not the cause, because it explains the run's slowest records.
const NOTABLE_PAUSE_MS_MIN: f64 = 100.0;

pub(super) fn describe_pause(broker_id: i32, pause_ms: f64) -> String {
    format!("The process of broker {broker_id} did not run for up to {}.", format_ms(pause_ms))
}

/// Returns the evidence that every verdict shows: the busiest broker, the slowest leader, the load generator,
/// changes of leaders and ISRs, replicas that were out of sync, and links that delay writes.
pub(super) fn general_evidence(facts: &RunMeasurements) -> impl Iterator<Item = String> {
    let busiest = max_by_f64(&facts.brokers, |broker| broker.process.busiest_thread().1.runnable_share());
    let leaders = facts.brokers.iter().filter(|broker| broker.produced_mb_per_s > 0.0);
    let slowest = max_by_f64(leaders, |broker| facts.run.p99_or_typical_ms(broker.produce));
    let out_of_sync: usize = facts.brokers.iter().map(|broker| broker.under_replicated_partitions).sum();
    let pauses = facts.brokers.iter().filter_map(|broker| Some((broker.id, broker.longest_pause_ms?)));
    let longest_pause = max_by_f64(pauses, |(_, pause_ms)| *pause_ms);
    let changes @ Changes { leader_changes, isr_changes } = facts.run.changes;
    let times = |changes: u64| count(changes, "time");
    let lines = [
        longest_pause.filter(|(_, ms)| *ms >= NOTABLE_PAUSE_MS_MIN).map(|(id, ms)| describe_pause(id, ms)),
        busiest.map(describe_shard_usage),
        slowest.map(|broker| describe_latencies(&facts.run, broker)),
        facts.generator.as_ref().map(describe_generator),
        (changes != Changes::default()).then(|| {
            format!(
                "Leaders changed {}, and a replica left or joined an ISR {}.",
                times(leader_changes),
                times(isr_changes)
            )
        }),
        (out_of_sync > 0).then(|| format!("A replica was out of sync in {}.", count(out_of_sync, "partition"))),
    ];
    // The round trips of a broker without processor time include its own waits, and say nothing about the network.
    let witnesses = facts.brokers.iter().filter(|broker| !is_cpu_exhausted(broker));
    let links = witnesses.flat_map(|broker| &broker.link_troubles).take(3).map(|what| format!("{what}."));
    lines.into_iter().flatten().chain(Vec::from_iter(links))
}

/// Completes "The bottleneck is" for a run in which no rule found a suspect, with a hint at what to try next.
pub(super) fn describe_lack_of_suspects(facts: &RunMeasurements) -> String {
    if !is_everything_measured(facts) {
        return "unknown, because measurements are missing.".to_owned();
    }
    let run = &facts.run;
    let ack_ms = run.p99_or_typical_ms(run.ack);
    let hint = if ack_ms == 0.0 {
        "Try more clients."
    } else if ack_ms * 2.0 < run.p99_or_typical_ms(run.latency) {
        "Most of the latency came after the acknowledgement: try more --consumers."
    } else if run.longest_wait_share >= STALL_SHARE_OF_RUN_MIN && run.outcome != RunOutcome::MissedRate {
        "Some records waited for much of the run: look for a stall in the brokers' logs."
    } else if run.outcome == RunOutcome::Unpaced {
        "Raise --concurrency. If the rate does not grow, check the network."
    } else if run.outcome == RunOutcome::Stalled {
        "Short stalls took much of the run: compare the times in the evidence."
    } else if run.is_about_tail() {
        "Short stalls can decide a p99: compare the times in the evidence, and repeat with a longer --duration."
    } else if facts.brokers.iter().any(|broker| broker.produce.typical_ms >= SLOW_WAIT_MS_MIN) {
        "Requests were slow in a broker: compare its times in the evidence, and try larger batches."
    } else {
        "Try larger batches or more --producers, and check the network."
    };
    format!("unclear: no measurement shows a limit. {hint}")
}

/// Returns the sentences that tell the user what could not be measured, and why.
pub(super) fn describe_unmeasured(facts: &RunMeasurements) -> Vec<String> {
    let mut by_reason = BTreeMap::<&UnmeasuredReason, Vec<String>>::new();
    for (id, reason) in &facts.unmeasured_brokers {
        by_reason.entry(reason).or_default().push(id.to_string());
    }
    let mut lines = Vec::from_iter(by_reason.into_iter().map(|(reason, ids)| {
        let noun = if ids.len() == 1 { "broker" } else { "brokers" };
        let why = match reason {
            UnmeasuredReason::Unsupported => "Kafka and earlier builds of Chronik do not report them",
            UnmeasuredReason::Denied => "this user lacks the right Describe on the cluster",
            UnmeasuredReason::CountersMissing => "the kernel there does not report the threads' times",
            UnmeasuredReason::TooShort => "the run was too short",
            UnmeasuredReason::Restarted => "there was a restart during the run",
            UnmeasuredReason::NoAnswer => "there was no answer in time",
        };
        format!("Nothing is known about the processors, drives and followers of {noun} {}: {why}.", ids.join(", "))
    }));
    if facts.generator.is_none() {
        lines.push(
            "The load generator's threads were not measured. That needs /proc, and a run of a second.".to_owned(),
        );
    }
    if has_other_producers(facts) {
        lines.push("Other clients produced too, and the brokers' figures include them: see `chronik top`.".to_owned());
    }
    lines
}

pub(super) fn describe_generator(process: &ProcessUsage) -> String {
    format!(
        "The load generator {}. Its busiest thread {}.",
        describe_cpu_usage(process),
        describe_thread(process.busiest_thread().1)
    )
}

pub(super) fn describe_shard_usage(broker: &BrokerLoad) -> String {
    let process = &broker.process;
    let (number, busiest) = process.busiest_thread();
    let mut text =
        format!("Broker {} {}. Shard {number} {}.", broker.id, describe_cpu_usage(process), describe_thread(busiest));
    if let others @ 1.. = process.threads.len().saturating_sub(1) {
        let mean = (process.sum_of_threads().working - busiest.working) / others as f64;
        text += &format!(" Its {} worked {} on average.", count(others, "other shard"), format_percent(mean));
    }
    if broker.cpu_limited_share >= 0.01 {
        text += &format!(
            " A CPU limit stopped it in {} of the scheduler's periods.",
            format_percent(broker.cpu_limited_share)
        );
    }
    if broker.stolen_share >= 0.05 {
        text += &format!(" The hypervisor withheld {} of its processors' time.", format_percent(broker.stolen_share));
    }
    text
}

pub(super) fn describe_latencies(run: &ClientMeasurements, broker: &BrokerLoad) -> String {
    let mut text = format!(
        "The flush cycles of broker {} wrote {:.1} MB/s. {}, a produce request took {} there, and a flush cycle {}.",
        broker.id,
        broker.flushed_mb_per_s,
        if run.is_about_tail() { "At the slowest" } else { "Typically" },
        format_ms(run.p99_or_typical_ms(broker.produce)),
        format_ms(run.p99_or_typical_ms(broker.flush))
    );
    let mut lags = Vec::from_iter(broker.followers.iter().map(|(id, lag)| (id, run.p99_or_typical_ms(*lag))));
    lags.sort_by(|a, b| b.1.total_cmp(&a.1));
    let slowest =
        Vec::from_iter(lags.iter().take(2).map(|(id, lag_ms)| format!("{} to broker {id}", format_ms(*lag_ms))));
    if !slowest.is_empty() {
        text += &format!(" Replication took {}.", slowest.join(", and "));
    }
    text
}

fn describe_cpu_usage(process: &ProcessUsage) -> String {
    let allowed_processors = count(process.allowed_processors.len(), "processor");
    format!(
        "used {:.2} of {allowed_processors} ({} busy in all)",
        process.processors_used,
        format_percent(process.allowed_busy)
    )
}

fn describe_thread(thread: ThreadUsage) -> String {
    format!(
        "worked {} of the time, and waited {} for a processor",
        format_percent(thread.working),
        format_percent(thread.waiting)
    )
}

pub(super) fn format_percent(share: f64) -> String {
    format!("{:.0} %", share.clamp(0.0, 1.0) * 100.0)
}

pub(super) fn format_ms(ms: f64) -> String {
    if ms < 10.0 { format!("{ms:.2} ms") } else { format!("{ms:.0} ms") }
}
