//! Rules that find a bottleneck in what the clients measure: a quota, or a setting of the load generator.

use super::waits::SLOW_MS;
use super::words::{ms, percent};
use super::{Suspect, is_everything_measured};
use crate::bottleneck::Cause;
use crate::bottleneck::facts::{ClientMeasurements, RunMeasurements, RunOutcome};

/// A quota is proven to be the bottleneck if its pauses add up to this share of the run. Shorter pauses may all lie in
/// the warm-up, or follow a single burst.
const THROTTLED_SHARE_MIN: f64 = 0.25;
/// The largest window of unacknowledged bytes that can be named as the bottleneck. With a larger window, a drive or a
/// link can be at its bandwidth although each request is fast.
const SMALL_WINDOW_BYTES: f64 = 65_536.0;
/// The linger is proven to be the bottleneck only if batches are at most this full on average. Of fuller batches, many
/// are sent before their linger has passed.
const LINGERING_FILL_MAX: f64 = 0.5;
/// A latency of at least this share of the run counts as a stall. A stall lowers the rate, although the typical latency
/// does not show it.
pub(super) const STALL_SHARE_MIN: f64 = 0.2;

pub(super) fn quota_suspect(run: &ClientMeasurements) -> Option<Suspect> {
    (run.throttled_share > 0.0).then(|| Suspect {
        cause: Cause::Quota,
        is_proven: run.throttled_share >= THROTTLED_SHARE_MIN && !run.reads_backlog,
        name: "a quota".to_owned(),
        evidence: format!(
            "The pauses that the brokers asked for add up to {} of the run.",
            percent(run.throttled_share)
        ),
        advice: "Raise it (see `chronik quota list`), or measure as a user without one.",
    })
}

/// Suspects the load generator itself: its linger, its window of unacknowledged records, or its late sending.
pub(super) fn settings_suspect(facts: &RunMeasurements) -> Option<Suspect> {
    let setting = linger_suspect(&facts.run).or_else(|| window_suspect(facts));
    setting
        .filter(|_| facts.run.longest_wait_share < STALL_SHARE_MIN && !facts.run.outruns_consumers)
        .or_else(|| lateness_suspect(&facts.run))
}

fn linger_suspect(run: &ClientMeasurements) -> Option<Suspect> {
    let latency_ms = match run.outcome {
        RunOutcome::Unpaced => run.ack.typical_ms,
        RunOutcome::MissedP99 => run.latency.p99_ms,
        RunOutcome::MissedRate | RunOutcome::MetTargets => return None,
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

fn window_suspect(facts: &RunMeasurements) -> Option<Suspect> {
    let bytes = facts.run.window_bytes.filter(|bytes| *bytes <= SMALL_WINDOW_BYTES)?;
    let ack_ms = facts.run.ack.typical_ms;
    (is_everything_measured(facts) && ack_ms < SLOW_MS).then(|| Suspect {
        cause: Cause::LoadGenerator,
        // The window is proven only if a broker accounts for a third of the latency. Otherwise the time may have been
        // spent in a saturated network link.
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

fn lateness_suspect(run: &ClientMeasurements) -> Option<Suspect> {
    (run.outcome == RunOutcome::MissedP99 && run.send_late_p99_ms >= run.latency.p99_ms / 2.0).then(|| Suspect {
        cause: Cause::LoadGenerator,
        // Late sending proves nothing: a client also sends late while a broker does not take its requests.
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
