//! Compares a producer's batch with the stored batch that has the same sequence numbers.
//!
//! *Invariants*: the producer's later batches wait behind it, and each [`RetryComparison`] is answered. Waiting
//! batches count towards the memory budget of requests, and no read returns more bytes than its waiting batch has.
//! *Why* the log is read: only an undeleted topic needs this, and checksums in the producer table would cost every topic
//! memory.

use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use futures_lite::future::or;
use mesh::message::{ProduceError, ProducePart};
use model::{LeaderEpoch, PartitionId};
use records::batch::{BatchHeader, HEADER_BYTES};
use storage::log::ReadError;

use super::sequence::StoredBatchMatch;
use super::{FLUSH_WAIT, IncomingBatch, Produces};
use crate::context::Context;
use crate::replicas::Replicas;

/// A producer's batch that must be compared with its *original*: the stored batch with the same sequence numbers.
pub(super) struct RetryComparison {
    partition: PartitionId,
    header: BatchHeader,
    batch: Bytes,
    /// The offsets of the stored batch.
    stored_offsets: Range<i64>,
}

/// The result of a comparison, and the leader epoch in which the stored batch was read.
type ComparisonOutcome = Result<(LeaderEpoch, StoredBatchMatch), ProduceError>;

impl Produces {
    /// Holds a batch until the [`RetryComparer`] has compared it with the stored batch at `stored_offsets`.
    pub(super) fn hold_for_comparison(&self, batch: IncomingBatch, stored_offsets: Range<i64>) {
        let ProducePart { partition, header, .. } = batch.part;
        self.retry_comparisons.push(RetryComparison {
            partition,
            header,
            batch: batch.part.batch.clone(),
            stored_offsets,
        });
        self.hold_until_answered(batch);
    }
}

/// The task that reads stored batches, to tell whether producers' batches are retries of them.
#[derive(Clone)]
pub(crate) struct RetryComparer {
    cx: Rc<Context>,
    replicas: Rc<Replicas>,
}

impl RetryComparer {
    pub(crate) fn new(cx: Rc<Context>, replicas: Rc<Replicas>) -> RetryComparer {
        RetryComparer { cx, replicas }
    }

    /// Runs each requested comparison in a task of its own, for as long as the shard lives.
    pub(crate) async fn run(self) {
        let retry_comparisons = &self.replicas.produces.retry_comparisons;
        loop {
            retry_comparisons.filled().await;
            for comparison in retry_comparisons.take() {
                let comparer = self.clone();
                self.cx.rt.spawn(async move {
                    let give_up = async {
                        comparer.cx.rt.sleep(FLUSH_WAIT).await;
                        Err(ProduceError::Storage)
                    };
                    let answer = or(comparer.read_and_compare(&comparison), give_up).await;
                    comparer.on_compared(&comparison, answer);
                });
            }
        }
    }

    /// Reads the stored batch, and compares the producer's batch with it.
    async fn read_and_compare(&self, comparison: &RetryComparison) -> ComparisonOutcome {
        let RetryComparison { partition, batch, stored_offsets, .. } = comparison;
        let (leader_epoch, plan) = {
            let mut table = self.replicas.table_mut();
            let replica = table.get_mut(*partition).ok_or(ProduceError::NotLeader)?;
            let leader_epoch = replica.role.leader().ok_or(ProduceError::NotLeader)?.leader_epoch();
            (leader_epoch, replica.plan_read(stored_offsets.clone(), 1, true))
        };
        let read = async { plan?.withhold_batch_above(batch.len(), stored_offsets.start).execute().await };
        let result = match read.await {
            Ok(done) if done.withheld_bytes.is_some() => StoredBatchMatch::Different,
            Ok(done) => comparison.compare_with(&done.records.joined()),
            Err(ReadError::OutOfRange | ReadError::Corrupt { .. }) => StoredBatchMatch::Gone,
            Err(ReadError::Offline | ReadError::Disk(_)) => return Err(ProduceError::Storage),
        };
        Ok((leader_epoch, result))
    }

    /// Appends or refuses the batches that have waited for this comparison.
    fn on_compared(&self, comparison: &RetryComparison, answer: ComparisonOutcome) {
        let produces = &self.replicas.produces;
        let waiting = produces.take_held(comparison.partition, comparison.header.producer_id);
        let now = self.cx.rt.now();
        let now_ms = self.cx.wall_ms();
        // Only the first waiting batch was compared, so the later ones do not get the result.
        let mut retry_comparison = answer.ok();
        self.replicas.update(|table, effects| {
            for mut batch in waiting {
                batch.refresh_current_time(now, now_ms);
                batch.options.retry_comparison = retry_comparison.take();
                match answer {
                    Ok(_) => produces.append_hold_or_refuse(table, batch, None, effects),
                    Err(error) => produces.refuse(&batch, error),
                }
            }
        });
    }
}

impl RetryComparison {
    /// Compares the producer's batch with the `stored` one by their records. The CRCs cannot be compared, because they
    /// cover the time of the append in a topic with `LogAppendTime`.
    fn compare_with(&self, stored: &[u8]) -> StoredBatchMatch {
        let is_uncompacted =
            |it: &BatchHeader| it.record_count == self.header.record_count && it.delete_horizon_ms().is_none();
        let Some(header) = BatchHeader::parse(stored).ok().filter(is_uncompacted) else {
            return StoredBatchMatch::Gone;
        };
        let is_same =
            header.base_timestamp == self.header.base_timestamp && stored[HEADER_BYTES..] == self.batch[HEADER_BYTES..];
        if is_same { StoredBatchMatch::Same } else { StoredBatchMatch::Different }
    }
}
