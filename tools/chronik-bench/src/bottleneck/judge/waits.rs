//! Rules that find a bottleneck in what an appended record waits for: its leader's drive, the followers, and a
//! broker that does not run.
//!
//! Invariants: a wait counts only if it is long, if it explains the time of the leader's produce requests, and if that
//!   time explains what the clients saw.
//! Why a drive's utilisation alone is no evidence: with group commit, a drive is busy all the time under any steady
//!   load. At its limit, either its flush cycles become long, or the broker keeps them short and records queue for them.

use super::processors::{is_cpu_exhausted, is_cpu_strained, is_follower_only};
use super::words::{self, format_ms};
use super::{Suspect, max_by_f64};
use crate::bottleneck::Cause;
use crate::bottleneck::facts::{BrokerLoad, ClientMeasurements, LatencySummary, RunMeasurements, RunOutcome};

/// A flush or a replication counts as slow if it typically takes at least this long. SSDs, cloud volumes and network
/// links within a region are faster, unless they are overloaded.
pub(super) const SLOW_WAIT_MS_MIN: f64 = 5.0;
/// If a produce request or a flush typically takes at least this long, it must have waited in a queue: even a spinning
/// disk is faster than this when nothing is queued.
const QUEUEING_WAIT_MS_MIN: f64 = 100.0;
/// A drive counts as always busy if its broker has flush cycles in flight for this share of the time.
const BUSY_DRIVE_SHARE_MIN: f64 = 0.8;
/// A wait for a drive or a follower is accepted as the cause of a latency if the latency is at most this many times as
/// long as the wait. The factor is 3 because a record can wait for three flush cycles: for one while it is still in the
/// socket, for the one that is running when it is appended, and for its own.
const LATENCY_TO_WAIT_RATIO_MAX: f64 = 3.0;
/// A stall that is this many times as long as the clients' p99 was too rare to have decided it.
const RARE_STALL_TO_P99_RATIO_MIN: f64 = 4.0;

const PAUSE_ADVICE: &str =
    "Its process stood still: look for swapping, a busy hypervisor or other programs on its machine.";

pub(super) fn pause_suspect(facts: &RunMeasurements) -> Option<Suspect> {
    let is_suspect =
        |it: &&BrokerLoad| was_paused(&facts.run, it) && !is_follower_only(facts, it) && !is_cpu_strained(it);
    let paused = facts.brokers.iter().filter(is_suspect);
    let broker = max_by_f64(paused.clone(), |broker| broker.longest_pause_ms.unwrap_or(0.0))?;
    let pause_ms = broker.longest_pause_ms?;
    Some(Suspect {
        cause: Cause::Pause,
        // If several brokers stood still, so may the machine or the host that they share with the load generator.
        is_proven: paused.count() == 1 && pause_ms < RARE_STALL_TO_P99_RATIO_MIN * facts.run.latency.p99_ms,
        name: format!("a pause of broker {}", broker.id),
        evidence: words::describe_pause(broker.id, pause_ms),
        advice: PAUSE_ADVICE,
    })
}

/// Whether the broker stood still for long enough to cause the tail. Its own times then include that pause.
fn was_paused(run: &ClientMeasurements, broker: &BrokerLoad) -> bool {
    run.is_about_tail() && broker.longest_pause_ms.is_some_and(|ms| ms * 2.0 >= run.latency.p99_ms)
}

/// Whether a wait that the leader has measured may have nothing to do with the tail, or may have been a pause.
fn is_doubtful(run: &ClientMeasurements, leader: &BrokerLoad, wait_ms: f64) -> bool {
    let is_rare = wait_ms >= RARE_STALL_TO_P99_RATIO_MIN * run.latency.p99_ms;
    is_cpu_strained(leader) || run.is_about_tail() && (is_rare || leader.longest_pause_ms.is_none())
}

pub(super) fn drive_suspect(facts: &RunMeasurements) -> Option<Suspect> {
    let run = &facts.run;
    let slow = facts.brokers.iter().filter(|broker| waits_for_drive(facts, broker));
    let broker = max_by_f64(slow.clone(), |broker| drive_wait_ms(facts, broker))?;
    let name = match slow.count() {
        1 => format!("the drive of broker {}", broker.id),
        _ => format!("the drive of several brokers, above all of broker {}", broker.id),
    };
    let mut evidence = words::describe_latencies(run, broker);
    if queues_for_drives(facts, broker) {
        evidence += " Its drive was always busy, and records queued for their flush cycles.";
    }
    Some(Suspect {
        cause: Cause::Drive,
        is_proven: !is_doubtful(run, broker, drive_wait_ms(facts, broker)),
        name,
        evidence,
        advice: match run.outcome {
            RunOutcome::Unpaced => {
                "If a higher --concurrency brings no more, compress the records, or use faster or more drives."
            }
            RunOutcome::MissedRate => {
                "If larger batches bring no more, compress the records, or use faster or more drives."
            }
            RunOutcome::MissedP99 | RunOutcome::LongTail | RunOutcome::Stalled | RunOutcome::MetTargets => {
                "Test it with `chronik-server check`. Compress the records, or use faster or more drives."
            }
        },
    })
}

