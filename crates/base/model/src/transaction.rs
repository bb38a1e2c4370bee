//! What the coordinator of a transaction and the leaders of its partitions say to each other.

use serde::{Deserialize, Serialize};

use crate::{PartitionId, ProducerId};

/// One instance of a producer. A higher epoch fences the lower ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Producer {
    pub id: ProducerId,
    pub epoch: i16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Outcome {
    Abort,
    Commit,
}

/// The control batch that ends a transaction in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marker {
    pub producer: Producer,
    /// The leader epoch of the coordinator's partition.
    pub coordinator_epoch: i32,
    pub outcome: Outcome,
}

/// A leader has got the first batch of a transaction for these partitions, and asks the coordinator before it appends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enlist {
    pub transactional_id: String,
    pub producer: Producer,
    pub partitions: Vec<PartitionId>,
    /// Version 2 (KIP-890): the partitions are added. In version 1 the client has added them, which is only verified.
    pub is_v2: bool,
}

/// The partitions belong to the open transaction, and the record that says so is replicated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enlisted {
    pub coordinator_epoch: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum EnlistError {
    /// It is elsewhere, loads, cannot replicate, or is still ending the previous transaction. Try again.
    #[error("the coordinator of the transaction is not available")]
    Unavailable,
    #[error("fenced by a newer producer epoch")]
    Fenced,
    #[error("the producer id does not belong to the transactional id")]
    WrongProducer,
    #[error("the partition is not part of an open transaction")]
    NotAdded,
    #[error("the transaction has too many partitions")]
    OverLimit,
    /// A batch of version 1 has met the end of its transaction. Only its client may repeat it: if the leader asked again,
    /// a batch that the client has given up could become part of the next transaction.
    #[error("the transaction is ending")]
    Ending,
}
