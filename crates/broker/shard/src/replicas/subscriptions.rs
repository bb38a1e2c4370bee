//! Knows which fetch sessions have reached the ends of this shard's logs, and reports the changes to their feeds.
//!
//! *Invariants*: a subscription is registered with the role of its replica, which wakes it when its offsets move or the
//! role ends. The next report then has a delivery for it, or ends it. A subscription lasts for one leader epoch at
//! most.
//! *Not here*: reading the records (`reads::deliver`); the session (`api::records::fetch`), which pays for this memory.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use mesh::feed::{DeliveriesAhead, FeedSender, Report};
use mesh::message::{
    FetchOutcome, FetchPart, Fetched, Reader, ShardFetch, Slot, Subscribe, Subscriber, SubscriptionId, Unsubscribe,
};
use mesh::meter::{self, Payer};
use model::ShardId;
use replication::WatchTicket;

use super::watch::OffsetWaiter;
use super::{FollowerReaders, Replicas, Role};
use crate::Map;
use crate::context::Context;
use crate::outbox::Outbox;

/// The subscriptions of all fetch sessions to the partitions of a shard. A subscription has a partition's new records
/// delivered to a session that has read to the end of the log.
pub(crate) struct FetchSubscriptions {
    cx: Rc<Context>,
    replicas: Rc<Replicas>,
    sessions: RefCell<Map<Subscriber, SubscribedSession>>,
    /// The fetch sessions that have been told that a report with their partitions' changes is coming, and have yet to
    /// get it.
    awaiting_report: Rc<Outbox<Subscriber>>,
}

/// A fetch session's subscriptions on this shard.
struct SubscribedSession {
    reader: Reader,
    /// Whose quota pays for the processor time of the deliveries.
    quota_payer: Payer,
    subscriptions: Map<Slot, PartitionSubscription>,
    woken: Rc<WokenSubscriptions>,
}

/// A fetch session's subscription to the new records of one partition.
struct PartitionSubscription {
    id: SubscriptionId,
    /// The read that fetches the next records to deliver to the session.
    part: FetchPart,
    /// The log start offset when the subscription began. If it rises, the subscription ends, because records that are
    /// on their way to the session may have been deleted.
    log_start_offset: i64,
    ticket: WatchTicket,
    deliveries_ahead: DeliveriesAhead,
    /// The follower's list of waiters that has this subscription, if a follower serves it.
    follower_readers: Option<Rc<FollowerReaders>>,
}

/// Those subscriptions of a fetch session whose partitions may have changed since the session was last sent a report of
/// changes.
pub(crate) struct WokenSubscriptions {
    slots: RefCell<BTreeSet<Slot>>,
    shard: ShardId,
    feed: Arc<FeedSender>,
    /// Whether the fetch session has been told that a report of its partitions' changes is coming.
    expects_report: Cell<bool>,
    awaiting_report: Rc<Outbox<Subscriber>>,
}

impl WokenSubscriptions {
    /// Marks a subscription as woken, and tells the session to expect a report unless it does already.
    pub(super) fn add(&self, slot: Slot) {
        self.slots.borrow_mut().insert(slot);
        if !self.expects_report.replace(true) {
            self.feed.announce_report(self.shard);
            self.awaiting_report.push(self.feed.subscriber);
        }
    }

    fn pop(&self) -> Option<Slot> {
        self.slots.borrow_mut().pop_first()
    }
}

impl FetchSubscriptions {
    pub(crate) fn new(cx: Rc<Context>, replicas: Rc<Replicas>) -> FetchSubscriptions {
        FetchSubscriptions { cx, replicas, sessions: RefCell::default(), awaiting_report: Rc::default() }
    }

    /// Waits until some fetch sessions have been told that a report of their partitions' changes is coming, and returns
    /// those sessions. The caller must send each its report with [`FetchSubscriptions::report_changes`].
    pub(crate) async fn next_awaiting_report(&self) -> Vec<Subscriber> {
        self.awaiting_report.filled().await;
        self.awaiting_report.take()
    }

