//! Compares a partition with its copy, record by record: offset, timestamp, key, value, headers, and the outcome of the
//! record's transaction. It shares no decision with the copier.
//!
//! Each cluster compacts on its own. So in a compacted topic one side may lack a tombstone, a marker, an aborted record,
//! or a value whose key has a later record. It must not lack a tombstone and keep the value that this deletes.

use std::collections::{HashMap, VecDeque};
use std::hash::BuildHasher;
use std::ops::Range;

use foldhash::quality::FixedState;
use records::Records;

use crate::batches::{Aborts, whole};

const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;
/// Maximum number of keys that a comparison tracks. Each takes up to 100 bytes.
const KEYS_MAX: usize = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Source = 0,
    Copy = 1,
}

/// An answer to a fetch with read_committed.
pub struct Fetched<'a> {
    pub batches: &'a [u8],
    pub aborts: Aborts,
    pub last_stable_offset: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Difference {
    #[error("the records differ")]
    Record,
    #[error("the copy lacks the record")]
    Missing,
    #[error("only the copy has the record")]
    Extra,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Records and markers that both sides have alike.
    pub equal: u64,
    pub differences: u64,
    pub first_difference: Option<(i64, Difference)>,
    /// Values that one side lacks, and that were not checked because there was no room to track their keys.
    pub unchecked: u64,
}

#[derive(Clone, Copy)]
struct Entry {
    offset: i64,
    digest: u64,
    /// `None` for a record that supersedes no other: it has no key, is aborted, or is a marker.
    key: Option<u64>,
    is_tombstone: bool,
}

struct Reader {
    /// From the next offset to fetch to the last stable offset.
    unread: Range<i64>,
    entries: VecDeque<Entry>,
}

pub struct Comparison {
    /// The end of the offsets that both sides have.
    end: i64,
    readers: [Reader; 2],
    is_compacted: bool,
    /// Which sides have a value as the last record of a key so far.
    values: HashMap<u64, [bool; 2], FixedState>,
    /// The records that one side lacks, and that no later record has superseded so far, by key.
    unexplained: HashMap<u64, (i64, Difference), FixedState>,
    report: Report,
}

impl Comparison {
    /// Both ranges go from the log start to the last stable offset.
    pub fn new(source: Range<i64>, copy: Range<i64>, is_compacted: bool) -> Comparison {
        let (start, end) = (source.start.max(copy.start), source.end.min(copy.end));
        let readers = [source, copy].map(|it| Reader { unread: start..it.end, entries: VecDeque::new() });
        let (values, unexplained, report) = Default::default();
        Comparison { end, readers, is_compacted, values, unexplained, report }
    }

    /// Where to fetch next. Beyond the common end, a side is read only for records that explain a removal.
    pub fn wanted(&self) -> Option<(Side, i64)> {
        let end = if self.unexplained.is_empty() { self.end } else { i64::MAX };
        let unread = [Side::Source, Side::Copy].map(|side| (side, &self.readers[side as usize].unread));
        let open = unread.into_iter().filter(|(_, unread)| unread.start < unread.end.min(end));
        open.map(|(side, unread)| (side, unread.start)).min_by_key(|(_, offset)| *offset)
    }

    /// Returns whether the response has advanced the comparison.
    pub fn on_fetched(&mut self, side: Side, fetched: Fetched<'_>) -> Result<bool, String> {
        let (reader, hasher) = (&mut self.readers[side as usize], FixedState::default());
        let (before, mut aborts) = (reader.unread.start, fetched.aborts);
        if before < self.end {
            // The records that have superseded what this response lacks lie below this offset.
            reader.unread.end = reader.unread.end.max(fetched.last_stable_offset);
        }
        for batch in whole(fetched.batches) {
            let (header, bytes) = batch.map_err(|(offset, error)| format!("offset {offset}: {error}"))?;
            let unreadable = |error| format!("offset {}: {error}", header.base_offset);
            let is_aborted = aborts.is_aborted(&header);
            for record in Records::of(bytes, DECOMPRESSED_BYTES_MAX).map_err(unreadable)?.iter() {
                let record = record.map_err(unreadable)?;
                let kind = (is_aborted, header.is_control(), header.is_log_append_time());
                let digest = hasher.hash_one((kind, record.timestamp, record.key, record.value));
                let entry = Entry {
                    offset: record.offset,
                    digest: record.headers().fold(digest, |digest, header| hasher.hash_one((digest, header))),
                    key: record.key.filter(|_| !is_aborted && !header.is_control()).map(|key| hasher.hash_one(key)),
                    is_tombstone: record.value.is_none(),
                };
                reader.entries.extend((entry.offset >= before).then_some(entry));
            }
            reader.unread.start = reader.unread.start.max(header.end_offset());
        }
        let has_moved = reader.unread.start > before;
        self.merge();
        Ok(has_moved)
    }

    /// The side has no more batches below its last stable offset.
    pub fn on_exhausted(&mut self, side: Side) {
        let unread = &mut self.readers[side as usize].unread;
        unread.start = unread.end;
        self.merge();
    }

    /// A side has deleted its records before this offset meanwhile.
    pub fn on_deleted(&mut self, start_offset: i64) {
        self.unexplained.retain(|_, (offset, _)| *offset >= start_offset);
        self.values.clear();
        for reader in &mut self.readers {
            reader.entries.retain(|entry| entry.offset >= start_offset);
            reader.unread.start = reader.unread.start.max(start_offset);
        }
    }

