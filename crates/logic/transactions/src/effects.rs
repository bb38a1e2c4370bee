//! What the coordinator of transactions asks of its caller, beside responses and writes.

use std::sync::Arc;

use model::PartitionId;
use model::transaction::Marker;

use crate::Response;

pub type Effect = model::coordinator::Effect<Response, Action>;
pub type Effects = model::coordinator::Effects<Response, Action>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// The outcome of a transaction is replicated. Write its marker to each partition that still exists.
    SendMarkers {
        transactional_id: Arc<str>,
        marker: Marker,
        is_v2: bool,
        /// The offset of the record with the outcome. It identifies the transaction, also under TV1.
        prepare_offset: i64,
        partitions: Vec<PartitionId>,
    },
    /// For the log: a transaction is being aborted because it was open for too long.
    TimedOut { transactional_id: Arc<str>, timeout_ms: i32 },
    /// For the log: a request was refused, and its response has no field for the reason.
    OverLimit { transactional_id: Arc<str>, limit: Limit },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Limit {
    #[error("its partition of __transaction_state holds too many transactional ids")]
    Ids,
    #[error("the transaction has too many partitions or topics")]
    Partitions,
    #[error("the memory for transactional ids is used up")]
    Memory,
}
