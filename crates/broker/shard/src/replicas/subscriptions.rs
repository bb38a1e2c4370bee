//! Knows which fetch sessions have reached the ends of this shard's logs, and reports the changes to their feeds.
//!
//! *Invariants*: a subscription is parked with the role of its replica, which wakes it when its offsets move or the role
//! ends. The next report then has a delivery for it, or ends it. A subscription lasts for one leader epoch at most.
//! *Not here*: reading the records (`reads::deliver`); the session (`api::records::fetch`), which pays for this memory.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use mesh::feed::{FeedSender, Report};
use mesh::message::{
    FetchOutcome, FetchPart, Fetched, Reader, ShardFetch, Slot, Subscribe, Subscriber, SubscriptionId, Unsubscribe,
};
use mesh::meter::{self, Payer};
use model::ShardId;
use replication::FetchTicket;

use super::watch::Waiter;
use super::{Readers, Replicas, Role};
use crate::Map;
use crate::outbox::Outbox;

#[derive(Default)]
pub(crate) struct Subscriptions {
    sessions: RefCell<Map<Subscriber, Session>>,
    /// The sessions to which a report has been announced.
    pub(crate) announced: Rc<Outbox<Subscriber>>,
}

struct Session {
    reader: Reader,
    payer: Payer,
    subscriptions: Map<Slot, Subscription>,
    changed: Rc<Changed>,
}

struct Subscription {
    id: SubscriptionId,
    /// The read for the next delivery.
    part: FetchPart,
    /// A deletion ends the subscription, because it may concern records that are on their way.
    log_start_offset: i64,
    ticket: FetchTicket,
    on_follower: Option<Rc<Readers>>,
}

/// The subscriptions of a session that have been woken since its last report.
pub(crate) struct Changed {
    slots: RefCell<BTreeSet<Slot>>,
    shard: ShardId,
    feed: Arc<FeedSender>,
    is_announced: Cell<bool>,
    announced: Rc<Outbox<Subscriber>>,
}

impl Changed {
    pub(super) fn add(&self, slot: Slot) {
        self.slots.borrow_mut().insert(slot);
        if !self.is_announced.replace(true) {
            self.feed.announce(self.shard);
            self.announced.push(self.feed.subscriber);
        }
    }

    fn pop(&self) -> Option<Slot> {
        self.slots.borrow_mut().pop_first()
    }
}

impl Replicas {
    /// Renews the subscriptions of the partitions that `call` has read.
    pub(crate) fn subscribe(&self, call: ShardFetch, outcomes: &[FetchOutcome]) {
        // The session may have ended during the read.
        let Some(Subscribe { feed, read_number, slots }) = call.subscribe.filter(|it| !it.feed.is_closed()) else {
            return;
        };
        let mut sessions = self.subscriptions.sessions.borrow_mut();
        let session = sessions.entry(feed.subscriber).or_insert_with(|| {
            let announced = self.subscriptions.announced.clone();
            let changed =
                Changed { slots: RefCell::default(), shard: self.cx.id, feed, is_announced: false.into(), announced };
            Session {
                reader: call.reader.clone(),
                payer: None,
                subscriptions: Map::default(),
                changed: Rc::new(changed),
            }
        });
        session.reader = call.reader;
        session.payer = meter::payer();
        for ((slot, part), outcome) in slots.into_iter().zip(call.parts).zip(outcomes) {
            self.end_subscription(session, slot);
            if let Some(fetched) = outcome.as_ref().ok().filter(|it| it.is_at_end(session.reader.isolation)) {
                self.begin_subscription(session, SubscriptionId { slot, read_number }, part, fetched);
            }
        }
    }

    pub(crate) fn unsubscribe(&self, call: Unsubscribe) {
        let mut sessions = self.subscriptions.sessions.borrow_mut();
        let Some(session) = sessions.get_mut(&call.subscriber) else { return };
        let has_ended = call.slots.is_none();
        for slot in call.slots.unwrap_or_else(|| session.subscriptions.keys().copied().collect()) {
            self.end_subscription(session, slot);
        }
        if has_ended {
            sessions.remove(&call.subscriber);
        }
    }

