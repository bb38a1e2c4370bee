//! Rules that find a bottleneck in what an appended record waits for: its leader's drive, and the followers.
//!
//! Invariants: a wait counts only if it is long, if it explains the time of the leader's produce requests, and if that
//!   time explains what the clients saw.
//! Why a drive's utilisation is no evidence: with group commit, a drive is busy all the time under any steady load. It
//!   takes more load in larger flush cycles, and only at its limit do those become long.

use super::processors::{is_cpu_exhausted, is_cpu_strained, only_follows};
use super::words::{self, ms};
use super::{Suspect, max_by_figure};
use crate::bottleneck::Cause;
use crate::bottleneck::facts::{BrokerLoad, ClientMeasurements, LatencySummary, RunMeasurements, RunOutcome};

/// A typical wait counts as slow from this duration on. SSDs, cloud volumes and links within a region are faster,
/// unless they are overloaded.
pub(super) const SLOW_MS: f64 = 5.0;
/// A typical wait of this duration shows a queue: not even a spinning disk takes so long without one.
const BACKED_UP_MS: f64 = 100.0;
/// A wait counts as the explanation of a latency that is up to this many times as long. A record also waits for the
/// flush cycle before its own, and may wait in the socket during the cycle before that.
const EXPLAINED_FACTOR_MAX: f64 = 3.0;

pub(super) fn drive_suspect(facts: &RunMeasurements) -> Option<Suspect> {
    let run = &facts.run;
    let slow = facts.brokers.iter().filter(|broker| waits_for_drive(run, broker));
    let broker = max_by_figure(slow.clone(), |broker| run.relevant_ms(broker.flush))?;
    let name = match slow.count() {
        1 => format!("the drive of broker {}", broker.id),
        _ => format!("the drive of several brokers, above all of broker {}", broker.id),
    };
    Some(Suspect {
        cause: Cause::Drive,
        is_proven: !is_cpu_strained(broker),
        name,
        evidence: words::describe_times(run, broker),
        advice: match run.outcome {
            RunOutcome::Unpaced => {
                "If a higher --concurrency brings no more, compress the records, or use faster or more drives."
            }
            RunOutcome::MissedRate => {
                "If larger batches bring no more, compress the records, or use faster or more drives."
            }
            RunOutcome::MissedP99 | RunOutcome::MetTargets => {
                "Test it with `chronik-server check`. Compress the records, or use faster or more drives."
            }
        },
    })
}

pub(super) fn follower_suspect(facts: &RunMeasurements) -> Option<Suspect> {
    let run = &facts.run;
    // A broker that is slow as a leader is slow as a follower too. The rules for its drive or its processors then name
    // the cause, so it is left out here.
    let has_own_cause =
        |it: &BrokerLoad| waits_for_drive(run, it) || (is_cpu_exhausted(it) && !only_follows(facts, it));
    let broker = |id| facts.brokers.iter().find(|broker| broker.id == id);
    let mut lags = Vec::from_iter(facts.brokers.iter().filter_map(|leader| awaited_follower(run, leader)));
    lags.retain(|lag| !broker(lag.follower).is_some_and(has_own_cause));
    // If all followers of a leader are slow, the leader's own link may be the cause.
    let outliers = || lags.iter().filter(|lag| lag.is_outlier);
    let worst = max_by_figure(outliers(), |lag| lag.ms).or_else(|| max_by_figure(&lags, |lag| lag.ms))?;
    let is_proven = worst.is_outlier
        && !is_cpu_strained(worst.leader)
        && outliers().all(|lag| lag.follower == worst.follower)
        && lags.iter().all(|lag| lag.is_outlier || lag.leader.id == worst.follower);

    let mut evidence = words::describe_times(run, worst.leader);
    let mut advice = "Check the network between it and its leaders.";
    if let Some(follower) = broker(worst.follower) {
        let flush_ms = run.relevant_ms(follower.flush);
        evidence += &format!(" A flush cycle of broker {} took {}.", follower.id, ms(flush_ms));
        if is_cpu_strained(follower) {
            evidence += &format!(" {}", words::describe_shards(follower));
            advice = "It lacks processor time: see `chronik top`.";
        } else if flush_ms * EXPLAINED_FACTOR_MAX >= worst.ms || flush_ms >= BACKED_UP_MS {
            advice = "Its drive is slow: test it with `chronik-server check`.";
        }
    }
    let name = match is_proven {
        true => format!("a follower, broker {}", worst.follower),
        false => "the followers and the network between the brokers".to_owned(),
    };
    Some(Suspect { cause: Cause::Follower, is_proven, name, evidence, advice })
}

