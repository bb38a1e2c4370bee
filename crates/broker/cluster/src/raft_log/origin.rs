//! The marker files beside the raft log. They say whether this directory is the one that its broker last ran with.
//!
//! *Which core*: metadata.
//! *Invariants*: the empty file `original-N` has its own [`Disk::birth`] as N. No program that copies files can keep
//! that, so a file whose name does not fit is a copy. A directory without the file counts as the original.
//! *Not here*: what a copy may do (`node::machine::restore`). An image of the whole device keeps the births, and so
//! passes for the original.
//! *Why* each start makes a new file: `rsync` over the old directory would leave an unchanged one in place.
//!
//! The operator's file `original-voters-lost` ends a copy's wait for the voters. The broker's replicas still count as
//! restored.

use std::path::{Path, PathBuf};

use storage::disk::{Disk, DiskError};

const ORIGINAL: &str = "original-";
/// The operator creates this file. Its name fits no birth, so the directory stays a copy until [`adopt`] removes it.
const VOTERS_LOST: &str = "original-voters-lost";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    Original,
    /// The directory was copied or restored since [`adopt`].
    Copy,
    /// A copy whose operator has given up the voters that do not run.
    CopyWithLostVoters,
}

/// # Errors
/// A disk operation failed.
pub(crate) async fn of(disk: &Disk, dir: &Path) -> Result<Origin, DiskError> {
    let markers = markers(disk, dir).await?;
    if markers.contains(&dir.join(VOTERS_LOST)) {
        return Ok(Origin::CopyWithLostVoters);
    }
    for marker in markers {
        if marker != marker_path(dir, disk.birth(&marker).await?) {
            return Ok(Origin::Copy);
        }
    }
    Ok(Origin::Original)
}

/// Makes `dir` the original. Call it once the raft log has everything that this member has ever acknowledged.
pub(crate) async fn adopt(disk: &Disk, dir: &Path) -> Result<(), DiskError> {
    // The old markers go first: on a full disk, a directory that has caught up must not stay a copy.
    for marker in markers(disk, dir).await? {
        disk.remove(&marker).await?;
    }
    let unnamed = dir.join("original.new");
    disk.replace_small(&unnamed, &[]).await?;
    disk.rename(&unnamed, &marker_path(dir, disk.birth(&unnamed).await?)).await?;
    disk.sync_dir(dir).await
}

/// Keeps `dir` from starting again. A service manager would otherwise restart it until the broker whose id it has is away.
pub(crate) async fn mark_duplicate(disk: &Disk, dir: &Path) -> Result<(), DiskError> {
    disk.replace_small(&duplicate_path(dir), &[]).await
}

/// Has the next start discard `dir`, and join the cluster anew. The marker lies beside `dir`.
pub(crate) async fn mark_replaced(disk: &Disk, dir: &Path) -> Result<(), DiskError> {
    disk.replace_small(&replaced_path(dir), &[]).await
}

/// Discards `dir` if it is marked as replaced, and returns whether it is. Call [`on_joined_anew`] before it is used again.
///
/// # Errors
/// A disk operation failed.
pub async fn discard_if_replaced(disk: &Disk, dir: &Path) -> Result<bool, DiskError> {
    let is_replaced = disk.exists(&replaced_path(dir)).await?;
    // The cluster may have refused the directory since, because its broker runs elsewhere.
    if is_replaced && disk.exists(dir).await? && !disk.exists(&duplicate_path(dir)).await? {
        disk.remove_dir_all(dir).await?;
    }
    Ok(is_replaced)
}

/// # Errors
/// A disk operation failed.
pub async fn on_joined_anew(disk: &Disk, dir: &Path) -> Result<(), DiskError> {
    disk.remove(&replaced_path(dir)).await?;
    disk.sync_dir(dir.parent().unwrap_or(dir)).await
}

fn replaced_path(dir: &Path) -> PathBuf {
    dir.with_extension("replaced")
}

async fn markers(disk: &Disk, dir: &Path) -> Result<Vec<PathBuf>, DiskError> {
    let entries = disk.list(dir).await?;
    Ok(entries.iter().filter(|entry| entry.name.starts_with(ORIGINAL)).map(|entry| dir.join(&entry.name)).collect())
}

fn marker_path(dir: &Path, birth: u64) -> PathBuf {
    dir.join(format!("{ORIGINAL}{birth:016x}"))
}

pub(crate) fn duplicate_path(dir: &Path) -> PathBuf {
    dir.join("duplicate")
}

/// Whether a release that keeps the marker has run with this directory.
///
/// # Errors
/// The directory cannot be listed.
pub async fn has_marker(disk: &Disk, dir: &Path) -> Result<bool, DiskError> {
    Ok(disk.list(dir).await?.iter().any(|entry| entry.name.starts_with(ORIGINAL)))
}
