//! Lets fetches wait for more records, without polling: the high watermark wakes them.

use std::rc::Rc;

use futures_lite::future::or;
use mesh::message::{Isolation, ShardWatch, Slot, Watched};
use model::PartitionId;
use replication::FetchTicket;
use runtime::local::Notify;

use super::subscriptions::Changed;
use super::{LocalReplica, Readers, Replicas, Role};

/// What a replica wakes when its offsets move or its role ends.
pub(crate) enum Waiter {
    Task(Rc<Notify>),
    /// One partition of a subscription.
    Session(Rc<Changed>, Slot),
}

impl Waiter {
    pub(super) fn wake(&self) {
        match self {
            Waiter::Task(moved) => moved.notify(),
            Waiter::Session(changed, slot) => changed.add(*slot),
        }
    }

    pub(super) fn is(&self, other: &Waiter) -> bool {
        match (self, other) {
            (Waiter::Task(one), Waiter::Task(other)) => Rc::ptr_eq(one, other),
            (Waiter::Session(one, slot), Waiter::Session(other, same)) => Rc::ptr_eq(one, other) && slot == same,
            (Waiter::Task(_) | Waiter::Session(..), _) => false,
        }
    }
}

/// A watch that is registered with its partitions. Dropping it ends the registration.
struct Parked<'a> {
    replicas: &'a Replicas,
    call: &'a Watched,
    ticket: FetchTicket,
    moved: Rc<Notify>,
    /// The followers among its partitions.
    on_followers: Vec<Rc<Readers>>,
}

impl Replicas {
    /// Resolves once the requested minimum number of bytes can be read, a partition cannot be read any more from the
    /// requested offset, or the caller has stopped waiting.
    pub(crate) async fn watch(&self, call: ShardWatch) {
        let parked = self.park(&call.watched, Rc::default());
        let ready = async {
            while !parked.is_ready() {
                parked.moved.notified().await;
            }
        };
        or(async { _ = call.is_over.await }, ready).await;
    }

    /// Notifies `moved` whenever the offsets of a leader move or its role ends, for as long as `work` runs.
    pub(crate) async fn watching<T>(&self, id: PartitionId, moved: Rc<Notify>, work: impl Future<Output = T>) -> T {
        let parts = vec![(id, i64::MIN)];
        let watched = Watched { parts, bytes_min: 0, isolation: Isolation::ReadUncommitted, may_follow: false };
        let _parked = self.park(&watched, moved);
        work.await
    }

    /// The size of what a consumer can read from `offset` on; `None`: only a read can tell.
    pub(super) fn readable_bytes(&self, replica: &LocalReplica, offset: i64, isolation: Isolation) -> Option<usize> {
        if replica.is_only_in_store(offset) && offset < self.readable_end(replica, isolation) {
            return self.remote.is_pending(replica.id, offset).then_some(0);
        }
        let is_readable = offset >= replica.start_offset() && replica.log.is_offline().is_none();
        is_readable.then(|| replica.log.readable_bytes(offset, self.readable_end(replica, isolation)))
    }

    /// The first offset that a consumer may not read. A follower goes by its own high watermark.
    pub(crate) fn readable_end(&self, replica: &LocalReplica, isolation: Isolation) -> i64 {
        let high_watermark = replica.role.offsets().high_watermark().0;
        match isolation {
            Isolation::ReadUncommitted => high_watermark,
            // After a crash, the log may begin below the tier's local start again, until it is trimmed.
            Isolation::ReadCommitted => {
                replica.log.last_stable_offset(high_watermark).max(replica.local_start_offset())
            }
        }
    }

    fn park<'a>(&'a self, call: &'a Watched, moved: Rc<Notify>) -> Parked<'a> {
        let table = &mut *self.table_mut();
        let ticket = FetchTicket(self.watches.borrow_mut().insert(Waiter::Task(moved.clone())) as u64);
        let mut on_followers = Vec::new();
        for (partition, offset) in &call.parts {
            match table.get_mut(*partition).map(|replica| &mut replica.role) {
                Some(Role::Leader(leading)) => leading.leader.on_fetch_parked(ticket, *offset),
                Some(Role::Follower(following)) if call.may_follow && self.serves_readers(*partition, following) => {
                    on_followers.push(following.readers(*partition));
                }
                Some(Role::Follower(_)) | None => {}
            }
        }
        on_followers.iter().for_each(|readers| readers.park(Waiter::Task(moved.clone())));
        Parked { replicas: self, call, ticket, moved, on_followers }
    }
}

impl Parked<'_> {
    fn is_ready(&self) -> bool {
        let table = &mut *self.replicas.table_mut();
        let mut bytes = 0;
        for (partition, offset) in &self.call.parts {
            let served = table.get(*partition).filter(|replica| match &replica.role {
                Role::Leader(_) => true,
                Role::Follower(following) => {
                    self.call.may_follow && self.replicas.serves_readers(*partition, following)
                }
            });
            match served.and_then(|replica| self.replicas.readable_bytes(replica, *offset, self.call.isolation)) {
                Some(readable) => bytes += readable,
                None => return true,
            }
        }
        bytes >= self.call.bytes_min.max(1)
    }
}

impl Drop for Parked<'_> {
    fn drop(&mut self) {
        let table = &mut *self.replicas.table_mut();
        self.on_followers.iter().for_each(|readers| readers.unpark(&Waiter::Task(self.moved.clone())));
        self.replicas.watches.borrow_mut().remove(self.ticket.0 as usize);
        for (partition, _) in &self.call.parts {
            if let Some(leader) = table.get_mut(*partition).and_then(|replica| replica.role.leader_mut()) {
                leader.on_fetch_left(self.ticket);
            }
        }
    }
}
