//! Tells fetch sessions which of their partitions have changed. Unlike a watch, a subscription outlasts a request.
//!
//! *Invariants*: a subscribed partition is parked with the role of its replica, which wakes it when its offsets move or
//! the role ends. Otherwise it is among the changed ones, or was reported as unreadable.
//! *Not here*: the session (`api::records::fetch::session`), whose budget also covers this memory.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use mesh::message::{Change, Changes, Isolation, Readable, Slot, Subscribe, SubscribedPart, Subscriber, TakeChanges};
use replication::FetchTicket;
use runtime::local::Notify;

use super::watch::Waiter;
use super::{Readers, Replicas, Role};
use crate::Map;

pub(super) struct Subscription {
    isolation: Isolation,
    may_follow: bool,
    parts: Map<Slot, Parked>,
    changed: Rc<Changed>,
}

/// The partitions of a subscription that have been woken since its last report.
#[derive(Default)]
pub(crate) struct Changed {
    slots: RefCell<BTreeSet<Slot>>,
    added: Notify,
}

struct Parked {
    part: SubscribedPart,
    ticket: FetchTicket,
    on_follower: Option<Rc<Readers>>,
}

impl Changed {
    pub(super) fn add(&self, slot: Slot) {
        self.slots.borrow_mut().insert(slot);
        self.added.notify();
    }
}

impl Replicas {
    pub(crate) fn subscribe(&self, call: Subscribe) {
        let Subscribe { subscriber, isolation, may_follow, removed, added } = call;
        let mut all = self.subscriptions.borrow_mut();
        let subscription = all.entry(subscriber).or_insert_with(|| Subscription {
            isolation,
            may_follow,
            parts: Map::default(),
            changed: Rc::default(),
        });
        let changed = &subscription.changed;
        for slot in removed.into_iter().chain(added.iter().map(|part| part.slot)) {
            if let Some(parked) = subscription.parts.remove(&slot) {
                self.end_part(parked, changed);
            }
        }
        for part in added {
            let waiter = Waiter::Session(changed.clone(), part.slot);
            let ticket = FetchTicket(self.watches.borrow_mut().insert(waiter) as u64);
            let mut parked = Parked { part, ticket, on_follower: None };
            if !self.park_part(&mut parked, changed, subscription.may_follow) || !self.is_as_read(&part) {
                changed.add(part.slot);
            }
            subscription.parts.insert(part.slot, parked);
        }
    }

    pub(crate) fn unsubscribe(&self, subscriber: Subscriber) {
        let Some(Subscription { parts, changed, .. }) = self.subscriptions.borrow_mut().remove(&subscriber) else {
            return;
        };
        parts.into_values().for_each(|parked| self.end_part(parked, &changed));
        changed.added.notify();
    }

    pub(crate) async fn take_changes(&self, call: TakeChanges) -> Changes {
        loop {
            let (changes, changed) = match self.subscriptions.borrow_mut().get_mut(&call.subscriber) {
                Some(subscription) => (self.report(subscription), Some(subscription.changed.clone())),
                None => (Vec::new(), None),
            };
            match changed.filter(|_| call.waits && changes.is_empty()) {
                Some(changed) => changed.added.notified().await,
                None => return Changes { shard: self.cx.id, changes },
            }
        }
    }

    fn report(&self, subscription: &mut Subscription) -> Vec<Change> {
        let Subscription { isolation, may_follow, parts, changed } = subscription;
        let changes = changed.slots.take().into_iter().filter_map(|slot| {
            let parked = parts.get_mut(&slot)?;
            // The replica may have a new role.
            self.unpark_part(parked, changed);
            let is_served = self.park_part(parked, changed, *may_follow);
            let (table, offset) = (self.table(), parked.part.offset);
            let replica = table.get(parked.part.partition).filter(|_| is_served);
            let bytes = replica.and_then(|replica| self.readable_bytes(replica, offset, *isolation));
            Some(Change { slot, readable: bytes.map(|bytes| Readable { offset, bytes }) })
        });
        changes.collect()
    }

    /// Whether the session may rely on its last read until the replica wakes it. A follower that is behind stops
    /// serving after a time, without any event, and a download may have ended since the read.
    fn is_as_read(&self, part: &SubscribedPart) -> bool {
        self.table().get(part.partition).is_some_and(|replica| {
            let offsets = replica.role.offsets();
            let is_behind = matches!(&replica.role, Role::Follower(following) if following.behind_since().is_some());
            (replica.reported_start_offset(), offsets.high_watermark().0)
                == (part.log_start_offset, part.high_watermark)
                && !is_behind
                && !replica.is_only_in_store(part.offset)
        })
    }

    /// Returns false if the replica does not serve the session.
    fn park_part(&self, parked: &mut Parked, changed: &Rc<Changed>, may_follow: bool) -> bool {
        let SubscribedPart { slot, partition, current_leader_epoch, .. } = parked.part;
        let Ok(mut replica) = self.readable(partition, current_leader_epoch, may_follow) else { return false };
        match &mut replica.role {
            // The client is told each new high watermark, also one below its offset.
            Role::Leader(leading) => leading.leader.on_fetch_parked(parked.ticket, i64::MIN),
            Role::Follower(following) if self.serves_readers(partition, following) => {
                parked.on_follower.insert(following.readers(partition)).park(Waiter::Session(changed.clone(), slot));
            }
            Role::Follower(_) => return false,
        }
        true
    }

    fn unpark_part(&self, parked: &mut Parked, changed: &Rc<Changed>) {
        if let Some(readers) = parked.on_follower.take() {
            readers.unpark(&Waiter::Session(changed.clone(), parked.part.slot));
        } else if let Some(leading) = self.table_mut().leading(parked.part.partition) {
            leading.leader.on_fetch_left(parked.ticket);
        }
    }

    fn end_part(&self, mut parked: Parked, changed: &Rc<Changed>) {
        self.unpark_part(&mut parked, changed);
        self.watches.borrow_mut().remove(parked.ticket.0 as usize);
        changed.slots.borrow_mut().remove(&parked.part.slot);
    }
}
