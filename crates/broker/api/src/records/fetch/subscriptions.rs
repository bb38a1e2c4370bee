//! A fetch session's side of its subscriptions: the feed, its credit, and the shards that must learn of the session's end.
//!
//! *Not here*: which partitions are subscribed (`partitions`), the shard's side (`shard::replicas::subscriptions`).

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use mesh::feed::{CREDIT_BYTES_MAX, Feed};
use mesh::message::{Reader, Slot, Subscribe, Subscriber, Unsubscribe};
use model::{Monotonic, ShardId};
use smallvec::SmallVec;

use crate::broker::{Broker, SessionKind, SessionMemory};

const CREDIT_BYTES_MIN: usize = 16 << 10;
/// One consumer may reserve at most the budget's free memory divided by this number for deliveries, so that memory
/// is left for later consumers.
const CREDIT_FREE_MEMORY_DIVISOR: usize = 16;
/// The memory that a consumer has reserved for deliveries is halved if it has not run low for this long.
const CREDIT_SHRINK_DELAY: Duration = Duration::from_secs(10);

/// A fetch session's subscriptions, through which the shards deliver new records to it.
pub(super) struct SessionSubscriptions {
    broker: Rc<Broker>,
    pub(super) feed: Feed,
    credit_memory: Option<SessionMemory>,
    shrink_credit_at: Monotonic,
    subscribed_shards: BTreeSet<ShardId>,
    last_read_number: u64,
    /// The consumer's settings and the version of the metadata image with which the subscriptions were made.
    reader_and_image_version: Option<(Reader, u64)>,
}

impl SessionSubscriptions {
    pub(super) fn new(broker: Rc<Broker>) -> SessionSubscriptions {
        let feed = Feed::new(Subscriber(broker.shard.cx.id, broker.fetch_sessions.next_number()));
        let credit_memory = broker.fetch_sessions.admit(SessionKind::Optional, 0);
        SessionSubscriptions {
            shrink_credit_at: broker.rt.now(),
            broker,
            feed,
            credit_memory,
            subscribed_shards: BTreeSet::new(),
            last_read_number: 0,
            reader_and_image_version: None,
        }
    }

    /// Whether all partitions must be read and subscribed to again, because the consumer's settings or the metadata
    /// have changed. Such a change may affect the consumer's ACLs, its topics or its nearest replica.
    pub(super) fn are_outdated(&self, reader: &Reader) -> bool {
        self.reader_and_image_version
            .as_ref()
            .is_none_or(|(known, version)| known != reader || *version != self.image_version())
    }

    /// Records the consumer's settings and the metadata's version for new subscriptions. The caller then reads all
    /// partitions again.
    pub(super) fn mark_up_to_date(&mut self, reader: &Reader) {
        self.reader_and_image_version = Some((reader.clone(), self.image_version()));
    }

    fn image_version(&self) -> u64 {
        self.broker.shard.cx.view.borrow_image().version_without_tiers()
    }

    /// Resizes the feed's credit, which is the memory for records that shards deliver ahead of a fetch. The credit
    /// doubles when it runs low, and halves when it has not run low for a while. Without credit, a fetch must ask the
    /// shards for all new records.
    pub(super) fn adjust_credit(&mut self) {
        let Some(memory) = &mut self.credit_memory else { return };
        let now = self.broker.rt.now();
        let bytes = self.feed.credit_bytes();
        if self.feed.take_credit_ran_low() {
            let doubled = (2 * bytes).clamp(CREDIT_BYTES_MIN, CREDIT_BYTES_MAX);
            if doubled <= self.broker.fetch_sessions.free_optional_bytes() / CREDIT_FREE_MEMORY_DIVISOR
                && memory.resize(doubled)
            {
                self.feed.resize_credit(doubled);
            }
        } else if now >= self.shrink_credit_at {
            self.feed.resize_credit(if bytes > CREDIT_BYTES_MIN { bytes / 2 } else { 0 });
            memory.resize(self.feed.credit_bytes());
        } else {
            return;
        }
        self.shrink_credit_at = now.after(CREDIT_SHRINK_DELAY);
    }

    /// How many reads the session has asked of the shards.
    pub(super) fn read_count(&self) -> u64 {
        self.last_read_number
    }

    /// Builds the field of a read request that asks `shard` to deliver later records of the partitions in `slots`.
    pub(super) fn build_subscribe(&mut self, shard: ShardId, slots: SmallVec<Slot, 2>) -> Subscribe {
        self.subscribed_shards.insert(shard);
        self.last_read_number += 1;
        Subscribe { feed: self.feed.sender().clone(), read_number: self.last_read_number, slots }
    }

    /// Tells the shards to stop delivering the records of these partitions, without awaiting their replies. These calls
    /// cannot pile up at a slow shard, because there is at most one cancellation for each read of a partition that the
    /// shard has answered.
    pub(super) fn cancel(&self, mut abandoned: Vec<(ShardId, Slot)>) {
        abandoned.sort_unstable();
        for of_shard in abandoned.chunk_by(|one, next| one.0 == next.0) {
            self.unsubscribe(of_shard[0].0, Some(of_shard.iter().map(|(_, slot)| *slot).collect()));
        }
    }

    fn unsubscribe(&self, shard: ShardId, slots: Option<Vec<Slot>>) {
        drop(self.broker.ask(shard, Unsubscribe { subscriber: self.feed.sender().subscriber, slots }));
    }
}

impl Drop for SessionSubscriptions {
    fn drop(&mut self) {
        self.feed.close();
        self.subscribed_shards.iter().for_each(|shard| self.unsubscribe(*shard, None));
    }
}