    /// Sends an announced report. `read` returns a partition's new records, if it can do that at once.
    pub(crate) fn report_changes(
        &self,
        to: Subscriber,
        read: impl Fn(FetchPart, &Reader, &FeedSender) -> Option<Fetched>,
    ) {
        let mut sessions = self.subscriptions.sessions.borrow_mut();
        let Some(session) = sessions.get_mut(&to) else { return };
        let changed = session.changed.clone();
        let mut report = Report::default();
        meter::run(&self.cx.rt, session.payer.clone(), || {
            while let Some(slot) = changed.pop() {
                let Some(subscription) = session.subscriptions.get_mut(&slot) else { continue };
                // The replica may have been opened anew, or the follower may have another replication session.
                let is_delivered = self.park(subscription, &changed, &session.reader)
                    && read(subscription.part, &session.reader, &changed.feed).is_some_and(|fetched| {
                        subscription.part.offset = fetched.next_offset;
                        fetched.log_start_offset == subscription.log_start_offset
                            && changed.feed.deliver(&mut report, subscription.id, fetched)
                    });
                if !is_delivered {
                    report.ended.push(subscription.id);
                    self.end_subscription(session, slot);
                }
            }
        });
        changed.is_announced.set(false);
        changed.feed.send(self.cx.id, report);
    }

    fn begin_subscription(&self, session: &mut Session, id: SubscriptionId, read: FetchPart, fetched: &Fetched) {
        let waiter = Waiter::Subscription(session.changed.clone(), id.slot);
        let ticket = FetchTicket(self.watches.borrow_mut().insert(waiter) as u64);
        // A read that waits for the store has yet to compare the leader epoch, so nothing may be delivered after it.
        let last_fetched_epoch = read.last_fetched_epoch.filter(|_| fetched.is_loading);
        let part = FetchPart { offset: fetched.next_offset, last_fetched_epoch, ..read };
        let mut subscription =
            Subscription { id, part, log_start_offset: fetched.log_start_offset, ticket, on_follower: None };
        if !self.park(&mut subscription, &session.changed, &session.reader) || !self.is_as_read(&part, fetched) {
            session.changed.add(id.slot);
        }
        session.subscriptions.insert(id.slot, subscription);
    }

    /// Whether nothing has happened since the read, which may have waited for the disk or for other parts.
    fn is_as_read(&self, part: &FetchPart, fetched: &Fetched) -> bool {
        self.table().get(part.partition).is_some_and(|replica| {
            replica.reported_start_offset() == fetched.log_start_offset
                && replica.role.offsets().high_watermark().0 == fetched.high_watermark
                && (!fetched.is_loading || self.awaits_store(part))
        })
    }

    fn awaits_store(&self, part: &FetchPart) -> bool {
        self.remote.is_pending(part.partition, part.offset)
            || part.last_fetched_epoch.is_some_and(|epoch| self.remote.epoch_ends.is_pending((part.partition, epoch)))
    }

    /// Makes sure that the replica's present role wakes the subscription. Returns false if it does not serve the reader.
    fn park(&self, subscription: &mut Subscription, changed: &Rc<Changed>, reader: &Reader) -> bool {
        let FetchPart { partition, current_leader_epoch, .. } = subscription.part;
        let Ok(mut replica) = self.readable(partition, current_leader_epoch, reader.location.is_some()) else {
            return false;
        };
        subscription.part.current_leader_epoch = Some(replica.role.leader_epoch());
        match &mut replica.role {
            Role::Leader(leading) => {
                leading.leader.on_fetch_parked(subscription.ticket);
                true
            }
            Role::Follower(following) if self.serves_readers(partition, following) => {
                let readers = subscription.on_follower.get_or_insert_with(|| {
                    let readers = following.readers(partition);
                    readers.park(Waiter::Subscription(changed.clone(), subscription.id.slot));
                    readers
                });
                following.has(readers)
            }
            Role::Follower(_) => false,
        }
    }

    fn end_subscription(&self, session: &mut Session, slot: Slot) {
        let Some(Subscription { part, ticket, on_follower, .. }) = session.subscriptions.remove(&slot) else { return };
        let waiter = self.end_watch(part.partition, ticket);
        on_follower.inspect(|readers| readers.unpark(&waiter));
        session.changed.slots.borrow_mut().remove(&slot);
    }
}
