//! The producer table on disk, so that recovery need not read the whole log.
//!
//! ```text
//! version i16 = 1 | crc32c u32 of what follows | count i32 | per producer, by rising id:
//!     id i64 | epoch i16 | last_sequence i32 | last_offset i64 | offset_delta i32 | timestamp i64 |   its newest batch
//!     coordinator_epoch i32 | open_transaction_offset i64                                            -1: none
//! ours_version u8 = 1 or 2 | per producer, in the same order:
//!     last_written_ms i64 | count u8 | per older batch, oldest first:
//!         last_sequence i32 | last_offset i64 | offset_delta i32 | timestamp i64
//! only in version 2, which a log has from its first transaction on:
//!     transactions_start i64 | per producer, in the same order: is_transactional u8 | if 1:
//!         last_marker_offset i64 | last_timestamp i64
//!     count u32 | per transaction whose marker may not be replicated: first_offset i64 | marker_offset i64
//! ```
//! A producer without a batch has -1, -1, 0 and its last timestamp in place of one, as in Kafka.
//!
//! If a producer may have batches that the table has not seen, one more entry says up to which offset: it has the
//! highest id, an epoch that no client can have, and one batch that ends there. *Why* not a field: earlier releases
//! must read the file. They take the entry for an idle producer. For the same reason, a partial producer
//! (`Producer::is_partial`) without a marker has the coordinator epoch -2 instead of -1. One with a marker counts as
//! partial if its batches are few and begin in mid-sequence. A truncation may leave any other producer in that state.
//!
//! All big-endian. The first part is Kafka's own format; Kafka's tools read it and skip the rest. *Why* a second part:
//! Kafka's format has one batch for each producer, but we promise to recognise the last five after a restart, too.
//!
//! `last_written_ms` is stored in a form that does not depend on the broker's clock. The producer that wrote last gets
//! the newest batch timestamp in the table. Every other producer gets that timestamp minus its additional idle time.
//! Early releases stored the wall-clock time in this field.

use super::budget;
use super::clock::Clock;
use super::transactions::{Ended, NO_COORDINATOR_EPOCH, Transactional, Transactions};
use super::{BATCHES_REMEMBERED, Batch, Known, Producer, ProducerTable, sequence_after};

/// Version of Kafka's part.
const VERSION: i16 = 1;
/// Version of our part.
const OURS_VERSION: u8 = 1;
const OURS_WITH_TRANSACTIONS: u8 = 2;
/// Combined size of the version and the checksum.
const PREFIX_BYTES: usize = 6;
/// Minimum encoded size of one producer, counting both parts of the snapshot.
pub(super) const ENCODED_PRODUCER_BYTES_MIN: usize = 55;
const GAPS_ID: i64 = i64::MAX;
const GAPS_EPOCH: i16 = i16::MIN;
const PARTIAL_COORDINATOR_EPOCH: i32 = -2;
const NO_OFFSET: i64 = -1;
/// Last sequence, last offset and offset delta of a producer without a batch.
const NO_BATCH: [u8; 16] = [255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 0, 0, 0, 0];

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    #[error("its length is wrong")]
    Length,
    #[error("CRC-32C is {found:#010x}, it says {expected:#010x}")]
    Crc {
        expected: u32,
        /// The CRC of the bytes.
        found: u32,
    },
    /// The snapshot was written by Kafka or by a different version of this broker.
    #[error("its version is unknown")]
    Version,
    /// The snapshot has values that this broker never writes.
    #[error("it makes no sense")]
    Content,
}

struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    fn take<const N: usize>(&mut self) -> Result<[u8; N], SnapshotError> {
        let (head, rest) = self.0.split_first_chunk::<N>().ok_or(SnapshotError::Length)?;
        self.0 = rest;
        Ok(*head)
    }

    fn offset(&mut self) -> Result<Option<i64>, SnapshotError> {
        match i64::from_be_bytes(self.take()?) {
            NO_OFFSET => Ok(None),
            offset @ 0.. => Ok(Some(offset)),
            _ => Err(SnapshotError::Content),
        }
    }

    fn newest_batch(&mut self) -> Result<Option<Batch>, SnapshotError> {
        if self.0.starts_with(&NO_BATCH) { self.take::<24>().map(|_| None) } else { self.batch().map(Some) }
    }

    fn batch(&mut self) -> Result<Batch, SnapshotError> {
        let last_sequence = i32::from_be_bytes(self.take()?);
        let last_offset = i64::from_be_bytes(self.take()?);
        let offset_delta = i32::from_be_bytes(self.take()?);
        let timestamp = i64::from_be_bytes(self.take()?);
        if last_sequence < 0 || offset_delta < 0 || last_offset < i64::from(offset_delta) {
            return Err(SnapshotError::Content);
        }
        Ok(Batch { base_sequence: sequence_after(last_sequence, -offset_delta), last_offset, offset_delta, timestamp })
    }
}

