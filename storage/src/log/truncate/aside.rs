//! Sets aside the tail that a truncation removes, if its records may have been acknowledged.
//!
//! *Invariants*: a batch is durable in the other directory before it leaves the log. The tail goes from its end on, so
//! after a crash both directories hold offsets without a gap. Only a part of one segment is copied, and needs space.

use super::{Ended, TruncatePlan};
use crate::data_dir::home::Home;
use crate::disk::{BLOCK_BYTES, DiskError, DiskErrorReason, IoBuffer};
use crate::log::file::{SegmentFile, segment_name};
use crate::log::maintenance::StepError;
use crate::staged_file::StagedFile;

/// Size of one read and write. Kept small because a producer's write may have to wait behind it.
const COPY_BYTES: usize = 128 << 10;

impl TruncatePlan {
    /// Moves a whole segment, unless an earlier attempt has.
    pub(super) async fn move_segment(&self, file: &SegmentFile, aside: &Home) -> Result<(), StepError> {
        aside.make(&self.disk).await?;
        let to = aside.join(segment_name(file.base_offset.get(), "log"));
        if !self.disk.exists(&to).await? {
            self.disk.rename(&file.path(), &to).await?;
        }
        self.disk.sync_dir(aside).await.map_err(StepError::Flush)
    }

    /// Copies what follows the new end of the log in its segment, unless an earlier attempt has.
    pub(super) async fn copy_rest(&self, ended: &Ended, aside: &Home) -> Result<(), StepError> {
        let (file, end) = self.kept.last().expect("a log has a segment");
        let (start, to) = (ended.segment.bytes, aside.join(segment_name(ended.end_offset, "log")));
        if start >= *end || self.disk.exists(&to).await? {
            return Ok(());
        }
        // A copy that cannot fit would take the last space from other logs in each attempt.
        if self.disk.space(&file.path()).await.is_ok_and(|space| space.free_bytes < end - start) {
            return Err(DiskError { operation: "write", path: to, reason: DiskErrorReason::NoSpace }.into());
        }
        aside.make(&self.disk).await?;
        let (source, mut staged) = (file.open().await?, StagedFile::new(&self.disk, &to));
        let copy = async {
            let (copy, skipped) = (staged.create().await?, (start % BLOCK_BYTES as u64) as usize);
            for position in (start..*end).step_by(COPY_BYTES) {
                let read = source.read_at(position - skipped as u64, COPY_BYTES + BLOCK_BYTES).await?;
                let piece = read.get(skipped..read.len().min(skipped + COPY_BYTES)).unwrap_or_default();
                if !piece.is_empty() {
                    copy.write_at(IoBuffer::padded(piece).into(), position - start).await?;
                }
            }
            copy.set_size(end - start).await?;
            copy.flush().await.map_err(StepError::Flush)
        };
        if let Err(error) = copy.await {
            // On a full disk, other files need its space.
            staged.discard().await?;
            return Err(error);
        }
        staged.rename().await?;
        self.disk.sync_dir(aside).await.map_err(StepError::Flush)
    }
}
