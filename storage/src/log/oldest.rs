//! Tells segments that were deleted from the beginning of a log from segments that have gone missing there.
//!
//! *Which core*: the log's.
//! *Invariants*: before a segment is removed, its successor gets a marker file, `<base>.oldest`, whose contents mean
//! nothing. So the first segment of an undamaged log has a marker file, or holds the log start of the checkpoint.
//! *Why* not the checkpoint alone: it is written seconds after a deletion, and not at all while the disk is full.

use std::ops::Range;
use std::path::Path;

use super::KnownPoints;
use super::file::segment_name;
use super::maintenance::StepError;
use super::open::Found;
use crate::disk::{Disk, DiskError, DiskErrorReason, OpenMode};

pub(super) const MARKER_EXTENSION: &str = "oldest";

/// Durably marks the segment that follows the one at `removed_offset`.
pub(super) async fn create_marker(
    disk: &Disk,
    dir: &Path,
    removed_offset: i64,
    base_offset: i64,
) -> Result<(), StepError> {
    let path = dir.join(segment_name(base_offset, MARKER_EXTENSION));
    if !disk.exists(&path).await? {
        let made = match disk.open(&path, OpenMode::CreateNew).await {
            // A file that is about to be removed takes no new space.
            Err(error) if error.reason == DiskErrorReason::NoSpace => {
                disk.rename(&dir.join(segment_name(removed_offset, "timeindex")), &path).await
            }
            created => created.map(drop),
        };
        // Freeing space is more urgent. Without the file, a crash before the next checkpoint causes a repair.
        made.or_else(|error| match error.reason {
            DiskErrorReason::NoSpace | DiskErrorReason::NotFound => Ok(()),
            DiskErrorReason::Exhausted(_) | DiskErrorReason::Io(_) => Err(error),
        })?;
    }
    disk.sync_dir(dir).await.map_err(StepError::Flush)
}

/// Makes the first segment of each log in `partitions` count as its oldest. Releases below level 6 left no markers.
///
/// # Errors
/// A disk operation failed.
pub async fn mark_first_segments(disk: &Disk, partitions: &Path) -> Result<(), DiskError> {
    if !disk.exists(partitions).await? {
        return Ok(());
    }
    for entry in disk.list(partitions).await?.into_iter().filter(|entry| entry.is_dir) {
        let dir = partitions.join(entry.name);
        let found = Found::new(&disk.list(&dir).await?);
        let Some(&(base_offset, _)) = found.segments.first().filter(|(base_offset, _)| *base_offset > 0) else {
            continue;
        };
        if !found.oldest_markers.contains(&base_offset) {
            disk.open(&dir.join(segment_name(base_offset, MARKER_EXTENSION)), OpenMode::CreateNew).await?;
        }
        disk.sync_dir(&dir).await?;
    }
    Ok(())
}

impl Found {
    /// The offsets before the first segment that the log has had, and has not deleted.
    pub(super) fn missing_start(&self, known: &KnownPoints) -> Option<Range<i64>> {
        let (first_offset, _) = *self.segments.first()?;
        let marked = self.oldest_markers.iter().copied().filter(|offset| *offset <= first_offset);
        Some(marked.fold(known.log_start_offset, i64::max)..first_offset).filter(|missing| !missing.is_empty())
    }
}
