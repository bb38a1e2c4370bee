//! Lets subscriptions and share groups wait for more records, without polling: the high watermark wakes them.

use std::cell::RefCell;
use std::rc::Rc;

use mesh::message::Slot;
use model::PartitionId;
use replication::WatchTicket;
use runtime::local::Notify;
use slab::Slab;

use super::Replicas;
use super::subscriptions::WokenSubscriptions;

/// A task, or a fetch session's subscription to a partition, that a replica wakes when the replica's offsets move or it
/// stops leading or following.
pub(crate) enum OffsetWaiter {
    Task(Rc<Notify>),
    Subscription(Rc<WokenSubscriptions>, Slot),
}

impl OffsetWaiter {
    pub(super) fn wake(&self) {
        match self {
            OffsetWaiter::Task(moved) => moved.notify(),
            OffsetWaiter::Subscription(woken, slot) => woken.add(*slot),
        }
    }

    /// Whether both values stand for the same task or subscription.
    pub(super) fn is_same_waiter(&self, other: &OffsetWaiter) -> bool {
        match (self, other) {
            (OffsetWaiter::Task(one), OffsetWaiter::Task(other)) => Rc::ptr_eq(one, other),
            (OffsetWaiter::Subscription(one, slot), OffsetWaiter::Subscription(other, same)) => {
                Rc::ptr_eq(one, other) && slot == same
            }
            (OffsetWaiter::Task(_) | OffsetWaiter::Subscription(..), _) => false,
        }
    }
}

/// The waiters that are registered with leaders. A leader knows a waiter only by its ticket.
#[derive(Default)]
pub(super) struct OffsetWaiters(RefCell<Slab<OffsetWaiter>>);

impl OffsetWaiters {
    pub(super) fn insert(&self, waiter: OffsetWaiter) -> WatchTicket {
        WatchTicket(self.0.borrow_mut().insert(waiter) as u64)
    }

    /// Wakes the waiter with this ticket, unless it has been removed.
    pub(super) fn wake(&self, ticket: WatchTicket) {
        if let Some(waiter) = self.0.borrow().get(ticket.0 as usize) {
            waiter.wake();
        }
    }

    fn remove(&self, ticket: WatchTicket) -> OffsetWaiter {
        self.0.borrow_mut().remove(ticket.0 as usize)
    }
}

/// A task's registration with a leader, which ends when this value is dropped.
struct WatchGuard<'a> {
    replicas: &'a Replicas,
    partition: PartitionId,
    ticket: WatchTicket,
}

impl Drop for WatchGuard<'_> {
    fn drop(&mut self) {
        self.replicas.end_watch(self.partition, self.ticket);
    }
}

impl Replicas {
    /// Notifies `moved` whenever the offsets of a leader move or its role ends, for as long as `work` runs.
    pub(crate) async fn with_offset_watch<T>(
        &self,
        id: PartitionId,
        moved: Rc<Notify>,
        work: impl Future<Output = T>,
    ) -> T {
        let ticket = self.offset_waiters.insert(OffsetWaiter::Task(moved));
        if let Some(leading) = self.table_mut().leading(id) {
            leading.leader.on_watch_begun(ticket);
        }
        let _watch = WatchGuard { replicas: self, partition: id, ticket };
        work.await
    }

    /// Ends the registration with this ticket, and returns its waiter.
    pub(super) fn end_watch(&self, id: PartitionId, ticket: WatchTicket) -> OffsetWaiter {
        if let Some(leading) = self.table_mut().leading(id) {
            leading.leader.on_watch_ended(ticket);
        }
        self.offset_waiters.remove(ticket)
    }
}
