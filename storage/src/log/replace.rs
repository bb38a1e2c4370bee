//! Replaces one or several adjacent sealed segments by one new file with the same offsets.
//!
//! *Which core*: the log's, in the background.
//! *Invariants*: after a crash at any point, recovery finds either the old segments or the new one; readers of an old
//! segment can finish; the new segment has no index files until maintenance seals it.
//! *Not here*: the contents of the new segment (`compact`).
//! *Why* a rename is the commit point: several files cannot be replaced atomically, but one file can be renamed
//! atomically, and its new name tells recovery what remains to be done.
//!
//! ```text
//! <base>.log.tmp            the new segment, whole and durable; a restart removes it
//! <base>-<end>.replacement  decided: the old segments from <base> to <end> are removed, then this is renamed
//! <base>.log                done
//! ```

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::Log;
use super::compact::Compacted;
use super::deleted::{DeleteReason, Deleted};
use super::file::{SegmentFile, parse_segment_name, segment_name};
use super::maintenance::StepError;
use super::segment::Segment;
use crate::disk::{DirEntry, Disk, DiskError, DiskErrorReason};
use crate::staged_file::TEMPORARY_SUFFIX;

const REPLACEMENT_EXTENSION: &str = "replacement";

/// A new segment under its temporary name, and the segments that it will replace.
pub struct Replacement {
    pub(super) segment: Segment,
    /// Files of the old segments, oldest first, each with the key that it had when the replacement was written.
    pub(super) old: Vec<(Rc<SegmentFile>, u64)>,
    pub(super) end_offset: i64,
    /// Number of records and bytes that the replacement removes.
    pub(super) deleted: Deleted,
    /// How far the log is compacted after this replacement; `None` if that is unchanged.
    pub(super) compacted: Option<Compacted>,
}

impl Replacement {
    /// Number of records and bytes that the replacement removes.
    pub fn deleted(&self) -> Deleted {
        self.deleted
    }
}

/// The step of maintenance that puts a [`Replacement`] into place.
pub(super) struct Replace {
    replacement: Replacement,
    /// Are the old segments still as they were? If not, the new segment is discarded.
    is_wanted: bool,
}

/// The path of a new segment while it is written.
pub(super) fn temporary_path(dir: &Path, base_offset: i64) -> PathBuf {
    dir.join(segment_name(base_offset, "log") + TEMPORARY_SUFFIX)
}

impl Replace {
    pub(super) async fn execute(&self) -> Result<(), StepError> {
        let Replacement { segment, old, end_offset, compacted, .. } = &self.replacement;
        let (disk, dir) = (&segment.file.disk, &segment.file.dir);
        let temporary = temporary_path(dir, segment.base_offset);
        if !self.is_wanted {
            return Ok(disk.remove_if_there(&temporary).await?);
        }
        let decided = dir.join(format!("{:020}-{end_offset:020}.{REPLACEMENT_EXTENSION}", segment.base_offset));
        let decide = async {
            for (file, _) in old {
                file.keep_open().await?;
            }
            disk.rename(&temporary, &decided).await
        };
        if let Err(error) = decide.await {
            old.iter().for_each(|(file, _)| file.keep_open_no_more());
            disk.remove_if_there(&temporary).await?;
            return Err(error.into());
        }
        disk.sync_dir(dir).await.map_err(StepError::Flush)?;
        let finished = finish(
            disk,
            dir,
            &decided,
            segment.base_offset,
            *end_offset,
            old.iter().map(|(file, _)| file.base_offset.get()),
        );
        finished.await.map_err(no_way_back)?;
        let Some(compacted) = compacted else { return Ok(()) };
        match compacted.store(disk, dir).await {
            // The old files are gone, so the log must switch to the new segment. Without this checkpoint, a restart
            // only compacts the same records again.
            Err(StepError::Disk(error)) if error.can_be_retried() => Ok(()),
            stored => stored,
        }
    }
}

/// The replacement can no longer be undone, so a shortage now counts as a failure that takes the log offline: nothing
/// may be appended or truncated until the next opening of the log has finished the replacement.
fn no_way_back(error: StepError) -> StepError {
    match error {
        StepError::Disk(error) if error.is_shortage() => {
            let reason = DiskErrorReason::Io(format!("{}, while segments were replaced", error.reason));
            StepError::Disk(DiskError { reason, ..error })
        }
        error => error,
    }
}

