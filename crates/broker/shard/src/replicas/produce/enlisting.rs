//! Keeps the first batches of a transaction until its coordinator has confirmed their partition.
//!
//! *Invariants*: a producer's later batches wait behind them. Each waiting producer has one [`Newcomer`] under way, and
//! each newcomer is answered. Waiting batches count towards the memory budget of requests.

use std::collections::BTreeMap;

use mesh::message::{InTransaction, ProduceError, ProducePart};
use model::transaction::{EnlistError, Producer};
use model::{Monotonic, PartitionId, ProducerId};
use replication::ProduceTicket;
use storage::producers::ProducerVerdict;

use super::AppendOptions;
use crate::replicas::{Guard, LocalReplica, Replicas, Table};

pub(super) type Enlisting = BTreeMap<(PartitionId, ProducerId), Vec<(ProducePart, ProduceTicket, AppendOptions)>>;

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

impl Replicas {
    /// Keeps or refuses a transactional batch that may not be appended now. Returns any other batch.
    pub(super) fn hold_back(
        &self,
        table: &Table,
        (part, ticket, options): (ProducePart, ProduceTicket, AppendOptions),
        confirmed: Option<&Newcomer>,
    ) -> Option<ProducePart> {
        let Some(transaction) = part.transaction.clone() else { return Some(part) };
        let (partition, producer) = (part.partition, producer_of(&part));
        if let Some(waiting) = self.produces.borrow_mut().enlisting.get_mut(&(partition, producer.id)) {
            waiting.push((part, ticket, options));
            return None;
        }
        // The append finds out what is wrong with these, or that the log has the batch already.
        let takes_batches = |replica: &&LocalReplica| replica.role.serves() && !replica.log.config().is_importing;
        let Some(replica) = table.get(partition).filter(takes_batches) else { return Some(part) };
        if !matches!(self.check_sequence(replica, &part.header), Ok(ProducerVerdict::Append | ProducerVerdict::First)) {
            return Some(part);
        }
        let [earliest, latest] = [limits::ENLISTING_MIN, limits::ENLISTING_MAX].map(|it| options.received.after(it));
        let until = options.deadline.clamp(earliest, latest);
        let error = match replica.guard(producer) {
            Ok(None) => return Some(part),
            Ok(Some(guard)) if confirmed.is_some_and(|it| (it.producer, it.guard) == (producer, guard)) => {
                return Some(part);
            }
            Ok(Some(guard)) if options.now < until => {
                self.produces.borrow_mut().expect_commit_after(ticket);
                self.produces.borrow_mut().enlisting.insert((partition, producer.id), vec![(part, ticket, options)]);
                self.newcomers.push(Newcomer { partition, transaction, producer, guard, until });
                return None;
            }
            Ok(Some(_)) => ProduceError::NotEnlisted(EnlistError::Unavailable),
            Err(error) => error,
        };
        self.refuse_part(&part, ticket, error);
        None
    }

    /// The coordinator has answered. If a marker has come meanwhile, it is asked again.
    pub(crate) fn on_enlisted(&self, newcomer: &Newcomer, answer: Result<(), EnlistError>) {
        let waiting = self.produces.borrow_mut().enlisting.remove(&(newcomer.partition, newcomer.producer.id));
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
