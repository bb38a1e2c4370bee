//! Transactional producers. They commit, abort, stall until their timeout, vanish, and fence each other. The copier also
//! commits an offset in each transaction, and begins the next one at the offset that its group then has.
//!
//! *Why* the copier's inputs are only numbers: retention could delete real ones before they are copied.
//! *Why* a producer of version 1 takes a new epoch after a request that may still be on its way: that version lets a
//! late request tear the next transaction of the same epoch. A producer of version 2 takes no such care.
//! *Not here*: requests and their retries (`calls`), consumers (`consume`, `sample`).

mod calls;
mod link;
pub(super) mod sample;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use anyhow::Result;
use model::transaction::{Outcome, Producer};

use super::Client;
use super::late::LATE_MS_MAX;
use crate::check::Checker;
use crate::check::transactions::{BatchId, Number};
use crate::record::Record;
use crate::status::Phase;
use crate::world::{MS, SECOND};
use calls::Calls;
use link::Link;

/// The transactional ids. The last is the copier's.
pub(super) const IDS: [&str; 3] = ["teller", "cashier", "copier"];
const KEYS: u64 = 40;
/// How many transactions each producer must commit after the last fault.
const LAST_COMMITS: u32 = 2;
const CALM_TIMEOUT_MS: u64 = 5_000;
/// How long an idle cluster may take to show that all transactions have ended.
const ENDING_NS_MAX: u64 = 30 * SECOND;

/// How a producer means to end a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Plan {
    Commit,
    /// Commit at about the time of the timeout.
    CommitLate,
    /// Commit, and then send EndTxn again, as a producer does that has lost the response.
    CommitAndDoubt,
    Abort,
    /// Abort while a batch is still on its way.
    AbortEarly,
    Vanish,
}

struct Application {
    client: Rc<Client>,
    calls: Calls,
    is_copier: bool,
    timeout_ms: u64,
    producer: Option<Producer>,
    needs_epoch: bool,
    next_sequences: BTreeMap<i32, i32>,
}

/// Runs the regular producer of one of [`IDS`].
pub(super) async fn run(client: Client, index: usize) {
    let is_v2 = client.mix.transaction_versions[index] == 2;
    let mut it = Application::new(Rc::new(client), index, is_v2);
    while it.client.status.is_busy() {
        it.attempt(it.draw_plan()).await;
    }
    for _ in 0..LAST_COMMITS {
        while !it.attempt(Plan::Commit).await {
            // A timeout from the time of the faults may be too short for any transaction between two sites.
            it.needs_epoch |= it.timeout_ms < CALM_TIMEOUT_MS;
        }
    }
    // Only the timeout can end this one.
    if it.client.random(2) == 0 {
        it.attempt(Plan::Vanish).await;
    }
}

/// Now and then, starts a second producer with one of [`IDS`], in either version.
pub(super) async fn rival(client: Client) {
    let client = Rc::new(client);
    while client.status.is_busy() {
        let mut it = Application::new(client.clone(), client.random(IDS.len() as u64) as usize, client.random(2) == 0);
        for _ in 0..=client.random(3) {
            it.attempt(it.draw_plan()).await;
        }
        client.pause(4_000).await;
    }
}

/// Checks the copier's last offset, which must be stable.
pub(super) async fn check_last_offset(client: Client) {
    while !client.await_turn().await {
        client.pause(1_000).await;
    }
    let deadline_ns = client.rt.now().0 + ENDING_NS_MAX;
    let Application { client, mut calls, .. } = Application::new(Rc::new(client), IDS.len() - 1, true);
    loop {
        match calls.stable_offset().await {
            Ok(offset) => return client.status.note(client.topic.ledger.borrow().check_last_offset(offset)),
            Err(error) if client.rt.now().0 < deadline_ns => client.back_off(&error).await,
            Err(error) => return client.status.note(Err(Checker::TransactionsEnd.breach(error))),
        }
    }
}

impl Application {
    fn new(client: Rc<Client>, index: usize, is_v2: bool) -> Application {
        Application {
            calls: Calls { link: Link::new(client.clone(), IDS[index]), is_v2 },
            is_copier: index == IDS.len() - 1,
            client,
            timeout_ms: 0,
            producer: None,
            needs_epoch: true,
            next_sequences: BTreeMap::new(),
        }
    }

