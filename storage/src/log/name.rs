//! Renames `prepared.log` to the segment's own name.
//!
//! *Which core*: the log's, in the background.
//! *Invariants*: a segment gets its name only once everything before it is durable: after a crash, a gap before a named
//! segment would look like lost records.
//! *Not here*: rolling (roll).

use std::rc::Rc;

use super::file::{FileState, SegmentFile};
use super::maintenance::StepError;
use super::segments::Segments;

/// Renames the file and flushes its directory.
pub(super) struct RenamePrepared {
    file: Rc<SegmentFile>,
}

impl RenamePrepared {
    /// Returns the maintenance step that renames `prepared.log` after the segment which it holds. The step is due once
    /// all earlier segments are durable in their files.
    pub(super) fn plan_if_due(segments: &Segments, files_end_offset: i64) -> Option<RenamePrepared> {
        let segment = segments.iter().rfind(|segment| segment.file.place.get() == FileState::Prepared)?;
        let is_due = segment.base_offset <= files_end_offset;
        is_due.then(|| RenamePrepared { file: Rc::clone(&segment.file) })
    }

    pub(super) async fn execute(&self) -> Result<(), StepError> {
        {
            // The lock keeps other tasks from opening the file between the rename and the update of `place`.
            let _nobody_opens = self.file.opening.lock().await;
            self.file.disk.rename(&self.file.path(), &self.file.path_as(FileState::Named)).await?;
            self.file.place.set(FileState::Named);
            self.file.dir_dirty.set(true);
        }
        self.file.flush_name().await.map_err(StepError::Flush)
    }
}
