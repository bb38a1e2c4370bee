//! The calls that belong to transactions.

use std::sync::Arc;

use metadata::image::Image;
use model::transaction::{Marker, Producer};
use model::{LeaderEpoch, PartitionId};
use serde::{Deserialize, Serialize};

use super::CoordinateGroup;

/// The transaction that a client's request names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InTransaction {
    pub id: Arc<str>,
    /// Whether the client leaves it to the partition's leader to add the partition (KIP-890).
    pub is_v2: bool,
}

impl InTransaction {
    /// Checked before the id is sent to its coordinator.
    pub fn has_valid_id(&self) -> bool {
        (1..=transactions::ID_BYTES).contains(&self.id.len())
    }
}

/// See [`super::ShardRequest::CoordinateTransaction`].
pub struct CoordinateTransaction {
    /// The partition of `__transaction_state` that stores the transactional id.
    pub partition: PartitionId,
    pub ask: TransactionRequest,
}

/// As [`super::GroupRequest`].
pub type TransactionRequest = Box<
    dyn FnOnce(
            &mut transactions::Transactions,
            &Image,
            transactions::Now,
            transactions::Ticket,
            &mut transactions::Effects,
        ) + Send
        + Sync,
>;

/// See [`super::ShardRequest::CommitInTransaction`].
pub struct CommitInTransaction {
    pub commit: CoordinateGroup,
    pub transaction: InTransaction,
    pub producer: Producer,
}

/// See [`super::ShardRequest::WriteMarker`]. It also goes between brokers.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct WriteMarker {
    pub partition: PartitionId,
    /// Only this leader takes the call, because only it knows which copies of the marker it has had.
    pub leader_epoch: LeaderEpoch,
    pub marker: Marker,
    pub is_v2: bool,
    /// Of the coordinator's record with the outcome; `None`: an operator aborts the transaction.
    pub prepare_offset: Option<i64>,
}

/// See [`super::ShardRequest::DescribeProducers`].
pub struct DescribeProducers(pub Vec<PartitionId>);
