//! Turns a reused file into an ordinary segment: cuts off the old bytes, and then takes the id out of its name.
//!
//! *Invariants*: a cut that was interrupted can be repeated.
//! *Not here*: where the file ends if its log is not open (`left`).

use std::rc::Rc;

use crate::destroy::{self, DeleteReason};
use crate::disk::{BLOCK_BYTES, File};
use crate::log::file::{PREPARED_NAME, SegmentFile, parse_segment_name};
use crate::log::maintenance::StepError;
use crate::log::segments::Segments;

const SUFFIX: &str = ".reused";
/// Freeing more at once would hold up the flushes of other files.
const STEP_BYTES: u64 = 8 << 20;

pub(in crate::log) fn reused_name(name: &str, id: u64) -> String {
    format!("{name}.{id:016x}{SUFFIX}")
}

/// The segment's ordinary name and the id, if this is the name of a reused file.
pub fn split_name(name: &str) -> Option<(&str, u64)> {
    let (name, id) = name.strip_suffix(SUFFIX)?.rsplit_once('.')?;
    let is_segment = name == PREPARED_NAME || parse_segment_name(name, "log").is_some();
    is_segment.then_some((name, u64::from_str_radix(id, 16).ok()?))
}

/// Cuts a file of an open log, if it is reused. All its batches must be flushed.
pub(in crate::log) struct CutReusedFile(pub(in crate::log) Rc<SegmentFile>);

impl CutReusedFile {
    /// Returns the maintenance step that cuts the leftover bytes off a reused file, which once held a deleted segment.
    /// The step is for the oldest segment in such a file, and is due once that segment is rolled and flushed.
    pub(in crate::log) fn plan_if_due(segments: &Segments, files_end_offset: i64) -> Option<CutReusedFile> {
        let unsealed = segments.iter().enumerate().rev().skip(1).take_while(|(_, it)| !it.has_files);
        let (index, segment) = unsealed.filter(|(_, it)| it.file.is_reused()).last()?;
        (segments[index + 1].base_offset <= files_end_offset).then(|| CutReusedFile(Rc::clone(&segment.file)))
    }

    pub(in crate::log) async fn execute(&self) -> Result<(), StepError> {
        let file = &self.0;
        let Some(reused) = file.reused() else { return Ok(()) };
        // The last write has filled its block with zeros.
        cut(&file.open_apart().await?, reused.mark.durable_end.get().next_multiple_of(BLOCK_BYTES as u64)).await?;
        {
            let _no_opens = file.opening.lock().await;
            file.disk.rename(&file.path(), &file.dir.join(file.ordinary_name(file.place.get()))).await?;
            file.reused.take();
        }
        file.flush_name().await.map_err(StepError::Flush)?;
        reused.mark.release();
        Ok(())
    }
}

/// Durably ends `file` at `end`, with zeros up to a whole block: the journal may have further batches for it.
pub(super) async fn cut(file: &File, end: u64) -> Result<(), StepError> {
    let mut bytes = file.size().await?;
    while bytes > end {
        bytes = bytes.saturating_sub(STEP_BYTES).max(end);
        destroy::beyond(file, bytes, DeleteReason::Uncommitted).await?;
    }
    if !bytes.is_multiple_of(BLOCK_BYTES as u64) {
        file.set_size(bytes.next_multiple_of(BLOCK_BYTES as u64)).await?;
    }
    file.flush().await.map_err(StepError::Flush)
}
