//! The rules for what the clients see themselves: quotas, and the settings of the load.

use super::waits::SLOW_MS;
use super::words::{ms, percent};
use super::{Suspect, sees_everything};
use crate::bottleneck::Cause;
use crate::bottleneck::facts::{Facts, Outcome, Run};

/// Shorter pauses may all lie in the warm-up, or follow a single burst.
const THROTTLED_MIN: f64 = 0.25;
/// With more outstanding, a drive or a link can be at its bandwidth although each request is fast.
const SMALL_WINDOW_BYTES: f64 = 65_536.0;
/// With fuller batches, many are sent before their linger has passed.
const LINGERING_FILL_MAX: f64 = 0.5;
/// A stall of this share of the run lowers the rate, although the typical latency does not show it.
pub(super) const STALL_MIN: f64 = 0.2;

pub(super) fn quota(run: &Run) -> Option<Suspect> {
    (run.throttled > 0.0).then(|| Suspect {
        cause: Cause::Quota,
        is_proven: run.throttled >= THROTTLED_MIN && !run.reads_backlog,
        name: "a quota".to_owned(),
        evidence: format!("The pauses that the brokers asked for add up to {} of the run.", percent(run.throttled)),
        advice: "Raise it (see `chronik quota list`), or measure as a user without one.",
    })
}

pub(super) fn settings(facts: &Facts) -> Option<Suspect> {
    let setting = linger(&facts.run).or_else(|| window(facts));
    setting
        .filter(|_| facts.run.longest_wait < STALL_MIN && !facts.run.outruns_consumers)
        .or_else(|| lateness(&facts.run))
}

fn linger(run: &Run) -> Option<Suspect> {
    let latency_ms = match run.outcome {
        Outcome::Unpaced => run.ack.typical_ms,
        Outcome::MissedP99 => run.latency.p99_ms,
        Outcome::MissedRate | Outcome::Kept => return None,
    };
    // A latency below the linger shows that batches filled up before it had passed.
    (0.9 * run.linger_ms..1.5 * run.linger_ms).contains(&latency_ms).then(|| Suspect {
        cause: Cause::LoadGenerator,
        is_proven: run.batch_fill <= LINGERING_FILL_MAX,
        name: "the load generator's linger".to_owned(),
        evidence: format!("Of a latency of {}, batches waited up to {} to fill.", ms(latency_ms), ms(run.linger_ms)),
        advice: if run.window_bytes.is_some() {
            "Lower --linger-ms, or raise --concurrency."
        } else {
            "Lower --linger-ms."
        },
    })
}

fn window(facts: &Facts) -> Option<Suspect> {
    let bytes = facts.run.window_bytes.filter(|bytes| *bytes <= SMALL_WINDOW_BYTES)?;
    let ack_ms = facts.run.ack.typical_ms;
    (sees_everything(facts) && ack_ms < SLOW_MS).then(|| Suspect {
        cause: Cause::LoadGenerator,
        // Time that passed outside the brokers may have passed in a full link.
        is_proven: facts.brokers.iter().any(|broker| broker.produce.typical_ms >= ack_ms / 3.0),
        name: "the load generator's window".to_owned(),
        evidence: format!(
            "No thread was saturated. Only {} were outstanding, and an acknowledgement took {}.",
            units::size(bytes.round() as u64),
            ms(ack_ms)
        ),
        advice: "Raise --concurrency.",
    })
}

fn lateness(run: &Run) -> Option<Suspect> {
    (run.outcome == Outcome::MissedP99 && run.send_late_p99_ms >= run.latency.p99_ms / 2.0).then(|| Suspect {
        cause: Cause::LoadGenerator,
        // A client also sends late while a broker does not take its requests.
        is_proven: false,
        name: "the load generator, which sent late".to_owned(),
        evidence: format!(
            "Of a p99 of {}, up to {} passed before sending.",
            ms(run.latency.p99_ms),
            ms(run.send_late_p99_ms)
        ),
        advice: "Give it a machine of its own.",
    })
}
