//! Loads Apache Kafka until its rate stops rising: its JVM needs minutes to compile the hot paths.
//!
//! A pass runs a few loads of small requests, which cover producing with and without a flush, idempotence and fetching.
//! Its score is the geometric mean of their rates.
//! Why groups of passes are compared: a single pass varies more than the JVM gains in it.

use std::time::Instant;

use serde::{Deserialize, Serialize};

use super::sides::{Brokers, Side};
use super::turn;
use crate::shapes::Shape;

const PASS: [(&str, Side); 4] = [
    ("unbatched", Side::Kafka),
    ("one-window", Side::Kafka),
    ("one-window", Side::KafkaFlush),
    ("tail-100", Side::Kafka),
];
const LOAD_SECONDS: f64 = 2.0;
/// Kafka is warm when this many passes are together at most [`RISE_MAX`] times as fast as the same number before them.
const PASSES: usize = 3;
const RISE_MAX: f64 = 1.03;

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct WarmUp {
    pub seconds: f64,
    /// Whether the time ran out before the rate had stopped rising.
    pub hit_cap: bool,
    /// Records per second of each pass.
    pub scores: Vec<f64>,
}

pub(super) fn run(kafka: &Brokers, cap_s: f64) -> WarmUp {
    let (started, mut scores) = (Instant::now(), Vec::new());
    let has_time = || started.elapsed().as_secs_f64() < cap_s;
    while has_time() && !has_levelled(&scores) {
        let rate = |(name, side): &(&str, Side)| {
            let rate = turn::rehearse(&kafka.as_side(*side), Shape::named(name), LOAD_SECONDS);
            // A cold Kafka may fail records. Such a pass has no score.
            rate.inspect_err(|error| eprintln!("warming Kafka with {name}: {error:#}")).ok()
        };
        let rates: Vec<f64> = PASS.iter().take_while(|_| has_time()).filter_map(rate).collect();
        if rates.len() == PASS.len() {
            let score = rates.iter().product::<f64>().powf(1.0 / PASS.len() as f64);
            println!("warming Kafka: {score:.0} records/s after {:.0} s", started.elapsed().as_secs_f64());
            scores.push(score);
        }
    }
    WarmUp { seconds: started.elapsed().as_secs_f64(), hit_cap: !has_levelled(&scores), scores }
}

fn has_levelled(scores: &[f64]) -> bool {
    let mut sums = scores.rchunks_exact(PASSES).map(|passes| passes.iter().sum::<f64>());
    sums.next().zip(sums.next()).is_some_and(|(last, before)| last <= before * RISE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_slow_pass_does_not_end_the_warm_up() {
        let scores = [10.0, 20.0, 30.0, 40.0, 50.0, 35.0, 60.0, 61.0, 59.0, 60.0, 62.0, 61.0];
        assert_eq!((0..=scores.len()).find(|passes| has_levelled(&scores[..*passes])), Some(12));
    }
}
