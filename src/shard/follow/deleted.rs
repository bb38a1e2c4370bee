//! Tells leaders up to which offset this shard's followers have deleted records. Followers delete records only after
//! their leaders have.
//!
//! *Invariants*: a leader is told of a deletion only after a checkpoint with the new log start is durable, so that no
//! restart brings the records back. One checkpoint serves all partitions that have deleted records meanwhile.

use std::cell::RefCell;
use std::rc::Rc;

use model::PartitionId;
use runtime::local::Notify;
use runtime::shortage;

use crate::shard::Shard;
use crate::shard::replica::Role;

/// Partitions whose followers on this shard have deleted records, and whose leaders must be told.
#[derive(Default)]
pub(crate) struct Deletions {
    partitions: RefCell<Vec<PartitionId>>,
    come: Notify,
}

impl Shard {
    /// A follower's log start offset has risen: its leader will be told.
    pub(crate) fn tell_deleted_later(&self, id: PartitionId) {
        self.deletions.partitions.borrow_mut().push(id);
        self.deletions.come.notify();
    }
}

/// Reports new log start offsets to the leaders, for as long as the shard lives.
pub(crate) async fn tell(shard: Rc<Shard>) {
    loop {
        shard.deletions.come.notified().await;
        let ids = std::mem::take(&mut *shard.deletions.partitions.borrow_mut());
        while shard.write_checkpoint().await.is_err() {
            shard.rt.sleep(shortage::NO_SPACE_RETRY).await;
        }
        let state = shard.state.borrow();
        for id in ids {
            if let Some(Role::Follower(following)) = state.partitions.get(&id).map(|replica| &replica.role)
                && let Some(stream) = &following.stream
            {
                stream.tell_log_start(id);
            }
        }
    }
}
