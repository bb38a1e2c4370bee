//! Appends batches. Only an append gives offsets to records.
//!
//! *Which core*: the log's.
//! *Invariants*: offsets are dense; leader epochs never decrease; each append also updates the producer table and
//! the aborted transactions, on followers too. A batch with a wrong CRC changes nothing.
//! *Not here*: checking a producer's batch (`records::batch::produced`) and its sequence numbers (`producers`): the
//! caller does that first.
//!
//! Leaders and followers check a batch's CRC while they copy it into the tail. The caller checks the CRC beforehand
//! if anything but a plain append would rest on the batch's contents: a decompression, a transaction, a duplicate, or
//! a refusal.

use model::LeaderEpoch;
use records::batch::{self, BatchError, BatchHeader};

use super::Log;
use super::segment::Begun;
use crate::producers::SnapshotError;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    pub base_offset: i64,
    pub last_offset: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    /// The last flush ran out of disk space, file descriptors or memory. The append can be retried later.
    #[error("the disk takes nothing for now")]
    NoSpace,
    /// A write failed before: the log accepts no more batches.
    #[error("the log is offline")]
    Offline,
    #[error(transparent)]
    Corrupt(#[from] BatchError),
}

/// Why a follower did not append all of a leader's batches. The batches before the rejected one stay appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FollowError {
    /// A reason that also applies to a leader's append.
    #[error(transparent)]
    Append(#[from] AppendError),
    #[error("a batch at offset {found}, {expected} comes next")]
    NotContiguous { expected: i64, found: i64 },
    /// The batch's leader epoch is older than the newest one in the log.
    #[error("a batch of leader epoch {found:?} after one of {latest:?}")]
    EpochFell {
        /// The newest leader epoch in the log.
        latest: LeaderEpoch,
        found: LeaderEpoch,
    },
    #[error(transparent)]
    Batch(#[from] BatchError),
}

impl Log {
    /// Appends one validated batch as the leader of `leader_epoch`: gives it the next offsets, copies it once, and
    /// changes the copy where `header` differs from the batch's own header. The batch is not durable before it is
    /// flushed.
    #[inline]
    pub fn append(
        &mut self,
        batch: &[u8],
        header: &BatchHeader,
        leader_epoch: LeaderEpoch,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        self.refuse_unless_writable()?;
        let placed = BatchHeader { base_offset: self.log_end_offset, leader_epoch, ..*header };
        assert!(self.epochs.latest().is_none_or(|latest| latest <= leader_epoch), "leader epochs never fall");
        let appended = Appended { base_offset: placed.base_offset, last_offset: placed.last_offset() };
        self.push(batch, &placed, now_ms)?;
        Ok(appended)
    }

    /// Appends a leader's batches unchanged. Returns the new log end offset.
    /// After an error, the batches before the rejected one stay appended.
    pub fn append_as_follower(&mut self, batches: &[u8], now_ms: i64) -> Result<i64, FollowError> {
        let mut rest = batches;
        while !rest.is_empty() {
            self.refuse_unless_writable()?;
            let header = BatchHeader::parse(rest)?;
            if rest.len() < header.batch_bytes {
                return Err(BatchError::Truncated { have: rest.len(), need: header.batch_bytes }.into());
            }
            let BatchHeader { record_count, last_offset_delta, .. } = header;
            if last_offset_delta < 0 {
                return Err(BatchError::Count { record_count, last_offset_delta }.into());
            }
            if header.base_offset != self.log_end_offset {
                return Err(FollowError::NotContiguous { expected: self.log_end_offset, found: header.base_offset });
            }
            if let Some(latest) = self.epochs.latest().filter(|latest| *latest > header.leader_epoch) {
                return Err(FollowError::EpochFell { latest, found: header.leader_epoch });
            }
            let (batch, after) = rest.split_at(header.batch_bytes);
            self.push(batch, &header, now_ms)?;
            rest = after;
        }
        Ok(self.log_end_offset)
    }

    /// Takes over what the leader remembers of the batches that it has deleted.
    pub fn inherit_producers(&mut self, snapshot: &[u8]) -> Result<(), SnapshotError> {
        // Recovery cannot find these batches in the log.
        if self.producers.inherit(snapshot, self.log_end_offset)? {
            self.saved.is_awaited = true;
            self.maintenance.note_chores();
            // An empty log has no directory for the snapshot yet.
            self.retention.wants_active_file |= !self.dir.is_made();
        }
        Ok(())
    }

    /// The error that an append would get now, whatever its batch.
    pub fn refuse_unless_writable(&self) -> Result<(), AppendError> {
        if self.offline.is_some() {
            return Err(AppendError::Offline);
        }
        if self.flush.resource_shortage().is_some() { Err(AppendError::NoSpace) } else { Ok(()) }
    }

    /// Puts a batch at the end of the log. `header` is the header to be stored.
    fn push(&mut self, bytes: &[u8], header: &BatchHeader, now_ms: i64) -> Result<(), BatchError> {
        assert_eq!(bytes.len(), header.batch_bytes, "one whole batch");
        assert!(self.segments.truncating_to().is_none(), "an append while the log is being cut");
        if self.is_full_for(header, now_ms) {
            // A corrupt batch must not leave an empty segment behind.
            batch::validate(bytes)?;
            self.roll_for_batch(now_ms);
        }
        let active = self.segments.active_mut();
        let slot = self.tail.push(&active.file, active.bytes, header, bytes)?;
        batch::assign(slot, header.base_offset, header.leader_epoch);
        batch::correct(slot, header);
        if active.bytes == 0 {
            active.begun = Some(Begun::now(header.max_timestamp, now_ms));
        } else if let Some(begun) = &mut active.begun {
            begun.on_later_batch(header.max_timestamp);
        }
        active.seen_ms = now_ms;
        active.in_use = true;
        let index_bytes = active.index_bytes();
        active.grow(header);
        let mut has_allocated = active.index_bytes() != index_bytes;
        self.saved.bytes_since += bytes.len() as u64;
        self.epochs.assign(header.leader_epoch, header.base_offset);
        let marker = if header.is_control() { batch::read_marker(bytes) } else { None };
        if let Some(entry) = self.producers.apply(header, marker, now_ms) {
            has_allocated |= self.aborts.add(entry);
        }
        self.log_end_offset = header.end_offset();
        if has_allocated {
            self.settle_budgets();
        }
        self.assert_offsets();
        Ok(())
    }

    /// Must the active segment be rolled before this batch? That depends on its size, on the time that its records span
    /// (by their timestamps, as in Kafka), on its abort entries, and on the 32 bits that index files have for positions
    /// and offsets.
    fn is_full_for(&self, header: &BatchHeader, now_ms: i64) -> bool {
        let active = self.segments.active();
        let bytes_after = active.bytes + header.batch_bytes as u64;
        // A segment of unknown age is rolled: otherwise its age would begin anew with every restart.
        let has_span = |begun: Begun| begun.span_ms(header.max_timestamp, now_ms) > active.age_max_ms(&self.config);
        let is_old = active.begun.is_none_or(has_span);
        let has_many_aborts = header.is_transactional() && self.aborts.wants_roll(active, &self.producers);
        active.bytes > 0
            && (bytes_after > self.config.segment_bytes
                || bytes_after > i32::MAX as u64
                || header.last_offset() - active.base_offset > i64::from(i32::MAX)
                || ((is_old || has_many_aborts) && !self.segments.is_sealing_late()))
    }
}
