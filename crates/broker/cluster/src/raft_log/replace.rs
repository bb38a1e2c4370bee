//! Replaces a raft log. All code that does so goes through this module, and must give a reason.
//!
//! *Which core*: metadata.
//! *Invariants*: a log or snapshot that the new snapshot is not known to cover is copied to `replaced-<index>/` first.
//! The newest [`KEPT_MAX`] of those folders stay; the broker never reads them.
//! *Not here*: entries that were never committed. A later record of the same file overrides them, and a torn write is
//! zeroed at the next start.
//!
//! | caller | reason |
//! |---|---|
//! | a member that creates or joins a cluster | [`Reason::Created`] |
//! | the writer after a snapshot of its own, and a start that completes an interrupted replacement | [`Reason::Compacted`] |
//! | a snapshot of the same history, from the controller or from the archive | [`Reason::CaughtUp`] |
//! | `recover-metadata`, and the snapshot that the other survivors get after it | [`Reason::Recovered`] |

use std::path::Path;

use storage::append_file::AppendFile;
use storage::disk::{Disk, DiskError, OpenMode};

use super::open::BOOTSTRAP;
use super::record::LogRecord;
use super::snapshot;
use super::tail::SnapshotImage;
use super::wal::{Wal, log_path};

const KEPT_MAX: usize = 3;
const KEPT_PREFIX: &str = "replaced-";
const COPY_BYTES: usize = 4 << 20;

/// Why a log is replaced, with the snapshot that the new log follows.
#[derive(Clone, Copy)]
pub(crate) enum Reason<'a> {
    /// There is no log. The snapshots of one that was lost are kept aside.
    Created(&'a SnapshotImage),
    /// The snapshot is in the directory already.
    Compacted,
    /// The snapshot includes every committed entry of the log.
    CaughtUp(&'a SnapshotImage),
    /// The operator has begun another history. It may lack committed entries, so the log is kept aside.
    Recovered(&'a SnapshotImage),
}

/// Writes the snapshot, and a new log that begins with `first`. [`Wal::replace_old_log`] then puts that log in place.
///
/// # Errors
/// A disk operation failed. The call can be repeated.
pub(crate) async fn prepare(disk: &Disk, dir: &Path, first: &LogRecord, reason: Reason<'_>) -> Result<Wal, DiskError> {
    let held = match reason {
        Reason::Compacted => return Wal::create(disk, dir, first).await,
        Reason::CaughtUp(held) => held,
        Reason::Recovered(held) => {
            keep_aside(disk, dir, held.index).await?;
            held
        }
        Reason::Created(held) => {
            // A snapshot whose log was lost would be taken for the newest state.
            if let Some(index) = snapshot::newest(&disk.list(dir).await?).filter(|index| *index > BOOTSTRAP.0) {
                keep_aside(disk, dir, index).await?;
                snapshot::remove_older(disk, dir, u64::MAX).await?;
            }
            held
        }
    };
    // The log comes first, so that its disk space is reserved before the snapshot takes effect.
    let wal = Wal::create(disk, dir, first).await?;
    snapshot::write(disk, dir, held).await?;
    Ok(wal)
}

async fn keep_aside(disk: &Disk, dir: &Path, index: u64) -> Result<(), DiskError> {
    let (kept, unfinished) = (dir.join(format!("{KEPT_PREFIX}{index:020}")), dir.join("replaced.tmp"));
    if disk.exists(&kept).await? {
        return Ok(());
    }
    if disk.exists(&unfinished).await? {
        disk.remove_dir_all(&unfinished).await?;
    }
    disk.create_dir_all(&unfinished).await?;
    let entries = disk.list(dir).await?;
    if let Some(newest) = snapshot::newest(&entries) {
        let bytes = disk.read_small(&snapshot::snapshot_path(dir, newest)).await?;
        disk.replace_small(&snapshot::snapshot_path(&unfinished, newest), &bytes).await?;
    }
    if disk.exists(&log_path(dir)).await? {
        copy_log(disk, &log_path(dir), &log_path(&unfinished)).await?;
    }
    disk.sync_dir(&unfinished).await?;
    disk.rename(&unfinished, &kept).await?;
    disk.sync_dir(dir).await?;
    for old in entries.iter().filter(|entry| entry.name.starts_with(KEPT_PREFIX)).rev().skip(KEPT_MAX - 1) {
        disk.remove_dir_all(&dir.join(&old.name)).await?;
    }
    tracing::info!("metadata: the state that is being replaced is kept in {}", kept.display());
    Ok(())
}

/// The copy may end with more zeros than the original.
async fn copy_log(disk: &Disk, from: &Path, to: &Path) -> Result<(), DiskError> {
    let source = disk.open(from, OpenMode::Read).await?;
    let mut chunk = source.read_at(0, COPY_BYTES).await?;
    let mut copy = AppendFile::create(disk.open(to, OpenMode::CreateNew).await?, &chunk, 0).await?;
    while copy.end() < source.size().await? {
        chunk = source.read_at(copy.end(), COPY_BYTES).await?;
        copy.reserve(chunk.len() as u64).await?;
        copy.append(&chunk).await?;
    }
    Ok(())
}