pub(super) fn follower_suspect(facts: &RunMeasurements) -> Option<Suspect> {
    let run = &facts.run;
    // A slow follower is not reported if the same broker is also slow as a leader, because of its drive, its
    // processors or a pause. The other rules already name that cause.
    let has_own_cause = |it: &BrokerLoad| {
        waits_for_drive(facts, it) || (is_cpu_exhausted(it) || was_paused(run, it)) && !is_follower_only(facts, it)
    };
    let broker = |id| facts.brokers.iter().find(|broker| broker.id == id);
    let mut lags = Vec::from_iter(facts.brokers.iter().filter_map(|leader| limiting_follower_lag(facts, leader)));
    lags.retain(|lag| !broker(lag.follower_id).is_some_and(has_own_cause));
    // A follower that is the only slow one of its leader is blamed first. If all followers of a leader are slow, the
    // cause may be the leader's own network link.
    let outliers = || lags.iter().filter(|lag| lag.is_only_slow_follower);
    let worst = max_by_f64(outliers(), |lag| lag.lag_ms).or_else(|| max_by_f64(&lags, |lag| lag.lag_ms))?;
    let is_proven = worst.is_only_slow_follower
        && !is_doubtful(run, worst.leader, worst.lag_ms)
        && outliers().all(|lag| lag.follower_id == worst.follower_id)
        && lags.iter().all(|lag| lag.is_only_slow_follower || lag.leader.id == worst.follower_id);

    let mut evidence = words::describe_latencies(run, worst.leader);
    let mut advice = "Check the network between it and its leaders.";
    if let Some(follower) = broker(worst.follower_id) {
        let flush_ms = run.p99_or_typical_ms(follower.flush);
        evidence += &format!(" A flush cycle of broker {} took {}.", follower.id, format_ms(flush_ms));
        if is_cpu_strained(follower) {
            evidence += &format!(" {}", words::describe_shard_usage(follower));
            advice = "It lacks processor time: see `chronik top`.";
        } else if was_paused(run, follower) {
            advice = PAUSE_ADVICE;
        } else if flush_ms * LATENCY_TO_WAIT_RATIO_MAX >= worst.lag_ms || flush_ms >= QUEUEING_WAIT_MS_MIN {
            advice = "Its drive is slow: test it with `chronik-server check`.";
        } else if may_have_drive_queue(facts, follower) {
            advice =
                "Its drive was always busy: test it with `chronik-server check`. If it is fast, check the network.";
        }
    }
    let name = match is_proven {
        true => format!("a follower, broker {}", worst.follower_id),
        false => "the followers and the network between the brokers".to_owned(),
    };
    Some(Suspect { cause: Cause::Follower, is_proven, name, evidence, advice })
}

/// How long a leader waits for its slowest follower.
struct FollowerLag<'a> {
    leader: &'a BrokerLoad,
    follower_id: i32,
    lag_ms: f64,
    /// Whether the leader's other followers are all so fast that they cannot be the cause of the leader's produce
    /// latency.
    is_only_slow_follower: bool,
}

/// Returns the lag of the leader's slowest follower, if waiting for that follower explains the run's latency.
fn limiting_follower_lag<'a>(facts: &RunMeasurements, leader: &'a BrokerLoad) -> Option<FollowerLag<'a>> {
    let run = &facts.run;
    let lags = || leader.followers.iter().map(|(id, lag)| (*id, run.p99_or_typical_ms(*lag)));
    let (follower_id, lag_ms) = max_by_f64(lags(), |(_, lag_ms)| *lag_ms)?;
    let awaited_ms = lag_ms.min(run.p99_or_typical_ms(leader.produce));
    // No single follower is blamed if a replica was out of sync. The slowest follower may be that replica, for which no
    // producer waits, and the leader's counters do not say which replica it was.
    let is_only_slow_follower = leader.under_replicated_partitions == 0
        && run.changes.isr_changes == 0
        && lags().all(|(id, other_ms)| id == follower_id || other_ms * LATENCY_TO_WAIT_RATIO_MAX < awaited_ms);
    let is_awaited =
        run.awaits_followers && wait_explains_latency(run, leader, lag_ms) && !waits_for_drive(facts, leader);
    (is_awaited && awaited_ms > LATENCY_TO_WAIT_RATIO_MAX * run.p99_or_typical_ms(leader.flush))
        .then_some(FollowerLag { leader, follower_id, lag_ms, is_only_slow_follower })
}

