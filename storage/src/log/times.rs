//! Timestamp lookups: the first record at or after a timestamp, and the record with the largest timestamp.
//!
//! *Which core*: the log's; the log can be used while a plan runs.
//! *Invariants*: only records from the log start on and below the limit are found; batches are checked as for a read.
//! The answer is exact to the record, except among interleaved batches of an older release whose headers have no max
//! timestamp.
//! *Not here*: the earliest and the latest offset ([`Log::offsets`]).
//! *Why* from disk even if the records are in memory: such searches are rare. The few batches that the log's own files
//! lack are copied from memory.

use bytes::Bytes;
use model::LeaderEpoch;
use records::Records;
use records::batch::{BatchHeader, DECOMPRESSED_BYTES_MAX, batches, understates_max_timestamp};

use super::Log;
use super::read::ReadError;
use super::read_disk::{DiskRead, Start};
use super::segment::Segment;
use super::sparse::SparseIndex;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundOffset {
    pub offset: i64,
    /// Its timestamp, ms since the Unix epoch.
    pub timestamp: i64,
    /// The epoch of the leader that appended it.
    pub leader_epoch: LeaderEpoch,
}

/// A planned search by timestamp. It runs without borrowing the log.
pub struct TimePlan {
    query: Query,
    /// The log start may lie within a batch: records below it are deleted.
    log_start_offset: i64,
    /// The segments to search, in order, each from its `from_offset` on.
    segments: Vec<DiskRead>,
    /// A copy of the batches that are not in the log's own files yet.
    tail: Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Query {
    AtOrAfter(i64),
    Newest,
}

impl TimePlan {
    /// Executes the search. `None`: there is no such record below the limit.
    pub async fn execute(mut self) -> Result<Option<FoundOffset>, ReadError> {
        for segment in &mut self.segments {
            segment.skip_by_time(self.query).await?;
        }
        match self.query {
            Query::AtOrAfter(timestamp) => self.first_since(timestamp).await,
            Query::Newest => self.newest().await,
        }
    }

    pub(super) async fn in_memory(query: Query, log_start_offset: i64, batches: Bytes) -> Option<FoundOffset> {
        let plan = TimePlan { query, log_start_offset, segments: Vec::new(), tail: batches };
        plan.execute().await.expect("only a read from the disk can fail")
    }

    /// An injected fault: finds deleted records, too.
    pub fn ignoring_log_start(self) -> TimePlan {
        TimePlan { log_start_offset: 0, ..self }
    }

    async fn first_since(&self, timestamp: i64) -> Result<Option<FoundOffset>, ReadError> {
        let in_batch = |header: &BatchHeader, batch: &[u8]| {
            let may_have = header.max_timestamp >= timestamp || understates_max_timestamp(batch);
            if may_have { self.record(header, batch).filter(|found| found.timestamp >= timestamp) } else { None }
        };
        for segment in &self.segments {
            if let Some(found) = segment.search(in_batch).await? {
                return Ok(Some(found));
            }
        }
        Ok(batches(&self.tail).flatten().find_map(|(header, batch)| in_batch(&header, batch)))
    }

    async fn newest(&self) -> Result<Option<FoundOffset>, ReadError> {
        // Decompress only the batch with the newest record, and batches whose max timestamp is unreliable because the
        // header understates it or some records are deleted.
        let mut newest: Option<(i64, BatchHeader, Vec<u8>)> = None;
        let mut compare = |header: &BatchHeader, batch: &[u8]| {
            let is_told = header.base_offset >= self.log_start_offset && !understates_max_timestamp(batch);
            let told = is_told.then_some(header.max_timestamp);
            let timestamp = told.or_else(|| self.record(header, batch).map(|found| found.timestamp)).unwrap_or(-1);
            if timestamp > newest.as_ref().map_or(-1, |(newest, ..)| *newest) {
                newest = Some((timestamp, *header, batch.to_vec()));
            }
            None::<()>
        };
        for segment in &self.segments {
            segment.search(&mut compare).await?;
        }
        for (header, batch) in batches(&self.tail).flatten() {
            compare(&header, batch);
        }
        Ok(newest.and_then(|(_, header, batch)| self.record(&header, &batch)))
    }

