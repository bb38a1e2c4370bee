//! The result of a measurement: the figures that each system under test has reached in each run of the load.
//!
//! A *side* is a system under test. A *turn* is one load against one side, and a *round* has one turn of each side.
//! Why a ratio is taken within a round: the speed of a shared machine changes from one round to the next.

use std::collections::BTreeMap;
use std::fmt;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::statistics::Spread;

/// A quantity that is measured in a turn, such as the rate or the p99 latency.
#[derive(Clone, Copy)]
pub(crate) struct Figure<'a> {
    /// The figure's name in the stored results.
    pub key: &'a str,
    /// The figure's heading in the docs. It is empty for a figure that the docs do not show.
    pub heading: &'a str,
}

impl<'a> Figure<'a> {
    pub(crate) const fn new(key: &'a str, heading: &'a str) -> Self {
        Self { key, heading }
    }

    /// Whether the figure is a rate. Among the figures of a load, all others are costs or times.
    pub(crate) fn is_higher_better(self) -> bool {
        [RATE.key, MB_PER_S.key].contains(&self.key)
    }
}

/// The number of records per second. If a load consists of commits, rebalances or transactions, it counts those.
pub(crate) const RATE: Figure = Figure::new("msgs_per_s", "records/s");
pub(crate) const MB_PER_S: Figure = Figure::new("mb_per_s", "MB/s");
pub(crate) const P50: Figure = Figure::new("p50_ms", "p50, ms");
pub(crate) const P99: Figure = Figure::new("p99_ms", "p99, ms");
/// The brokers' CPU time for each GB of record values.
pub(crate) const CPU: Figure = Figure::new("cpu_s_per_gb", "CPU, s/GB");
/// The brokers' CPU time for each record, commit, rebalance or transaction.
pub(crate) const CPU_EACH: Figure = Figure::new("cpu_us_each", "CPU for each, µs");
/// The bytes that a replica writes for each byte of record values.
pub(crate) const WRITTEN: Figure = Figure::new("write_amplification", "bytes written");
/// How often in a second the brokers' threads give up their processor to wait.
pub(crate) const SLEEPS: Figure = Figure::new("sleeps_per_s", "");
/// The mean number of records in the batches that the producers have sent.
pub(crate) const BATCH: Figure = Figure::new("records_per_batch", "batch");
pub(crate) const COMMIT_P50: Figure = Figure::new("commit_p50_ms", "p50 of the commit, ms");
/// The longest time for which the clients made no progress after a leader failed.
pub(crate) const PAUSE: Figure = Figure::new("gap_ms", "pause, ms");
/// The broker's memory for each idle connection.
pub(crate) const KIB_EACH: Figure = Figure::new("kib_each", "memory of each, KiB");

/// A system under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Side {
    /// This broker.
    Chronik,
    /// Apache Kafka, which acknowledges without a flush.
    Kafka,
    /// This broker with 15 shards, as on a machine with 16 cores.
    #[value(name = "chronik-15")]
    #[serde(rename = "chronik-15")]
    Chronik15,
    /// Apache Kafka with `flush.messages=1`.
    KafkaFlush,
    /// Apache Kafka in turns that are three times as long. Its figures are those of `kafka` if that side has settled.
    KafkaLong,
    /// A program that only receives, checksums, writes and answers. It takes the loads of the raw client.
    Floor,
    /// This broker without the row's feature, and without --set.
    Baseline,
}

impl Side {
    pub(crate) fn name(self) -> String {
        self.to_possible_value().expect("no side is hidden").get_name().to_owned()
    }

    /// The side whose brokers this side uses. All Kafkas share theirs, because they differ only in topics and turns.
    pub(crate) fn served_by(self) -> Side {
        if matches!(self, Side::KafkaFlush | Side::KafkaLong) { Side::Kafka } else { self }
    }

    /// The side that differs from this one at most in the length of its turns, and so has the same warm-up.
    pub(crate) fn in_usual_turns(self) -> Side {
        if self == Side::KafkaLong { Side::Kafka } else { self }
    }
}

/// The figures of one run of a load against one side, by their keys. The map is empty if the run has failed.
#[derive(Clone, Default, Deserialize, Serialize)]
pub(crate) struct Turn(pub BTreeMap<String, f64>);

impl Turn {
    /// Makes a figure of every number in the JSON. The key of a nested number is its path, such as `lag.p99` or
    /// `pair.0`.
    pub(crate) fn from_json(figures: &Value) -> Self {
        Self::default().with_json("", figures)
    }

    fn with_json(self, path: &str, value: &Value) -> Self {
        let nested = |turn: Self, key: &dyn fmt::Display, inner| turn.with_json(&format!("{path}.{key}"), inner);
        match value {
            Value::Object(fields) => fields.iter().fold(self, |turn, (key, inner)| nested(turn, key, inner)),
            Value::Array(list) => list.iter().enumerate().fold(self, |turn, (key, inner)| nested(turn, &key, inner)),
            other => self.with(Figure::new(path.trim_start_matches('.'), ""), other.as_f64()),
        }
    }

    /// Adds a figure to the turn, unless its value is `None` or not finite, as after a division by zero.
    pub(crate) fn with(mut self, Figure { key, .. }: Figure, value: impl Into<Option<f64>>) -> Self {
        self.0.extend(value.into().filter(|value| value.is_finite()).map(|value| (key.to_owned(), value)));
        self
    }

    pub(crate) fn get(&self, Figure { key, .. }: Figure) -> Option<f64> {
        self.0.get(key).copied()
    }
}

impl fmt::Display for Turn {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        self.0.iter().try_for_each(|(key, value)| write!(formatter, "  {key} {value:.2}"))
    }
}

/// The whole result of a row: for each side, the figures of its runs, in the order of the rounds.
#[derive(Clone, Default, Deserialize, Serialize)]
pub(crate) struct Turns(pub BTreeMap<Side, Vec<Turn>>);

impl Turns {
    /// The median, the lowest and the highest value of a side's figure over the rounds.
    pub(crate) fn spread(&self, side: Side, figure: Figure) -> Option<Spread> {
        Spread::of(self.0.get(&side)?.iter().filter_map(|turn| turn.get(figure)).collect())
    }

    pub(crate) fn median(&self, side: Side, figure: Figure) -> Option<f64> {
        self.spread(side, figure).map(|spread| spread.median)
    }

    /// Divides Chronik's figure by that of the `other` side in each round, and returns the spread of these ratios. A
    /// round in which either side lacks the figure does not count.
    pub(crate) fn ratio(&self, other: Side, figure: Figure) -> Option<Spread> {
        let rounds = self.0.get(&Side::Chronik)?.iter().zip(self.0.get(&other)?);
        let ratios = rounds.filter_map(|(ours, theirs)| Some(ours.get(figure)? / theirs.get(figure)?));
        Spread::of(ratios.filter(|ratio| ratio.is_finite()).collect())
    }

    /// Returns the result as if `own` had been the only Chronik: its turns are those of the side Chronik.
    pub(crate) fn seen_from(&self, own: Side) -> Option<Turns> {
        let mut sides = self.0.clone();
        sides.remove(&Side::Chronik15);
        sides.insert(Side::Chronik, self.0.get(&own)?.clone());
        Some(Turns(sides))
    }

    pub(crate) fn failed_count(&self) -> usize {
        self.0.values().flatten().filter(|turn| turn.0.is_empty()).count()
    }
}
