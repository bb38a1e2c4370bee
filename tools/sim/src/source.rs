//! A model of one partition of Kafka, which a take-over copies.
//!
//! *Invariants*: it remembers every record that it has ever had, for the checkers. The log always ends with a batch,
//! unless compaction has removed that.
//! *Not here*: when things happen to it (`client::import`), what its copy must have (`check::import`).

mod compaction;

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use model::transaction::{Marker, Outcome, Producer};
use model::{LeaderEpoch, ProducerId};
use rand::RngExt;
use rand::rngs::SmallRng;
use records::batch::{self, BatchBuilder, BatchHeader, NewRecord};

use crate::mix::RECORD_AGE_MS;
use crate::record::Record;

/// Their ids count from 0, like those of the simulated clients. The first ones are transactional.
const PRODUCERS: usize = 10;
const TRANSACTIONAL_PRODUCERS: usize = 3;
const LIVE_KEYS: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Plain,
    Open,
    /// With the offset of its marker.
    Ended(Outcome, i64),
    Marker,
}

pub(crate) struct Batch {
    /// As it was appended, like `records`.
    pub header: BatchHeader,
    pub records: Vec<(i64, Record)>,
    pub kind: Kind,
    /// The offsets of the records that compaction has left.
    pub kept: BTreeSet<i64>,
    /// When compaction may remove its tombstones, or the marker that it is.
    horizon_ms: Option<i64>,
    /// What a fetch gets. Empty if compaction has removed even the header.
    bytes: Vec<u8>,
}

/// A way in which Kafka answers for a while without an error, and without what it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evasion {
    /// A replica selector names a follower, unless the fetch insists on the leader.
    Redirects,
    /// A read from the remote store takes too long.
    AnswersEmpty,
    /// The broker has just started.
    ListsNoTopics,
}

#[derive(Default)]
pub(crate) struct Source {
    pub evasion: Option<Evasion>,
    /// Also those below the log start.
    pub batches: Vec<Batch>,
    /// From the log start to the log end.
    pub offsets: Range<i64>,
    pub leader_epoch: i32,
    /// The high watermark of a new leader, while it lies below the log end.
    low_watermark: Option<i64>,
    /// The batches that a new leader lacked, although a copier had fetched some of them.
    pub lost: Vec<Batch>,
    fetched_end: i64,
    compacted_end: i64,
    /// The epoch and the next sequence number of each producer.
    producers: [(i16, i32); PRODUCERS],
    values_made: u64,
    live_keys: Vec<Bytes>,
}

impl Batch {
    /// Whether a consumer with read_committed gets its records.
    pub(crate) fn is_committed(&self) -> bool {
        matches!(self.kind, Kind::Plain | Kind::Ended(Outcome::Commit, _))
    }
}

impl Source {
    pub(crate) fn at(first_offset: i64) -> Source {
        Source { offsets: first_offset..first_offset, ..Source::default() }
    }

    /// The batch that was appended at this offset.
    pub(crate) fn batch_at(&self, offset: i64) -> Option<&Batch> {
        let next = self.batches.get(self.batches.partition_point(|it| it.header.end_offset() <= offset));
        next.filter(|it| it.header.base_offset <= offset)
    }

    pub(crate) fn high_watermark(&self) -> i64 {
        self.low_watermark.map_or(self.offsets.end, |it| it.max(self.offsets.start).max(self.compacted_end))
    }

    pub(crate) fn last_stable_offset(&self) -> i64 {
        let open = self.batches.iter().find(|it| it.kind == Kind::Open);
        open.map_or(i64::MAX, |it| it.header.base_offset).clamp(self.offsets.start, self.high_watermark())
    }

    /// Whether no fetch can show where the log ends.
    pub(crate) fn ends_with_gap(&self) -> bool {
        !self.offsets.is_empty() && self.batch_at(self.offsets.end - 1).is_none_or(|it| it.bytes.is_empty())
    }

    /// Begins or ends an evasion now and then.
    pub(crate) fn draw_evasion(&mut self, dice: &mut SmallRng) {
        self.evasion = match dice.random_range(0..16) {
            0 => Some(Evasion::Redirects),
            1 => Some(Evasion::AnswersEmpty),
            2 => Some(Evasion::ListsNoTopics),
            3..8 => self.evasion,
            _ => None,
        };
    }

    /// As in Kafka, the response may end in the middle of a batch, and has a whole first batch only if it `has_room`.
    /// `None`: the offset is out of range.
    pub(crate) fn fetch(&mut self, offset: i64, bytes_max: usize, has_room: bool) -> Option<Vec<u8>> {
        (self.offsets.start..=self.offsets.end).contains(&offset).then_some(())?;
        let (end, mut response) = (self.high_watermark(), Vec::new());
        let wanted = self.batches.iter().filter(|it| (offset + 1..=end).contains(&it.header.end_offset()));
        for batch in wanted {
            let room = if has_room && response.is_empty() { usize::MAX } else { bytes_max };
            response.extend(&batch.bytes);
            if response.len() > room {
                response.truncate(room.max(response.len() - batch.bytes.len()));
                break;
            }
            self.fetched_end = self.fetched_end.max(batch.header.end_offset());
        }
        Some(response)
    }

