//! Remembers for which partitions a connection has refused a batch, until it can tell their shards.
//!
//! *Why*: a leader believes an unexpected sequence number only if no earlier batch has come on the same connection
//! (`shard::replicas::produce::marks`), and it does not see these batches.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use mesh::message::{Arrival, ConnectionId};
use model::{Monotonic, PartitionId};

/// Beyond this, the connection takes a new id instead, which voids all its marks.
const PARTITIONS_MAX: usize = 64;

#[derive(Default)]
pub(crate) struct RefusedBatches {
    connection: Cell<Option<ConnectionId>>,
    partitions: RefCell<BTreeSet<PartitionId>>,
}

impl RefusedBatches {
    pub(super) fn arrival(&self, received: Monotonic) -> Arrival {
        let connection = self.connection.get().unwrap_or(ConnectionId(received));
        self.connection.set(Some(connection));
        Arrival { connection, received }
    }

    pub(super) fn on_refused(&self, partition: PartitionId) {
        let partitions = &mut *self.partitions.borrow_mut();
        if partitions.insert(partition) && partitions.len() > PARTITIONS_MAX {
            partitions.clear();
            self.connection.set(None);
        }
    }

    /// Whether a batch for this partition was refused since the last call.
    #[inline]
    pub(super) fn take(&self, partition: PartitionId) -> bool {
        self.partitions.borrow_mut().remove(&partition)
    }
}