/// Removes the old segments and gives the new one its name. Some of that may have been done before a crash.
async fn finish(
    disk: &Disk,
    dir: &Path,
    decided: &Path,
    base_offset: i64,
    end_offset: i64,
    old: impl Iterator<Item = i64>,
) -> Result<(), StepError> {
    for old_offset in old.filter(|offset| (base_offset..end_offset).contains(offset)) {
        // The old index files must be gone before the new segment gets its name: they do not fit it. The first old
        // segment's own file is replaced by the rename.
        let extensions: &[&str] =
            if old_offset == base_offset { &["index", "timeindex"] } else { &["index", "timeindex", "log"] };
        for extension in extensions {
            disk.remove_if_there(&dir.join(segment_name(old_offset, extension))).await?;
        }
    }
    disk.sync_dir(dir).await.map_err(StepError::Flush)?;
    disk.rename(decided, &dir.join(segment_name(base_offset, "log"))).await?;
    disk.sync_dir(dir).await.map_err(StepError::Flush)
}

/// Finishes replacements that a crash interrupted. Returns whether there were any.
pub(super) async fn finish_left(disk: &Disk, dir: &Path, entries: &[DirEntry]) -> Result<bool, DiskError> {
    let mut any = false;
    for entry in entries {
        let Some((base_offset, end_offset)) = parse_decided(&entry.name) else { continue };
        let old = entries.iter().filter_map(|entry| parse_segment_name(&entry.name, "log"));
        let finished = finish(disk, dir, &dir.join(&entry.name), base_offset, end_offset, old).await;
        finished.map_err(StepError::into_disk_error)?;
        any = true;
    }
    Ok(any)
}

/// Base and end offset in the name of a `.replacement` file.
fn parse_decided(name: &str) -> Option<(i64, i64)> {
    let (base_offset, end) = name.split_once('-')?;
    Some((parse_segment_name(&format!("{base_offset}.log"), "log")?, parse_segment_name(end, REPLACEMENT_EXTENSION)?))
}

impl Log {
    /// Queues a replacement, which maintenance will put into place.
    pub fn replace(&mut self, replacement: Replacement) {
        self.replacements.push_back(replacement);
        self.has_chores = true;
    }

    pub(super) fn replace_due(&mut self) -> Option<Replace> {
        let replacement = self.replacements.pop_front()?;
        let is_wanted = self.place_of(&replacement).is_some();
        Some(Replace { replacement, is_wanted })
    }
    /// The index of the first old segment; `None` if any of the old segments has changed or is gone.
    fn place_of(&self, replacement: &Replacement) -> Option<usize> {
        let (first, _) = replacement.old.first()?;
        let index = self.segments.iter().position(|segment| Rc::ptr_eq(&segment.file, first))?;
        let there = self.segments.range(index..).map(|segment| &segment.file);
        let is_same = |((old, key), file): (&(Rc<SegmentFile>, u64), &Rc<SegmentFile>)| {
            Rc::ptr_eq(old, file) && file.key.get() == *key
        };
        let count = replacement.old.iter().zip(there).take_while(|pair| is_same(*pair)).count();
        (count == replacement.old.len() && index + count < self.segments.len()).then_some(index)
    }
    pub(super) fn on_replaced(&mut self, replace: Replace) {
        let Replace { replacement, is_wanted } = replace;
        let Some(index) = self.place_of(&replacement).filter(|_| is_wanted) else { return };
        let Replacement { segment, old, deleted, compacted, .. } = replacement;
        let after = self.segments.split_off(index + old.len());
        self.segments.truncate(index);
        old.iter().for_each(|(file, _)| self.cache.forget_file(file));
        segment.file.is_sealed.set(true);
        self.segments.push_back(segment);
        self.segments.extend(after);
        self.deleted.add(DeleteReason::Superseded, deleted.records as i64, deleted.bytes);
        self.compacted = compacted.unwrap_or(self.compacted);
        // The disk may have space again.
        (self.paused, self.has_chores) = (None, true);
    }
}

/// Replacements that wait for maintenance.
pub(super) type Replacements = VecDeque<Replacement>;
