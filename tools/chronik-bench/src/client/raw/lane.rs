//! One connection of the raw client, and what it remembers of its requests.

use crate::client::connection::Connection;

/// One connection of the raw client to a broker, with the state for numbering the records that it sends.
pub(super) struct BrokerConnection {
    pub connection: Connection<RequestKind>,
    pub broker: i32,
    /// This connection's id, which is written into each record's value (`Identity::lane`), so that `--audit` can check
    /// the order of each connection's records.
    pub audit_id: u32,
    /// For each partition, the sequence number of the next record on this connection. `--audit` uses these numbers to
    /// find lost, repeated and reordered records.
    pub next_audit_sequences: Vec<u64>,
}

/// The kind of a request that awaits its response, with what the client needs to count that response.
#[derive(Debug)]
pub(crate) enum RequestKind {
    Produce(Vec<SentBatch>),
    /// An ApiVersions request, to measure the latency of a request that writes nothing.
    Probe,
}

impl RequestKind {
    pub(crate) fn record_count(&self) -> u64 {
        match self {
            Self::Produce(parts) => parts.iter().map(|part| part.record_count).sum(),
            Self::Probe => 0,
        }
    }

    /// Returns the number of records in the request, but at least 1, so that a probe, which has no records, also counts
    /// as outstanding.
    pub(crate) fn record_count_or_one(&self) -> u64 {
        self.record_count().max(1)
    }
}

/// What the client remembers of one batch of a produce request, until the response arrives.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SentBatch {
    pub partition: u32,
    /// The sequence number that `--audit` checks (`Identity::sequence`), for the batch's first record.
    pub first_audit_sequence: u64,
    pub record_count: u64,
    pub value_bytes: u64,
}
