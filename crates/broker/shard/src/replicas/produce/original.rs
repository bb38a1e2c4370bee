//! Compares a producer's batch with the stored batch that has the same sequence numbers.
//!
//! *Invariants*: the producer's later batches wait behind it, and each [`Comparison`] is answered. Waiting batches count
//! towards the memory budget of requests, and no read returns more bytes than its waiting batch has.
//! *Why* the log is read: only an undeleted topic needs this, and checksums in the producer table would cost every topic
//! memory.

use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use futures_lite::future::or;
use mesh::message::{ProduceError, ProducePart};
use model::{LeaderEpoch, PartitionId};
use records::batch::{BatchHeader, HEADER_BYTES};
use replication::ProduceTicket;
use storage::log::ReadError;

use super::sequence::Original;
use super::{AppendOptions, FLUSH_WAIT};
use crate::replicas::Replicas;

pub(crate) struct Comparison {
    partition: PartitionId,
    header: BatchHeader,
    batch: Bytes,
    /// The offsets of the stored batch.
    offsets: Range<i64>,
}

type Answer = Result<(LeaderEpoch, Original), ProduceError>;

impl Replicas {
    pub(super) fn hold_for_comparison(
        &self,
        (part, ticket, options): (ProducePart, ProduceTicket, AppendOptions),
        offsets: Range<i64>,
    ) {
        let ProducePart { partition, header, .. } = part;
        self.comparisons.push(Comparison { partition, header, batch: part.batch.clone(), offsets });
        self.produces.borrow_mut().held.insert((partition, header.producer_id), vec![(part, ticket, options)]);
    }

    /// Runs the comparisons, for as long as the shard lives.
    pub(crate) async fn compare_originals(self: Rc<Self>) {
        loop {
            self.comparisons.filled().await;
            for comparison in self.comparisons.take() {
                let replicas = self.clone();
                self.cx.rt.spawn(async move {
                    let give_up = async {
                        replicas.cx.rt.sleep(FLUSH_WAIT).await;
                        Err(ProduceError::Storage)
                    };
                    let answer = or(replicas.read_original(&comparison), give_up).await;
                    replicas.on_compared(&comparison, answer);
                });
            }
        }
    }

    async fn read_original(&self, comparison: &Comparison) -> Answer {
        let Comparison { partition, batch, offsets, .. } = comparison;
        let (leader_epoch, plan) = {
            let mut table = self.table_mut();
            let replica = table.get_mut(*partition).ok_or(ProduceError::NotLeader)?;
            let leader_epoch = replica.role.leader().ok_or(ProduceError::NotLeader)?.leader_epoch();
            (leader_epoch, replica.plan_read(offsets.clone(), 1, true))
        };
        let read = async { plan?.within(batch.len(), offsets.start).execute().await };
        let original = match read.await {
            Ok(done) if done.withheld_bytes.is_some() => Original::Different,
            Ok(done) => comparison.with(&done.records.joined()),
            Err(ReadError::OutOfRange | ReadError::Corrupt { .. }) => Original::Gone,
            Err(ReadError::Offline | ReadError::Disk(_)) => return Err(ProduceError::Storage),
        };
        Ok((leader_epoch, original))
    }

    fn on_compared(&self, comparison: &Comparison, answer: Answer) {
        let waiting = self.produces.borrow_mut().held.remove(&(comparison.partition, comparison.header.producer_id));
        let now = self.cx.rt.now();
        let now_ms = self.cx.rt.wall_ms();
        if let Ok((_, Original::Same)) = answer {
            self.produces.borrow_mut().skipped.on_found(comparison.partition, &comparison.header, now);
        }
        // The answer is about the first batch alone.
        let mut original = answer.ok();
        self.update(|table, effects| {
            for (part, ticket, options) in waiting.into_iter().flatten() {
                let options = AppendOptions { now, now_ms, original: original.take(), ..options };
                match answer {
                    Ok(_) => self.place(table, (part, ticket, options), None, effects),
                    Err(error) => self.refuse_part(&part, ticket, error),
                }
            }
        });
    }
}

impl Comparison {
    /// The CRCs cannot be compared, because they cover the time of the append in a topic with `LogAppendTime`.
    fn with(&self, stored: &[u8]) -> Original {
        let is_uncompacted =
            |it: &BatchHeader| it.record_count == self.header.record_count && it.delete_horizon_ms().is_none();
        let Some(header) = BatchHeader::parse(stored).ok().filter(is_uncompacted) else { return Original::Gone };
        let is_same =
            header.base_timestamp == self.header.base_timestamp && stored[HEADER_BYTES..] == self.batch[HEADER_BYTES..];
        if is_same { Original::Same } else { Original::Different }
    }
}
