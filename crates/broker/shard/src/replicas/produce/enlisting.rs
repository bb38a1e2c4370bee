//! Keeps the first batches of a transaction until its coordinator has confirmed their partition.
//!
//! *Invariants*: a producer's later batches wait behind them. Each waiting producer has one [`Newcomer`] under way, and
//! each newcomer is answered. Waiting batches count towards the memory budget of requests.

use mesh::message::{InTransaction, ProduceError, ProducePart};
use model::transaction::{EnlistError, Producer};
use model::{Monotonic, PartitionId};
use replication::ProduceTicket;

use super::AppendOptions;
use crate::replicas::{Guard, LocalReplica, Replicas, Table};

/// A partition that a coordinator must be asked about.
pub(crate) struct Newcomer {
    pub(crate) partition: PartitionId,
    pub(crate) transaction: InTransaction,
    pub(crate) producer: Producer,
    pub(crate) guard: Guard,
    /// When to give up asking.
    pub(crate) until: Monotonic,
}

fn producer_of(part: &ProducePart) -> Producer {
    Producer { id: part.header.producer_id, epoch: part.header.producer_epoch }
}

impl LocalReplica {
    /// Whether the batch would begin a transaction here that its coordinator has not just `confirmed`.
    pub(super) fn needs_enlisting(&self, part: &ProducePart, confirmed: Option<&Newcomer>) -> bool {
        let producer = producer_of(part);
        let is_confirmed = |guard| confirmed.is_some_and(|it| (it.producer, it.guard) == (producer, guard));
        part.transaction.is_some() && !self.guard(producer).is_ok_and(|guard| guard.is_none_or(is_confirmed))
    }
}

impl Replicas {
    /// Keeps a batch that needs enlisting and has its coordinator asked, or refuses the batch.
    pub(super) fn enlist(&self, table: &Table, (part, ticket, options): (ProducePart, ProduceTicket, AppendOptions)) {
        let partition = part.partition;
        let producer = producer_of(&part);
        let [earliest, latest] = [limits::ENLISTING_MIN, limits::ENLISTING_MAX].map(|it| options.received.after(it));
        let until = options.deadline.clamp(earliest, latest);
        let guard = table.get(partition).ok_or(ProduceError::NotLeader).and_then(|replica| replica.guard(producer));
        match guard.map(|guard| guard.zip(part.transaction.clone())) {
            Ok(Some((guard, transaction))) if options.now < until => {
                self.produces.borrow_mut().expect_commit_after(ticket);
                self.produces.borrow_mut().held.insert((partition, producer.id), vec![(part, ticket, options)]);
                self.newcomers.push(Newcomer { partition, transaction, producer, guard, until });
            }
            Ok(_) => self.refuse_part(&part, ticket, ProduceError::NotEnlisted(EnlistError::Unavailable)),
            Err(error) => self.refuse_part(&part, ticket, error),
        }
    }

    /// The coordinator has answered. If a marker has come meanwhile, it is asked again.
    pub(crate) fn on_enlisted(&self, newcomer: &Newcomer, answer: Result<(), EnlistError>) {
        let waiting = self.produces.borrow_mut().held.remove(&(newcomer.partition, newcomer.producer.id));
        let (now, now_ms) = (self.cx.rt.now(), self.cx.rt.wall_ms());
        self.update(|table, effects| {
            for (part, ticket, options) in waiting.into_iter().flatten() {
                match answer {
                    Err(error) if producer_of(&part) == newcomer.producer => {
                        self.refuse_part(&part, ticket, error.into())
                    }
                    _ => {
                        let batch = (part, ticket, AppendOptions { now, now_ms, ..options });
                        self.place(table, batch, answer.is_ok().then_some(newcomer), effects);
                    }
                }
            }
        });
    }
}
