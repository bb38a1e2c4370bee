//! The transactions of a log's producers: which are open, and which hold back the last stable offset.
//!
//! *Invariants*: a transaction begins with its producer's first transactional batch after a marker, and ends with the
//! next marker. A producer with an open transaction is never forgotten. No marker is refused: a follower must take what
//! its leader has appended. The one exception is an imported transaction whose batches are all deleted: it ends without a
//! marker.
//! *Not here*: which markers and batches a leader accepts (the shard), the list of aborted transactions (`log::aborts`).
//!
//! *Why* that exception: if the source deletes records before they are copied, a marker may be among them. Every
//! replica applies the rule to its durable log start. A crash can undo any other start, and the records that return
//! would then belong to no transaction.

use std::collections::{BTreeMap, VecDeque};

use model::ProducerId;
use model::transaction::{Marker, Outcome};
use records::batch::BatchHeader;

use super::{Known, Producer, ProducerTable};
use crate::index::AbortEntry;

/// The coordinator epoch of a producer without a marker.
pub(super) const NO_COORDINATOR_EPOCH: i32 = -1;

/// What a log knows of one producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerState {
    pub id: ProducerId,
    pub epoch: i16,
    /// -1: the producer has no batch with a sequence number in this epoch.
    pub last_sequence: i32,
    pub last_timestamp_ms: i64,
    /// -1: the producer has no marker yet.
    pub coordinator_epoch: i32,
    /// The first offset of its open transaction.
    pub open_since: Option<i64>,
}

/// What only a transactional producer has.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Transactional {
    pub(super) open_since: Option<i64>,
    pub(super) last_marker_offset: Option<i64>,
    /// Of its last batch or marker.
    pub(super) last_timestamp_ms: i64,
}

/// A transaction that was the oldest open one when it ended.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ended {
    pub(super) first_offset: i64,
    pub(super) marker_offset: i64,
}

/// What only a log with transactions has.
#[derive(Clone, Debug, Default)]
pub(super) struct Transactions {
    /// No batch below this offset has to do with a transaction.
    pub(super) start_offset: i64,
    /// First offset and producer id of each open transaction.
    pub(super) open: BTreeMap<i64, i64>,
    /// Those whose markers may not be replicated yet. Both offsets rise.
    pub(super) ended: VecDeque<Ended>,
    /// The first offset of the oldest open transaction at the last look, and when it was first seen as the oldest.
    pub(super) watched: Option<(i64, i64)>,
}

impl Producer {
    pub(super) fn open_since(&self) -> Option<i64> {
        self.transactional.as_ref()?.open_since
    }

    pub(super) fn last_marker_offset(&self) -> Option<i64> {
        self.transactional.as_ref()?.last_marker_offset
    }

    pub(super) fn state(&self, id: i64) -> ProducerState {
        let last = self.batches.last();
        let timestamp_ms = self.transactional.as_ref().map(|it| it.last_timestamp_ms);
        ProducerState {
            id: ProducerId(id),
            epoch: self.epoch,
            last_sequence: last.map_or(-1, |batch| batch.last_sequence()),
            last_timestamp_ms: timestamp_ms.or(last.map(|batch| batch.timestamp)).unwrap_or(-1),
            coordinator_epoch: self.coordinator_epoch,
            open_since: self.open_since(),
        }
    }
}

impl Known {
    /// Notes that the log has to do with transactions from `offset` on.
    pub(super) fn transactions_from(&mut self, offset: i64) -> &mut Transactions {
        let new = || Box::new(Transactions { start_offset: offset, ..Transactions::default() });
        let transactions = self.transactions.get_or_insert_with(new);
        transactions.start_offset = transactions.start_offset.min(offset);
        transactions
    }

    /// Opens a transaction of a known producer at `first_offset`, unless it has an older one.
    pub(super) fn open(&mut self, id: i64, first_offset: i64) {
        let Some(producer) = self.producers.get_mut(&id) else { return };
        let open_since = &mut producer.transactional.get_or_insert_default().open_since;
        if open_since.is_none_or(|known| first_offset < known) {
            let later = open_since.replace(first_offset);
            let transactions = self.transactions_from(first_offset);
            if let Some(later) = later {
                transactions.open.remove(&later);
            }
            transactions.open.insert(first_offset, id);
        }
    }

    /// Ends the transaction of a known producer, if it has one.
    fn end(&mut self, marker: &Marker, header: &BatchHeader) -> Option<AbortEntry> {
        let (producer_id, marker_offset) = (marker.producer.id, header.base_offset);
        let producer = self.producers.get_mut(&producer_id.0)?;
        producer.begin_epoch(producer.epoch.max(marker.producer.epoch));
        producer.coordinator_epoch = producer.coordinator_epoch.max(marker.coordinator_epoch);
        let (last_marker_offset, last_timestamp_ms) = (Some(marker_offset), header.max_timestamp);
        let after = Transactional { open_since: None, last_marker_offset, last_timestamp_ms };
        let before = std::mem::replace(&mut **producer.transactional.get_or_insert_default(), after);

        let is_replicated = marker_offset < self.high_watermark;
        let transactions = self.transactions_from(marker_offset);
        let first_offset = before.open_since?;
        let owner = transactions.open.remove(&first_offset);
        debug_assert_eq!(owner, Some(producer_id.0), "the transaction that begins at offset {first_offset}");
        let stable_offset = transactions.open.keys().next().copied().unwrap_or(header.end_offset());
        if first_offset < stable_offset && !is_replicated {
            transactions.ended.push_back(Ended { first_offset, marker_offset });
        }
        let entry = AbortEntry { producer_id, first_offset, marker_offset, stable_offset };
        (marker.outcome == Outcome::Abort).then_some(entry)
    }
}

