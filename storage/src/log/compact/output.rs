//! The segment that a compaction or a repair writes.
//!
//! *Invariants*: the segment has a temporary name until it replaces old ones (`replace`); a restart removes files with
//! such names.

use std::path::Path;

use records::batch::BatchHeader;

use crate::disk::{Disk, DiskError, File, IoBuffer, OpenMode};
use crate::drive::Work;
use crate::log::maintenance::StepError;
use crate::log::segment::Segment;

/// Size of one write. Kept small because a producer's write may have to wait behind it.
const WRITE_BYTES: usize = 128 << 10;

pub(in crate::log) struct Output {
    file: File,
    /// The new segment so far. Its `file` already has the final name.
    pub(in crate::log) segment: Segment,
    /// Bytes that are not written yet; they belong at `position`.
    unwritten: Vec<u8>,
    position: u64,
}

impl Output {
    pub(in crate::log) async fn create(disk: &Disk, path: &Path, segment: Segment) -> Result<Output, DiskError> {
        disk.remove_if_there(path).await?;
        let file = disk.open(path, OpenMode::CreateNew).await?;
        Ok(Output { file, segment, unwritten: Vec::new(), position: 0 })
    }

    pub(in crate::log) async fn add(&mut self, batches: &[u8]) -> Result<(), DiskError> {
        let mut rest = batches;
        while let Ok(header) = BatchHeader::parse(rest) {
            self.segment.grow(&header);
            rest = &rest[header.batch_bytes..];
        }
        self.unwritten.extend_from_slice(batches);
        while self.unwritten.len() >= WRITE_BYTES {
            self.write(WRITE_BYTES).await?;
        }
        Ok(())
    }

    /// Writes the remaining bytes, and makes the whole segment durable.
    pub(in crate::log) async fn end(mut self) -> Result<Segment, StepError> {
        if !self.unwritten.is_empty() {
            self.write(self.unwritten.len()).await?;
        }
        self.file.set_size(self.segment.bytes).await?;
        self.file.flush().await.map_err(StepError::Flush)?;
        self.file.close().await?;
        self.segment.flushed_bytes = self.segment.bytes;
        Ok(self.segment)
    }

    async fn write(&mut self, bytes: usize) -> Result<(), DiskError> {
        let buffer = IoBuffer::padded(&self.unwritten[..bytes]);
        let claim = self.segment.file.dir.drive.claim(Work::Compaction, bytes);
        claim.run(self.file.write_at(buffer.into(), self.position)).await?;
        self.unwritten.drain(..bytes);
        self.position += bytes as u64;
        Ok(())
    }
}
