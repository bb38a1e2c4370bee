//! A *feed* carries new records from the shards to one consumer's connection, without being asked.
//!
//! ```text
//! partition's shard   the high watermark moves ─► announce ─► read from memory ─► report
//! connection's shard                              a fetch takes the reports, and returns their credit
//! ```
//!
//! *Invariants*: a shard announces a report before any client can learn of the change. So a fetch that waits for the
//! announced reports sees all that happened before it arrived, and need not ask a shard. The queue of a consumer that
//! stops fetching is bounded: each delivery of records uses up some of the feed's *credit*, a number of bytes that the
//! connection has reserved, and each subscription reports its end only once.
//! *Not here*: the shard's subscriptions (`shard::replicas::subscriptions`), the fetch (`api::records::fetch`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};

use model::ShardId;
use records::batch::HEADER_BYTES;
use smallvec::SmallVec;

use crate::message::{Fetched, Subscriber, SubscriptionId};
use crate::queue;
pub use crate::queue::Arrival;

/// The largest credit of a feed. More would gain little: for larger responses, asking the shards is cheap compared with
/// handling the bytes.
pub const CREDIT_BYTES_MAX: usize = 1 << 20;
/// The credit that each delivery takes on top of its records.
const DELIVERY_OVERHEAD_BYTES: usize = 512;
/// The most deliveries of one subscription between two fetches. A consumer that fetches again at once gets all its
/// records without asking. For one that pauses, it is cheaper to ask once than to get a delivery after each flush.
const DELIVERIES_AHEAD_MAX: u8 = 8;

/// What a shard tells a consumer's connection: deliveries of new records, and subscriptions that have ended.
#[derive(Default)]
pub struct Report {
    /// The new records of each subscribed partition. They begin where the previous records of that subscription ended,
    /// and reach the end of the log.
    pub deliveries: Vec<(SubscriptionId, Fetched)>,
    /// They end after `deliveries`. The fetch must read these partitions to get further records, or an error.
    pub ended_subscriptions: Vec<SubscriptionId>,
    used_credit_bytes: usize,
}

enum FeedMessage {
    Announcement(ShardId),
    Report(ShardId, Report),
}

/// The sending end of the queue through which all shards deliver new records to one consumer's connection.
pub struct FeedSender {
    pub subscriber: Subscriber,
    messages: queue::Sender<FeedMessage>,
    credit_bytes: AtomicUsize,
    free_credit_bytes: AtomicUsize,
    has_credit_run_low: AtomicBool,
    is_closed: AtomicBool,
    /// How often a fetch has begun or ended. It is odd during a fetch.
    fetch_edges: AtomicU64,
}

/// Counts the deliveries that one subscription has made since the consumer's last fetch ended.
#[derive(Default)]
pub struct DeliveriesAhead {
    fetch_edges: u64,
    count: u8,
}

impl FeedSender {
    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Relaxed)
    }

    /// Announces that `shard` is about to send a [`Report`]. The consumer's fetch waits for an announced report, so
    /// the shard must send it without waiting for anything.
    pub fn announce_report(&self, shard: ShardId) {
        self.messages.send(FeedMessage::Announcement(shard), 0);
    }

    /// Counts a subscription's next delivery. Returns false if it is not worth making, because no fetch has come for the
    /// last ones.
    pub fn wants_delivery(&self, ahead: &mut DeliveriesAhead) -> bool {
        let fetch_edges = self.fetch_edges.load(Relaxed);
        let is_fetching = fetch_edges % 2 == 1;
        if is_fetching || ahead.fetch_edges != fetch_edges {
            *ahead = DeliveriesAhead { fetch_edges, count: 0 };
        }
        ahead.count = ahead.count.saturating_add(1);
        ahead.count <= DELIVERIES_AHEAD_MAX
    }

    /// Whether the credit probably has room for `bytes` of records. If not, the connection is asked to reserve more.
    pub fn has_credit_for(&self, bytes: usize) -> bool {
        let has_room = bytes + DELIVERY_OVERHEAD_BYTES <= self.free_credit_bytes.load(Relaxed);
        if !has_room && bytes < CREDIT_BYTES_MAX {
            self.has_credit_run_low.store(true, Relaxed);
        }
        has_room
    }

    /// Adds a delivery to `report`, and pays for it with credit. Returns false, and adds nothing, if too little is
    /// left.
    pub fn try_add_delivery(&self, report: &mut Report, id: SubscriptionId, fetched: Fetched) -> bool {
        let bytes = fetched.held_bytes() + DELIVERY_OVERHEAD_BYTES;
        let is_paid = self.has_credit_for(fetched.held_bytes())
            && self.free_credit_bytes.try_update(Relaxed, Relaxed, |free| free.checked_sub(bytes)).is_ok();
        if is_paid {
            report.used_credit_bytes += bytes;
            // Allocate exactly one entry at first. A plain push would allocate four.
            report.deliveries.reserve_exact(usize::from(report.deliveries.is_empty()));
            report.deliveries.push((id, fetched));
        }
        is_paid
    }

    pub fn send(&self, shard: ShardId, report: Report) {
        let runs_low = self.free_credit_bytes.load(Relaxed) < self.credit_bytes.load(Relaxed) / 2;
        if runs_low {
            self.has_credit_run_low.store(true, Relaxed);
        }
        let bytes: usize = report.deliveries.iter().map(|(_, fetched)| fetched.bytes()).sum();
        let weight = if runs_low || !report.ended_subscriptions.is_empty() { CREDIT_BYTES_MAX } else { bytes.max(1) };
        self.messages.send(FeedMessage::Report(shard, report), weight);
    }
}

