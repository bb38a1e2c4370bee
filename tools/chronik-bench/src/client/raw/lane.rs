//! One connection of the raw client, and what it remembers of its requests.

use crate::client::connection::Connection;

/// One connection of the raw client. The audit calls the ordered stream of records that it sends a "lane".
pub(super) struct Lane {
    pub connection: Connection<RequestKind>,
    pub broker: i32,
    /// The lane id in each record of this connection, by which the audit checks the records' order.
    pub id: u32,
    /// For each partition, the audit's sequence number of the next record on this connection.
    pub sequences: Vec<u64>,
}

/// What a request in flight is.
#[derive(Debug)]
pub(crate) enum RequestKind {
    Produce(Vec<SentBatch>),
    /// An ApiVersions request, to measure the latency of a request that writes nothing.
    Probe,
}

impl RequestKind {
    pub(crate) fn records(&self) -> u64 {
        match self {
            Self::Produce(parts) => parts.iter().map(|part| part.records).sum(),
            Self::Probe => 0,
        }
    }

    /// Number of records in the request, but at least 1, so that an empty request also counts as outstanding.
    pub(crate) fn outstanding(&self) -> u64 {
        self.records().max(1)
    }
}

/// One batch of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SentBatch {
    pub partition: u32,
    /// The audit's sequence number of the batch's first record.
    pub base_sequence: u64,
    pub records: u64,
    /// Total size of the record values, in bytes.
    pub bytes: u64,
}
