//! Idempotent producers: remembers the last batches of each, to recognise retries and to refuse gaps (KIP-98, KIP-360).
//!
//! *Which core*: that of the log's shard.
//! *Invariants*: a table changes only together with its log. All tables of a
//! shard share one memory budget; when it is used up, the producers that have been idle longest are forgotten
//! (`budget`).
//! *Not here*: which clients may write; markers and open transactions (`transactions`).
//! *Why* an unknown producer may begin with any sequence number: its records may have been deleted, or it may have been
//! forgotten after a long idle time. Kafka accepts this since 2.5 (KIP-360), and no longer returns
//! `UNKNOWN_PRODUCER_ID`.
//! *Why* the table refuses a sequence number only if it has proof: librdkafka ends a producer that gets this error. A
//! replica that has copied a compacted or trimmed log has not seen every batch (`Known::gaps_end`, `inherit`), and
//! one that forgets a producer may meet it again amid its retries (`Producer::is_partial`).

mod budget;
mod clock;
mod frozen;
mod inherit;
mod map;
mod snapshot;
#[cfg(test)]
mod tests;
mod transactions;

use std::cell::RefCell;
use std::rc::Rc;

use records::batch::BatchHeader;
use smallvec::SmallVec;

pub use budget::{BYTES_MAX, Usage, limit_memory, usage};
pub(crate) use frozen::FrozenProducers;
pub use snapshot::SnapshotError;
pub use transactions::ProducerState;

use budget::Budget;
use clock::Clock;
use map::ChunkedMap;
use model::ProducerId;
use transactions::{NO_COORDINATOR_EPOCH, Transactional, Transactions};

/// Number of batches remembered per producer, which equals the number that a client may have in flight.
pub(crate) const BATCHES_REMEMBERED: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Batch {
    base_sequence: i32,
    last_offset: i64,
    offset_delta: i32,
    /// Largest timestamp of its records, ms since the Unix epoch.
    timestamp: i64,
}

impl Batch {
    fn last_sequence(&self) -> i32 {
        sequence_after(self.base_sequence, self.offset_delta)
    }
}

#[derive(Debug)]
struct Producer {
    epoch: i16,
    /// The table has missed or forgotten batches that may still be in flight, and those that it has may be retries. So
    /// it cannot tell which sequence number comes next, until it has seen more batches than can be in flight.
    is_partial: bool,
    coordinator_epoch: i32,
    transactional: Option<Box<Transactional>>,
    /// Those of this epoch, oldest first. Many producers write a single batch, which is stored inline. Only a
    /// transactional producer may have none.
    batches: SmallVec<Batch, 1>,
    /// Time of the last write, by the table's clock.
    last_written_ms: i64,
    /// Shard-wide sequence number of the producer's last write. Breaks ties between equal `last_written_ms` values.
    last_written_order: u64,
}

/// A clone keeps the capacity of `batches`, and so has the same [`Producer::bytes`]. The memory budget relies on that,
/// because the copy-on-write map may replace a producer by its clone at any time.
impl Clone for Producer {
    fn clone(&self) -> Producer {
        let mut batches = SmallVec::with_capacity(self.batches.capacity());
        batches.extend(&self.batches);
        Producer { batches, transactional: self.transactional.clone(), ..*self }
    }
}

impl Producer {
    fn new(epoch: i16) -> Producer {
        Producer {
            epoch,
            is_partial: false,
            coordinator_epoch: NO_COORDINATOR_EPOCH,
            transactional: None,
            batches: SmallVec::new(),
            last_written_ms: 0,
            last_written_order: 0,
        }
    }

    fn idle_ms(&self, clock: Clock) -> i64 {
        clock.now_ms().saturating_sub(self.last_written_ms)
    }

    /// Sequence numbers begin anew with each epoch.
    fn begin_epoch(&mut self, epoch: i16) {
        if self.epoch != epoch {
            (self.epoch, self.batches, self.is_partial) = (epoch, SmallVec::new(), false);
        }
    }

    fn add(&mut self, header: &BatchHeader) {
        self.begin_epoch(header.producer_epoch);
        if header.base_sequence >= 0 {
            // The leader has taken the producer for a new one, so its earlier batches are no measure for the next ones.
            if self.batches.last().is_some_and(|last| sequence_distance(last.base_sequence, header.base_sequence) <= 0)
            {
                self.batches.clear();
                self.is_partial = true;
            }
            self.is_partial |= self.batches.is_empty() && header.base_sequence != 0;
            self.push(Batch {
                base_sequence: header.base_sequence,
                last_offset: header.last_offset(),
                offset_delta: header.last_offset_delta,
                timestamp: header.max_timestamp,
            });
        }
        if self.transactional.is_some() || is_of_transaction(header) {
            self.transactional.get_or_insert_default().last_timestamp_ms = header.max_timestamp;
        }
    }

