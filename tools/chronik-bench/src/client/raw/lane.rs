//! One connection of the raw client, and what it remembers of its requests.

use crate::client::connection::Connection;

pub(super) struct Lane {
    pub connection: Connection<Kind>,
    pub broker: i32,
    /// Names the ordered stream of records that this connection sends.
    pub id: u32,
    /// The next sequence of each partition.
    pub sequences: Vec<u64>,
}

#[derive(Debug)]
pub(crate) enum Kind {
    Produce(Vec<Part>),
    /// An ApiVersions request, to measure the latency of a request that writes nothing.
    Probe,
}

impl Kind {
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
pub(crate) struct Part {
    pub partition: u32,
    /// Sequence of its first record.
    pub base_sequence: u64,
    pub records: u64,
    /// Total size of the record values, in bytes.
    pub bytes: u64,
}
