//! What the clients of a run have really sent and received, which the settings alone do not tell.
//!
//! Why: a client fills its batches while it waits for the broker, so two brokers can get different batches from the
//!   same settings.

use serde::{Deserialize, Serialize};

/// The totals of what the clients sent and received in the whole run, including the warm-up and retries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Traffic {
    /// The number of record batches that the producers have sent.
    pub batches: u64,
    /// The number of records in the batches that the producers have sent.
    pub records: u64,
    /// The mean number of records in a sent batch. `None` if no batch was sent.
    pub records_per_batch: Option<f64>,
    /// The size of the acknowledged records' values, before compression.
    pub value_bytes: u64,
    /// The size of the producers' requests, without the overhead of TLS and TCP.
    pub sent_bytes: u64,
    /// The size of the responses that all consumers have received.
    pub received_bytes: u64,
    pub fetches: u64,
    /// The number of fetches that continued a fetch session, and so named only the partitions that had changed.
    pub session_fetches: u64,
    /// The number of offset commits that the consumers have sent.
    pub commits: u64,
    /// The sum of the pauses that the brokers have asked for because of quotas.
    pub throttled_ms: u64,
}

impl Traffic {
    pub(crate) fn on_throttled(&mut self, throttle_time_ms: i32) {
        self.throttled_ms += u64::try_from(throttle_time_ms).unwrap_or(0);
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.batches += other.batches;
        self.records += other.records;
        self.records_per_batch = (self.batches > 0).then(|| self.records as f64 / self.batches as f64);
        self.value_bytes += other.value_bytes;
        self.sent_bytes += other.sent_bytes;
        self.received_bytes += other.received_bytes;
        self.fetches += other.fetches;
        self.session_fetches += other.session_fetches;
        self.commits += other.commits;
        self.throttled_ms += other.throttled_ms;
    }
}

impl std::iter::Sum for Traffic {
    fn sum<Parts: Iterator<Item = Self>>(parts: Parts) -> Self {
        let mut sum = Self::default();
        parts.for_each(|part| sum.add(&part));
        sum
    }
}

/// How fast the records of `--backlog` were read while the producers kept sending.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct BacklogFigures {
    pub records: u64,
    /// The number of the backlog's records that were read. It is less than `records` if the run ended first.
    pub records_read: u64,
    /// The time from the start of the measurement until the last record of the backlog was read.
    pub elapsed_s: f64,
    pub mb_per_s: f64,
}