    /// The offset after the last batch that the table has seen of this epoch, or after the marker that began it.
    fn seen_end(&self) -> i64 {
        let last_offset = self.batches.last().map(|batch| batch.last_offset).or(self.last_marker_offset());
        last_offset.map_or(0, |offset| offset.saturating_add(1))
    }

    fn push(&mut self, batch: Batch) {
        match self.batches.len() {
            BATCHES_REMEMBERED => {
                self.batches.remove(0);
                self.is_partial = false;
            }
            1 => self.batches.reserve_exact(BATCHES_REMEMBERED - 1),
            _ => {}
        }
        self.batches.push(batch);
        debug_assert!(self.batches.len() <= BATCHES_REMEMBERED, "a producer's memory is bounded");
    }

    /// Forgets batches that end at or beyond `end_offset`.
    fn truncate_to(&mut self, end_offset: i64) {
        let kept = self.batches.partition_point(|batch| batch.last_offset < end_offset);
        self.batches.truncate(kept);
    }

    /// Memory used by this producer. Its map entry counts double, because a map's capacity can be twice its length.
    fn bytes(&self) -> usize {
        let batches = if self.batches.spilled() { self.batches.capacity() * size_of::<Batch>() } else { 0 };
        let transactional = if self.transactional.is_some() { 2 * size_of::<Transactional>() } else { 0 };
        2 * size_of::<(i64, Producer)>() + batches + transactional
    }
}

/// The contents of a table. Shared with the shard's budget, which may remove producers from any table.
#[derive(Clone, Debug, Default)]
struct Known {
    producers: ChunkedMap<Producer>,
    bytes: usize,
    clock: Clock,
    transactions: Option<Box<Transactions>>,
    /// Markers below this offset are known to be replicated.
    high_watermark: i64,
    /// The end of the last offsets whose batches were removed before the table saw them. Compaction keeps the last
    /// batches only of the producers that its own replica remembers.
    gaps_end: i64,
    /// The highest id that was evicted since the log was opened.
    evicted_id_max: Option<i64>,
}

impl Known {
    /// Notes that a producer writes. Returns it, and the memory that it took before.
    fn touch(&mut self, id: i64, epoch: i16, order: u64) -> (&mut Producer, usize) {
        let before = self.producers.get(&id).map_or(0, Producer::bytes);
        let new = || Producer { is_partial: Some(id) <= self.evicted_id_max, ..Producer::new(epoch) };
        let producer = self.producers.get_or_insert_with(id, new);
        producer.last_written_ms = self.clock.now_ms();
        producer.last_written_order = order;
        (producer, before)
    }

    /// Adds a known producer's batch that is part of a transaction.
    fn add(&mut self, header: &BatchHeader) {
        if let Some(producer) = self.producers.get_mut(&header.producer_id.0) {
            producer.add(header);
        }
        if header.is_transactional() {
            self.open(header.producer_id.0, header.base_offset);
        } else {
            self.transactions_from(header.base_offset);
        }
    }

    /// Removes the producers for which `should_forget` is true, unless they have an open transaction.
    fn forget(&mut self, should_forget: impl Fn(i64, &Producer) -> bool) -> ForgottenProducers {
        let mut forgotten = ForgottenProducers::default();
        let note = |id, producer: Producer| {
            forgotten.count += 1;
            forgotten.bytes += producer.bytes();
            forgotten.id_max = forgotten.id_max.max(Some(id));
        };
        self.producers.remove_if(|id, producer| should_forget(id, producer) && producer.open_since().is_none(), note);
        self.bytes -= forgotten.bytes;
        self.assert_totals();
        forgotten
    }

    /// Visits every producer, so only a change that does the same calls it.
    fn assert_totals(&self) {
        let bytes = || self.producers.values().map(Producer::bytes).sum::<usize>();
        debug_assert_eq!(self.bytes, bytes(), "the memory of the producers");
        debug_assert!(self.lists_open_transactions(), "the index has the open transactions of the producers");
    }

    /// Whether the index of open transactions has exactly those of the producers.
    fn lists_open_transactions(&self) -> bool {
        let open = self.producers.iter().filter_map(|(id, producer)| Some((producer.open_since()?, *id)));
        let mut open = Vec::from_iter(open);
        open.sort_unstable();
        let listed = self.transactions.iter().flat_map(|transactions| &transactions.open);
        listed.map(|(first_offset, id)| (*first_offset, *id)).eq(open)
    }
}

/// Totals of the producers that [`Known::forget`] has removed.
#[derive(Default)]
struct ForgottenProducers {
    count: u64,
    bytes: usize,
    id_max: Option<i64>,
}

#[derive(Debug)]
pub struct ProducerTable {
    known: Rc<RefCell<Known>>,
    budget: Rc<Budget>,
    /// The id under which the budget tracks this table.
    number: u64,
}

