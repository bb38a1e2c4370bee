//! Checks the broker's guarantees ("promises") against what its clients observe. Each promise has its own file.
//!
//! *Invariants*: the first broken promise of a run is its verdict; later ones do not replace it.
//! *Not here*: what clients do (`produce`, `consume`).

mod acknowledged;
mod by_time;
mod deleted;
mod ends;
mod offsets;
mod one_history;
mod one_value;
mod replicas;
mod sequence;

pub(crate) use by_time::Asked;
pub(crate) use ends::Ends;
pub(crate) use offsets::FetchedOffsets;
pub(crate) use one_history::OneHistory;
pub(crate) use replicas::{check_copies, check_equal, check_in_sync};

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use anyhow::{Result, anyhow};

use acknowledged::Acknowledged;
use by_time::Times;
use deleted::Deleted;
use one_value::OneValue;

/// Everything that brokers told the clients. Clones are cheap and share the same data.
#[derive(Clone, Default)]
pub(crate) struct History(Rc<Inner>);

#[derive(Default)]
struct Inner {
    acknowledged: RefCell<Acknowledged>,
    values: RefCell<OneValue>,
    times: RefCell<Times>,
    deleted: RefCell<Deleted>,
    breach: RefCell<Option<String>>,
    is_calm: Cell<bool>,
    producers_done: Cell<usize>,
    consumers_done: Cell<usize>,
}

impl History {
    /// A batch was acknowledged: its values have the offsets from `base_offset` on.
    pub(crate) fn on_acknowledged(&self, partition: i32, base_offset: i64, values: &[Vec<u8>]) {
        let told = self.0.acknowledged.borrow_mut().on_acknowledged(partition, base_offset, values);
        self.note(told);
        let times = &mut self.0.times.borrow_mut();
        (base_offset..).zip(values).for_each(|(offset, value)| times.on_told(partition, offset, value));
    }

    /// A consumer read this value at this offset.
    pub(crate) fn on_seen(&self, partition: i32, offset: i64, value: &[u8]) {
        let seen = self.0.values.borrow_mut().on_seen(partition, offset, value);
        self.note(seen);
        self.0.times.borrow_mut().on_told(partition, offset, value);
    }

    /// A client is about to ask for the deletion of all records below `end`.
    pub(crate) fn on_deletion_asked(&self, partition: i32, end: i64) {
        self.0.deleted.borrow_mut().on_asked(partition, end);
    }

    /// The leader of `leader_epoch` told a client that the records below `end` are deleted.
    pub(crate) fn on_deleted(&self, partition: i32, leader_epoch: i32, end: i64) {
        self.0.deleted.borrow_mut().on_told(partition, leader_epoch, end);
    }

    /// A broker returned a partition's log start. `deleted_end` is the value of [`History::deleted_end`] when the
    /// client sent its request.
    pub(crate) fn on_log_start(&self, partition: i32, log_start: i64, deleted_end: i64) {
        let told = self.0.deleted.borrow_mut().on_log_start(partition, log_start, deleted_end);
        self.note(told);
    }

    /// Returns the offset below which the leader of `leader_epoch` must know that the partition's records are deleted.
    pub(crate) fn deleted_end(&self, partition: i32, leader_epoch: i32) -> i64 {
        self.0.deleted.borrow().end(partition, leader_epoch)
    }

    /// Picks a random lookup by timestamp. The target is the timestamp of a random (possibly deleted) record, or 1 ms
    /// later. Returns `None` if there is no record yet.
    pub(crate) fn draw_search(&self, partition: i32, random: u64) -> Option<Asked> {
        let told_end = self.told_end(partition);
        let deleted_end = self.deleted_end(partition, i32::MAX);
        let from = (random % told_end.max(1).unsigned_abs()) as i64;
        let (_, made_ms) = self.0.times.borrow().between(partition, from, told_end).next()?;
        let timestamp = made_ms + i64::from(random.is_multiple_of(3));
        Some(Asked { timestamp, deleted_end, told_end })
    }

