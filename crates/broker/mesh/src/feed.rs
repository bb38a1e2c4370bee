//! A *feed* carries new records from the shards to one consumer's connection, without being asked.
//!
//! ```text
//! partition's shard   the high watermark moves ─► announce ─► read from memory ─► report
//! connection's shard                              a fetch takes the reports, and returns their credit
//! ```
//!
//! *Invariants*: a shard announces a report before any client can learn of the change. So a fetch that waits for the
//! announced reports sees all that happened before it arrived, and need not ask a shard. Each delivery is paid from the
//! feed's *credit*, and a subscription ends only once, which bounds the queue of a consumer that stops fetching.
//! *Not here*: the shard's subscriptions (`shard::replicas::subscriptions`), the fetch (`api::records::fetch`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use model::ShardId;
use records::batch::HEADER_BYTES;
use smallvec::SmallVec;

use crate::message::{Fetched, Subscriber, SubscriptionId};
use crate::queue;

/// Beyond this size, the calls that read a response cost little beside its bytes.
pub const CREDIT_BYTES_MAX: usize = 1 << 20;
/// What a delivery is charged beside its records.
const DELIVERY_BYTES: usize = 512;

/// The changes of some subscribed partitions.
#[derive(Default)]
pub struct Report {
    /// Each continues where the previous one of its subscription has stopped, and reaches the end of the log.
    pub deliveries: Vec<(SubscriptionId, Fetched)>,
    /// These subscriptions have ended after their deliveries. Only a read can tell more of their partitions.
    pub ended: Vec<SubscriptionId>,
    charged_bytes: usize,
}

enum Post {
    Announcement(ShardId),
    Report(ShardId, Report),
}

/// The end that the shards share.
pub struct FeedSender {
    pub subscriber: Subscriber,
    posts: queue::Sender<Post>,
    credit_bytes: AtomicUsize,
    free_bytes: AtomicUsize,
    has_lacked_credit: AtomicBool,
    is_closed: AtomicBool,
}

impl FeedSender {
    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Relaxed)
    }

    /// The shard must then send a report without waiting for anything.
    pub fn announce(&self, shard: ShardId) {
        self.posts.send(Post::Announcement(shard), 0);
    }

    /// Whether the credit probably covers a delivery of this size. If it does not, the feed asks for more.
    pub fn has_room_for(&self, bytes: usize) -> bool {
        let has_room = bytes + DELIVERY_BYTES <= self.free_bytes.load(Relaxed);
        if !has_room && bytes < CREDIT_BYTES_MAX {
            self.has_lacked_credit.store(true, Relaxed);
        }
        has_room
    }

    /// Adds a delivery to the report. Returns false if the credit does not cover it.
    pub fn deliver(&self, report: &mut Report, id: SubscriptionId, fetched: Fetched) -> bool {
        let bytes = fetched.held_bytes() + DELIVERY_BYTES;
        let is_paid = self.has_room_for(fetched.held_bytes())
            && self.free_bytes.fetch_update(Relaxed, Relaxed, |free| free.checked_sub(bytes)).is_ok();
        if is_paid {
            report.charged_bytes += bytes;
            // A first push would make room for four.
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
        self.posts.send(Post::Report(shard, report), weight);
    }
}

/// The connection's end. It begins without credit.
pub struct Feed {
    sender: Arc<FeedSender>,
    posts: queue::Receiver<Post>,
    /// The shards whose announced reports have not arrived.
    announced: SmallVec<[ShardId; 4]>,
}

impl Feed {
    pub fn new(subscriber: Subscriber) -> Feed {
        let (sender, posts) = queue::new();
        let sender = FeedSender {
            subscriber,
            posts: sender,
            credit_bytes: 0.into(),
            free_bytes: 0.into(),
            has_lacked_credit: true.into(),
            is_closed: false.into(),
        };
        Feed { sender: Arc::new(sender), posts, announced: SmallVec::new() }
    }

    pub fn sender(&self) -> &Arc<FeedSender> {
        &self.sender
    }

    /// From now on, no shard begins a subscription.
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

    /// Does nothing if more than `bytes` are in use. The caller pays for the credit.
    pub fn resize_credit(&self, bytes: usize) {
        let resized = |free: usize| (free + bytes).checked_sub(self.credit_bytes());
        if self.sender.free_bytes.fetch_update(Relaxed, Relaxed, resized).is_ok() {
            self.sender.credit_bytes.store(bytes, Relaxed);
        }
    }

    /// Waits until `bytes` of records may have arrived, a subscription has ended, or half of the credit is used.
    pub async fn until_it_has(&self, bytes: usize) {
        // No batch is smaller than its header, so reports without records rarely end the wait.
        self.posts.until_it_weighs(bytes.clamp(HEADER_BYTES, CREDIT_BYTES_MAX)).await;
    }

    /// Joins the reports of all changes so far, and calls `on_report` for each. The caller pays for the records from now on.
    pub async fn take(&mut self, on_report: impl Fn(ShardId)) -> Report {
        let mut all = Report::default();
        self.take_arrived(&mut all, &on_report);
        let mut awaited = self.announced.clone();
        while !awaited.is_empty() {
            self.posts.until_it_weighs(1).await;
            self.take_arrived(&mut all, |shard| {
                awaited.retain(|other| *other != shard);
                on_report(shard);
            });
        }
        self.sender.free_bytes.fetch_add(all.charged_bytes, Relaxed);
        all
    }

    fn take_arrived(&mut self, all: &mut Report, mut on_report: impl FnMut(ShardId)) {
        while let Some(post) = self.posts.take() {
            match post {
                Post::Announcement(shard) => self.announced.push(shard),
                Post::Report(shard, report) => {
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