    /// Appends a batch of a random producer, or the marker of its transaction. Returns the new records.
    pub(crate) fn produce(&mut self, dice: &mut SmallRng, has_keys: bool, now_ms: i64) -> Vec<Record> {
        // As if the topic had been compacted in the past.
        self.offsets.end += match dice.random_range(0..200) {
            0 => (1 << 31) + 7,
            1..20 => dice.random_range(1..30),
            _ => 0,
        };
        // The last one is not idempotent.
        let candidates = if dice.random() { TRANSACTIONAL_PRODUCERS } else { PRODUCERS + 1 };
        let id = dice.random_range(0..candidates);
        if self.open_batches(id).next().is_some() && dice.random_ratio(3, 5) {
            self.end_transaction(dice, id, now_ms);
            return Vec::new();
        }
        let timestamp_ms = now_ms - RECORD_AGE_MS;
        let records = Vec::from_iter((0..dice.random_range(1..=4)).map(|_| {
            let (key, is_tombstone) = has_keys.then(|| self.draw_key(dice)).unzip();
            self.values_made += 1;
            let value = format!("s{} {}", self.values_made, ".".repeat(dice.random_range(0..100)));
            Record { key, value: (is_tombstone != Some(true)).then(|| value.into()), timestamp_ms }
        }));
        let (mut builder, mut kind) = (BatchBuilder::new(timestamp_ms), Kind::Plain);
        if id < TRANSACTIONAL_PRODUCERS {
            (builder, kind) = (builder.in_transaction(self.producer(id)), Kind::Open);
        }
        if let Some((epoch, sequence)) = self.producers.get_mut(id) {
            builder = builder.producer(ProducerId(id as i64), *epoch, *sequence);
            *sequence += records.len() as i32;
        }
        for Record { key, value, .. } in &records {
            builder.push(NewRecord { key: key.as_deref(), value: value.as_deref(), ..NewRecord::default() });
        }
        self.append(builder.build(), kind);
        records
    }

    /// Ends all transactions. No more records come.
    pub(crate) fn finish(&mut self, dice: &mut SmallRng, now_ms: i64) {
        for id in 0..TRANSACTIONAL_PRODUCERS {
            if self.open_batches(id).next().is_some() {
                self.end_transaction(dice, id, now_ms);
            }
        }
        self.low_watermark = None;
    }

    /// Usually deletes a few records, and at times up to all. The new start may lie inside a batch.
    pub(crate) fn move_start(&mut self, dice: &mut SmallRng) {
        let Range { start, end } = self.offsets;
        let few = start + dice.random_range(1..20);
        self.offsets.start =
            if dice.random_ratio(1, 4) { end - dice.random_range(0..12) } else { few }.clamp(start, end);
    }

    /// The new leader's high watermark lies before the last batch until the next append.
    pub(crate) fn change_leader(&mut self) {
        self.leader_epoch += 1;
        self.low_watermark = self.batches.last().map(|it| it.header.base_offset);
    }

    /// The new leader lacks up to this many batches.
    pub(crate) fn lose_tail(&mut self, count: usize) {
        let kept_end = self.batches.partition_point(|it| it.header.base_offset < self.offsets.start);
        let lost = self.batches.split_off(self.batches.len().saturating_sub(count).max(kept_end));
        let Some(end) = lost.first().map(|it| it.header.base_offset) else { return };
        (self.offsets.end, self.leader_epoch) = (end, self.leader_epoch + 1);
        let reopened = self.batches.iter_mut().filter(|it| matches!(it.kind, Kind::Ended(_, marker) if marker >= end));
        reopened.for_each(|it| it.kind = Kind::Open);
        if self.fetched_end > end {
            self.lost = lost;
        }
    }

    fn producer(&self, id: usize) -> Producer {
        Producer { id: ProducerId(id as i64), epoch: self.producers[id].0 }
    }

    fn open_batches(&mut self, id: usize) -> impl Iterator<Item = &mut Batch> {
        self.batches.iter_mut().filter(move |it| it.kind == Kind::Open && it.header.producer_id.0 == id as i64)
    }

    fn end_transaction(&mut self, dice: &mut SmallRng, id: usize, now_ms: i64) {
        let (outcome, offset) =
            (if dice.random_ratio(2, 3) { Outcome::Commit } else { Outcome::Abort }, self.offsets.end);
        self.open_batches(id).for_each(|it| it.kind = Kind::Ended(outcome, offset));
        // Version 2 of the protocol raises the epoch with every marker.
        if dice.random() {
            self.producers[id] = (self.producers[id].0 + 1, 0);
        }
        let marker = Marker { producer: self.producer(id), coordinator_epoch: 0, outcome };
        self.append(batch::marker(&marker, now_ms - RECORD_AGE_MS), Kind::Marker);
    }

    /// Returns a key, and whether to delete it. The busy keys are also those of the simulated producers.
    fn draw_key(&mut self, dice: &mut SmallRng) -> (Bytes, bool) {
        match dice.random_range(0..10) {
            0..3 => (format!("busy{}", dice.random_range(0..4)).into(), dice.random_ratio(1, 8)),
            3..7 if self.live_keys.len() > LIVE_KEYS => {
                (self.live_keys.swap_remove(dice.random_range(0..LIVE_KEYS)), true)
            }
            _ => {
                let key = Bytes::from(format!("s{}", self.values_made));
                self.live_keys.push(key.clone());
                (key, false)
            }
        }
    }

    fn append(&mut self, mut bytes: Vec<u8>, kind: Kind) {
        batch::assign(&mut bytes, self.offsets.end, LeaderEpoch(self.leader_epoch));
        let header = batch::validate(&bytes).expect("it was just built");
        let records = Record::all_of(&header, bytes.clone().into()).expect("it was just built");
        let kept = records.iter().map(|(offset, _)| *offset).collect();
        self.batches.push(Batch { header, records, kind, kept, horizon_ms: None, bytes });
        (self.offsets.end, self.low_watermark) = (header.end_offset(), None);
    }
}
