//! The call that imports another cluster's batches at their own offsets, and its outcomes.

use std::ops::Range;

use bytes::Bytes;
use model::{Monotonic, PartitionId};

use super::ProduceError;

/// See [`super::ShardRequest::Import`].
pub struct ShardImport {
    /// Deadline for waiting on other replicas, derived from the request's timeout.
    pub deadline: Monotonic,
    pub parts: Vec<ImportPart>,
}

pub struct ImportPart {
    pub partition: PartitionId,
    /// From the log end that the sender expects to the new one.
    pub span: Range<i64>,
    /// Checked batches, whose offsets rise within the span.
    pub batches: Bytes,
}

/// The offsets of the log after the import.
pub type ImportOutcome = Result<Range<i64>, ImportError>;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ImportError {
    /// A part of the span may have been appended.
    #[error(transparent)]
    Produce(#[from] ProduceError),
    #[error("the topic takes no imports: it has been promoted, or was not created by `chronik take-over`")]
    NotImporting,
    /// Has the offsets of the log. Nothing was appended.
    #[error("the log ends at offset {}", .0.end)]
    EndsElsewhere(Range<i64>),
}
