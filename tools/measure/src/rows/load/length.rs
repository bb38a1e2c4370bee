//! How long a turn of a named load lasts: its unmeasured lead-in on the new topic, and its measured time.
//!
//! Invariants: a turn that would fill the disk gets a shorter measured time, but a cluster of Kafka keeps its lead-in.

use crate::turns::Side;

/// The usual lead-in, as a fraction of the measured time.
const LEAD_IN_FRACTION: f64 = 0.5;
/// The shortest lead-in of a cluster of Kafka, whose rate on a new topic rises for about two seconds. This is also twice
/// the time for which its followers may pause: a second after an error, and half a second in a waiting fetch.
const KAFKA_CLUSTER_LEAD_IN_S_MIN: f64 = 3.0;
/// Both parts of a long turn are this many times as long as usual.
const LONG_TURN_FACTOR: f64 = 3.0;

#[derive(Clone, Copy)]
pub(super) struct Length {
    pub lead_in_s: f64,
    pub measured_s: f64,
}

impl Length {
    /// A turn with the usual lead-in.
    pub(super) fn usual(measured_s: f64) -> Self {
        Self { lead_in_s: measured_s * LEAD_IN_FRACTION, measured_s }
    }

    /// The turn of `side` with `nodes` brokers, in a row whose turns are measured for `seconds`.
    pub(super) fn of(side: Side, nodes: u16, seconds: f64) -> Self {
        let lead_in_s = Self::usual(seconds).lead_in_s.max(lead_in_s_min(side, nodes));
        Self { lead_in_s: lead_in_s * factor(side), measured_s: seconds * factor(side) }
    }

    /// The most `seconds` for which [`Self::of`] gives a turn of at most `whole_s`. It is negative if none does.
    pub(super) fn seconds_within(side: Side, nodes: u16, whole_s: f64) -> f64 {
        let whole_s = whole_s / factor(side);
        (whole_s / (1.0 + LEAD_IN_FRACTION)).min(whole_s - lead_in_s_min(side, nodes))
    }
}

fn lead_in_s_min(side: Side, nodes: u16) -> f64 {
    if side.served_by() == Side::Kafka && nodes > 1 { KAFKA_CLUSTER_LEAD_IN_S_MIN } else { 0.0 }
}

fn factor(side: Side) -> f64 {
    if side == Side::KafkaLong { LONG_TURN_FACTOR } else { 1.0 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::turns::Side::{Chronik, Kafka, KafkaFlush, KafkaLong};

    const SIDES: [(Side, u16); 5] = [(Chronik, 3), (Kafka, 1), (Kafka, 3), (KafkaFlush, 3), (KafkaLong, 3)];

    #[test]
    fn a_cluster_of_kafka_gets_time_to_settle() {
        let lengths = SIDES.map(|(side, nodes)| Length::of(side, nodes, 2.0)).map(|it| (it.lead_in_s, it.measured_s));
        assert_eq!(lengths, [(1.0, 2.0), (1.0, 2.0), (3.0, 2.0), (3.0, 2.0), (9.0, 6.0)]);
    }

    #[test]
    fn a_shortened_turn_takes_just_the_time_that_fits() {
        for (side, nodes) in SIDES {
            for whole_s in [12.0, 90.0] {
                let length = Length::of(side, nodes, Length::seconds_within(side, nodes, whole_s));
                assert_eq!(length.lead_in_s + length.measured_s, whole_s, "{side:?}");
            }
        }
        assert!(Length::seconds_within(Kafka, 3, 2.0) < 0.0);
    }
}
