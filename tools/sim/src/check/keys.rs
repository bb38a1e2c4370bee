//! The checkers of compacted topics that compare keys: `newest-value` and `deleted-keys`.
//!
//! Both examine a *table*: the last record of each key in a replica's log, or in a consumer's read of the whole log.
//! *Why* tombstones count from when they are sent: a tombstone can be replicated, compacted and removed before its
//! producer gets an answer.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use bytes::Bytes;

use super::history::History;
use crate::record::Record;

/// The offset of the last record of each key.
#[derive(Clone, Debug, Default)]
pub(crate) struct Table(BTreeMap<Bytes, i64>);

impl Table {
    pub(crate) fn add(&mut self, offset: i64, record: &Record) {
        if let Some(key) = &record.key {
            let last = self.0.entry(key.clone()).or_insert(offset);
            *last = offset.max(*last);
        }
    }

    /// The offset of the last record that has the same key as `record`.
    pub(crate) fn last_of(&self, record: &Record) -> Option<i64> {
        self.0.get(record.key.as_ref()?).copied()
    }
}

/// What is known about the keys of a partition.
#[derive(Default)]
pub(crate) struct Keys {
    /// The newest acknowledged or consumed record of each key, and the newest such tombstone.
    newest: Table,
    tombstones: Table,
    /// For each key, the number of tombstones that were sent and not acknowledged.
    unacknowledged: BTreeMap<Bytes, usize>,
}

impl Keys {
    /// A producer is about to send this record for the first time.
    pub(crate) fn on_sent(&mut self, record: &Record) {
        if let (Some(key), None) = (&record.key, &record.value) {
            *self.unacknowledged.entry(key.clone()).or_default() += 1;
        }
    }

    pub(super) fn on_acknowledged(&mut self, record: &Record) {
        if let (Some(key), None) = (&record.key, &record.value) {
            self.unacknowledged.entry(key.clone()).and_modify(|count| *count -= 1);
        }
    }

    pub(super) fn on_told(&mut self, offset: i64, record: &Record) {
        self.newest.add(offset, record);
        if record.value.is_none() {
            self.tombstones.add(offset, record);
        }
    }

    /// Whether compaction may have removed this record from a log that has this table.
    pub(crate) fn may_lack(&self, table: &Table, offset: i64, record: &Record) -> bool {
        let is_tombstone_sent = |key| self.unacknowledged.get(key).is_some_and(|count| *count > 0);
        table.last_of(record).is_some_and(|last| last > offset)
            || self.tombstones.last_of(record).is_some_and(|tombstone| tombstone >= offset)
            || record.key.as_ref().is_some_and(is_tombstone_sent)
    }

    /// Whether compaction may have removed this record, as far as clients know.
    pub(super) fn is_superseded(&self, offset: i64, record: &Record) -> bool {
        self.may_lack(&self.newest, offset, record)
    }
}

/// Checks that the table of a log that ends at `end_offset` has the newest value of each key, or a still newer one.
pub(crate) fn check_newest(history: &History, table: &Table, end_offset: i64) -> Result<()> {
    for (offset, record) in history.kept().filter(|(offset, record)| *offset < end_offset && record.key.is_some()) {
        let last = table.last_of(record);
        if last != Some(offset) && !history.keys.may_lack(table, offset, record) {
            bail!("{record} at offset {offset} is gone, and the key's last record is at {last:?}");
        }
    }
    Ok(())
}

/// The values that the table of a log that ends at `end_offset` still has, although that log has lost their tombstones:
/// (offset of the value, offset of the tombstone).
pub(crate) fn revived(history: &History, table: &Table, end_offset: i64) -> Vec<(i64, i64)> {
    let is_value = |offset: &i64| history.told().get(offset).is_none_or(|record| record.value.is_some());
    let tombstones = history.keys.tombstones.0.iter().filter(|(_, tombstone)| **tombstone < end_offset);
    let lasts = tombstones.filter_map(|(key, tombstone)| Some((*table.0.get(key)?, *tombstone)));
    lasts
        .filter(|(last, tombstone)| (history.deleted.possible_end()..*tombstone).contains(last) && is_value(last))
        .collect()
}

/// Fails if there is a value, as [`revived`] returns them.
pub(crate) fn check_none_revived(history: &History, revived: Option<&(i64, i64)>) -> Result<()> {
    let Some((value, tombstone)) = revived else { return Ok(()) };
    bail!("{} at offset {tombstone} is gone, but the value at offset {value} is there", history.told()[tombstone])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(history: &History, offsets: &[i64]) -> Table {
        let mut table = Table::default();
        offsets.iter().for_each(|offset| table.add(*offset, &history.told()[offset]));
        table
    }

    #[test]
    fn a_key_may_lose_its_newest_value_only_to_a_tombstone() {
        let mut history = History::of(&["a=1", "b=2", "a=3", "b="]);
        assert!(check_newest(&history, &table(&history, &[2]), 4).is_ok());
        assert!(check_newest(&history, &table(&history, &[0]), 2).is_ok(), "the log ends before the newer value");
        assert!(check_newest(&history, &table(&history, &[0, 3]), 4).is_err());
        history.keys.on_sent(&Record::parse("a="));
        assert!(check_newest(&history, &Table::default(), 4).is_ok());
    }

    #[test]
    fn a_value_that_outlives_its_tombstone_is_detected() {
        let mut history = History::of(&["a=1", "b=2", "a=", "b=", "b=5"]);
        assert_eq!(revived(&history, &table(&history, &[0, 1, 2, 4]), 5), []);
        assert_eq!(revived(&history, &table(&history, &[0, 1]), 2), [], "the log ends before the tombstones");
        assert_eq!(revived(&history, &table(&history, &[0, 1, 4]), 5), [(0, 2)]);
        history.deleted.on_asked(1);
        assert_eq!(revived(&history, &table(&history, &[0, 1, 4]), 5), [], "the value is below the log start");
    }
}