impl ProducerTable {
    pub fn state(&self, id: ProducerId) -> Option<ProducerState> {
        self.known.borrow().producers.get(&id.0).map(|producer| producer.state(id.0))
    }

    /// The states of all producers, by rising id.
    pub fn states(&self) -> Vec<ProducerState> {
        let mut states: Vec<_> = self.known.borrow().producers.iter().map(|(id, it)| it.state(*id)).collect();
        states.sort_unstable_by_key(|state| state.id);
        states
    }

    pub fn open_transactions(&self) -> usize {
        self.known.borrow().transactions.as_ref().map_or(0, |transactions| transactions.open.len())
    }

    /// The first offset of the oldest open transaction.
    pub(crate) fn oldest_open(&self) -> Option<i64> {
        self.known.borrow().transactions.as_ref()?.open.keys().next().copied()
    }

    /// The producer and the first offset of each open transaction, oldest first.
    pub fn open_since(&self) -> Vec<(ProducerId, i64)> {
        let known = self.known.borrow();
        let open = known.transactions.iter().flat_map(|transactions| &transactions.open);
        open.map(|(first_offset, id)| (ProducerId(*id), *first_offset)).collect()
    }

    /// The first offset of the oldest open transaction, and for how long calls of this method have found it, in ms.
    /// Timestamps cannot tell its age: producers choose them.
    pub fn watch_oldest_open(&self, monotonic_ms: i64) -> Option<(i64, i64)> {
        let known = &mut *self.known.borrow_mut();
        let Transactions { open, watched, .. } = known.transactions.as_deref_mut()?;
        let oldest = open.keys().next().copied();
        *watched = watched.filter(|(offset, _)| Some(*offset) == oldest).or(oldest.zip(Some(monotonic_ms)));
        watched.map(|(first_offset, since_ms)| (first_offset, monotonic_ms - since_ms))
    }

    pub fn last_marker_offset(&self, id: ProducerId) -> Option<i64> {
        self.known.borrow().producers.get(&id.0)?.last_marker_offset()
    }

    /// No batch below this offset has to do with a transaction. `None`: no batch of the log ever had.
    pub fn transactions_start(&self) -> Option<i64> {
        self.known.borrow().transactions.as_ref().map(|transactions| transactions.start_offset)
    }

    /// Records a batch that is being appended, and its `marker` if it is one. Returns the transaction that it aborts.
    pub fn apply(&mut self, batch: &BatchHeader, marker: Option<Marker>, now_ms: i64) -> Option<AbortEntry> {
        let Some(marker) = marker else {
            self.advance(batch, now_ms);
            return None;
        };
        let aborted = self.write(marker.producer.id.0, marker.producer.epoch, |known| known.end(&marker, batch));
        self.budget.report(now_ms);
        aborted
    }

    /// The lowest of `high_watermark` and the first offsets of the transactions that have no marker below it.
    pub(crate) fn stable_offset(&self, high_watermark: i64) -> i64 {
        let known = self.known.borrow();
        let Some(Transactions { open, ended, .. }) = known.transactions.as_deref() else { return high_watermark };
        let unreplicated = ended.get(ended.partition_point(|ended| ended.marker_offset < high_watermark));
        let first_offsets = unreplicated.map(|ended| ended.first_offset).into_iter().chain(open.keys().next().copied());
        first_offsets.fold(high_watermark, i64::min)
    }

    /// Forgets the transactions whose markers lie below `high_watermark`.
    pub(crate) fn on_high_watermark(&mut self, high_watermark: i64) {
        let known = &mut *self.known.borrow_mut();
        known.high_watermark = high_watermark;
        if let Some(Transactions { ended, .. }) = known.transactions.as_deref_mut() {
            ended.drain(..ended.partition_point(|ended| ended.marker_offset < high_watermark));
        }
    }

    pub(crate) fn high_watermark(&self) -> i64 {
        self.known.borrow().high_watermark
    }

    /// Notes a transactional batch at `offset` that the table has not seen.
    pub(crate) fn note_transactions_from(&mut self, offset: i64) {
        self.known.borrow_mut().transactions_from(offset);
    }

    /// Opens a transaction whose first batch the table has not seen.
    pub(crate) fn reopen(&mut self, id: ProducerId, first_offset: i64) {
        self.write(id.0, 0, |known| known.open(id.0, first_offset));
    }

    /// Ends the imported transactions whose batches all lie below `log_start_offset`. The source may have deleted their
    /// markers before they were copied, and no coordinator here would ever write one.
    pub(crate) fn end_deleted_imports(&mut self, log_start_offset: i64) {
        let Known { producers, transactions: Some(transactions), .. } = &mut *self.known.borrow_mut() else { return };
        let ends = |_: &i64, id: &mut i64| {
            let is_deleted = |it: &&mut Producer| ProducerId(*id).is_imported() && it.seen_end() <= log_start_offset;
            let transactional = producers.get_mut(id).filter(is_deleted).and_then(|it| it.transactional.as_mut());
            transactional.and_then(|it| it.open_since.take()).is_some()
        };
        transactions.open.extract_if(..log_start_offset, ends).for_each(drop);
    }

    /// Forgets which transactions are open, because the next batches are missing, and may have held their markers.
    pub(crate) fn forget_open(&mut self) {
        let Known { producers, transactions, .. } = &mut *self.known.borrow_mut();
        for id in transactions.iter_mut().flat_map(|transactions| std::mem::take(&mut transactions.open).into_values())
        {
            if let Some(transactional) = producers.get_mut(&id).and_then(|it| it.transactional.as_mut()) {
                transactional.open_since = None;
            }
        }
    }
}