    /// The record in this batch that answers the query, if the batch has one that is not deleted.
    fn record(&self, header: &BatchHeader, batch: &[u8]) -> Option<FoundOffset> {
        let records = Records::of(batch, DECOMPRESSED_BYTES_MAX).map(|all| all.starting_at(self.log_start_offset));
        let found = records.and_then(|records| match self.query {
            Query::AtOrAfter(timestamp) => records.first_since(timestamp),
            Query::Newest => records.newest(),
        });
        // Compressed records are stored without being decoded, so they may be damaged. Then the answer is the batch's
        // first offset and max timestamp.
        let first = header.base_offset.max(self.log_start_offset);
        let unread = (first <= header.last_offset()).then_some((first, header.max_timestamp));
        let (offset, timestamp) = found.unwrap_or(unread)?;
        Some(FoundOffset { offset, timestamp, leader_epoch: header.leader_epoch })
    }
}

impl Query {
    /// Uses a segment's index to find the offset below `end_offset` at which the search begins; earlier batches are too
    /// old. If all batches seem too old, the search still begins at the newest batch, because headers written by an
    /// older release may have no max timestamp.
    fn start_offset(self, index: &SparseIndex, end_offset: i64) -> Option<i64> {
        match self {
            Query::AtOrAfter(timestamp) => index.lookup_time(timestamp).map(|offset| offset.min(end_offset - 1)),
            Query::Newest => index.newest().map(|(_, offset)| offset).filter(|offset| *offset < end_offset),
        }
    }

    /// Whether the segment's largest timestamp is known to be below the requested one. False for a segment that seems
    /// to have no timestamps, because an older release may have left them out of the batch headers.
    fn is_after(self, segment: &Segment) -> bool {
        match self {
            Query::AtOrAfter(timestamp) => segment.max_timestamp.is_some_and(|max| (0..timestamp).contains(&max)),
            Query::Newest => false,
        }
    }
}

impl DiskRead {
    /// Begins the search after the batches that are too old according to the index files.
    async fn skip_by_time(&mut self, query: Query) -> Result<(), ReadError> {
        if matches!(self.start, Start::IndexFile)
            && let Some(index) = self.cache.index(&self.source).await?
            && let Some(offset) = query.start_offset(&index, self.end_offset)
        {
            self.from_offset = self.from_offset.max(offset);
        }
        Ok(())
    }
}

impl Log {
    /// A search for the first record at or after `timestamp` (ms since the Unix epoch) below `limit_end_offset`.
    pub fn timestamp_plan(&self, timestamp: i64, limit_end_offset: i64) -> Result<TimePlan, ReadError> {
        self.time_plan(Query::AtOrAfter(timestamp), limit_end_offset)
    }
    /// A search for the first record with the largest timestamp below `limit_end_offset` (KIP-734).
    pub fn max_timestamp_plan(&self, limit_end_offset: i64) -> Result<TimePlan, ReadError> {
        self.time_plan(Query::Newest, limit_end_offset)
    }

    fn time_plan(&self, query: Query, limit_end_offset: i64) -> Result<TimePlan, ReadError> {
        if self.offline.is_some() {
            return Err(ReadError::Offline);
        }
        let limit_end = limit_end_offset.min(self.flush.durable_end_offset());
        let in_files = self.flush.files_end_offset();
        let mut segments = Vec::new();
        for (index, segment) in self.segments.iter().enumerate() {
            let from_offset = segment.base_offset.max(self.log_start_offset);
            let end_offset = self.segment_end_offset(index).min(limit_end).min(in_files);
            // In a run of segments that seem too old, the last is searched anyway: see `Query::start_offset`.
            let next = self.segments.get(index + 1);
            let is_skipped = query.is_after(segment) && next.is_some_and(|next| query.is_after(next));
            if from_offset >= end_offset || is_skipped {
                continue;
            }
            let by_time = segment.index.as_ref().and_then(|index| query.start_offset(index, end_offset));
            segments.push(self.flushed_read(by_time.map_or(from_offset, |offset| offset.max(from_offset)), end_offset));
        }
        let mut tail = Vec::new();
        if limit_end > in_files {
            tail = self.tail.read(in_files.max(self.log_start_offset), limit_end, usize::MAX, false).0.concat();
        }
        Ok(TimePlan { query, log_start_offset: self.log_start_offset, segments, tail: tail.into() })
    }
}

#[cfg(test)]
mod tests;
