//! Compares a partition with its copy, record by record: offset, timestamp, key, value, headers, and the outcome of the
//! record's transaction. It shares no decision with the copier, and splits the responses itself. An offset counts as
//! read only when a batch at or after it has come, so nothing can tell a comparison to skip.
//!
//! Each cluster compacts on its own. So in a compacted topic one side may lack a tombstone, a marker, an aborted record,
//! or a value whose key has a later record. It must not lack a tombstone and keep the value that this deletes.

use std::collections::{HashMap, VecDeque};
use std::hash::BuildHasher;
use std::ops::Range;

use foldhash::quality::FixedState;
use records::Records;
use records::batch::{self, BatchError, BatchHeader, HEADER_BYTES};

use crate::batches::Aborts;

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
    /// Values that one side lacks, and that were not checked because there was no room to track their keys. Also
    /// the offsets that could not be read.
    pub unchecked: u64,
}

#[derive(Clone, Copy)]
struct Entry {
    offset: i64,
    digest: u64,
    /// `None` for a record that supersedes no other: it has no key, is aborted, or is a marker.
    key: Option<u64>,
    is_tombstone: bool,
    /// It stands for a whole batch whose records cannot be decoded.
    is_opaque: bool,
}

impl Entry {
    /// `None` if the records cannot be decoded.
    fn all_of(header: &BatchHeader, bytes: &[u8]) -> Option<Vec<Entry>> {
        let (hasher, mut entries) = (FixedState::default(), Vec::new());
        for record in Records::of(bytes, DECOMPRESSED_BYTES_MAX).ok()?.iter() {
            let record = record.ok()?;
            // Among control records, only aborts and commits mean something to a consumer.
            if header.is_control() && !matches!(record.key.and_then(|key| key.get(2..4)), Some([0, 0 | 1])) {
                continue;
            }
            let digest = hasher.hash_one((record.timestamp, record.key, record.value));
            entries.push(Entry {
                offset: record.offset,
                digest: record.headers().fold(digest, |digest, header| hasher.hash_one((digest, header))),
                key: record.key.map(|key| hasher.hash_one(key)),
                is_tombstone: record.value.is_none(),
                is_opaque: false,
            });
        }
        Some(entries)
    }

