//! Puts measurements, and the lack of them, into sentences.
//!
//! Invariants: the number of sentences does not grow with the number of brokers or shards.

use std::collections::BTreeMap;

use units::count;

use super::clients::STALL_MIN;
use super::waits::SLOW_MS;
use super::{has_other_producers, highest, sees_everything};
use crate::bottleneck::facts::{Broker, Facts, Outcome, Process, Run, Thread, Unseen};

/// The busiest and the slowest parts, whatever the verdict is.
pub(super) fn overview(facts: &Facts) -> impl Iterator<Item = String> {
    let busiest = highest(&facts.brokers, |broker| broker.process.busiest().1.awake());
    let leaders = facts.brokers.iter().filter(|broker| broker.produced_mb_per_s > 0.0);
    let slowest = highest(leaders, |broker| facts.run.relevant_ms(broker.produce));
    let out_of_sync: usize = facts.brokers.iter().map(|broker| broker.under_replicated_partitions).sum();
    let lines = [
        busiest.map(shards),
        slowest.map(|broker| times(&facts.run, broker)),
        facts.generator.as_ref().map(generator),
        (out_of_sync > 0).then(|| format!("A replica was out of sync in {}.", count(out_of_sync, "partition"))),
    ];
    lines.into_iter().flatten()
}

/// The headline if no rule has a suspect. It says where the time has passed.
pub(super) fn without_suspect(facts: &Facts) -> String {
    if !sees_everything(facts) {
        return "The bottleneck is unknown, because measurements are missing.".to_owned();
    }
    let run = &facts.run;
    let ack_ms = run.relevant_ms(run.ack);
    let hint = if ack_ms == 0.0 {
        "Try more clients."
    } else if ack_ms * 2.0 < run.relevant_ms(run.latency) {
        "Most of the latency came after the acknowledgement: try more --consumers."
    } else if run.longest_wait >= STALL_MIN && run.outcome != Outcome::MissedRate {
        "Some records waited for much of the run: look for a stall in the brokers' logs."
    } else if run.outcome == Outcome::Unpaced {
        "Raise --concurrency. If the rate does not grow, check the network."
    } else if run.outcome == Outcome::MissedP99 {
        "Short stalls can decide a p99: compare the times in the evidence, and repeat with a longer --duration."
    } else if facts.brokers.iter().any(|broker| broker.produce.typical_ms >= SLOW_MS) {
        "Requests were slow in a broker: compare its times in the evidence, and try larger batches."
    } else {
        "Try larger batches or more --producers, and check the network."
    };
    format!("The bottleneck is unclear: no measurement shows a limit. {hint}")
}

pub(super) fn unknown(facts: &Facts) -> Vec<String> {
    let mut by_reason = BTreeMap::<&Unseen, Vec<String>>::new();
    for (id, reason) in &facts.unseen {
        by_reason.entry(reason).or_default().push(id.to_string());
    }
    let mut lines = Vec::from_iter(by_reason.into_iter().map(|(reason, ids)| {
        let noun = if ids.len() == 1 { "broker" } else { "brokers" };
        let why = match reason {
            Unseen::Unsupported => "Kafka and earlier builds of Chronik do not report them",
            Unseen::Denied => "this user lacks the right Describe on the cluster",
            Unseen::Incomplete => "the kernel there does not report the threads' times",
            Unseen::TooShort => "the run was too short",
            Unseen::Restarted => "there was a restart during the run",
            Unseen::Silent => "there was no answer in time",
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

pub(super) fn generator(process: &Process) -> String {
    format!("The load generator {}. Its busiest thread {}.", usage(process), thread(process.busiest().1))
}

pub(super) fn shards(broker: &Broker) -> String {
    let process = &broker.process;
    let (number, busiest) = process.busiest();
    let mut text = format!("Broker {} {}. Shard {number} {}.", broker.id, usage(process), thread(busiest));
    if let others @ 1.. = process.threads.len().saturating_sub(1) {
        let mean = (process.total().working - busiest.working) / others as f64;
        text += &format!(" Its {} worked {} on average.", count(others, "other shard"), percent(mean));
    }
    if broker.stopped >= 0.01 {
        text += &format!(" A CPU limit stopped it in {} of the scheduler's periods.", percent(broker.stopped));
    }
    if broker.stolen >= 0.05 {
        text += &format!(" The hypervisor withheld {} of its processors' time.", percent(broker.stolen));
    }
    text
}

pub(super) fn times(run: &Run, broker: &Broker) -> String {
    let mut text = format!(
        "Broker {} wrote {:.1} MB/s. {}, a produce request took {} there, and a flush cycle {}.",
        broker.id,
        broker.flushed_mb_per_s,
        if run.outcome == Outcome::MissedP99 { "At the p99" } else { "Typically" },
        ms(run.relevant_ms(broker.produce)),
        ms(run.relevant_ms(broker.flush))
    );
    let mut lags = Vec::from_iter(broker.followers.iter().map(|(id, lag)| (id, run.relevant_ms(*lag))));
    lags.sort_by(|a, b| b.1.total_cmp(&a.1));
    let slowest = Vec::from_iter(lags.iter().take(2).map(|(id, lag_ms)| format!("{} to broker {id}", ms(*lag_ms))));
    if !slowest.is_empty() {
        text += &format!(" Replication took {}.", slowest.join(", and "));
    }
    text
}

fn usage(process: &Process) -> String {
    let allowed = count(process.allowed.len(), "processor");
    format!("used {:.2} of {allowed} ({} busy in all)", process.used, percent(process.allowed_busy))
}

fn thread(thread: Thread) -> String {
    format!("worked {} of the time, and waited {} for a processor", percent(thread.working), percent(thread.waiting))
}

pub(super) fn percent(share: f64) -> String {
    format!("{:.0} %", share.clamp(0.0, 1.0) * 100.0)
}

pub(super) fn ms(ms: f64) -> String {
    if ms < 10.0 { format!("{ms:.2} ms") } else { format!("{ms:.0} ms") }
}
