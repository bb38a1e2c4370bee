//! Reads new records for the fetch sessions that have reached the end of a log, as soon as the records may be served.
//!
//! *Invariants*: a delivery never waits for a disk, a store or memory, because fetches wait for the delivery. It has
//! what an ordinary read would return. If it cannot be made at once, the subscription ends, and the session falls back
//! to an ordinary read.

use futures_util::FutureExt;
use mesh::feed::FeedSender;
use mesh::message::{FetchPart, Fetched, Isolation, Reader};

use super::{Limit, Reads};

impl Reads {
    /// Sends new records to the subscribed fetch sessions, for as long as the shard lives.
    pub(crate) async fn deliver_to_subscribers(self) {
        loop {
            for subscriber in self.subscriptions.next_awaiting_report().await {
                self.subscriptions
                    .report_changes(subscriber, |part, reader, feed| self.read_without_waiting(part, reader, feed));
                if subscriber.0 != self.cx.id {
                    self.cx.metrics.cross_shard_call();
                }
                self.cx.rt.yield_if_needed().await;
            }
        }
    }

    /// Reads a partition to its end, if that needs no wait and the session's feed has room for the records.
    fn read_without_waiting(&self, part: FetchPart, reader: &Reader, feed: &FeedSender) -> Option<Fetched> {
        let bytes = self.bytes_in_memory(&part, reader.isolation).filter(|bytes| feed.has_credit_for(*bytes))?;
        // Read all new records, whatever the client's byte limits were when the subscription began. The fetch session
        // applies the client's current limits later.
        let limit = Limit { bytes, first_batch_bytes: None };
        let outcome =
            self.fetch_past_empty_batches(FetchPart { bytes_max: bytes, ..part }, limit, reader).now_or_never()?;
        outcome.ok().filter(|fetched| fetched.is_at_end(reader.isolation))
    }

    /// The size of the records from the part's offset to the readable end, or `None` if reading them needs the disk or
    /// the store.
    fn bytes_in_memory(&self, part: &FetchPart, isolation: Isolation) -> Option<usize> {
        let table = self.replicas.table();
        let replica = table.get(part.partition)?;
        let is_at_hand = part.offset >= replica.local_start_offset()
            && part.last_fetched_epoch.is_none()
            && replica.log.holds_in_memory(part.offset)
            && (isolation == Isolation::ReadUncommitted || replica.log.plan_aborts_load(part.offset).is_none());
        is_at_hand.then(|| replica.log.readable_bytes(part.offset, replica.readable_end(isolation)))
    }
}
