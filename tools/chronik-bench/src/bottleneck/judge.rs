//! Decides what the facts of a run show. Pure.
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

use super::facts::{Facts, Outcome, Unseen};
use super::{Cause, Verdict};

struct Suspect {
    cause: Cause,
    /// Otherwise the facts allow another explanation too.
    is_proven: bool,
    /// It completes "The likely bottleneck is".
    name: String,
    evidence: String,
    advice: &'static str,
}

pub(super) fn judge(facts: &Facts) -> Verdict {
    let mut verdict = Verdict { unknown: words::unknown(facts), ..Verdict::default() };
    let suspects = suspects(facts);
    let is_undisputed = |one: &Suspect| suspects.iter().all(|other| other.cause == one.cause);
    let lost_a_broker = facts.unseen.values().any(|reason| matches!(reason, Unseen::Restarted | Unseen::Silent));
    // Records time out under a quota too. Other failures suggest a fault, which means over the whole run do not show.
    let had_a_fault = facts.run.failed > 0 && !clients::quota(&facts.run).is_some_and(|quota| quota.is_proven);

    verdict.headline = if lost_a_broker {
        "The bottleneck is unknown, because a broker restarted or did not answer. See `chronik health`.".to_owned()
    } else if had_a_fault {
        "The bottleneck is unknown, because records failed. Remove the cause of their errors first.".to_owned()
    } else if facts.run.outcome == Outcome::Kept {
        "The run kept its rate, so it shows no bottleneck. Raise --rate to find one.".to_owned()
    } else if let Some(found) = suspects.iter().find(|suspect| suspect.is_proven && is_undisputed(suspect)) {
        verdict.cause = Some(found.cause);
        format!("The likely bottleneck is {}. {}", found.name, found.advice)
    } else if suspects.is_empty() {
        verdict.unknown.push("The network and the drives' reads are not measured.".to_owned());
        words::without_suspect(facts)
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

fn suspects(facts: &Facts) -> Vec<Suspect> {
    let mut suspects = Vec::from_iter(clients::quota(&facts.run));
    if suspects.iter().any(|quota| quota.is_proven) {
        return suspects;
    }
    suspects.extend(processors::suspects(facts));
    suspects.extend(waits::drive(facts));
    suspects.extend(waits::follower(facts));
    if suspects.is_empty() {
        suspects.extend(clients::settings(facts));
    }
    // Whatever was not observed may have been worse than the brokers that were.
    for suspect in suspects.iter_mut().filter(|suspect| suspect.cause != Cause::LoadGenerator) {
        suspect.is_proven &= sees_everything(facts);
    }
    suspects
}

fn sees_everything(facts: &Facts) -> bool {
    facts.unseen.is_empty() && facts.generator.is_some()
}

/// Whether the brokers took clearly more than this run has sent.
fn has_other_producers(facts: &Facts) -> bool {
    let taken: f64 = facts.brokers.iter().map(|broker| broker.produced_mb_per_s).sum();
    facts.run.sent_mb_per_s.is_some_and(|sent| taken > 2.0 * sent + 0.1)
}

fn highest<T>(items: impl IntoIterator<Item = T>, figure: impl Fn(&T) -> f64) -> Option<T> {
    items.into_iter().max_by(|a, b| figure(a).total_cmp(&figure(b)))
}