/// The receiving end of a feed, through which shards deliver new records to a consumer's connection. It begins without
/// credit, so nothing can be delivered until [`Feed::resize_credit`].
pub struct Feed {
    sender: Arc<FeedSender>,
    messages: queue::Receiver<FeedMessage>,
    /// The shards that have announced a [`Report`] which has not arrived yet.
    shards_yet_to_report: SmallVec<ShardId, 4>,
}

impl Feed {
    pub fn new(subscriber: Subscriber) -> Feed {
        let (sender, messages) = queue::new();
        let sender = FeedSender {
            subscriber,
            messages: sender,
            credit_bytes: 0.into(),
            free_credit_bytes: 0.into(),
            has_credit_run_low: true.into(),
            is_closed: false.into(),
            fetch_edges: 0.into(),
        };
        Feed { sender: Arc::new(sender), messages, shards_yet_to_report: SmallVec::new() }
    }

    pub fn sender(&self) -> &Arc<FeedSender> {
        &self.sender
    }

    /// Marks the feed as closed, so that no shard begins another subscription for it.
    pub fn close(&self) {
        self.sender.is_closed.store(true, Relaxed);
    }

    /// Tells the shards that a fetch has begun or has ended.
    pub fn set_fetching(&self, is_fetching: bool) {
        let edges = self.sender.fetch_edges.load(Relaxed) + 1;
        debug_assert_eq!(edges % 2 == 1, is_fetching, "a session has one fetch at a time");
        self.sender.fetch_edges.store(edges, Relaxed);
    }

    pub fn credit_bytes(&self) -> usize {
        self.sender.credit_bytes.load(Relaxed)
    }

    /// Whether the credit has run low since the last call.
    pub fn take_credit_ran_low(&self) -> bool {
        self.sender.has_credit_run_low.swap(false, Relaxed)
    }

    /// Sets the credit to `bytes`. Does nothing if the queued records already take more.
    /// The caller must have reserved the memory.
    pub fn resize_credit(&self, bytes: usize) {
        let resized = |free: usize| (free + bytes).checked_sub(self.credit_bytes());
        if self.sender.free_credit_bytes.try_update(Relaxed, Relaxed, resized).is_ok() {
            self.sender.credit_bytes.store(bytes, Relaxed);
        }
    }

    /// Waits until `bytes` of records may have been delivered, a subscription has ended, or half of the credit is used.
    pub fn until_bytes_arrive(&self, bytes: usize) -> Arrival {
        // Wait for at least the size of a batch header, so that reports without records rarely end the wait. Each of
        // those counts as one byte.
        self.messages.until_queued_weight(bytes.clamp(HEADER_BYTES, CREDIT_BYTES_MAX))
    }