    fn draw_plan(&self) -> Plan {
        match self.client.random(20) {
            0 => Plan::Vanish,
            1 => Plan::CommitLate,
            2..4 => Plan::AbortEarly,
            4..8 => Plan::Abort,
            8..10 => Plan::CommitAndDoubt,
            _ => Plan::Commit,
        }
    }

    /// Runs one transaction. Returns whether it went as planned.
    async fn attempt(&mut self, plan: Plan) -> bool {
        let done = self.transact(plan).await;
        if let Err(error) = &done {
            self.needs_epoch = true;
            self.client.back_off(error).await;
        }
        self.client.pause(self.client.topic.mix.pause_ms_max).await;
        done.unwrap_or(false)
    }

    async fn transact(&mut self, plan: Plan) -> Result<bool> {
        let producer = self.producer().await?;
        let first = if self.is_copier { self.calls.stable_offset().await?.max(0) } else { 0 };
        let inputs = first..first + if self.is_copier { 1 + self.client.random(3) as i64 } else { 0 };
        let number = self.client.topic.ledger.borrow_mut().begin(producer, inputs.clone());
        self.client.log(format_args!("begins {number} as {producer:?}, inputs {inputs:?}, to {plan:?}"));
        let timeout_ns = self.client.rt.now().0 + self.timeout_ms * MS;
        if let Err(error) = self.write_all(producer, number, inputs, plan).await {
            self.client.log(format_args!("{number}: {error:#}"));
            // The next sequence numbers are in doubt too.
            self.calls.link.has_strays = true;
            return self.end(producer, number, Outcome::Abort).await.map(|()| false);
        }
        match plan {
            Plan::Commit => return self.commit(producer, number).await,
            Plan::CommitLate => {
                let left_ns = timeout_ns.saturating_sub(self.client.rt.now().0 + 20 * MS);
                self.client.rt.sleep(Duration::from_nanos(left_ns)).await;
                self.client.pause(60).await;
                return self.commit(producer, number).await;
            }
            Plan::CommitAndDoubt => self.commit_and_end_again(producer, number).await?,
            Plan::Abort | Plan::AbortEarly => self.end(producer, number, Outcome::Abort).await?,
            Plan::Vanish => {
                self.producer = None;
                self.client.pause(1_000).await;
            }
        }
        Ok(true)
    }

    /// The id and epoch for the next transaction.
    async fn producer(&mut self) -> Result<Producer> {
        let has_strays = std::mem::take(&mut self.calls.link.has_strays);
        let is_usable = !self.needs_epoch && (self.calls.is_v2 || !has_strays);
        if let Some(producer) = self.producer.filter(|_| is_usable) {
            return Ok(producer);
        }
        // This creates the topic.
        self.client.connect(0).await.inspect_err(|_| self.client.on_lost(0))?;
        let timeouts_ms = self.client.mix.transaction_timeouts_ms;
        self.timeout_ms = match self.client.status.phase() {
            Phase::Faults | Phase::Slips => timeouts_ms[self.client.random(timeouts_ms.len() as u64) as usize],
            _ => CALM_TIMEOUT_MS,
        };
        // If this fails, the next attempt is that of an application that has restarted.
        let producer = self.calls.init(self.producer.take(), self.timeout_ms).await?;
        self.on_epoch(producer);
        Ok(producer)
    }

    fn on_epoch(&mut self, producer: Producer) {
        self.client.topic.ledger.borrow_mut().on_epoch(producer);
        self.needs_epoch = false;
        if self.producer.replace(producer) != Some(producer) {
            self.next_sequences.clear();
        }
    }

