//! Decides from the measurements of a run what its bottleneck was. Does no I/O.
//!
//! Each rule reports its suspects. A cause is named only if it is proven, and no rule suspects another. The rules are
//! asked in three rounds, and the first round with a suspect decides:
//!
//! 1. A quota. A client that is paused again and again is at its quota, however busy everything else is.
//! 2. The resources: `processors`, and the drives and followers for which records wait (`waits`).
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
    let mut verdict = Verdict { unknown: words::describe_unknown(facts), ..Verdict::default() };
    let suspects = suspects(facts);
    let is_undisputed = |one: &Suspect| suspects.iter().all(|other| other.cause == one.cause);
    let lost_a_broker = facts
        .unmeasured_brokers
        .values()
        .any(|reason| matches!(reason, UnmeasuredReason::Restarted | UnmeasuredReason::NoAnswer));
    // Failed records suggest a fault, which averages over the whole run do not show. The exception is a proven quota,
    // under which records time out too.
    let had_a_fault = facts.run.failed > 0 && !clients::quota_suspect(&facts.run).is_some_and(|quota| quota.is_proven);

    verdict.headline = if lost_a_broker {
        "The bottleneck is unknown, because a broker restarted or did not answer. See `chronik health`.".to_owned()
    } else if had_a_fault {
        "The bottleneck is unknown, because records failed. Remove the cause of their errors first.".to_owned()
    } else if facts.run.outcome == RunOutcome::MetTargets {
        "The run kept its rate, so it shows no bottleneck. Raise --rate to find one.".to_owned()
    } else if let Some(found) = suspects.iter().find(|suspect| suspect.is_proven && is_undisputed(suspect)) {
        verdict.cause = Some(found.cause);
        format!("The likely bottleneck is {}. {}", found.name, found.advice)
    } else if suspects.is_empty() {
        verdict.unknown.push("The network and the drives' reads are not measured.".to_owned());
        words::headline_without_suspect(facts)
    } else {
        let names = Vec::from_iter(suspects.iter().map(|suspect| suspect.name.as_str()));
        format!("The evidence is unclear. Look first at {}.", names.join(", and at "))
    };
    for line in suspects.into_iter().map(|suspect| suspect.evidence).chain(words::overview(facts)) {
        if !verdict.evidence.iter().any(|earlier| earlier.contains(&line)) {
            verdict.evidence.push(line);
        }
    }
    verdict
}

fn suspects(facts: &RunMeasurements) -> Vec<Suspect> {
    let mut suspects = Vec::from_iter(clients::quota_suspect(&facts.run));
    if suspects.iter().any(|quota| quota.is_proven) {
        return suspects;
    }
    suspects.extend(processors::suspects(facts));
    suspects.extend(waits::drive_suspect(facts));
    suspects.extend(waits::follower_suspect(facts));
    if suspects.is_empty() {
        suspects.extend(clients::settings_suspect(facts));
    }
    // A broker or load generator that was not measured may have been the real limit, so no cause in a broker is proven
    // then.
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
    let taken: f64 = facts.brokers.iter().map(|broker| broker.produced_mb_per_s).sum();
    facts.run.sent_mb_per_s.is_some_and(|sent| taken > 2.0 * sent + 0.1)
}

fn max_by_figure<T>(items: impl IntoIterator<Item = T>, figure: impl Fn(&T) -> f64) -> Option<T> {
    items.into_iter().max_by(|a, b| figure(a).total_cmp(&figure(b)))
}
