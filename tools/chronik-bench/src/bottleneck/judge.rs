//! Decides from the measurements of a run what its bottleneck was. Does no I/O.
//!
//! Each rule reports its suspects. A cause is named only if it is proven, and no rule suspects another. The rules are
//! asked in three rounds, and the first round with a suspect decides:
//!
//! 1. A quota. A client that is paused again and again is at its quota, however busy everything else is.
//! 2. The resources: `processors`, and the drives, followers and paused brokers for which records wait (`waits`). If the
//!    typical times of a closed loop show nothing, its stalls are examined.
//! 3. The load's own settings (`clients`). A closed loop always fills its window, so that counts only at the end.

mod clients;
mod processors;
#[cfg(test)]
mod tests;
mod waits;
mod words;

use super::facts::{RunMeasurements, RunOutcome, UnmeasuredReason};
use super::{Cause, Verdict};

/// A possible bottleneck that one rule has found.
struct Suspect {
    cause: Cause,
    /// Whether the measurements prove this cause. If false, they allow another explanation too.
    is_proven: bool,
    /// The words that complete the sentence "The likely bottleneck is".
    name: String,
    evidence: String,
    advice: &'static str,
}

pub(super) fn judge(facts: &RunMeasurements) -> Verdict {
    let mut verdict = Verdict { unknown: words::describe_unmeasured(facts), ..Verdict::default() };
    let stalls = facts.of_stalls().filter(|_| find_suspects(facts).is_empty());
    let facts = stalls.as_ref().unwrap_or(facts);
    let suspects = find_suspects(facts);
    let is_undisputed = |one: &Suspect| suspects.iter().all(|other| other.cause == one.cause);
    let lost_a_broker = facts
        .unmeasured_brokers
        .values()
        .any(|reason| matches!(reason, UnmeasuredReason::Restarted | UnmeasuredReason::NoAnswer));
    // No bottleneck is named if records failed: failures suggest a fault, such as an outage, that averages over the
    // whole run do not show. The exception is a run that is proven to be limited by a quota, because throttling alone
    // makes records time out.
    let had_a_fault = facts.run.failed > 0 && !clients::quota_suspect(&facts.run).is_some_and(|quota| quota.is_proven);

    let (kept, subject) = match facts.run.outcome {
        RunOutcome::LongTail => ("The run kept its rate, but its latency has a long tail. ", "cause"),
        _ => ("", "bottleneck"),
    };
    verdict.headline = if lost_a_broker {
        "The bottleneck is unknown, because a broker restarted or did not answer. See `chronik health`.".to_owned()
    } else if had_a_fault {
        "The bottleneck is unknown, because records failed. Remove the cause of their errors first.".to_owned()
    } else if facts.run.outcome == RunOutcome::MetTargets {
        "The run kept its rate, and its p99 shows no long tail. Only a higher --rate shows a bottleneck.".to_owned()
    } else if let Some(found) = suspects.iter().find(|suspect| suspect.is_proven && is_undisputed(suspect)) {
        verdict.cause = Some(found.cause);
        format!("{kept}The likely {subject} is {}. {}", found.name, found.advice)
    } else if suspects.is_empty() {
        verdict.unknown.push("The network and the drives' reads are not measured.".to_owned());
        format!("{kept}The {subject} is {}", words::describe_lack_of_suspects(facts))
    } else {
        let names = Vec::from_iter(suspects.iter().map(|suspect| suspect.name.as_str()));
        format!("{kept}The evidence is unclear. Look first at {}.", names.join(", and at "))
    };
    if let Some(risk) = facts.brokers.iter().flat_map(|broker| &broker.durability_risks).next() {
        verdict.headline += " These figures are not those of durable writes.";
        verdict.evidence.push(format!("{risk}."));
    }
    for line in suspects.into_iter().map(|suspect| suspect.evidence).chain(words::general_evidence(facts)) {
        if !verdict.evidence.iter().any(|earlier| earlier.contains(&line)) {
            verdict.evidence.push(line);
        }
    }
    verdict
}

fn find_suspects(facts: &RunMeasurements) -> Vec<Suspect> {
    let mut suspects = Vec::from_iter(clients::quota_suspect(&facts.run));
    if suspects.iter().any(|quota| quota.is_proven) {
        return suspects;
    }
    suspects.extend(processors::cpu_suspects(facts));
    suspects.extend(waits::pause_suspect(facts));
    suspects.extend(waits::drive_suspect(facts));
    suspects.extend(waits::follower_suspect(facts));
    if suspects.is_empty() {
        suspects.extend(clients::generator_settings_suspect(facts));
    }
    // If a broker or the load generator was not measured, that process may have been the real limit. A suspect in a
    // broker then does not count as proven.
    for suspect in suspects.iter_mut().filter(|suspect| suspect.cause != Cause::LoadGenerator) {
        suspect.is_proven &= is_everything_measured(facts);
    }
    suspects
}

fn is_everything_measured(facts: &RunMeasurements) -> bool {
    facts.unmeasured_brokers.is_empty() && facts.generator.is_some()
}

/// Whether the brokers received clearly more produced bytes than this run has sent.
fn has_other_producers(facts: &RunMeasurements) -> bool {
    let received: f64 = facts.brokers.iter().map(|broker| broker.produced_mb_per_s).sum();
    facts.run.sent_mb_per_s.is_some_and(|sent| received > 2.0 * sent + 0.1)
}

fn max_by_f64<T>(items: impl IntoIterator<Item = T>, key: impl Fn(&T) -> f64) -> Option<T> {
    items.into_iter().max_by(|a, b| key(a).total_cmp(&key(b)))
}
