//! Lets subscriptions and share groups wait for more records, without polling: the high watermark wakes them.

use std::rc::Rc;

use mesh::message::{Isolation, Slot};
use model::PartitionId;
use replication::FetchTicket;
use runtime::local::Notify;

use super::subscriptions::Changed;
use super::{LocalReplica, Replicas};

/// What a replica wakes when its offsets move or its role ends.
pub(crate) enum Waiter {
    Task(Rc<Notify>),
    Subscription(Rc<Changed>, Slot),
}

impl Waiter {
    pub(super) fn wake(&self) {
        match self {
            Waiter::Task(moved) => moved.notify(),
            Waiter::Subscription(changed, slot) => changed.add(*slot),
        }
    }

    pub(super) fn is(&self, other: &Waiter) -> bool {
        match (self, other) {
            (Waiter::Task(one), Waiter::Task(other)) => Rc::ptr_eq(one, other),
            (Waiter::Subscription(one, slot), Waiter::Subscription(other, same)) => {
                Rc::ptr_eq(one, other) && slot == same
            }
            (Waiter::Task(_) | Waiter::Subscription(..), _) => false,
        }
    }
}

/// A task that is registered with a leader. Dropping this ends the registration.
struct Watch<'a> {
    replicas: &'a Replicas,
    partition: PartitionId,
    ticket: FetchTicket,
}

impl Drop for Watch<'_> {
    fn drop(&mut self) {
        self.replicas.end_watch(self.partition, self.ticket);
    }
}

impl Replicas {
    /// Notifies `moved` whenever the offsets of a leader move or its role ends, for as long as `work` runs.
    pub(crate) async fn watching<T>(&self, id: PartitionId, moved: Rc<Notify>, work: impl Future<Output = T>) -> T {
        let ticket = FetchTicket(self.watches.borrow_mut().insert(Waiter::Task(moved)) as u64);
        if let Some(leading) = self.table_mut().leading(id) {
            leading.leader.on_fetch_parked(ticket);
        }
        let _watch = Watch { replicas: self, partition: id, ticket };
        work.await
    }

    pub(super) fn end_watch(&self, id: PartitionId, ticket: FetchTicket) -> Waiter {
        if let Some(leading) = self.table_mut().leading(id) {
            leading.leader.on_fetch_left(ticket);
        }
        self.watches.borrow_mut().remove(ticket.0 as usize)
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
}
