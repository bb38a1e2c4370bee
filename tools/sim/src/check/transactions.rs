//! What is known about each transaction, and the checkers that compare the witnesses of its outcome.
//!
//! An outcome is unknown until a witness tells it: the answer to EndTxn, a read_committed consumer, a group's offset, or
//! a marker on a disk. An error tells nothing. Once a transaction is known to be committed, its records count as
//! acknowledged in all its partitions, so the checkers of ordinary records guard them too.
//!
//! `aborted-reads`: nothing shows a transaction as committed before its commit was sent.
//! `whole-transactions`: all witnesses agree, and a batch is in its partition once, where it was acknowledged.
//! `fencing`: a transaction does not commit once a newer epoch was given out, and no two producers share an epoch.
//! `exactly-once`: the committed transactions of the copier cover each input once, and end at its group's offset.
//! *Not here*: how consumers filter (`filter`), what disks must hold (`stored`).

pub(crate) mod filter;
pub(crate) mod stored;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use model::ProducerId;
use model::transaction::{Outcome, Producer};
use records::batch::BatchHeader;

use super::history::Topic;
use super::{Breach, Checker};
use crate::record::Record;

/// Transactions are numbered from 0, in the order in which they begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Number(pub usize);

/// A batch, by what its header says wherever it is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BatchId {
    pub partition: i32,
    pub producer: Producer,
    pub base_sequence: i32,
}

struct Batch {
    transaction: Number,
    records: Vec<Record>,
    base_offset: Option<i64>,
}

struct Transaction {
    producer: Producer,
    batches: Vec<BatchId>,
    /// The inputs that it copies. Its group's offset is their end.
    inputs: Range<i64>,
    is_commit_sent: bool,
    /// Whether a newer epoch had been given out when its commit was first sent.
    is_fenced: bool,
    /// With its first witness.
    outcome: Option<(Outcome, String)>,
}

/// All transactions of a topic.
#[derive(Default)]
pub(crate) struct Ledger {
    transactions: Vec<Transaction>,
    batches: BTreeMap<BatchId, Batch>,
    newest_epochs: BTreeMap<ProducerId, i16>,
    /// The committed transactions that have inputs, by the first of those.
    copies: BTreeMap<i64, Number>,
    /// The highest high watermark of each partition that a consumer has got.
    high_watermarks: BTreeMap<i32, i64>,
}

impl BatchId {
    pub(crate) fn of(partition: i32, header: &BatchHeader) -> BatchId {
        let producer = Producer { id: header.producer_id, epoch: header.producer_epoch };
        BatchId { partition, producer, base_sequence: header.base_sequence }
    }
}

impl Ledger {
    /// A coordinator has given out this epoch.
    pub(crate) fn on_epoch(&mut self, Producer { id, epoch }: Producer) {
        self.newest_epochs.entry(id).and_modify(|newest| *newest = epoch.max(*newest)).or_insert(epoch);
    }

    pub(crate) fn on_high_watermark(&mut self, partition: i32, high_watermark: i64) {
        let highest = self.high_watermarks.entry(partition).or_default();
        *highest = high_watermark.max(*highest);
    }

    pub(crate) fn begin(&mut self, producer: Producer, inputs: Range<i64>) -> Number {
        let (batches, outcome) = (Vec::new(), None);
        let begun = Transaction { producer, batches, inputs, is_commit_sent: false, is_fenced: false, outcome };
        self.transactions.push(begun);
        Number(self.transactions.len() - 1)
    }

    /// A producer is about to send this batch for the first time.
    pub(crate) fn on_batch_sent(&mut self, number: Number, id: BatchId, records: Vec<Record>) -> Result<(), Breach> {
        self.transactions[number.0].batches.push(id);
        let Some(other) = self.batches.insert(id, Batch { transaction: number, records, base_offset: None }) else {
            return Ok(());
        };
        let (other, producer) = (other.transaction, id.producer);
        Err(Checker::Fencing.breach(format_args!("{producer:?} was given out twice, for {other} and {number}")))
    }