    /// Equal bytes are equal records, whatever a consumer makes of them.
    fn opaque(header: &BatchHeader, bytes: &[u8]) -> Entry {
        let BatchHeader { base_offset, attributes, base_timestamp, max_timestamp, record_count, .. } = *header;
        let all = (base_offset, attributes, base_timestamp, max_timestamp, record_count, &bytes[HEADER_BYTES..]);
        let digest = FixedState::default().hash_one(all);
        Entry { offset: header.last_offset(), digest, key: None, is_tombstone: false, is_opaque: true }
    }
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
        let mut rest = fetched.batches;
        loop {
            let header = match batch::validate(rest) {
                Ok(header) => header,
                Err(BatchError::Truncated { .. }) => break,
                // The next fetch begins with this batch.
                Err(_) if reader.unread.start > before => break,
                Err(error) => return Err(error.to_string()),
            };
            let bytes = rest.split_off(..header.batch_bytes).expect("the batch is whole");
            let entries = Entry::all_of(&header, bytes).unwrap_or_else(|| vec![Entry::opaque(&header, bytes)]);
            // A control record that is no marker ends no transaction.
            let is_aborted = (header.record_count == 0 || !entries.is_empty()) && aborts.is_aborted(&header);
            let kind = (is_aborted, header.is_control(), header.is_log_append_time());
            reader.entries.extend(entries.into_iter().filter(|entry| entry.offset >= before).map(|entry| Entry {
                digest: hasher.hash_one((kind, entry.digest)),
                key: entry.key.filter(|_| !is_aborted && !header.is_control()),
                ..entry
            }));
            reader.unread.start = reader.unread.start.max(header.end_offset());
        }
        let has_moved = reader.unread.start > before;
        self.merge();
        Ok(has_moved)
    }

    /// A side has deleted its records before this offset meanwhile.
    pub fn on_deleted(&mut self, start_offset: i64) {
        let unread = self.wanted().map_or(0, |(_, offset)| (start_offset.min(self.end) - offset).max(0));
        let undecided = self.unexplained.extract_if(|_, (offset, _)| *offset < start_offset).count();
        self.report.unchecked += unread as u64 + undecided as u64;
        self.values.clear();
        for reader in &mut self.readers {
            reader.entries.retain(|entry| entry.offset >= start_offset);
            reader.unread.start = reader.unread.start.max(start_offset);
        }
    }

    /// May be called early, if a side cannot be read.
    pub fn finish(mut self) -> Report {
        self.merge();
        if let Some((_, offset)) = self.wanted() {
            self.report.unchecked += (self.end - offset).max(0) as u64 + self.unexplained.drain().count() as u64;
        }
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
            _ if !self.is_compacted || entry.is_opaque => self.differ(entry.offset, what),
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

    const CONTROL: i16 = 0x20;

    /// Each word is an offset: `KEY=VALUE`, `KEY=` for a tombstone, `-` for a gap. `!` in front means aborted.
    fn compare(logs: [&str; 2], is_compacted: bool) -> (u64, Option<(i64, Difference)>) {
        let logs = logs.map(|log| Vec::from_iter(log.split(' ')));
        let mut comparison = Comparison::new(0..logs[0].len() as i64, 0..logs[1].len() as i64, is_compacted);
        while let Some((side, offset)) = comparison.wanted() {
            let log = &logs[side as usize];
            let Some((offset, word)) = (0..).zip(log).skip(offset as usize).find(|(_, word)| **word != "-") else {
                let (_, gap) = batch::gaps(offset..log.len() as i64).next().unwrap();
                assert_eq!(feed(&mut comparison, side, &gap), Ok(true));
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

    fn feed(comparison: &mut Comparison, side: Side, batches: &[u8]) -> Result<bool, String> {
        comparison.on_fetched(side, Fetched { batches, aborts: Aborts::new([]), last_stable_offset: 0 })
    }

    /// Compares two logs of one offset, and returns how many are equal, different and unchecked.
    fn compare_batches(source: &[u8], copy: &[u8], is_compacted: bool) -> [u64; 3] {
        let mut comparison = Comparison::new(0..1, 0..1, is_compacted);
        feed(&mut comparison, Side::Source, source).unwrap();
        feed(&mut comparison, Side::Copy, copy).unwrap();
        let report = comparison.finish();
        [report.equal, report.differences, report.unchecked]
    }

    fn gap() -> Vec<u8> {
        batch::gaps(0..1).next().unwrap().1
    }

    #[test]
    fn offsets_that_are_deleted_before_their_turn_count_as_unchecked() {
        let mut comparison = Comparison::new(2..9, 0..9, false);
        comparison.on_deleted(20);
        assert_eq!(comparison.finish().unchecked, 7);
    }

    #[test]
    fn an_answer_without_a_whole_batch_compares_nothing() {
        let batch = BatchBuilder::new(0).with(NewRecord::value(b"a")).build();
        (0..batch.len()).for_each(|cut| assert_eq!(compare_batches(&batch[..cut], &gap(), true), [0, 0, 1]));
    }

    #[test]
    fn a_batch_that_cannot_be_decoded_is_compared_by_its_bytes() {
        let header = batch::validate(&BatchBuilder::new(0).with(NewRecord::value(b"a")).build()).unwrap();
        let [one, other] = [0xfe, 0xff].map(|byte| {
            let mut bytes = Vec::new();
            header.write(&vec![byte; header.batch_bytes - HEADER_BYTES], &mut bytes);
            bytes
        });
        assert_eq!(compare_batches(&one, &one, true), [1, 0, 0]);
        assert_eq!(compare_batches(&one, &other, true), [0, 1, 0]);
        assert_eq!(compare_batches(&one, &gap(), true), [0, 1, 0]);
    }

    #[test]
    fn the_copy_may_lack_a_control_record_unless_it_is_a_marker() {
        for (kind, differences) in [(1, 1), (99, 0)] {
            let record = NewRecord { key: Some(&[0, 0, 0, kind]), ..NewRecord::default() };
            let control = BatchBuilder::new(0).attributes(CONTROL).with(record).build();
            assert_eq!(compare_batches(&control, &gap(), false), [0, differences, 0]);
        }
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
