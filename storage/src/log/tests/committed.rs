//! Checks what a consumer with `read_committed` gets against a plain scan of all that was ever appended.

use std::collections::{BTreeMap, BTreeSet};

use model::ProducerId;
use model::transaction::{Marker, Outcome, Producer};
use records::batch::{self, BatchBuilder, BatchHeader, NewRecord, batches, read_marker};

use super::rig::{Rig, Stored};
use crate::disk::sim_block_on;

/// The transactions in some batches, found without any help from the log.
#[derive(Default)]
pub(super) struct Scan {
    /// The base offsets of the plain and the committed batches.
    pub(super) committed: BTreeSet<i64>,
    /// The first offset of each transaction, and that of its marker.
    transactions: Vec<(i64, i64)>,
}

impl Scan {
    pub(super) fn of<'a>(batches: impl Iterator<Item = &'a [u8]>) -> Scan {
        let (mut scan, mut open) = (Scan::default(), BTreeMap::<ProducerId, Vec<i64>>::new());
        for batch in batches {
            let header = BatchHeader::parse(batch).expect("a batch");
            if let Some(marker) = read_marker(batch) {
                let offsets = open.remove(&marker.producer.id).unwrap_or_default();
                scan.transactions.extend(offsets.first().map(|first| (*first, header.base_offset)));
                scan.committed.extend(offsets.into_iter().filter(|_| marker.outcome == Outcome::Commit));
            } else if header.is_transactional() {
                open.entry(header.producer_id).or_default().push(header.base_offset);
            } else {
                scan.committed.insert(header.base_offset);
            }
        }
        scan.transactions.extend(open.values().map(|offsets| (offsets[0], i64::MAX)));
        scan
    }

    pub(super) fn stable_offset(&self, high_watermark: i64) -> i64 {
        let undecided = self.transactions.iter().filter(|(_, marker_offset)| *marker_offset >= high_watermark);
        undecided.map(|(first_offset, _)| *first_offset).fold(high_watermark, i64::min)
    }
}

fn header_of(stored: &Stored) -> BatchHeader {
    BatchHeader::parse(&stored.bytes).expect("a batch")
}

impl Rig {
    fn producer(&self, id: u8) -> Producer {
        let (id, mut headers) = (ProducerId(id.into()), self.stored.iter().map(header_of));
        Producer { id, epoch: headers.rfind(|header| header.producer_id == id).map_or(0, |last| last.producer_epoch) }
    }

    /// Appends one record in the transaction of the producer `id`, or without a producer if that is 0. Odd producers
    /// have sequence numbers.
    pub(super) fn append_record(&mut self, id: u8, key: u8, bytes: usize) {
        let (mut batch, producer) = (BatchBuilder::new(self.now_ms), self.producer(id));
        if id > 0 {
            batch = batch.in_transaction(producer);
        }
        if id % 2 == 1 {
            let is_earlier = |it: &BatchHeader| (it.producer_id, it.producer_epoch) == (producer.id, producer.epoch);
            let earlier = self.stored.iter().map(header_of).filter(|it| is_earlier(it) && !it.is_control());
            batch = batch.producer(producer.id, producer.epoch, earlier.count() as i32);
        }
        let record = NewRecord { key: Some(&[key]), value: Some(&vec![key; bytes]), ..NewRecord::default() };
        self.append(&batch.with(record).build()).expect("appended");
    }

    pub(super) fn append_marker(&mut self, id: u8, commits: bool, raises_epoch: bool) {
        let mut producer = self.producer(id);
        producer.epoch += i16::from(raises_epoch);
        let outcome = if commits { Outcome::Commit } else { Outcome::Abort };
        let marker = Marker { producer, coordinator_epoch: self.stored.len() as i32, outcome };
        self.append(&batch::marker(&marker, self.now_ms)).expect("appended");
    }

    /// The base offsets of the batches that a consumer keeps. It filters each response as Kafka's Java client does.
    pub(super) fn consume(&mut self, mut offset: i64, high_watermark: i64, bytes_max: usize) -> Vec<i64> {
        let stable_offset = self.log().last_stable_offset(high_watermark);
        let mut kept = Vec::new();
        while offset < stable_offset {
            if let Some(plan) = self.log().plan_aborts_load(offset) {
                let done = sim_block_on(&self.sim, plan.execute());
                self.log().apply_loaded_aborts(done).expect("they can be read");
            }
            let end_offset = self.log().end_within_aborts(offset..stable_offset, 3);
            let (records, next_offset) = self.read(offset, end_offset, bytes_max).expect("it can be read");
            let mut listed = self.log().aborted(offset..next_offset);
            let mut aborting = BTreeSet::new();
            for (header, batch) in batches(&records).flatten().filter(|(header, _)| header.record_count > 0) {
                let begun = listed.extract_if(.., |aborted| aborted.first_offset <= header.last_offset());
                aborting.extend(begun.map(|aborted| aborted.producer_id));
                match read_marker(batch) {
                    Some(marker) if marker.outcome == Outcome::Abort => _ = aborting.remove(&header.producer_id),
                    None if !(header.is_transactional() && aborting.contains(&header.producer_id)) => {
                        kept.push(header.base_offset);
                    }
                    Some(_) | None => {}
                }
            }
            assert!(next_offset > offset, "the last stable offset lies between two batches");
            offset = next_offset;
            self.log().fit_aborts_to_budget();
        }
        kept
    }

    /// Returns the batches that a consumer keeps. `history` has all that was appended, also what this log lacks.
    pub(super) fn check_committed(&mut self, history: &Scan, high_watermark: i64) -> Vec<i64> {
        let start = self.log().offsets().log_start_offset;
        let bytes = self.read_all(start, 1 << 20).expect("it can be read");
        let left: Vec<_> = batches(&bytes).flatten().collect();
        // A transaction may be forgotten as far as its batches are deleted or compacted.
        let scans = [history, &Scan::of(left.iter().map(|(_, batch)| *batch))];
        let [min, max] = scans.map(|scan| scan.stable_offset(high_watermark).max(start.min(high_watermark)));
        let stable_offset = self.log().last_stable_offset(high_watermark);
        assert!((min..=max).contains(&stable_offset), "the last stable offset is {stable_offset}, not {min} to {max}");

        // At the log start, the last stable offset may lie within a batch.
        let readable = left.iter().filter(|(it, _)| it.record_count > 0 && it.last_offset() < stable_offset);
        let expected: Vec<i64> =
            readable.map(|(it, _)| it.base_offset).filter(|it| history.committed.contains(it)).collect();
        for bytes_max in [300, 1 << 20] {
            assert_eq!(self.consume(start, high_watermark, bytes_max), expected, "in reads of {bytes_max} bytes");
        }
        expected
    }

    /// For a log that was never compacted.
    pub(super) fn check_transactions(&mut self) {
        if !self.stored.iter().any(|stored| header_of(stored).is_transactional()) {
            return assert_eq!(self.log().aborted(0..i64::MAX), []);
        }
        let (history, offsets) = (Scan::of(self.stored.iter().map(|stored| &*stored.bytes)), self.log().offsets());
        self.check_committed(&history, offsets.log_end_offset);
        let markers = self.visible().filter_map(|stored| read_marker(&stored.bytes));
        let last: BTreeMap<_, _> = markers.map(|marker| (marker.producer.id, marker)).collect();
        for (id, marker) in last {
            let state = self.log().producers().state(id).expect("the producer has a marker");
            assert_eq!((state.epoch, state.coordinator_epoch), (marker.producer.epoch, marker.coordinator_epoch));
        }
    }
}