/// How long a leader waits for its slowest follower.
struct FollowerLag<'a> {
    leader: &'a BrokerLoad,
    follower: i32,
    ms: f64,
    /// Whether this follower alone is slow: the leader's other followers are too fast to explain its produce latency.
    is_outlier: bool,
}

/// Returns the lag of the leader's slowest follower, if waiting for that follower explains the run's latency.
fn awaited_follower<'a>(run: &ClientMeasurements, leader: &'a BrokerLoad) -> Option<FollowerLag<'a>> {
    let lags = || leader.followers.iter().map(|(id, lag)| (*id, run.relevant_ms(*lag)));
    let (follower, ms) = max_by_figure(lags(), |(_, ms)| *ms)?;
    let awaited_ms = ms.min(run.relevant_ms(leader.produce));
    // No producer waits for a follower that is out of sync, and the leader does not say which one that is.
    let is_outlier = leader.under_replicated_partitions == 0
        && lags().all(|(id, other_ms)| id == follower || other_ms * EXPLAINED_FACTOR_MAX < awaited_ms);
    let is_awaited = run.awaits_followers && explains_run(run, leader, ms) && !waits_for_drive(run, leader);
    (is_awaited && awaited_ms > EXPLAINED_FACTOR_MAX * run.relevant_ms(leader.flush)).then_some(FollowerLag {
        leader,
        follower,
        ms,
        is_outlier,
    })
}

fn waits_for_drive(run: &ClientMeasurements, leader: &BrokerLoad) -> bool {
    explains_run(run, leader, run.relevant_ms(LatencySummary { p99_ms: leader.drive_p99_ms, ..leader.flush }))
}

/// Whether requests queue up in this leader: it holds them for very long, or holds most of those that the producers may
/// have in flight. Latencies cannot show this, because under overload most records wait in the clients.
fn is_backed_up(run: &ClientMeasurements, leader: &BrokerLoad) -> bool {
    leader.produce.typical_ms >= BACKED_UP_MS || run.requests_max.is_some_and(|max| leader.held_requests > max / 2.0)
}

/// Whether a wait of `wait_ms` in the leader explains both the time of its produce requests and the clients' latency.
fn explains_run(run: &ClientMeasurements, leader: &BrokerLoad, wait_ms: f64) -> bool {
    let produce_ms = run.relevant_ms(leader.produce);
    let ack_ms = run.relevant_ms(run.ack);
    let is_tail = run.outcome == RunOutcome::MissedP99;
    let explains_broker = (is_tail || wait_ms.min(produce_ms) >= SLOW_MS)
        && wait_ms * EXPLAINED_FACTOR_MAX >= produce_ms
        && !is_cpu_exhausted(leader);
    let explains_acks = produce_ms * EXPLAINED_FACTOR_MAX >= ack_ms || (!is_tail && is_backed_up(run, leader));
    // If the acknowledgement is less than half of the latency, the consumers are behind, and the leader's wait is not
    // the cause.
    let acks_matter = ack_ms > 0.0 && ack_ms * 2.0 >= run.relevant_ms(run.latency);
    // A p99 has many small causes, and the histogram's buckets are coarse, so the wait must be at least half of the
    // clients' p99.
    let explains_tail = !is_tail || wait_ms * 2.0 >= run.latency.p99_ms;
    explains_broker && explains_acks && acks_matter && explains_tail
}