    /// A batch was acknowledged or found at this offset. Returns its transaction.
    pub(crate) fn on_placed(&mut self, topic: &Topic, id: BatchId, base_offset: i64) -> Result<Number, Breach> {
        let breach = |what: String| {
            let place = topic.name_of(id.partition);
            Checker::WholeTransactions.breach(format_args!("offset {base_offset} of {place} holds {what}"))
        };
        let batch = self.batches.get_mut(&id).ok_or_else(|| breach(format!("{id:?}, which no producer has sent")))?;
        let known = *batch.base_offset.get_or_insert(base_offset);
        // A replica that began its log after the first copy cannot recognise a retry: see `sequence`.
        if known != base_offset && known.min(base_offset) >= topic.history(id.partition).borrow().deleted.possible_end()
        {
            return Err(breach(format!("a batch of {} that is also at offset {known}", batch.transaction)));
        }
        Ok(batch.transaction)
    }

    /// The commit is about to be sent for the first time. All batches of the transaction are acknowledged.
    pub(crate) fn on_commit_sent(&mut self, topic: &Topic, number: Number) {
        let transaction = &mut self.transactions[number.0];
        let Producer { id, epoch } = transaction.producer;
        transaction.is_commit_sent = true;
        transaction.is_fenced = self.newest_epochs.get(&id).is_some_and(|newest| *newest > epoch);
        for id in &transaction.batches {
            let history = &mut *topic.history(id.partition).borrow_mut();
            self.batches[id].records.iter().for_each(|record| history.keys.on_sent(record));
        }
    }

    pub(crate) fn on_outcome(
        &mut self,
        topic: &Topic,
        number: Number,
        outcome: Outcome,
        witness: fmt::Arguments<'_>,
    ) -> Result<(), Breach> {
        let transaction = &mut self.transactions[number.0];
        let breach = |checker: Checker, but: &str| {
            Err(checker.breach(format_args!("{number} ends with {outcome:?} for {witness}, but {but}")))
        };
        match (&transaction.outcome, outcome) {
            (Some((known, _)), _) if *known == outcome => return Ok(()),
            (_, Outcome::Commit) if !transaction.is_commit_sent => {
                return breach(Checker::AbortedReads, "no commit was sent");
            }
            (_, Outcome::Commit) if transaction.is_fenced => return breach(Checker::Fencing, "it was fenced before"),
            (Some((known, first)), _) => {
                return breach(Checker::WholeTransactions, &format!("with {known:?} for {first}"));
            }
            (None, _) => transaction.outcome = Some((outcome, witness.to_string())),
        }
        if outcome == Outcome::Commit { self.on_committed(topic, number) } else { Ok(()) }
    }

    fn on_committed(&mut self, topic: &Topic, number: Number) -> Result<(), Breach> {
        let Transaction { batches, inputs, .. } = &self.transactions[number.0];
        for id in batches {
            let Batch { records, base_offset, .. } = &self.batches[id];
            let told = topic.history(id.partition).borrow_mut().on_acknowledged(base_offset.unwrap_or(-1), records);
            Checker::OneValue.of(&topic.name_of(id.partition), told)?;
        }
        // Each copy begins at the end of a committed one. So if two overlap, two begin with the same input.
        match (!inputs.is_empty()).then(|| self.copies.insert(inputs.start, number)).flatten() {
            Some(other) => {
                Err(Checker::ExactlyOnce.breach(format_args!("{other} and {number} copy input {}", inputs.start)))
            }
            None => Ok(()),
        }
    }

    /// The copier's group has this offset, and its metadata names the transaction that has committed it.
    pub(crate) fn on_group_offset(&mut self, topic: &Topic, offset: i64, metadata: &str) -> Result<(), Breach> {
        let number = metadata.parse().ok().map(Number);
        match number.filter(|it| self.transactions.get(it.0).is_some_and(|it| it.inputs.end == offset)) {
            Some(number) => self.on_outcome(topic, number, Outcome::Commit, format_args!("the group's offset")),
            None if offset == -1 => Ok(()),
            None => Err(Checker::ExactlyOnce.breach(format_args!("{metadata:?} has not sent the offset {offset}"))),
        }
    }

    /// Checks the group's offset once all transactions have ended.
    pub(crate) fn check_last_offset(&self, offset: i64) -> Result<(), Breach> {
        let Some((input, number)) = self.copies.range(offset..).next() else { return Ok(()) };
        Err(Checker::ExactlyOnce.breach(format_args!("{number} has copied input {input}, but the offset is {offset}")))
    }
}

impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "t{}", self.0)
    }
}

#[cfg(test)]
mod tests;
