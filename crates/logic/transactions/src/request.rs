//! The requests of clients, without what only the wire format needs.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::transaction::{Outcome, Producer};
use model::{PartitionId, ProducerId, TopicId};

use crate::Status;

/// Gives the name of a topic, or `None` if this broker knows no such topic.
pub type TopicNames<'a> = &'a dyn Fn(TopicId) -> Option<Arc<str>>;

/// InitProducerId with a transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitProducer {
    pub transactional_id: String,
    pub timeout_ms: i32,
    /// Given by a running producer that recovers from an error (KIP-360). It cannot fence a newer instance.
    pub current: Option<Producer>,
    /// An unused id. It is taken if the transactional id is new or its epochs are used up.
    pub spare_id: Option<ProducerId>,
}

/// AddPartitionsToTxn, or AddOffsetsToTxn with the group's partition of `__consumer_offsets`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddPartitions {
    pub transactional_id: String,
    pub producer: Producer,
    pub partitions: Vec<PartitionId>,
}

/// EndTxn.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndTransaction {
    pub transactional_id: String,
    pub producer: Producer,
    pub outcome: Outcome,
    pub is_v2: bool,
    /// An unused id. It is needed only under TV2, and only if the producer has [`crate::LAST_EPOCH`].
    pub spare_id: Option<ProducerId>,
}

/// The filters of ListTransactions. `None` lets everything pass.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListTransactions {
    pub statuses: Option<Vec<Status>>,
    pub producer_ids: Option<BTreeSet<ProducerId>>,
    /// Only ids whose latest transaction began more than this long ago.
    pub older_than_ms: Option<i64>,
}