    /// Checks the result of a lookup by timestamp: (offset, timestamp), or `None`. The client must have requested the
    /// log start offset after the lookup.
    pub(crate) fn on_found(&self, partition: i32, asked: Asked, answer: Option<(i64, i64)>) {
        let log_start = self.0.deleted.borrow().possible_end(partition);
        let found = self.0.times.borrow().check(partition, asked, answer, log_start);
        self.note(found);
    }

    /// Checks that retention deleted no record early. `latest_wall_ms` is the latest time that the wall clock has
    /// shown.
    pub(crate) fn check_retention(&self, latest_wall_ms: i64) {
        let checked = self.0.deleted.borrow().check(&self.0.times.borrow(), latest_wall_ms);
        self.note(checked);
    }

    pub(crate) fn note(&self, outcome: Result<()>) {
        if let Err(error) = outcome {
            self.0.breach.borrow_mut().get_or_insert_with(|| format!("{error:#}"));
        }
    }

    pub(crate) fn is_broken(&self) -> bool {
        self.0.breach.borrow().is_some()
    }

    /// Faults have stopped.
    pub(crate) fn on_calm(&self) {
        self.0.is_calm.set(true);
    }

    pub(crate) fn is_calm(&self) -> bool {
        self.0.is_calm.get()
    }

    /// The partition's highest acknowledged offset + 1.
    pub(crate) fn acknowledged_end(&self, partition: i32) -> i64 {
        self.0.acknowledged.borrow().end(partition)
    }

    /// The partition's highest acknowledged or consumed offset + 1.
    pub(crate) fn told_end(&self, partition: i32) -> i64 {
        self.0.acknowledged.borrow().end(partition).max(self.0.values.borrow().end(partition))
    }

    /// All records of a partition that were acknowledged or seen, by offset.
    pub(crate) fn told(&self, partition: i32) -> BTreeMap<i64, Vec<u8>> {
        let (acknowledged, values) = (self.0.acknowledged.borrow(), self.0.values.borrow());
        acknowledged.of(partition).chain(values.of(partition)).map(|(at, value)| (at, value.clone())).collect()
    }

    /// Records below this offset may have been deleted; records from this offset on still exist.
    pub(crate) fn maybe_deleted_end(&self, partition: i32) -> i64 {
        self.0.deleted.borrow().possible_end(partition)
    }

    /// Whether consumers have read all these values, at offsets that may have been deleted since.
    pub(crate) fn was_read_and_deleted(&self, partition: i32, values: &[Vec<u8>]) -> bool {
        let (read, deleted_end) = (self.0.values.borrow(), self.maybe_deleted_end(partition));
        values.iter().all(|value| read.of(partition).any(|(offset, seen)| offset < deleted_end && seen == value))
    }

    /// As [`History::told`], without records that may have been deleted.
    pub(crate) fn kept(&self, partition: i32) -> BTreeMap<i64, Vec<u8>> {
        self.told(partition).split_off(&self.maybe_deleted_end(partition))
    }

    /// All records of a producer are acknowledged.
    pub(crate) fn on_producer_done(&self) {
        self.0.producers_done.set(self.0.producers_done.get() + 1);
    }

    /// A consumer has read all records that were there after the last producer was done.
    pub(crate) fn on_consumer_done(&self) {
        self.0.consumers_done.set(self.0.consumers_done.get() + 1);
    }

    /// How many producers and how many consumers are done.
    pub(crate) fn done(&self) -> (usize, usize) {
        (self.0.producers_done.get(), self.0.consumers_done.get())
    }

    /// Returns an error if a promise was broken. `is_complete` means that the consumers have read everything, so a
    /// record that none of them saw is lost.
    pub(crate) fn verdict(&self, is_complete: bool) -> Result<()> {
        if let Some(breach) = &*self.0.breach.borrow() {
            return Err(anyhow!("{breach}"));
        }
        if is_complete {
            let values = self.0.values.borrow();
            let deleted = self.0.deleted.borrow();
            self.0.acknowledged.borrow().check(&values, &deleted)?;
            sequence::check(&values, &deleted)?;
        }
        Ok(())
    }
}
