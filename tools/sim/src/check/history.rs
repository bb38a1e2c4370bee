//! Everything that brokers told the clients about a partition, and the checker `one-value`: an offset has one record,
//! for the producer whose record was acknowledged there and for every consumer.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use anyhow::{Result, ensure};

use super::deleted::Deleted;
use super::import::{Stage, TakeOver};
use super::keys::Keys;
use super::queue::Queue;
use super::transactions::Ledger;
use crate::mix::TopicMix;
use crate::record::Record;

/// A topic of the run, with the histories of its partitions.
pub(crate) struct Topic {
    pub mix: TopicMix,
    pub ledger: RefCell<Ledger>,
    /// If the topic is a copy.
    pub take_over: Option<TakeOver>,
    partitions: Vec<RefCell<History>>,
}

impl Topic {
    pub(crate) fn new(mix: &TopicMix) -> Rc<Topic> {
        let partitions = (0..mix.partitions).map(|_| RefCell::default()).collect();
        let take_over = mix.import.map(|import| TakeOver::new(import, mix.partitions));
        Rc::new(Topic { mix: mix.clone(), ledger: RefCell::default(), take_over, partitions })
    }

    /// A topic that is no copy takes producers, like a promoted one.
    pub(crate) fn stage(&self) -> Stage {
        self.take_over.as_ref().map_or(Stage::Promoted, |it| it.stage.get())
    }

    pub(crate) fn history(&self, partition: i32) -> &RefCell<History> {
        &self.partitions[partition.unsigned_abs() as usize]
    }

    pub(crate) fn name_of(&self, partition: i32) -> String {
        format!("{}-{partition}", self.mix.name)
    }
}

#[derive(Default)]
pub(crate) struct History {
    /// The records that were acknowledged or consumed, by offset. Those of a transaction count once it is committed.
    told: BTreeMap<i64, Record>,
    /// For each offset of `told`: what may have been deleted when a client first heard of the record.
    deleted_ends: BTreeMap<i64, i64>,
    acknowledged_end: i64,
    pub deleted: Deleted,
    /// For a tiered topic that was deleted and undeleted: the end of the records that clients knew when it was deleted.
    pub tiered_undeletion_from: Option<i64>,
    pub keys: Keys,
    pub queue: Queue,
}

impl History {
    /// A batch was acknowledged: its records have the offsets from `base_offset` on.
    pub(crate) fn on_acknowledged(&mut self, base_offset: i64, records: &[Record]) -> Result<()> {
        ensure!(base_offset >= 0, "a batch was acknowledged without an offset");
        for (offset, record) in (base_offset..).zip(records) {
            self.on_told(offset, record)?;
            self.keys.on_acknowledged(record);
            self.acknowledged_end = self.acknowledged_end.max(offset + 1);
        }
        Ok(())
    }

    /// A client was told that this record is at this offset.
    pub(crate) fn on_told(&mut self, offset: i64, record: &Record) -> Result<()> {
        self.deleted_ends.entry(offset).or_insert_with(|| self.deleted.possible_end());
        let known = self.told.entry(offset).or_insert_with(|| record.clone());
        let (before_ms, now_ms) = (known.timestamp_ms, record.timestamp_ms);
        ensure!(known == record, "offset {offset} held {known} (time {before_ms}), now {record} (time {now_ms})");
        self.keys.on_told(offset, record);
        Ok(())
    }

    pub(crate) fn told(&self) -> &BTreeMap<i64, Record> {
        &self.told
    }

    /// Records below the result may have been deleted before the record at `offset` was written.
    pub(crate) fn deleted_end_when_told(&self, offset: i64) -> i64 {
        self.deleted_ends[&offset]
    }

    /// The records that were acknowledged or consumed, without those that DeleteRecords or retention may have deleted.
    pub(crate) fn kept(&self) -> impl Iterator<Item = (i64, &Record)> {
        self.told.range(self.deleted.possible_end()..).map(|(offset, record)| (*offset, record))
    }

    /// The highest acknowledged offset + 1.
    pub(crate) fn acknowledged_end(&self) -> i64 {
        self.acknowledged_end
    }

    /// The highest acknowledged or consumed offset + 1.
    pub(crate) fn told_end(&self) -> i64 {
        self.told.last_key_value().map_or(0, |(last, _)| last + 1)
    }

    /// A history in which these records (see [`Record::parse`]) were consumed, from offset 0 on.
    #[cfg(test)]
    pub(crate) fn of(records: &[&str]) -> History {
        let mut history = History::default();
        (0..).zip(records).for_each(|(offset, text)| history.on_told(offset, &Record::parse(text)).unwrap());
        history
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_record_at_an_offset_is_detected() {
        let mut history = History::of(&["a", "b"]);
        assert!(history.on_acknowledged(1, &[Record::parse("b"), Record::parse("c")]).is_ok());
        assert!(history.on_told(2, &Record::parse("x")).is_err());
        assert!(history.on_told(2, &Record { timestamp_ms: 1, ..Record::parse("c") }).is_err());
    }
}