fn waits_for_drive(facts: &RunMeasurements, leader: &BrokerLoad) -> bool {
    wait_explains_latency(&facts.run, leader, drive_wait_ms(facts, leader))
}

/// How long a record waits for drives: for its whole produce request if it queues for them, or else for a flush cycle.
fn drive_wait_ms(facts: &RunMeasurements, leader: &BrokerLoad) -> f64 {
    let cycle = LatencySummary { p99_ms: leader.drive_p99_ms, ..leader.flush };
    facts.run.p99_or_typical_ms(if queues_for_drives(facts, leader) { leader.produce } else { cycle })
}

/// Whether the leader's produce requests are long because their records queue for flush cycles. The brokers do not
/// measure that queue, so the other explanations must be ruled out: every follower that is slow enough to explain the
/// requests has such a drive too, and the leader reports no slow link.
fn queues_for_drives(facts: &RunMeasurements, leader: &BrokerLoad) -> bool {
    let produce_ms = leader.produce.typical_ms;
    let is_awaited =
        |lag: &LatencySummary| facts.run.awaits_followers && lag.typical_ms * LATENCY_TO_WAIT_RATIO_MAX >= produce_ms;
    let is_slow_by_drive = |id: i32| {
        leader.link_troubles.is_empty() && facts.brokers.iter().any(|it| it.id == id && may_have_drive_queue(facts, it))
    };
    produce_ms >= QUEUEING_WAIT_MS_MIN
        && may_have_drive_queue(facts, leader)
        && leader.followers.iter().all(|(id, lag)| !is_awaited(lag) || is_slow_by_drive(*id))
}

/// Whether the broker's drive is always busy with slow flush cycles. A sound hard disk is like that too. But its broker
/// needs only a few cycles to flush what a leader sends, which proves that there is no queue.
fn may_have_drive_queue(facts: &RunMeasurements, broker: &BrokerLoad) -> bool {
    let cycle_ms = broker.flush.typical_ms;
    let mut lags = facts.brokers.iter().filter_map(|leader| leader.followers.get(&broker.id));
    broker.flushing_share >= BUSY_DRIVE_SHARE_MIN
        && cycle_ms >= SLOW_WAIT_MS_MIN
        && lags.all(|lag| lag.typical_ms > LATENCY_TO_WAIT_RATIO_MAX * cycle_ms)
}

/// Whether produce requests queue up in this leader: it takes very long to answer them, or it holds more than half of
/// the requests that the producers may have in flight. Comparing the leader's latency with the clients' cannot reveal
/// this queue, because under overload records spend most of their time in the clients.
fn has_request_backlog(run: &ClientMeasurements, leader: &BrokerLoad) -> bool {
    leader.produce.typical_ms >= QUEUEING_WAIT_MS_MIN
        || run.requests_max.is_some_and(|max| leader.held_requests > max / 2.0)
}

/// Whether a wait of `wait_ms` in the leader, for its drive or for a follower, is long enough to be the cause of both
/// the leader's produce latency and the latency that the clients measured.
fn wait_explains_latency(run: &ClientMeasurements, leader: &BrokerLoad, wait_ms: f64) -> bool {
    let produce_ms = run.p99_or_typical_ms(leader.produce);
    let ack_ms = run.p99_or_typical_ms(run.ack);
    let is_tail = run.is_about_tail();
    let explains_broker = (is_tail || wait_ms.min(produce_ms) >= SLOW_WAIT_MS_MIN)
        && wait_ms * LATENCY_TO_WAIT_RATIO_MAX >= produce_ms
        && !is_cpu_exhausted(leader)
        && !was_paused(run, leader);
    let explains_acks =
        produce_ms * LATENCY_TO_WAIT_RATIO_MAX >= ack_ms || (!is_tail && has_request_backlog(run, leader));
    // The leader's wait is not the cause if the time until the acknowledgement is less than half of the end-to-end
    // latency. Most of the latency then comes from consumers that are behind.
    let acks_matter = ack_ms > 0.0 && ack_ms * 2.0 >= run.p99_or_typical_ms(run.latency);
    // A wait is accepted as the cause of the tail only if it is at least half of the clients'
    // p99. The test is this strict because a p99 has many small causes, and the histogram's buckets are coarse.
    let explains_tail = !is_tail || wait_ms * 2.0 >= run.latency.p99_ms;
    explains_broker && explains_acks && acks_matter && explains_tail
}