    /// Subscribes the fetch session of `call` to each partition that the call has read to its end, and ends the
    /// session's subscriptions to the call's other partitions.
    pub(crate) fn subscribe(&self, call: ShardFetch, outcomes: &[FetchOutcome]) {
        // The session may have ended during the read.
        let Some(Subscribe { feed, read_number, slots }) = call.subscribe.filter(|it| !it.feed.is_closed()) else {
            return;
        };
        debug_assert!(slots.len() == outcomes.len() && call.parts.len() == outcomes.len(), "each read has a slot");
        let mut sessions = self.sessions.borrow_mut();
        let session = sessions.entry(feed.subscriber).or_insert_with(|| {
            let awaiting_report = self.awaiting_report.clone();
            let woken = WokenSubscriptions {
                slots: RefCell::default(),
                shard: self.cx.id,
                feed,
                expects_report: false.into(),
                awaiting_report,
            };
            SubscribedSession {
                reader: call.reader.clone(),
                quota_payer: None,
                subscriptions: Map::default(),
                woken: Rc::new(woken),
            }
        });
        session.reader = call.reader;
        session.quota_payer = meter::payer();
        for ((slot, part), outcome) in slots.into_iter().zip(call.parts).zip(outcomes) {
            self.end_subscription(session, slot);
            if let Some(fetched) = outcome.as_ref().ok().filter(|it| it.is_at_end(session.reader.isolation)) {
                self.begin_subscription(session, SubscriptionId { slot, read_number }, part, fetched);
            }
        }
    }

    pub(crate) fn unsubscribe(&self, call: Unsubscribe) {
        let mut sessions = self.sessions.borrow_mut();
        let Some(session) = sessions.get_mut(&call.subscriber) else { return };
        let has_ended = call.slots.is_none();
        for slot in call.slots.unwrap_or_else(|| session.subscriptions.keys().copied().collect()) {
            self.end_subscription(session, slot);
        }
        if has_ended {
            sessions.remove(&call.subscriber);
        }
    }

    /// Sends a session the report that it expects: the new records of its woken subscriptions. `read` returns a
    /// partition's new records if it can do so without waiting. Otherwise the subscription ends, as it does
    /// when the consumer stays away.
    pub(crate) fn report_changes(
        &self,
        to: Subscriber,
        read: impl Fn(FetchPart, &Reader, &FeedSender) -> Option<Fetched>,
    ) {
        let mut sessions = self.sessions.borrow_mut();
        let Some(session) = sessions.get_mut(&to) else { return };
        let woken = session.woken.clone();
        debug_assert!(woken.expects_report.get(), "each report is announced");
        let mut report = Report::default();
        meter::run(&self.cx.rt, session.quota_payer.clone(), || {
            while let Some(slot) = woken.pop() {
                let Some(subscription) = session.subscriptions.get_mut(&slot) else { continue };
                // Register the subscription with the replica again, because the replica may have been reopened, or the
                // follower may have a new replication session.
                let is_delivered = self.register_with_replica(subscription, &woken, &session.reader)
                    && woken.feed.wants_delivery(&mut subscription.deliveries_ahead)
                    && read(subscription.part, &session.reader, &woken.feed).is_some_and(|fetched| {
                        debug_assert!(
                            subscription.part.offset <= fetched.next_offset,
                            "a subscription never goes back"
                        );
                        subscription.part.offset = fetched.next_offset;
                        fetched.log_start_offset == subscription.log_start_offset
                            && woken.feed.try_add_delivery(&mut report, subscription.id, fetched)
                    });
                if !is_delivered {
                    report.ended_subscriptions.push(subscription.id);
                    self.end_subscription(session, slot);
                }
            }
        });
        woken.expects_report.set(false);
        woken.feed.send(self.cx.id, report);
    }

