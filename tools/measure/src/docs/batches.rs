//! Decides whether a ratio to Kafka needs a remark about the client's batches, and words that remark.
//!
//! Why: a real client fills a batch while it waits for the broker. With the same settings it may send one broker single
//!   records and the other broker large batches. The ratio of their rates then compares different requests.

use super::number;
use crate::table::Row;
use crate::turns::{BATCH, Side, Turns};

/// Two sides got clearly different batches if one side's records per batch exceed the other's by this factor.
const DIFFERENT_FACTOR: f64 = 1.2;

/// A reason for a reader to distrust the ratios of a row to one of the Kafka sides.
pub(super) enum BatchRemark {
    /// The client sent clearly different batches. The numbers are the records per batch, as medians of the rounds.
    Different { other_side: Side, chronik_records: f64, other_records: f64 },
    /// The stored result lacks the records per batch of at least one of the two sides.
    NotCompared,
}

impl BatchRemark {
    /// Returns `None` if the row's ratios to `other_side` need no remark.
    pub(super) fn of(row: &Row, turns: &Turns, other_side: Side) -> Option<Self> {
        let is_kafka = matches!(other_side, Side::Kafka | Side::KafkaFlush);
        if !row.has_real_producer || !is_kafka || !turns.0.contains_key(&other_side) {
            return None;
        }
        let records_per_batch = turns.median(Side::Chronik, BATCH).zip(turns.median(other_side, BATCH));
        let Some((chronik_records, other_records)) = records_per_batch else { return Some(Self::NotCompared) };
        let factor = chronik_records.max(other_records) / chronik_records.min(other_records);
        (factor > DIFFERENT_FACTOR).then_some(Self::Different { other_side, chronik_records, other_records })
    }

    /// The footnote sign that stands beside each affected figure.
    pub(super) fn sign(&self) -> &'static str {
        match self {
            Self::Different { .. } => "†",
            Self::NotCompared => "‡",
        }
    }
}

/// The footnote sign, after a space, for a row's ratios to `other_side`. It is empty if they need no remark.
pub(super) fn sign(row: &Row, turns: &Turns, other_side: Side) -> String {
    BatchRemark::of(row, turns, other_side).map(|remark| format!(" {}", remark.sign())).unwrap_or_default()
}

/// The footnotes that explain the signs, as Markdown paragraphs. Each remark comes with the Markdown that names
/// its row.
pub(super) fn footnotes(remarks: impl IntoIterator<Item = (String, BatchRemark)>) -> String {
    let mut text = String::new();
    let mut not_compared = Vec::new();
    for (name, remark) in remarks {
        match remark {
            BatchRemark::NotCompared => not_compared.push(name),
            BatchRemark::Different { other_side, chronik_records, other_records } => {
                let other = if other_side == Side::KafkaFlush { "flushing Kafka" } else { "Kafka" };
                text += &format!(
                    "{} In {name}, a batch had {} records for Chronik, and {} for {other}.\n\n",
                    remark.sign(),
                    number(chronik_records),
                    number(other_records),
                );
            }
        }
    }
    not_compared.dedup();
    if !not_compared.is_empty() {
        text += &format!(
            "{} The batches were not compared in {}. The client may have sent the brokers different ones.\n\n",
            BatchRemark::NotCompared.sign(),
            not_compared.join(", "),
        );
    }
    text
}