fn put_batch(out: &mut Vec<u8>, batch: &Batch) {
    out.extend(batch.last_sequence().to_be_bytes());
    out.extend(batch.last_offset.to_be_bytes());
    out.extend(batch.offset_delta.to_be_bytes());
    out.extend(batch.timestamp.to_be_bytes());
}

impl ProducerTable {
    /// The table as bytes; equal tables give equal bytes.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.known.borrow().encode()
    }

    /// Reads what [`ProducerTable::to_bytes`] wrote, within the budget of this thread's shard.
    pub fn from_bytes(bytes: &[u8]) -> Result<ProducerTable, SnapshotError> {
        Ok(ProducerTable::within(budget::of_this_thread(), Known::decode(bytes)?))
    }
}

impl Known {
    /// The entry that stands for [`Known::gaps_end`], if that matters to any producer.
    fn gaps_entry(&self, last_written_ms: i64) -> Option<Producer> {
        let matters = self.producers.values().any(|producer| producer.seen_end() < self.gaps_end);
        (matters && self.producers.get(&GAPS_ID).is_none()).then(|| {
            let batch = Batch { base_sequence: 0, last_offset: self.gaps_end - 1, offset_delta: 0, timestamp: -1 };
            Producer { batches: [batch].into(), last_written_ms, ..Producer::new(GAPS_EPOCH) }
        })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut producers: Vec<(i64, &Producer)> =
            self.producers.iter().map(|(id, producer)| (*id, producer)).collect();
        producers.sort_unstable_by_key(|(id, _)| *id);
        let newest_timestamp = producers.iter().map(|(id, it)| it.state(*id).last_timestamp_ms).max().unwrap_or(0);
        let newest_written_ms = producers.iter().map(|(_, producer)| producer.last_written_ms).max().unwrap_or(0);
        let gaps = self.gaps_entry(newest_written_ms);
        producers.extend(gaps.iter().map(|entry| (GAPS_ID, entry)));
        let mut out = Vec::with_capacity(PREFIX_BYTES + 5 + producers.len() * (ENCODED_PRODUCER_BYTES_MIN + 24));
        out.extend(VERSION.to_be_bytes());
        out.extend([0; 4]);
        out.extend((producers.len() as i32).to_be_bytes());
        for (id, producer) in &producers {
            out.extend(id.to_be_bytes());
            out.extend(producer.epoch.to_be_bytes());
            match producer.batches.last() {
                Some(newest) => put_batch(&mut out, newest),
                None => out.extend(NO_BATCH.into_iter().chain(producer.state(*id).last_timestamp_ms.to_be_bytes())),
            }
            let coordinator_epoch = match producer.coordinator_epoch {
                NO_COORDINATOR_EPOCH if producer.is_partial => PARTIAL_COORDINATOR_EPOCH,
                epoch => epoch,
            };
            out.extend(coordinator_epoch.to_be_bytes());
            out.extend(producer.open_since().unwrap_or(NO_OFFSET).to_be_bytes());
        }
        out.push(if self.transactions.is_some() { OURS_WITH_TRANSACTIONS } else { OURS_VERSION });
        for (_, producer) in &producers {
            let older = producer.batches.split_last().map_or(&[][..], |(_, older)| older);
            let idle_longer_ms = newest_written_ms.saturating_sub(producer.last_written_ms);
            out.extend(newest_timestamp.saturating_sub(idle_longer_ms).to_be_bytes());
            out.push(older.len() as u8);
            older.iter().for_each(|batch| put_batch(&mut out, batch));
        }
        if let Some(transactions) = &self.transactions {
            put_transactions(&mut out, transactions, &producers);
        }
        let crc = crc32c::crc32c(&out[PREFIX_BYTES..]);
        out[2..PREFIX_BYTES].copy_from_slice(&crc.to_be_bytes());
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Known, SnapshotError> {
        let mut reader = Reader(bytes);
        if i16::from_be_bytes(reader.take()?) != VERSION {
            return Err(SnapshotError::Version);
        }
        let expected = u32::from_be_bytes(reader.take()?);
        let found = crc32c::crc32c(reader.0);
        if found != expected {
            return Err(SnapshotError::Crc { expected, found });
        }
        let count = usize::try_from(i32::from_be_bytes(reader.take()?)).map_err(|_| SnapshotError::Content)?;
        if count.saturating_mul(ENCODED_PRODUCER_BYTES_MIN) > reader.0.len() {
            return Err(SnapshotError::Length);
        }
        let mut newest = Vec::with_capacity(count);
        for _ in 0..count {
            let id = i64::from_be_bytes(reader.take()?);
            let epoch = i16::from_be_bytes(reader.take()?);
            let batch = reader.newest_batch()?;
            let coordinator_epoch = i32::from_be_bytes(reader.take()?);
            let open = |offset| Box::new(Transactional { open_since: Some(offset), ..Transactional::default() });
            let transactional = reader.offset()?.map(open);
            newest.push((id, Producer { coordinator_epoch, transactional, ..Producer::new(epoch) }, batch));
        }
        if !newest.is_sorted_by(|a, b| a.0 < b.0) || newest.first().is_some_and(|(id, ..)| *id < 0) {
            return Err(SnapshotError::Content);
        }
        let Ok([version @ (OURS_VERSION | OURS_WITH_TRANSACTIONS)]) = reader.take() else {
            return Err(SnapshotError::Version);
        };
        let mut producers = Vec::with_capacity(count);
        for (id, producer, newest) in newest {
            producers.push((id, with_batches(&mut reader, producer, newest)?));
        }
        let mut known = Known::default();
        if version == OURS_WITH_TRANSACTIONS {
            known.transactions = Some(Box::new(transactions(&mut reader, &mut producers)?));
        }
        for (id, producer) in producers {
            let is_whole =
                if producer.transactional.is_some() { version != OURS_VERSION } else { !producer.batches.is_empty() };
            if !is_whole {
                return Err(SnapshotError::Content);
            }
            if (id, producer.epoch) == (GAPS_ID, GAPS_EPOCH) {
                known.gaps_end = producer.seen_end();
            } else {
                known.bytes += producer.bytes();
                known.producers.get_or_insert_with(id, || producer);
            }
        }
        if !reader.0.is_empty() {
            return Err(SnapshotError::Length);
        }
        if !known.lists_open_transactions() {
            return Err(SnapshotError::Content);
        }
        known.clock = Clock::at(known.producers.values().map(|producer| producer.last_written_ms).max().unwrap_or(0));
        Ok(known)
    }
}

fn put_transactions(out: &mut Vec<u8>, transactions: &Transactions, producers: &[(i64, &Producer)]) {
    out.extend(transactions.start_offset.to_be_bytes());
    for (_, producer) in producers {
        out.push(u8::from(producer.transactional.is_some()));
        if let Some(transactional) = &producer.transactional {
            out.extend(transactional.last_marker_offset.unwrap_or(NO_OFFSET).to_be_bytes());
            out.extend(transactional.last_timestamp_ms.to_be_bytes());
        }
    }
    out.extend((transactions.ended.len() as u32).to_be_bytes());
    for ended in &transactions.ended {
        out.extend(ended.first_offset.to_be_bytes());
        out.extend(ended.marker_offset.to_be_bytes());
    }
}

fn transactions(reader: &mut Reader<'_>, producers: &mut [(i64, Producer)]) -> Result<Transactions, SnapshotError> {
    let mut transactions = Transactions { start_offset: i64::from_be_bytes(reader.take()?), ..Transactions::default() };
    for (id, producer) in producers {
        if reader.take()? != [0] {
            let transactional = producer.transactional.get_or_insert_default();
            transactional.last_marker_offset = reader.offset()?;
            transactional.last_timestamp_ms = i64::from_be_bytes(reader.take()?);
        }
        transactions.open.extend(producer.open_since().map(|first_offset| (first_offset, *id)));
    }
    for _ in 0..u32::from_be_bytes(reader.take()?) {
        let (first_offset, marker_offset) = (i64::from_be_bytes(reader.take()?), i64::from_be_bytes(reader.take()?));
        transactions.ended.push_back(Ended { first_offset, marker_offset });
    }
    Ok(transactions)
}

fn with_batches(
    reader: &mut Reader<'_>,
    mut producer: Producer,
    newest: Option<Batch>,
) -> Result<Producer, SnapshotError> {
    producer.last_written_ms = i64::from_be_bytes(reader.take()?);
    let [older] = reader.take::<1>()?;
    if usize::from(older) >= BATCHES_REMEMBERED {
        return Err(SnapshotError::Content);
    }
    for _ in 0..older {
        producer.push(reader.batch()?);
    }
    newest.into_iter().for_each(|batch| producer.push(batch));
    producer.is_partial = match producer.coordinator_epoch {
        PARTIAL_COORDINATOR_EPOCH => true,
        NO_COORDINATOR_EPOCH => false,
        _ => {
            producer.batches.len() < BATCHES_REMEMBERED
                && producer.batches.first().is_some_and(|it| it.base_sequence != 0)
        }
    };
    producer.coordinator_epoch = producer.coordinator_epoch.max(NO_COORDINATOR_EPOCH);
    let rises = producer.batches.is_sorted_by(|a, b| a.last_offset < b.last_offset);
    if rises { Ok(producer) } else { Err(SnapshotError::Content) }
}