    async fn write_all(&mut self, producer: Producer, number: Number, inputs: Range<i64>, plan: Plan) -> Result<()> {
        let (mut added, writes) = (BTreeSet::new(), 1 + self.client.random(3));
        for write in 1..=writes {
            let partition = self.client.random(self.client.topic.mix.partitions.unsigned_abs().into()) as i32;
            if !self.calls.is_v2 && added.insert(partition) {
                self.calls.add_partition(producer, partition).await?;
            }
            let count = if self.client.random(4) == 0 { 3 } else { 1 };
            let batches: Vec<_> = (0..count).map(|_| self.make_batch(producer, number, partition)).collect();
            if plan == Plan::AbortEarly && write == writes {
                self.calls.produce_late(&batches[0]);
                return Ok(());
            }
            for ((id, _), base_offset) in batches.iter().zip(self.calls.produce(partition, &batches).await?) {
                self.client.log(format_args!("{number} at offset {base_offset} of {partition}"));
                let placed = self.client.topic.ledger.borrow_mut().on_placed(&self.client.topic, *id, base_offset);
                self.client.status.note(placed.map(drop));
            }
            self.client.pause(40).await;
        }
        if inputs.is_empty() { Ok(()) } else { self.calls.commit_offset(producer, number, inputs.end).await }
    }

    fn make_batch(&mut self, producer: Producer, number: Number, partition: i32) -> (BatchId, Vec<Record>) {
        let (base_sequence, count) = (self.next_sequences.get(&partition).copied().unwrap_or(0), self.client.random(3));
        let sequences = base_sequence..base_sequence + 1 + count as i32;
        self.next_sequences.insert(partition, sequences.end);
        let records: Vec<Record> = sequences.map(|sequence| self.make_record(number, sequence)).collect();
        let id = BatchId { partition, producer, base_sequence };
        self.client.status.note(self.client.topic.ledger.borrow_mut().on_batch_sent(number, id, records.clone()));
        (id, records)
    }

    fn make_record(&self, number: Number, sequence: i32) -> Record {
        let client = &self.client;
        // Low keys are busy, and high ones are rare.
        let key = client.topic.mix.is_compacted.then(|| format!("key{}", client.random(1 + client.random(KEYS))));
        let value = format!("{number}-{sequence} {}", ".".repeat(client.random(100) as usize));
        let value = (key.is_none() || client.random(8) > 0).then(|| value.into());
        Record { key: key.map(Into::into), value, timestamp_ms: client.rt.wall_ms() }
    }

    /// Returns whether the commit was acknowledged. Applications often abort after a failed commit, and that must fail if
    /// the commit has taken effect. In version 1 it need not: a late request may have begun another transaction.
    async fn commit(&mut self, producer: Producer, number: Number) -> Result<bool> {
        match self.end(producer, number, Outcome::Commit).await {
            Err(error) if self.calls.is_v2 && self.client.random(4) > 0 => {
                self.client.log(format_args!("{number}: {error:#}"));
                self.end(producer, number, Outcome::Abort).await.map(|()| false)
            }
            ended => ended.map(|()| true),
        }
    }

    /// Commits, lets late requests arrive, and then sends a second EndTxn that commits or aborts. The coordinator must
    /// not report the committed transaction as aborted.
    async fn commit_and_end_again(&mut self, producer: Producer, number: Number) -> Result<()> {
        if !self.calls.is_v2 {
            self.calls.add_unknown_partition_late(producer);
        }
        self.end(producer, number, Outcome::Commit).await?;
        // In version 1 of the transaction protocol, a late request that adds a partition or a group begins another
        // transaction. The second EndTxn would then end that one, so it is not sent.
        if !self.calls.is_v2 && self.calls.link.has_strays {
            return Ok(());
        }
        self.client.pause(LATE_MS_MAX).await;
        let asked = if self.client.random(2) == 0 { Outcome::Commit } else { Outcome::Abort };
        if self.calls.end_again_reports_abort(producer, asked).await? {
            let topic = &self.client.topic;
            let witness = format_args!("a further {asked:?} of its producer");
            self.client.status.note(topic.ledger.borrow_mut().on_outcome(topic, number, Outcome::Abort, witness));
        }
        Ok(())
    }

    async fn end(&mut self, producer: Producer, number: Number, outcome: Outcome) -> Result<()> {
        let client = self.client.clone();
        let topic = &client.topic;
        if outcome == Outcome::Commit {
            topic.ledger.borrow_mut().on_commit_sent(topic, number);
        }
        client.log(format_args!("{number}: sends {outcome:?}"));
        let next = self.calls.end(producer, outcome).await?;
        client.log(format_args!("{number}: {outcome:?} is acknowledged"));
        client.status.note(topic.ledger.borrow_mut().on_outcome(topic, number, outcome, format_args!("its producer")));
        self.on_epoch(next);
        Ok(())
    }
}
