//! Enlists a partition in a transaction: holds the transaction's first batches for the partition until the coordinator
//! has confirmed that the partition belongs to the transaction.
//!
//! *Invariants*: a producer's later batches wait behind the held ones. Each waiting producer has one [`EnlistRequest`]
//! under way, and each request is answered. Waiting batches count towards the memory budget of requests.

use mesh::message::{InTransaction, ProduceError, ProducePart};
use model::transaction::{EnlistError, Producer};
use model::{Monotonic, PartitionId};

use super::{IncomingBatch, Produces};
use crate::replicas::{EnlistGuard, LocalReplica, Replicas, Table};

/// A request to a transaction's coordinator to confirm that a partition belongs to the transaction.
pub(crate) struct EnlistRequest {
    pub(crate) partition: PartitionId,
    pub(crate) transaction: InTransaction,
    pub(crate) producer: Producer,
    pub(crate) guard: EnlistGuard,
    /// When to give up asking the coordinator.
    pub(crate) until: Monotonic,
}

fn producer_of(part: &ProducePart) -> Producer {
    Producer { id: part.header.producer_id, epoch: part.header.producer_epoch }
}

impl LocalReplica {
    /// Whether the batch would begin a transaction here that its coordinator has not just `confirmed`.
    pub(super) fn needs_enlisting(&self, part: &ProducePart, confirmed: Option<&EnlistRequest>) -> bool {
        let producer = producer_of(part);
        let is_confirmed = |guard| confirmed.is_some_and(|it| (it.producer, it.guard) == (producer, guard));
        part.transaction.is_some() && !self.enlist_guard(producer).is_ok_and(|guard| guard.is_none_or(is_confirmed))
    }
}

impl Produces {
    /// Holds a batch that would begin a transaction in its partition, and has the transaction's coordinator asked.
    /// Refuses the batch if its time is up or if the partition cannot take the transaction.
    pub(super) fn enlist(&self, table: &Table, batch: IncomingBatch) {
        let partition = batch.part.partition;
        let producer = producer_of(&batch.part);
        let options = batch.options;
        let earliest = options.arrival.received.after(limits::ENLISTING_MIN);
        let latest = options.arrival.received.after(limits::ENLISTING_MAX);
        let until = options.deadline.clamp(earliest, latest);
        let guard =
            table.get(partition).ok_or(ProduceError::NotLeader).and_then(|replica| replica.enlist_guard(producer));
        match guard.map(|guard| guard.zip(batch.part.transaction.clone())) {
            Ok(Some((guard, transaction))) if options.now < until => {
                self.pending.stop_expecting_next_batch(batch.ticket);
                self.hold_until_answered(batch);
                self.enlist_requests.push(EnlistRequest { partition, transaction, producer, guard, until });
            }
            Ok(_) => self.refuse(&batch, ProduceError::NotEnlisted(EnlistError::Unavailable)),
            Err(error) => self.refuse(&batch, error),
        }
    }
}

impl Replicas {
    /// Appends or refuses the batches that have waited for this answer of a transaction's coordinator. If a marker of
    /// the producer has come meanwhile, the coordinator is asked again.
    pub(crate) fn on_enlisted(&self, request: &EnlistRequest, answer: Result<(), EnlistError>) {
        let waiting = self.produces.take_held(request.partition, request.producer.id);
        let now = self.cx.rt.now();
        let now_ms = self.cx.wall_ms();
        self.update(|table, effects| {
            for mut batch in waiting {
                match answer {
                    Err(error) if producer_of(&batch.part) == request.producer => {
                        self.produces.refuse(&batch, error.into())
                    }
                    _ => {
                        batch.refresh_current_time(now, now_ms);
                        self.produces.append_hold_or_refuse(table, batch, answer.is_ok().then_some(request), effects);
                    }
                }
            }
        });
    }
}
