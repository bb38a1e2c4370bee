//! Compares a producer's batch with the stored batch that has the same sequence numbers.
//!
//! *Invariants*: the producer's later batches wait behind it, and each [`BatchComparison`] is answered. Waiting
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

use super::sequence::OriginalMatch;
use super::{FLUSH_WAIT, IncomingBatch, Produces};
use crate::context::Context;
use crate::replicas::Replicas;

/// A producer's batch that must be compared with its *original*: the stored batch with the same sequence numbers.
pub(super) struct BatchComparison {
    partition: PartitionId,
    header: BatchHeader,
    batch: Bytes,
    /// The offsets of the stored batch.
    offsets: Range<i64>,
}

/// The result of a comparison, and the leader epoch in which the stored batch was read.
type ComparisonOutcome = Result<(LeaderEpoch, OriginalMatch), ProduceError>;

impl Produces {
    /// Holds a batch until the [`BatchComparer`] has compared it with the stored batch at `offsets`.
    pub(super) fn hold_for_comparison(&self, batch: IncomingBatch, offsets: Range<i64>) {
        let ProducePart { partition, header, .. } = batch.part;
        self.comparisons.push(BatchComparison { partition, header, batch: batch.part.batch.clone(), offsets });
        self.hold(batch);
    }
}

/// The task that reads stored batches, to tell whether producers' batches are retries of them.
#[derive(Clone)]
pub(crate) struct BatchComparer {
    cx: Rc<Context>,
    replicas: Rc<Replicas>,
}

impl BatchComparer {
    pub(crate) fn new(cx: Rc<Context>, replicas: Rc<Replicas>) -> BatchComparer {
        BatchComparer { cx, replicas }
    }

    /// Runs each requested comparison in a task of its own, for as long as the shard lives.
    pub(crate) async fn run(self) {
        let comparisons = &self.replicas.produces.comparisons;
        loop {
            comparisons.filled().await;
            for comparison in comparisons.take() {
                let comparer = self.clone();
                self.cx.rt.spawn(async move {
                    let give_up = async {
                        comparer.cx.rt.sleep(FLUSH_WAIT).await;
                        Err(ProduceError::Storage)
                    };
                    let answer = or(comparer.read_original(&comparison), give_up).await;
                    comparer.on_compared(&comparison, answer);
                });
            }
        }
    }

    /// Reads the stored batch, and compares the producer's batch with it.
    async fn read_original(&self, comparison: &BatchComparison) -> ComparisonOutcome {
        let BatchComparison { partition, batch, offsets, .. } = comparison;
        let (leader_epoch, plan) = {
            let mut table = self.replicas.table_mut();
            let replica = table.get_mut(*partition).ok_or(ProduceError::NotLeader)?;
            let leader_epoch = replica.role.leader().ok_or(ProduceError::NotLeader)?.leader_epoch();
            (leader_epoch, replica.plan_read(offsets.clone(), 1, true))
        };
        let read = async { plan?.within(batch.len(), offsets.start).execute().await };
        let original = match read.await {
            Ok(done) if done.withheld_bytes.is_some() => OriginalMatch::Different,
            Ok(done) => comparison.compare_with(&done.records.joined()),
            Err(ReadError::OutOfRange | ReadError::Corrupt { .. }) => OriginalMatch::Gone,
            Err(ReadError::Offline | ReadError::Disk(_)) => return Err(ProduceError::Storage),
        };
        Ok((leader_epoch, original))
    }

    /// Appends or refuses the batches that have waited for this comparison.
    fn on_compared(&self, comparison: &BatchComparison, answer: ComparisonOutcome) {
        let produces = &self.replicas.produces;
        let waiting = produces.take_held(comparison.partition, comparison.header.producer_id);
        let now = self.cx.rt.now();
        let now_ms = self.cx.rt.wall_ms();
        if let Ok((_, OriginalMatch::Same)) = answer {
            produces.refusals.borrow_mut().on_found(comparison.partition, &comparison.header, now);
        }
        // Only the first waiting batch was compared, so the later ones do not get the result.
        let mut original = answer.ok();
        self.replicas.update(|table, effects| {
            for mut batch in waiting {
                batch.resume_at(now, now_ms);
                batch.options.original = original.take();
                match answer {
                    Ok(_) => produces.place(table, batch, None, effects),
                    Err(error) => produces.refuse(&batch, error),
                }
            }
        });
    }
}

impl BatchComparison {
    /// Compares the producer's batch with the `stored` one by their records. The CRCs cannot be compared, because they
    /// cover the time of the append in a topic with `LogAppendTime`.
    fn compare_with(&self, stored: &[u8]) -> OriginalMatch {
        let is_uncompacted =
            |it: &BatchHeader| it.record_count == self.header.record_count && it.delete_horizon_ms().is_none();
        let Some(header) = BatchHeader::parse(stored).ok().filter(is_uncompacted) else { return OriginalMatch::Gone };
        let is_same =
            header.base_timestamp == self.header.base_timestamp && stored[HEADER_BYTES..] == self.batch[HEADER_BYTES..];
        if is_same { OriginalMatch::Same } else { OriginalMatch::Different }
    }
}
