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
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use model::ShardId;
use records::batch::HEADER_BYTES;
use smallvec::SmallVec;

use crate::message::{Fetched, Subscriber, SubscriptionId};
use crate::queue;

/// The most memory that one feed may reserve for pushed records. For larger responses, asking the shards costs little
/// compared with handling the bytes.
pub const CREDIT_BYTES_MAX: usize = 1 << 20;
/// The overhead that each delivery takes from the feed's credit, on top of its records.
const DELIVERY_OVERHEAD_BYTES: usize = 512;

/// What a shard pushes to a consumer's connection: new records of subscribed partitions, and subscriptions that have
/// ended.
#[derive(Default)]
pub struct Report {
    /// The new records of each subscription. They continue where its previous delivery stopped, and reach the end of
    /// the log.
    pub deliveries: Vec<(SubscriptionId, Fetched)>,
    /// The subscriptions that have ended, after any deliveries above. The fetch must read their partitions to learn
    /// more.
    pub ended: Vec<SubscriptionId>,
    charged_bytes: usize,
}

/// What a shard sends through a feed: the promise of a report, or the report itself.
enum FeedMessage {
    Announcement(ShardId),
    Report(ShardId, Report),
}

/// The sending end of a consumer's feed, which all shards share.
pub struct FeedSender {
    pub subscriber: Subscriber,
    messages: queue::Sender<FeedMessage>,
    credit_bytes: AtomicUsize,
    free_bytes: AtomicUsize,
    has_lacked_credit: AtomicBool,
    is_closed: AtomicBool,
}

impl FeedSender {
    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Relaxed)
    }

    /// Announces that `shard` will send a report. Fetches wait for it, so the shard must send it without waiting for
    /// anything.
    pub fn announce(&self, shard: ShardId) {
        self.messages.send(FeedMessage::Announcement(shard), 0);
    }

    /// Whether the feed's credit probably covers a delivery of this size. If not, this notes the lack, so that the
    /// connection raises the credit.
    pub fn has_room_for(&self, bytes: usize) -> bool {
        let has_room = bytes + DELIVERY_OVERHEAD_BYTES <= self.free_bytes.load(Relaxed);
        if !has_room && bytes < CREDIT_BYTES_MAX {
            self.has_lacked_credit.store(true, Relaxed);
        }
        has_room
    }

    /// Adds a delivery to the report. Returns false if the credit does not cover it.
    pub fn deliver(&self, report: &mut Report, id: SubscriptionId, fetched: Fetched) -> bool {
        let bytes = fetched.held_bytes() + DELIVERY_OVERHEAD_BYTES;
        let is_paid = self.has_room_for(fetched.held_bytes())
            && self.free_bytes.fetch_update(Relaxed, Relaxed, |free| free.checked_sub(bytes)).is_ok();
        if is_paid {
            report.charged_bytes += bytes;
            // Allocate exactly one entry at first. A plain push would allocate four.
            report.deliveries.reserve_exact(usize::from(report.deliveries.is_empty()));
            report.deliveries.push((id, fetched));
        }
        is_paid
    }

    pub fn send(&self, shard: ShardId, report: Report) {
        let runs_low = self.free_bytes.load(Relaxed) < self.credit_bytes.load(Relaxed) / 2;
        if runs_low {
            self.has_lacked_credit.store(true, Relaxed);
        }
        let bytes: usize = report.deliveries.iter().map(|(_, fetched)| fetched.bytes()).sum();
        let weight = if runs_low || !report.ended.is_empty() { CREDIT_BYTES_MAX } else { bytes.max(1) };
        self.messages.send(FeedMessage::Report(shard, report), weight);
    }
}

/// The receiving end of a feed, through which shards push new records to a consumer's connection. It begins without
/// credit, so nothing can be delivered until [`Feed::resize_credit`].
pub struct Feed {
    sender: Arc<FeedSender>,
    messages: queue::Receiver<FeedMessage>,
    /// The shards whose announced reports have not arrived.
    announced: SmallVec<[ShardId; 4]>,
}

impl Feed {
    pub fn new(subscriber: Subscriber) -> Feed {
        let (sender, messages) = queue::new();
        let sender = FeedSender {
            subscriber,
            messages: sender,
            credit_bytes: 0.into(),
            free_bytes: 0.into(),
            has_lacked_credit: true.into(),
            is_closed: false.into(),
        };
        Feed { sender: Arc::new(sender), messages, announced: SmallVec::new() }
    }