    fn begin_subscription(
        &self,
        session: &mut SubscribedSession,
        id: SubscriptionId,
        read: FetchPart,
        fetched: &Fetched,
    ) {
        let waiter = OffsetWaiter::Subscription(session.woken.clone(), id.slot);
        let ticket = self.replicas.offset_waiters.insert(waiter);
        // If the read still waits for the remote store, the consumer's last leader epoch has not been checked for
        // divergence. The subscription then keeps that epoch. No records are delivered for a subscription with an
        // epoch, so the session falls back to an ordinary read, which makes the check.
        let last_fetched_epoch = read.last_fetched_epoch.filter(|_| fetched.is_loading());
        let part = FetchPart { offset: fetched.next_offset, last_fetched_epoch, ..read };
        let mut subscription = PartitionSubscription {
            id,
            part,
            log_start_offset: fetched.log_start_offset,
            ticket,
            deliveries_ahead: DeliveriesAhead::default(),
            follower_readers: None,
        };
        if !self.register_with_replica(&mut subscription, &session.woken, &session.reader)
            || !self.is_unchanged_since_read(&part, fetched)
        {
            session.woken.add(id.slot);
        }
        let replaced = session.subscriptions.insert(id.slot, subscription);
        debug_assert!(replaced.is_none(), "a subscription ends before the next one begins, or its watch would stay");
    }

    /// Whether the replica is still as `fetched` describes it. It may have changed while the fetch waited for the disk
    /// or for other partitions.
    fn is_unchanged_since_read(&self, part: &FetchPart, fetched: &Fetched) -> bool {
        self.replicas.table().get(part.partition).is_some_and(|replica| {
            replica.reported_start_offset() == fetched.log_start_offset
                && replica.role.offsets().high_watermark().0 == fetched.high_watermark
                && (!fetched.is_loading() || self.awaits_remote_store(part))
        })
    }

    /// Whether a download or a search in the remote store that this read needs is still running.
    fn awaits_remote_store(&self, part: &FetchPart) -> bool {
        self.replicas.remote.is_pending(part.partition, part.offset)
            || part
                .last_fetched_epoch
                .is_some_and(|epoch| self.replicas.remote.epoch_end_searches.is_pending((part.partition, epoch)))
    }

    /// Registers the subscription with the partition's leader or follower on this shard, which then wakes it when its
    /// offsets move. Returns false if that replica cannot serve the reader.
    fn register_with_replica(
        &self,
        subscription: &mut PartitionSubscription,
        woken: &Rc<WokenSubscriptions>,
        reader: &Reader,
    ) -> bool {
        let FetchPart { partition, current_leader_epoch, .. } = subscription.part;
        let Ok(mut replica) = self.replicas.readable(partition, current_leader_epoch, reader.location.is_some()) else {
            return false;
        };
        subscription.part.current_leader_epoch = Some(replica.role.leader_epoch());
        match &mut replica.role {
            Role::Leader(leading) => {
                leading.leader.on_watch_begun(subscription.ticket);
                true
            }
            Role::Follower(following) if following.serves_readers(partition, &self.cx) => {
                let readers = subscription.follower_readers.get_or_insert_with(|| {
                    let readers = following.readers(partition);
                    readers.park(OffsetWaiter::Subscription(woken.clone(), subscription.id.slot));
                    readers
                });
                following.has_readers(readers)
            }
            Role::Follower(_) => false,
        }
    }

    fn end_subscription(&self, session: &mut SubscribedSession, slot: Slot) {
        let Some(PartitionSubscription { part, ticket, follower_readers, .. }) = session.subscriptions.remove(&slot)
        else {
            return;
        };
        let waiter = self.replicas.end_watch(part.partition, ticket);
        follower_readers.inspect(|readers| readers.unpark(&waiter));
        session.woken.slots.borrow_mut().remove(&slot);
    }
}