    /// Takes the reports that have arrived, after waiting for those that are only announced, and joins them into
    /// one. Calls `on_report` with the shard of each. The records no longer count against the credit, so the caller
    /// must account for them from now on.
    pub async fn take_reports(&mut self, on_report: impl Fn(ShardId)) -> Report {
        let mut all = Report::default();
        self.take_arrived(&mut all, &on_report);
        let mut awaited = self.shards_yet_to_report.clone();
        while !awaited.is_empty() {
            self.messages.until_queued_weight(1).await;
            self.take_arrived(&mut all, |shard| {
                awaited.retain(|other| *other != shard);
                on_report(shard);
            });
        }
        let free_bytes = self.sender.free_credit_bytes.fetch_add(all.used_credit_bytes, Relaxed);
        debug_assert!(free_bytes + all.used_credit_bytes <= self.credit_bytes(), "more credit returns than was used");
        all
    }

    fn take_arrived(&mut self, all: &mut Report, mut on_report: impl FnMut(ShardId)) {
        while let Some(message) = self.messages.take() {
            match message {
                FeedMessage::Announcement(shard) => {
                    debug_assert!(!self.shards_yet_to_report.contains(&shard), "{shard:?} owes two reports");
                    self.shards_yet_to_report.push(shard);
                }
                FeedMessage::Report(shard, report) => {
                    debug_assert!(self.shards_yet_to_report.contains(&shard), "{shard:?} has announced no report");
                    self.shards_yet_to_report.retain(|other| *other != shard);
                    all.deliveries.extend(report.deliveries);
                    all.ended_subscriptions.extend(report.ended_subscriptions);
                    all.used_credit_bytes += report.used_credit_bytes;
                    on_report(shard);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;
    use crate::message::Slot;

    const ID: SubscriptionId = SubscriptionId { slot: Slot(0), read_number: 1 };

    fn delivers(sender: &FeedSender, bytes: usize) -> bool {
        let mut report = Report::default();
        let is_paid =
            sender.try_add_delivery(&mut report, ID, Fetched { records: vec![0; bytes].into(), ..Fetched::unknown(0) });
        sender.announce_report(ShardId(1));
        sender.send(ShardId(1), report);
        is_paid
    }

    #[test]
    fn the_credit_bounds_what_a_consumer_has_not_taken() {
        let mut feed = Feed::new(Subscriber(ShardId(0), 1));
        feed.resize_credit(10_000);
        assert_eq!(
            [4_000, 4_000, 4_000, 0, 0].map(|bytes| delivers(feed.sender(), bytes)),
            [true, true, false, true, false]
        );
        assert_eq!(feed.take_reports(|_| {}).now_or_never().unwrap().deliveries.len(), 3);
        assert!(delivers(feed.sender(), 9_000));
        feed.resize_credit(5_000);
        assert_eq!(feed.credit_bytes(), 10_000, "the records still take the memory");
    }

    #[test]
    fn a_subscription_gets_only_a_few_deliveries_ahead_of_its_consumer() {
        let (feed, mut ahead) = (Feed::new(Subscriber(ShardId(0), 1)), DeliveriesAhead::default());
        let mut wanted = || (0..1000).filter(|_| feed.sender().wants_delivery(&mut ahead)).count();
        for _ in 0..2 {
            feed.set_fetching(true);
            assert_eq!(wanted(), 1000, "the fetch may wait for fetch.min.bytes");
            feed.set_fetching(false);
            assert_eq!(wanted(), usize::from(DELIVERIES_AHEAD_MAX));
        }
    }

    #[test]
    fn only_enough_records_or_a_low_credit_end_a_wait() {
        let feed = Feed::new(Subscriber(ShardId(0), 1));
        feed.resize_credit(10_000);
        let ends_wait =
            |sent, awaited| delivers(feed.sender(), sent) && feed.until_bytes_arrive(awaited).now_or_never().is_some();
        assert!(!ends_wait(0, 1));
        assert!(!ends_wait(100, 200));
        assert!(ends_wait(100, 200));
        assert!(ends_wait(4_000, 50_000));
    }

    #[test]
    fn a_fetch_waits_for_the_reports_that_were_announced_before_it_and_for_no_others() {
        let mut feed = Feed::new(Subscriber(ShardId(0), 1));
        let sender = feed.sender().clone();
        sender.announce_report(ShardId(1));
        let mut taken = pin!(feed.take_reports(|_| {}));
        assert!(taken.as_mut().now_or_never().is_none());
        sender.send(ShardId(1), Report { ended_subscriptions: vec![ID], ..Report::default() });
        sender.announce_report(ShardId(1));
        assert_eq!(taken.now_or_never().unwrap().ended_subscriptions, [ID]);
    }
}
