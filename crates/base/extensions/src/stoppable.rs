//! The rule for whether a broker may stop, which `/stoppable` and `chronik broker wait` share.
//!
//! *Invariants*: what can never do without the broker is no obstacle, because the operator would wait in vain. That is a
//! partition with no more replicas than `min.insync.replicas`, and a majority of one or two voters while no third broker
//! runs that could vote, as after a failover to a small site.
//! *Why* the command applies the rule itself: an upgrade begins with brokers of an earlier build.

use std::fmt::Display;

/// The obstacle, if the live voters that are `left` without the broker are no majority. `brokers` counts that broker,
/// and the others that run.
pub fn lost_majority(brokers: usize, voters: usize, left: usize) -> Option<String> {
    let majority = voters / 2 + 1;
    let remedy = if voters < 3 { "; give three brokers a vote with `chronik broker add-voter`" } else { "" };
    (voters > 0 && brokers.max(voters) >= 3 && left < majority)
        .then(|| format!("metadata: {left} of {voters} voters would be left, a controller needs {majority}{remedy}"))
}

/// The obstacle, if the live in-sync replicas that are `left` without the broker are too few for acks=-1. `replicas`
/// counts neither asynchronous ones nor those that a move is adding.
pub fn refused_writes(partition: impl Display, replicas: usize, left: usize, min: usize) -> Option<String> {
    (replicas > min && left < min)
        .then(|| format!("{partition}: {left} replicas would be left in sync, min.insync.replicas is {min}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_voters_are_an_obstacle_only_if_a_third_broker_could_vote() {
        assert!(lost_majority(3, 2, 1).is_some_and(|line| line.contains("add-voter")));
        assert_eq!([lost_majority(2, 2, 1), lost_majority(3, 2, 2), lost_majority(3, 3, 2)], [None, None, None]);
    }
}
