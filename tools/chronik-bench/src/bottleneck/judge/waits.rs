//! The rules for what an appended record waits for: its leader's drive, and the followers.
//!
//! Invariants: a wait counts only if it is long, if it explains the time of the leader's produce requests, and if that
//!   time explains what the clients saw.
//! Why a drive's utilisation is no evidence: with group commit, a drive is busy all the time under any steady load. It
//!   takes more load in larger flush cycles, and only at its limit do those become long.

use super::processors::{is_exhausted, is_strained, only_follows};
use super::words::{self, ms};
use super::{Suspect, highest};
use crate::bottleneck::Cause;
use crate::bottleneck::facts::{Broker, Delay, Facts, Outcome, Run};

/// SSDs, cloud volumes and links within a region stay below this, unless they are overloaded.
pub(super) const SLOW_MS: f64 = 5.0;
/// Not even a spinning disk takes this long without a queue.
const BACKED_UP_MS: f64 = 100.0;
/// A wait explains a time that is up to this many times as long: a record also waits for the flush cycle before its
/// own, and may wait in the socket during the one before that.
const EXPLAINS: f64 = 3.0;

pub(super) fn drive(facts: &Facts) -> Option<Suspect> {
    let run = &facts.run;
    let slow = facts.brokers.iter().filter(|broker| waits_for_drive(run, broker));
    let broker = highest(slow.clone(), |broker| run.relevant_ms(broker.flush))?;
    let name = match slow.count() {
        1 => format!("the drive of broker {}", broker.id),
        _ => format!("the drive of several brokers, above all of broker {}", broker.id),
    };
    Some(Suspect {
        cause: Cause::Drive,
        is_proven: !is_strained(broker),
        name,
        evidence: words::times(run, broker),
        advice: match run.outcome {
            Outcome::Unpaced => {
                "If a higher --concurrency brings no more, compress the records, or use faster or more drives."
            }
            Outcome::MissedRate => {
                "If larger batches bring no more, compress the records, or use faster or more drives."
            }
            Outcome::MissedP99 | Outcome::Kept => {
                "Test it with `chronik-server check`. Compress the records, or use faster or more drives."
            }
        },
    })
}

pub(super) fn follower(facts: &Facts) -> Option<Suspect> {
    let run = &facts.run;
    // A leader that is slow itself follows slowly too. Its own rule then names the cause.
    let has_own_cause = |it: &Broker| waits_for_drive(run, it) || (is_exhausted(it) && !only_follows(facts, it));
    let broker = |id| facts.brokers.iter().find(|broker| broker.id == id);
    let mut lags = Vec::from_iter(facts.brokers.iter().filter_map(|leader| awaited_follower(run, leader)));
    lags.retain(|lag| !broker(lag.follower).is_some_and(has_own_cause));
    // If all followers of a leader are slow, the leader's own link may be the cause.
    let outliers = || lags.iter().filter(|lag| lag.is_outlier);
    let worst = highest(outliers(), |lag| lag.ms).or_else(|| highest(&lags, |lag| lag.ms))?;
    let is_proven = worst.is_outlier
        && !is_strained(worst.leader)
        && outliers().all(|lag| lag.follower == worst.follower)
        && lags.iter().all(|lag| lag.is_outlier || lag.leader.id == worst.follower);

    let mut evidence = words::times(run, worst.leader);
    let mut advice = "Check the network between it and its leaders.";
    if let Some(follower) = broker(worst.follower) {
        let flush_ms = run.relevant_ms(follower.flush);
        evidence += &format!(" A flush cycle of broker {} took {}.", follower.id, ms(flush_ms));
        if is_strained(follower) {
            evidence += &format!(" {}", words::shards(follower));
            advice = "It lacks processor time: see `chronik top`.";
        } else if flush_ms * EXPLAINS >= worst.ms || flush_ms >= BACKED_UP_MS {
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
struct Lag<'a> {
    leader: &'a Broker,
    follower: i32,
    ms: f64,
    /// Whether the other followers are too fast to explain the leader's time.
    is_outlier: bool,
}

fn awaited_follower<'a>(run: &Run, leader: &'a Broker) -> Option<Lag<'a>> {
    let lags = || leader.followers.iter().map(|(id, lag)| (*id, run.relevant_ms(*lag)));
    let (follower, ms) = highest(lags(), |(_, ms)| *ms)?;
    let awaited_ms = ms.min(run.relevant_ms(leader.produce));
    // No producer waits for a follower that is out of sync, and the leader does not say which one that is.
    let is_outlier = leader.under_replicated_partitions == 0
        && lags().all(|(id, other_ms)| id == follower || other_ms * EXPLAINS < awaited_ms);
    let is_awaited = run.awaits_followers && explains_run(run, leader, ms) && !waits_for_drive(run, leader);
    (is_awaited && awaited_ms > EXPLAINS * run.relevant_ms(leader.flush)).then_some(Lag {
        leader,
        follower,
        ms,
        is_outlier,
    })
}

fn waits_for_drive(run: &Run, leader: &Broker) -> bool {
    explains_run(run, leader, run.relevant_ms(Delay { p99_ms: leader.drive_p99_ms, ..leader.flush }))
}

/// Under overload most records queue in the clients, so a broker's share of the latency is small. The queue begins in
/// the broker if that holds requests for very long, or holds most of those that the producers may send.
fn is_backed_up(run: &Run, leader: &Broker) -> bool {
    leader.produce.typical_ms >= BACKED_UP_MS || run.requests_max.is_some_and(|max| leader.held_requests > max / 2.0)
}

fn explains_run(run: &Run, leader: &Broker, wait_ms: f64) -> bool {
    let produce_ms = run.relevant_ms(leader.produce);
    let ack_ms = run.relevant_ms(run.ack);
    let is_tail = run.outcome == Outcome::MissedP99;
    let explains_broker =
        (is_tail || wait_ms.min(produce_ms) >= SLOW_MS) && wait_ms * EXPLAINS >= produce_ms && !is_exhausted(leader);
    let explains_acks = produce_ms * EXPLAINS >= ack_ms || (!is_tail && is_backed_up(run, leader));
    // Otherwise the consumers are behind.
    let acks_matter = ack_ms > 0.0 && ack_ms * 2.0 >= run.relevant_ms(run.latency);
    // A tail has many small causes, and its buckets are coarse, so the wait itself must be the larger part.
    let explains_tail = !is_tail || wait_ms * 2.0 >= run.latency.p99_ms;
    explains_broker && explains_acks && acks_matter && explains_tail
}
