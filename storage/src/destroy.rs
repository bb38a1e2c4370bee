//! Destroys records on disk. All code that does so goes through this module, and must give a [`DeleteReason`].
//!
//! *Which core*: any.
//! *Invariants*: no other module removes, replaces, shortens or zeroes a segment's batches, or removes a partition's
//! directory. `Disk::remove_if_there` refuses segments, and the house rules (`cargo xtask tidy`) keep the other calls
//! that could do so out of the product.
//! *Not here*: records that must go without such a reason. They are set aside (`data_dir::aside`).
//! *Why* a directory is renamed first, and removed later: the rename is atomic and quick, and frees the name for a new
//! topic.

use std::ops::Range;
use std::path::Path;

use crate::append_file::erase;
use crate::data_dir::aside::{name_for, parse_name};
use crate::data_dir::{DataDir, DataDirError};
use crate::disk::{Disk, DiskError, DiskErrorReason, File};

/// Ends the name of a directory whose records are destroyed.
pub(crate) const DESTROYED: &str = "delete";
/// The space of a directory is free only after a flush, which delays other writes for longer the more it frees.
const REMOVALS_PER_FLUSH: usize = 16;

/// Why records may be destroyed. `docs/reference/guarantees.md` has the same list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum DeleteReason {
    #[error("its partitions were larger than retention.bytes")]
    Size,
    #[error("they were older than retention.ms")]
    Time,
    #[error("DeleteRecords, or the partition's leader, has moved the log start")]
    LogStart,
    #[error("the topic is tiered, and they were beyond retention.ms or retention.bytes")]
    Expired,
    #[error("they are in the store or deleted, so the disks need not keep them")]
    LocalStart,
    #[error("their partition has not referred to them for remote.log.delete.delay.ms")]
    Unreferenced,
    #[error("a disk with one of its replicas was above log.dir.usage.max.percent")]
    Space,
    #[error("newer records have the same keys, or tombstones were old (cleanup.policy=compact)")]
    Superseded,
    /// The new segment lacks only superseded records, and damaged ones whose loss an operator has accepted.
    #[error("a compaction or a repair has written their segment anew")]
    Rewritten,
    #[error("their topic was deleted")]
    TopicDeleted,
    #[error("the replica has moved")]
    Moved,
    #[error("other replicas have them")]
    Spare,
    #[error("a cleanly elected leader lacked them, and no operator has restored them within a week")]
    Unclaimed,
    #[error("an operator has discarded them")]
    Discarded,
    #[error("they were copied to a directory that is set aside")]
    SetAside,
    /// A torn write, or a tail that never reached all in-sync replicas.
    #[error("they were never committed")]
    Uncommitted,
}

/// Removes a segment's file, if it exists.
pub(crate) async fn segment(disk: &Disk, path: &Path, reason: DeleteReason) -> Result<(), DiskError> {
    note(path, reason);
    unless_missing(disk.remove(path).await)
}

/// Makes a segment's file a spare, which is overwritten or removed soon.
pub(crate) async fn for_reuse(disk: &Disk, path: &Path, spare: &Path, reason: DeleteReason) -> Result<(), DiskError> {
    note(path, reason);
    unless_missing(disk.rename(path, spare).await)
}

/// Gives the file `new` the name of the segment `old`.
pub(crate) async fn by_rename(disk: &Disk, new: &Path, old: &Path, reason: DeleteReason) -> Result<(), DiskError> {
    note(old, reason);
    disk.rename(new, old).await
}

/// Shortens a segment's file to `bytes`.
pub(crate) async fn beyond(file: &File, bytes: u64, reason: DeleteReason) -> Result<(), DiskError> {
    note(file.path(), reason);
    file.set_size(bytes).await
}

/// Zeros a range of a segment, without a flush. `kept` has the bytes of its first block that come before it.
pub(crate) async fn range(file: &File, kept: &[u8], range: Range<u64>, reason: DeleteReason) -> Result<(), DiskError> {
    note(file.path(), reason);
    erase(file, kept, range).await
}

impl DataDir {
    /// Gives up a directory in `partitions/`, which [`DataDir::remove_destroyed`] then removes. See
    /// [`DataDir::retire_unflushed`].
    pub(crate) async fn destroy(
        &self,
        dir: &Path,
        reason: DeleteReason,
        unique: (i64, u64),
    ) -> Result<bool, DataDirError> {
        note(dir, reason);
        // A crash may leave a part of these, because no log is ever opened there again.
        let is_final = matches!(reason, DeleteReason::TopicDeleted | DeleteReason::Discarded | DeleteReason::Spare);
        match self.rename_if_there(dir, &name_for(dir, unique, DESTROYED)).await {
            // The new name may need a block that a full disk lacks.
            Err(DataDirError::Disk(error)) if is_final && error.reason == DiskErrorReason::NoSpace => {
                Ok(remove_in_place(self.disk(), dir).await.map(|()| true)?)
            }
            renamed => renamed,
        }
    }

    /// Frees the space of the directories that were destroyed, and returns how many there were. One that cannot be
    /// removed does not stop the removal of the others.
    pub async fn remove_destroyed(&self) -> Result<usize, DataDirError> {
        let (disk, partitions) = (self.disk(), self.partitions_path());
        let mut entries = disk.list(&partitions).await?;
        entries.retain(|entry| parse_name(&entry.name).is_some_and(|name| name.suffix == DESTROYED));
        let mut outcome = Ok(entries.len());
        if !entries.is_empty() {
            // Otherwise a crash could bring a half-removed directory back under its old name.
            self.flush_retired().await?;
        }
        for some in entries.chunks(REMOVALS_PER_FLUSH) {
            for entry in some {
                // Another core may be removing it too.
                let removed = unless_missing(disk.remove_dir_all(&partitions.join(&entry.name)).await);
                outcome = outcome.and_then(|count| removed.map(|()| count));
            }
            disk.sync_dir(&partitions).await?;
        }
        Ok(outcome?)
    }
}

/// The segments go first: without the file that names their topic, a start would set them aside.
async fn remove_in_place(disk: &Disk, dir: &Path) -> Result<(), DiskError> {
    for path in disk.list(dir).await?.iter().map(|entry| dir.join(&entry.name)) {
        if path.extension().is_some_and(|extension| extension == "log") {
            disk.remove(&path).await?;
        }
    }
    disk.sync_dir(dir).await?;
    disk.remove_dir_all(dir).await
}

fn note(path: &Path, reason: DeleteReason) {
    tracing::debug!("destroying records in {}: {reason}", path.display());
}

fn unless_missing(outcome: Result<(), DiskError>) -> Result<(), DiskError> {
    outcome.or_else(|error| if error.reason == DiskErrorReason::NotFound { Ok(()) } else { Err(error) })
}
