//! Lets a fetch session learn which partitions have changed: it subscribes on their shards, and gets the reports.
//!
//! *Invariants*: each shard with a subscription has one call that waits for changes, also between fetches. The
//! session does not await its other calls, but they cannot pile up: it subscribes only after that shard has answered a read.
//! *Not here*: the shard's side (`shard::replicas::subscriptions`).

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use futures_lite::future::{pending, poll_once};
use futures_util::future::try_join_all;
use futures_util::stream::{FuturesUnordered, StreamExt};
use mesh::ReplyFuture;
use mesh::message::{
    Change, Changes, FetchPart, Fetched, Isolation, Location, Slot, Subscribe, SubscribedPart, Subscriber, TakeChanges,
    Unsubscribe,
};
use model::ShardId;

use crate::broker::{Broker, Stopping};
use crate::records::fetch::Terms;

pub(super) struct Subscriptions {
    broker: Rc<Broker>,
    subscriber: Subscriber,
    isolation: Isolation,
    location: Option<Location>,
    shards: BTreeSet<ShardId>,
    unsent: BTreeMap<ShardId, Subscribe>,
    reports: FuturesUnordered<ReplyFuture<TakeChanges>>,
}

impl Subscriptions {
    pub(super) fn new(broker: Rc<Broker>) -> Subscriptions {
        let subscriber = Subscriber(broker.shard.cx.id, broker.fetch_sessions.next_number());
        let (location, shards, unsent, reports) = Default::default();
        Subscriptions { broker, subscriber, isolation: Isolation::ReadUncommitted, location, shards, unsent, reports }
    }

    /// Ends all subscriptions if they were made for other terms. Returns whether it did.
    pub(super) fn restart_for(&mut self, terms: &Terms) -> bool {
        let differs = self.isolation != terms.isolation || self.location != terms.location;
        if differs {
            *self = Subscriptions::new(self.broker.clone());
            (self.isolation, self.location) = (terms.isolation, terms.location.clone());
        }
        differs
    }

    /// Asks for the changes after `fetched`. This replaces an earlier subscription of the slot on the same shard.
    pub(super) fn add(&mut self, shard: ShardId, slot: Slot, part: &FetchPart, fetched: &Fetched) {
        self.unsent(shard).added.push(SubscribedPart {
            slot,
            partition: part.partition,
            offset: fetched.next_offset,
            current_leader_epoch: part.current_leader_epoch,
            log_start_offset: fetched.log_start_offset,
            high_watermark: fetched.high_watermark,
        });
    }

    pub(super) fn remove(&mut self, shard: ShardId, slot: Slot) {
        if self.shards.contains(&shard) {
            self.unsent(shard).removed.push(slot);
        }
    }

    fn unsent(&mut self, shard: ShardId) -> &mut Subscribe {
        self.unsent.entry(shard).or_insert_with(|| Subscribe {
            subscriber: self.subscriber,
            isolation: self.isolation,
            may_follow: self.location.is_some(),
            removed: Vec::new(),
            added: Vec::new(),
        })
    }

    pub(super) fn send(&mut self) {
        for (shard, call) in std::mem::take(&mut self.unsent) {
            drop(self.broker.ask(shard, call));
            if self.shards.insert(shard) {
                self.reports.push(self.take_changes(shard, true));
            }
        }
    }

    fn take_changes(&self, shard: ShardId, waits: bool) -> ReplyFuture<TakeChanges> {
        self.broker.ask(shard, TakeChanges { subscriber: self.subscriber, waits })
    }

    /// Waits for the next report. Dropping the future loses none.
    pub(super) async fn next(&mut self) -> Result<Vec<Change>, Stopping> {
        let Some(report) = self.reports.next().await else { return pending().await };
        let Changes { shard, changes } = report?;
        self.reports.push(self.take_changes(shard, true));
        Ok(changes)
    }

    /// The reports that are here already.
    pub(super) async fn arrived(&mut self) -> Result<Vec<Change>, Stopping> {
        let mut changes = Vec::new();
        while let Some(report) = poll_once(self.next()).await {
            changes.extend(report?);
        }
        Ok(changes)
    }

    /// Returns the changes that no shard has reported yet. All earlier reports have then arrived.
    pub(super) async fn catch_up(&self) -> Result<Vec<Change>, Stopping> {
        let reports = try_join_all(self.shards.iter().map(|shard| self.take_changes(*shard, false))).await?;
        Ok(reports.into_iter().flat_map(|report| report.changes).collect())
    }
}

impl Drop for Subscriptions {
    fn drop(&mut self) {
        self.shards.iter().for_each(|shard| drop(self.broker.ask(*shard, Unsubscribe(self.subscriber))));
    }
}
