//! Rules that find a bottleneck in what the clients measure: a quota, or a setting of the load generator.

use super::waits::SLOW_WAIT_MS_MIN;
use super::words::{format_ms, format_percent};
use super::{Suspect, is_everything_measured};
use crate::bottleneck::Cause;
use crate::bottleneck::facts::{ClientMeasurements, RunMeasurements, RunOutcome, STALL_SHARE_OF_RUN_MIN};

/// A quota counts as the proven bottleneck only if the brokers' throttle times add up to at least this share of the
/// run. Less throttling may have happened entirely in the warm-up, or after a single burst.
const THROTTLED_TIME_SHARE_MIN: f64 = 0.25;
/// A low `--concurrency` is suspected as the bottleneck only if the producers keep at most this many bytes
/// unacknowledged. With more bytes in flight, the limit may be the bandwidth of a drive or a network link, even though
/// each request is fast.
const SUSPECT_UNACKED_BYTES_MAX: f64 = 65_536.0;
/// `--linger-ms` counts as the proven bottleneck only if the average batch is at most this full. With a higher average,
/// many batches fill up and are sent early, so the linger does not delay them.
const LINGERING_BATCH_FILL_MAX: f64 = 0.5;

pub(super) fn quota_suspect(run: &ClientMeasurements) -> Option<Suspect> {
    (run.throttled_share > 0.0).then(|| Suspect {
        cause: Cause::Quota,
        is_proven: run.throttled_share >= THROTTLED_TIME_SHARE_MIN && !run.reads_backlog,
        name: "a quota".to_owned(),
        evidence: format!(
            "The pauses that the brokers asked for add up to {} of the run.",
            format_percent(run.throttled_share)
        ),
        advice: "Raise it (see `chronik quota list`), or measure as a user without one.",
    })
}

/// Returns a suspect in the load generator itself, if there is one: a long `--linger-ms`, a low `--concurrency`, or
/// records that were sent later than they were due.
pub(super) fn generator_settings_suspect(facts: &RunMeasurements) -> Option<Suspect> {
    let setting = linger_suspect(&facts.run).or_else(|| low_concurrency_suspect(facts));
    let has_stalled = facts.run.stall_ms.is_some() || facts.run.longest_wait_share >= STALL_SHARE_OF_RUN_MIN;
    setting.filter(|_| !has_stalled && !facts.run.outruns_consumers).or_else(|| late_sending_suspect(&facts.run))
}

fn linger_suspect(run: &ClientMeasurements) -> Option<Suspect> {
    let latency_ms = match run.outcome {
        RunOutcome::Unpaced => run.ack.typical_ms,
        RunOutcome::MissedP99 | RunOutcome::LongTail => run.latency.p99_ms,
        RunOutcome::MissedRate | RunOutcome::Stalled | RunOutcome::MetTargets => return None,
    };
    // The linger is a suspect only if the latency is about as long as the linger. A shorter latency shows that batches
    // filled up and were sent before the linger was over.
    (0.9 * run.linger_ms..1.5 * run.linger_ms).contains(&latency_ms).then(|| Suspect {
        cause: Cause::LoadGenerator,
        is_proven: run.batch_fill <= LINGERING_BATCH_FILL_MAX,
        name: "the load generator's linger".to_owned(),
        evidence: format!(
            "Of a latency of {}, batches waited up to {} to fill.",
            format_ms(latency_ms),
            format_ms(run.linger_ms)
        ),
        advice: if run.window_bytes.is_some() {
            "Lower --linger-ms, or raise --concurrency."
        } else {
            "Lower --linger-ms."
        },
    })
}

fn low_concurrency_suspect(facts: &RunMeasurements) -> Option<Suspect> {
    let bytes = facts.run.window_bytes.filter(|bytes| *bytes <= SUSPECT_UNACKED_BYTES_MAX)?;
    let ack_ms = facts.run.ack.typical_ms;
    (is_everything_measured(facts) && ack_ms < SLOW_WAIT_MS_MIN).then(|| Suspect {
        cause: Cause::LoadGenerator,
        // The low concurrency counts as proven only if a broker's time for a produce request is at least a third of the
        // clients' latency. Otherwise the latency may come from a saturated network link.
        is_proven: facts.brokers.iter().any(|broker| broker.produce.typical_ms >= ack_ms / 3.0),
        name: "the load generator's window".to_owned(),
        evidence: format!(
            "No thread was saturated. Only {} were outstanding, and an acknowledgement took {}.",
            units::size(bytes.round() as u64),
            format_ms(ack_ms)
        ),
        advice: "Raise --concurrency.",
    })
}

fn late_sending_suspect(run: &ClientMeasurements) -> Option<Suspect> {
    (run.is_about_tail() && run.send_late_p99_ms >= run.latency.p99_ms / 2.0).then(|| Suspect {
        cause: Cause::LoadGenerator,
        // Late sending proves nothing: a client also sends late while a broker does not take its requests.
        is_proven: false,
        name: "the load generator, which sent late".to_owned(),
        evidence: format!(
            "Of a p99 of {}, up to {} passed before sending.",
            format_ms(run.latency.p99_ms),
            format_ms(run.send_late_p99_ms)
        ),
        advice: "Give it a machine of its own.",
    })
}