    pub fn sender(&self) -> &Arc<FeedSender> {
        &self.sender
    }

    /// Closes the feed, so that no shard begins another subscription for it.
    pub fn close(&self) {
        self.sender.is_closed.store(true, Relaxed);
    }

    pub fn credit_bytes(&self) -> usize {
        self.sender.credit_bytes.load(Relaxed)
    }

    /// Whether the credit has run low since the last call.
    pub fn take_has_lacked_credit(&self) -> bool {
        self.sender.has_lacked_credit.swap(false, Relaxed)
    }

    /// Sets the feed's credit to `bytes`, unless deliveries currently use more than that. The caller must have reserved
    /// the memory.
    pub fn resize_credit(&self, bytes: usize) {
        let resized = |free: usize| (free + bytes).checked_sub(self.credit_bytes());
        if self.sender.free_bytes.fetch_update(Relaxed, Relaxed, resized).is_ok() {
            self.sender.credit_bytes.store(bytes, Relaxed);
        }
    }

    /// Waits until `bytes` of records may have arrived, a subscription has ended, or half of the credit is used.
    pub async fn until_it_has(&self, bytes: usize) {
        // Wait for at least a batch header's size, so that reports without records, which weigh 1 each, rarely end the
        // wait.
        self.messages.until_it_weighs(bytes.clamp(HEADER_BYTES, CREDIT_BYTES_MAX)).await;
    }

    /// Takes all reports that have arrived or were announced, joined into one, and calls `on_report` with the shard of
    /// each. Their credit is freed, so the caller must account for the records' memory from now on.
    pub async fn take(&mut self, on_report: impl Fn(ShardId)) -> Report {
        let mut all = Report::default();
        self.take_arrived(&mut all, &on_report);
        let mut awaited = self.announced.clone();
        while !awaited.is_empty() {
            self.messages.until_it_weighs(1).await;
            self.take_arrived(&mut all, |shard| {
                awaited.retain(|other| *other != shard);
                on_report(shard);
            });
        }
        self.sender.free_bytes.fetch_add(all.charged_bytes, Relaxed);
        all
    }

    fn take_arrived(&mut self, all: &mut Report, mut on_report: impl FnMut(ShardId)) {
        while let Some(message) = self.messages.take() {
            match message {
                FeedMessage::Announcement(shard) => self.announced.push(shard),
                FeedMessage::Report(shard, report) => {
                    self.announced.retain(|other| *other != shard);
                    all.deliveries.extend(report.deliveries);
                    all.ended.extend(report.ended);
                    all.charged_bytes += report.charged_bytes;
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
            sender.deliver(&mut report, ID, Fetched { records: vec![0; bytes].into(), ..Fetched::unknown(0) });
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
        assert_eq!(feed.take(|_| {}).now_or_never().unwrap().deliveries.len(), 3);
        assert!(delivers(feed.sender(), 9_000));
        feed.resize_credit(5_000);
        assert_eq!(feed.credit_bytes(), 10_000, "the records still take the memory");
    }

    #[test]
    fn only_enough_records_or_a_low_credit_end_a_wait() {
        let feed = Feed::new(Subscriber(ShardId(0), 1));
        feed.resize_credit(10_000);
        let ends_wait =
            |sent, awaited| delivers(feed.sender(), sent) && feed.until_it_has(awaited).now_or_never().is_some();
        assert!(!ends_wait(0, 1));
        assert!(!ends_wait(100, 200));
        assert!(ends_wait(100, 200));
        assert!(ends_wait(4_000, 50_000));
    }

    #[test]
    fn a_fetch_waits_for_the_reports_that_were_announced_before_it_and_for_no_others() {
        let mut feed = Feed::new(Subscriber(ShardId(0), 1));
        let sender = feed.sender().clone();
        sender.announce(ShardId(1));
        let mut taken = pin!(feed.take(|_| {}));
        assert!(taken.as_mut().now_or_never().is_none());
        sender.send(ShardId(1), Report { ended: vec![ID], ..Report::default() });
        sender.announce(ShardId(1));
        assert_eq!(taken.now_or_never().unwrap().ended, [ID]);
    }
}
