//! Finds the next intact batch after damage in a segment.
//!
//! *Which core*: the log's.
//! *Invariants*: a batch counts only if a neighbour confirms its offsets.
//! *Why*: the CRC does not cover the base offset, and the value of a damaged batch's record may look like a batch.

use records::batch::{BatchHeader, HEADER_BYTES, MAGIC_AT};

use super::scan::{Scanned, Scanner};
use crate::disk::DiskError;

impl Scanner {
    /// The next intact batch, which ends at the scanner's new position. Passes over damage before it. `end_offset` is
    /// where the segment ends, if that is known. `None`: no intact batch is left, and the scanner has not moved.
    pub(super) async fn next_intact(&mut self, end_offset: Option<i64>) -> Result<Option<BatchHeader>, DiskError> {
        let (position, expected) = (self.position, self.expected);
        if end_offset.is_some_and(|end_offset| expected >= end_offset) {
            return Ok(None);
        }
        if let Some(header) = self.take_at(position, expected, end_offset).await? {
            return Ok(Some(header));
        }
        // Mostly the damage is in the records, and the header says where the next batch begins.
        if let Some(damaged) = self.header_at(position).await?
            && damaged.base_offset == expected
            && damaged.last_offset_delta >= 0
            && let Some(header) =
                self.take_at(position + damaged.batch_bytes as u64, damaged.end_offset(), end_offset).await?
        {
            return Ok(Some(header));
        }
        self.search(end_offset).await
    }

    /// Tries each later position that has a batch's magic byte.
    async fn search(&mut self, end_offset: Option<i64>) -> Result<Option<BatchHeader>, DiskError> {
        let mut at = self.position + 1 + MAGIC_AT as u64;
        while at < self.file_bytes() {
            let piece = self.some_bytes_at(at, (self.file_bytes() - at) as usize).await?;
            let Some(index) = piece.iter().position(|byte| *byte == 2) else {
                at += piece.len() as u64;
                continue;
            };
            let position = at + index as u64 - MAGIC_AT as u64;
            if let Some(header) = self.header_at(position).await?
                && (1..=i64::from(i32::MAX)).contains(&header.base_offset.saturating_sub(self.expected))
                && self.is_confirmed(position, &header, end_offset).await?
                && let Some(header) = self.take_at(position, header.base_offset, end_offset).await?
            {
                return Ok(Some(header));
            }
            at += index as u64 + 1;
        }
        Ok(None)
    }

    /// Does the segment end with this batch, or go on with its end offset?
    async fn is_confirmed(&mut self, position: u64, header: &BatchHeader, end: Option<i64>) -> Result<bool, DiskError> {
        let next = position + header.batch_bytes as u64;
        let Some(left) = self.file_bytes().checked_sub(next) else { return Ok(false) };
        let after = if left == 0 { &[] } else { self.bytes_at(next, left.min(HEADER_BYTES as u64) as usize).await? };
        let is_last = end.map_or(after.iter().all(|byte| *byte == 0), |end| end == header.end_offset());
        Ok(is_last || after.starts_with(&header.end_offset().to_be_bytes()))
    }

    pub(super) async fn header_at(&mut self, position: u64) -> Result<Option<BatchHeader>, DiskError> {
        if position + HEADER_BYTES as u64 > self.file_bytes() {
            return Ok(None);
        }
        Ok(BatchHeader::parse(self.bytes_at(position, HEADER_BYTES).await?).ok())
    }

    /// Moves past the batch at `position`, if it is intact and has this base offset.
    async fn take_at(&mut self, position: u64, base: i64, end: Option<i64>) -> Result<Option<BatchHeader>, DiskError> {
        let before = (self.position, self.expected, self.epoch);
        (self.position, self.expected) = (position, base);
        match self.next().await? {
            Scanned::Batch(header) if end.is_none_or(|end| header.end_offset() <= end) => Ok(Some(header)),
            Scanned::Batch(_) | Scanned::Stop(_) => {
                (self.position, self.expected, self.epoch) = before;
                Ok(None)
            }
        }
    }
}