impl Default for ProducerTable {
    /// An empty table, within the budget of this thread's shard.
    fn default() -> ProducerTable {
        ProducerTable::within(budget::of_this_thread(), Known::default())
    }
}

impl Clone for ProducerTable {
    fn clone(&self) -> ProducerTable {
        // Release the borrow first: charging the copy to the budget may evict producers from this table.
        let known = self.known.borrow().clone();
        ProducerTable::within(Rc::clone(&self.budget), known)
    }
}

impl Drop for ProducerTable {
    fn drop(&mut self) {
        self.budget.leave(self.number, self.known.borrow().bytes);
    }
}

/// Tables are equal if their snapshots are: a restart could not tell them apart.
impl PartialEq for ProducerTable {
    fn eq(&self, other: &ProducerTable) -> bool {
        self.to_bytes() == other.to_bytes()
    }
}

impl Eq for ProducerTable {}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProducerVerdict {
    /// The batch has no producer id: append it.
    NotIdempotent,
    /// The batch is the producer's next one: append it.
    Append,
    /// The table cannot tell which sequence number comes next: the producer is new, was forgotten, or its last batches
    /// were removed. Append the batch, unless it may have overtaken an earlier one that will be sent again.
    First,
    Duplicate {
        /// Offset of the stored batch's first record.
        base_offset: i64,
        /// Offset of the stored batch's last record.
        last_offset: i64,
        /// Largest timestamp of its records, ms since the Unix epoch.
        timestamp: i64,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SequenceError {
    #[error("producer {producer_id:?} sent sequence {found}, {expected} comes next")]
    OutOfOrderSequence { producer_id: ProducerId, found: i32, expected: i32 },
    /// The batch may be a retry that the table cannot recognise, and a transaction must not hold a record twice.
    #[error("producer {producer_id:?} sent a sequence that cannot be checked within its open transaction")]
    Uncertain { producer_id: ProducerId },
    /// A newer epoch of this producer has written already.
    #[error("producer {producer_id:?} has epoch {found}, epoch {current} has written already")]
    InvalidProducerEpoch { producer_id: ProducerId, found: i16, current: i16 },
    #[error("producer {producer_id:?} sent a batch outside its open transaction")]
    InTransaction { producer_id: ProducerId },
}

/// Only a coordinator writes a producer's batch without a sequence number. Compaction may have cleared its flag.
fn is_of_transaction(header: &BatchHeader) -> bool {
    header.is_transactional() || header.base_sequence < 0
}

/// Advances `sequence` by `count`. Sequence numbers wrap from 2^31 - 1 to 0.
fn sequence_after(sequence: i32, count: i32) -> i32 {
    ((i64::from(sequence) + i64::from(count)) & i64::from(i32::MAX)) as i32
}

/// The signed distance between two sequence numbers; negative if `to` precedes `from`.
pub fn sequence_distance(from: i32, to: i32) -> i32 {
    // Sequence numbers have 31 bits; the two shifts sign-extend the difference.
    (to.wrapping_sub(from) << 1) >> 1
}

impl ProducerTable {
    fn within(budget: Rc<Budget>, known: Known) -> ProducerTable {
        let known = Rc::new(RefCell::new(known));
        let number = budget.admit(&known);
        ProducerTable { known, budget, number }
    }

    pub fn len(&self) -> usize {
        self.known.borrow().producers.len()
    }

    /// Does the table differ from that of a new log?
    pub(crate) fn needs_snapshot(&self) -> bool {
        !self.is_empty() || self.transactions_start().is_some()
    }

    pub fn is_empty(&self) -> bool {
        self.known.borrow().producers.is_empty()
    }

    /// The offset after the producer's last batch; 0 for an unknown producer.
    pub fn seen_end(&self, producer_id: ProducerId) -> i64 {
        self.known.borrow().producers.get(&producer_id.0).map_or(0, Producer::seen_end)
    }

    /// May this batch be appended? Changes nothing.
    pub fn check(&self, batch: &BatchHeader) -> Result<ProducerVerdict, SequenceError> {
        let producer_id = batch.producer_id;
        if producer_id.0 < 0 {
            return Ok(ProducerVerdict::NotIdempotent);
        }
        let table = self.known.borrow();
        let has_sequence = batch.base_sequence >= 0;
        let Some(known) = table.producers.get(&producer_id.0) else {
            return Ok(if has_sequence { ProducerVerdict::First } else { ProducerVerdict::Append });
        };
        if batch.producer_epoch < known.epoch {
            let (found, current) = (batch.producer_epoch, known.epoch);
            return Err(SequenceError::InvalidProducerEpoch { producer_id, found, current });
        }
        let (found, mut expected) = (batch.base_sequence, 0);
        if batch.producer_epoch == known.epoch {
            let same = |b: &&Batch| b.base_sequence == found && b.offset_delta == batch.last_offset_delta;
            if let Some(&Batch { last_offset, offset_delta, timestamp, .. }) = known.batches.iter().find(same) {
                let base_offset = last_offset - i64::from(offset_delta);
                return Ok(ProducerVerdict::Duplicate { base_offset, last_offset, timestamp });
            }
            expected = known.batches.last().map_or(0, |last| sequence_after(last.last_sequence(), 1));
        }
        if !batch.is_transactional() && known.open_since().is_some() {
            return Err(SequenceError::InTransaction { producer_id });
        }
        if has_sequence && found != expected {
            if known.is_partial && known.open_since().is_some() {
                return Err(SequenceError::Uncertain { producer_id });
            }
            let has_only_markers = batch.producer_epoch == known.epoch && known.batches.is_empty();
            let unseen_max = table.gaps_end - known.seen_end();
            let may_follow_unseen = (1..=unseen_max).contains(&sequence_distance(expected, found).into());
            if known.is_partial || has_only_markers || may_follow_unseen {
                return Ok(ProducerVerdict::First);
            }
            return Err(SequenceError::OutOfOrderSequence { producer_id, found, expected });
        }
        Ok(ProducerVerdict::Append)
    }

    /// Records a batch that is being appended; its header has the final offsets. `now_ms` is used only to rate-limit a
    /// warning, so it may come from any clock. Ignores markers: see [`ProducerTable::apply`].
    pub fn advance(&mut self, batch: &BatchHeader, now_ms: i64) {
        if batch.is_gap() {
            self.note_gap(batch.end_offset());
        }
        if batch.producer_id.0 < 0 || batch.is_control() {
            return;
        }
        if is_of_transaction(batch) {
            self.write(batch.producer_id.0, batch.producer_epoch, |known| known.add(batch));
        } else {
            self.write_plain(batch);
        }
        self.budget.report(now_ms);
    }

    /// Notes that the table will not see the batches just below `end_offset`.
    pub(crate) fn note_gap(&mut self, end_offset: i64) {
        self.known.borrow_mut().gaps_end = end_offset;
    }

    /// As [`ProducerTable::write`], with fewer lookups: most batches come this way.
    fn write_plain(&mut self, batch: &BatchHeader) {
        let mut known = self.known.borrow_mut();
        let (producer, before) = known.touch(batch.producer_id.0, batch.producer_epoch, self.budget.next_order());
        producer.add(batch);
        let after = producer.bytes();
        known.bytes = known.bytes + after - before;
        drop(known);
        self.budget.resize(before, after);
    }

    /// Lets `change` alter the producer `id`, which begins with `epoch` if it is new, and charges the budget.
    fn write<T>(&mut self, id: i64, epoch: i16, change: impl FnOnce(&mut Known) -> T) -> T {
        let mut known = self.known.borrow_mut();
        let (_, before) = known.touch(id, epoch, self.budget.next_order());
        let result = change(&mut known);
        let after = known.producers.get(&id).map_or(0, Producer::bytes);
        known.bytes = known.bytes + after - before;
        drop(known);
        self.budget.resize(before, after);
        result
    }

    /// Forgets producers that have not written for `expiration_ms` (`producer.id.expiration.ms`). Must be called at
    /// regular intervals. `now_ms` is wall-clock time, which may jump: see `Clock`.
    pub fn expire(&mut self, now_ms: i64, expiration_ms: i64) {
        let known = &mut *self.known.borrow_mut();
        known.clock.look(now_ms);
        let clock = known.clock;
        let forgotten = known.forget(|_, producer| producer.idle_ms(clock) >= expiration_ms);
        self.budget.resize(forgotten.bytes, 0);
    }

    /// Call this when the log was truncated to `end_offset`: forgets the batches beyond it. Returns false if a producer
    /// has no batch left in the table, although the log may still hold older ones. The table must then be rebuilt from
    /// a snapshot and the log, or a retry of such a batch would be taken for a new one. The same holds, and nothing is
    /// changed, if the log has transactions: without its marker, a transaction is open again.
    #[must_use = "false means that the table must be rebuilt"]
    pub fn truncate_to(&mut self, end_offset: i64) -> bool {
        let known = &mut *self.known.borrow_mut();
        if known.transactions.is_some() {
            return false;
        }
        known.gaps_end = known.gaps_end.min(end_offset);
        let affected = known.producers.iter().filter(|(_, producer)| producer.seen_end() > end_offset);
        for id in Vec::from_iter(affected.map(|(id, _)| *id)) {
            known.producers.get_mut(&id).expect("it was just found").truncate_to(end_offset);
        }
        let forgotten = known.forget(|_, producer| producer.batches.is_empty());
        self.budget.resize(forgotten.bytes, 0);
        forgotten.count == 0
    }
}