    pub fn finish(mut self) -> Report {
        self.merge();
        std::mem::take(&mut self.unexplained).into_values().for_each(|(offset, what)| self.differ(offset, what));
        self.report
    }

    /// Takes the entries at the offsets that both sides have been read to.
    fn merge(&mut self) {
        let unread = self.readers.iter().map(|reader| &reader.unread).filter(|unread| !unread.is_empty());
        let known_end = unread.map(|unread| unread.start).min().unwrap_or(i64::MAX);
        let first = |readers: &[Reader]| readers.iter().filter_map(|it| Some(it.entries.front()?.offset)).min();
        while let Some(offset) = first(&self.readers).filter(|offset| *offset < known_end) {
            let [source, copy] = self.readers.each_mut().map(|reader| {
                reader.entries.front().filter(|it| it.offset == offset)?;
                reader.entries.pop_front()
            });
            for (side, entry) in [source, copy].into_iter().enumerate().filter(|_| self.is_compacted) {
                let Some(Entry { key: Some(key), is_tombstone, .. }) = entry else { continue };
                self.unexplained.remove(&key);
                if self.values.len() < KEYS_MAX || self.values.contains_key(&key) {
                    self.values.entry(key).or_default()[side] = !is_tombstone;
                }
            }
            match (source, copy) {
                _ if offset >= self.end => {}
                (Some(source), Some(copy)) if source.digest == copy.digest => self.report.equal += 1,
                (Some(entry), None) => self.on_one_sided(entry, Difference::Missing),
                (None, Some(entry)) => self.on_one_sided(entry, Difference::Extra),
                _ => self.differ(offset, Difference::Record),
            }
        }
    }

    fn on_one_sided(&mut self, entry: Entry, what: Difference) {
        let has_value = |key: &u64| self.values.get(key).is_some_and(|sides| sides.contains(&true));
        match entry.key.filter(|key| !entry.is_tombstone || has_value(key)) {
            _ if !self.is_compacted => self.differ(entry.offset, what),
            Some(_) if self.unexplained.len() >= KEYS_MAX => self.report.unchecked += 1,
            Some(key) => _ = self.unexplained.insert(key, (entry.offset, what)),
            None => {}
        }
    }

    fn differ(&mut self, offset: i64, what: Difference) {
        self.report.differences += 1;
        self.report.first_difference = self.report.first_difference.into_iter().chain([(offset, what)]).min();
    }
}

#[cfg(test)]
mod tests {
    use model::LeaderEpoch;
    use model::transaction::Producer;
    use records::batch::{BatchBuilder, NewRecord};

    use super::*;

    /// Each word is an offset: `KEY=VALUE`, `KEY=` for a tombstone, `-` for a gap. `!` in front means aborted.
    fn compare(logs: [&str; 2], is_compacted: bool) -> (u64, Option<(i64, Difference)>) {
        let logs = logs.map(|log| Vec::from_iter(log.split(' ')));
        let mut comparison = Comparison::new(0..logs[0].len() as i64, 0..logs[1].len() as i64, is_compacted);
        while let Some((side, offset)) = comparison.wanted() {
            let log = &logs[side as usize];
            let Some((offset, word)) = (0..).zip(log).skip(offset as usize).find(|(_, word)| **word != "-") else {
                comparison.on_exhausted(side);
                continue;
            };
            let (key, value) = word.trim_start_matches('!').split_once('=').unwrap();
            let value = Some(value.as_bytes()).filter(|value| !value.is_empty());
            let batch = BatchBuilder::new(0)
                .at(offset, LeaderEpoch(side as i32))
                .in_transaction(Producer { id: model::ProducerId(side as i64), epoch: 0 })
                .with(NewRecord { key: Some(key.as_bytes()), value, ..NewRecord::default() });
            let aborts = Aborts::new(word.starts_with('!').then_some((offset, side as i64)));
            let fetched = Fetched { batches: &batch.build(), aborts, last_stable_offset: log.len() as i64 };
            assert_eq!(comparison.on_fetched(side, fetched), Ok(true));
        }
        let report = comparison.finish();
        (report.equal, report.first_difference)
    }

    #[test]
    fn every_difference_is_found() {
        assert_eq!(compare(["a=1 !b=2 c=3", "a=1 !b=2"], false), (2, None));
        assert_eq!(compare(["a=1 b=2", "a=1 b=3"], false), (1, Some((1, Difference::Record))));
        assert_eq!(compare(["a=1 !b=2", "a=1 b=2"], false), (1, Some((1, Difference::Record))));
        assert_eq!(compare(["a=1 a=2", "- a=2"], false), (1, Some((0, Difference::Missing))));
        assert_eq!(compare(["a=1 -", "a=1 a=2"], false), (1, Some((1, Difference::Extra))));
    }

    #[test]
    fn compaction_explains_only_what_a_later_record_supersedes() {
        assert_eq!(compare(["a=1 - a=2 b=2 c= !d=1", "- b=1 a=2 b=2 - -"], true), (2, None));
        assert_eq!(compare(["- b=1 a=2", "a=1 b=1"], true), (1, None));
        assert_eq!(compare(["- - b=1", "a=1 a= b=1"], true), (1, None));
        assert_eq!(compare(["- - b=1", "a=1 - b=1"], true), (1, Some((0, Difference::Extra))));
        assert_eq!(compare(["a=1 a= b=1", "a=1 - b=1"], true), (2, Some((1, Difference::Missing))));
        assert_eq!(compare(["a=1 !a=2", "- -"], true), (0, Some((0, Difference::Missing))));
    }
}
