//! Gives the coordinators of groups the facts about a log from which their lag follows.
//!
//! *Invariants*: a search is one small read, and never asks the remote store.

use std::time::Duration;

use extensions::lag::{Batch, Ends, Next, SEARCH_BYTES};
use mesh::message::Isolation;
use model::PartitionId;

use super::Reads;
use crate::replicas::Role;

/// No search of a request begins later than this, so that a slow disk answers some of them in time.
const SEARCHES_TIME_MAX: Duration = Duration::from_millis(250);
/// A larger batch is not read, because no client's budget pays for it.
const BATCH_BYTES_MAX: usize = 2 << 20;
const ABORTS_MAX: usize = 256;

impl Reads {
    pub(crate) fn ends(&self, partitions: &[PartitionId]) -> Vec<Option<Ends>> {
        let ends = |id: &PartitionId| {
            let replica = self.replicas.led(*id, None).ok()?;
            let (start, end) = (replica.start_offset(), replica.role.offsets().high_watermark().0);
            let stable =
                replica.log.producers().transactions_start().map(|_| replica.readable_end(Isolation::ReadCommitted));
            let Role::Leader(leading) = &replica.role else { return None };
            let serves_alone = !leading.streams.iter().any(|stream| stream.has_readers(*id));
            let sent_bytes = serves_alone.then(|| replica.metrics.counters.bytes_out.get());
            leading.leader.knows_high_watermark().then_some(Ends { start, stable, end, sent_bytes })
        };
        partitions.iter().map(ends).collect()
    }

    pub(crate) async fn find_next(&self, searches: Vec<(PartitionId, i64)>) -> Vec<Option<Next>> {
        let (deadline, mut found) = (self.cx.rt.now().after(SEARCHES_TIME_MAX), Vec::new());
        for (id, from) in searches {
            found.push(if self.cx.rt.now() < deadline { self.next_record(id, from).await } else { None });
            self.cx.rt.yield_if_needed().await;
        }
        found
    }

    async fn next_record(&self, id: PartitionId, from: i64) -> Option<Next> {
        let (local_start, has_transactions) = {
            let replica = self.replicas.led(id, None).ok()?;
            (replica.local_start_offset(), replica.log.producers().transactions_start().is_some())
        };
        if from >= local_start {
            return self.next_local_record(id, from).await;
        }
        // The store may have only markers from there on, as for a group that has read all of a quiet topic.
        let is_record =
            !has_transactions || self.next_local_record(id, local_start).await.is_some_and(|it| it.is_record);
        Some(Next { from, offset: from, is_record, timestamp_ms: None })
    }

    async fn next_local_record(&self, id: PartitionId, from: i64) -> Option<Next> {
        // What cannot be read counts as a record: a consumer that stops before a damaged batch is stalled.
        let unread = Some(Next { from, offset: from, is_record: true, timestamp_ms: None });
        if self.replicas.load_aborts(id, from).await.is_err() {
            return unread;
        }
        let (plan, aborted) = {
            let replica = &mut *self.replicas.led(id, None).ok()?;
            let stable = replica.readable_end(Isolation::ReadCommitted);
            if !(replica.local_start_offset()..stable).contains(&from) {
                return None;
            }
            let end = replica.log.end_within_aborts(from..stable, ABORTS_MAX);
            (replica.log.read_plan(from, end, SEARCH_BYTES, true).ok()?, replica.log.aborted(from..end))
        };
        let read = plan.within(BATCH_BYTES_MAX, from).execute().await;
        let Some(read) = read.ok().filter(|it| it.withheld_bytes.is_none()) else { return unread };
        let batches = read.records.headers().map(|it| Batch {
            end_offset: it.end_offset(),
            transaction: it.is_transactional().then_some(it.producer_id.0),
            is_marker: it.is_control(),
            is_empty: it.record_count == 0,
            timestamp_ms: it.max_timestamp,
        });
        Some(Next::search(from, batches, aborted.iter().map(|it| (it.producer_id.0, it.first_offset)).collect()))
    }
}
