//! Keeps the files of journals from one run to the next, so that a start need not fill new ones with zeros. A file
//! that is kept in this way is a *spare*.
//!
//! *Invariants*: a file becomes a spare only when none of its entries needs a replay, and no start reads a spare. A
//! journal takes over spares under names with a new secret, which makes their old entries invalid. These names are
//! durable before the first entry is written. A spare may therefore have any contents, and may be lost at any time.
//! *Why* the spares lie among the journals: a release that does not know them skips them there, and removes them with
//! its own journals.

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use model::injected::LogFaults;

use super::{ENTRY_BYTES_MAX, FREE_SPACE_PARTS, Journal, dir_of, paths_of};
use crate::disk::{BLOCK_BYTES, Disk, DiskError, File, OpenMode};

const PREFIX: &str = "spare-";

impl Journal {
    /// Makes a journal of the files that a shard has kept from its last run. Returns `None`, and removes the files, if
    /// their size is not among `sizes`, or if copying the data directory has left them with holes or shared blocks.
    /// `secret` is as for [`Journal::create`].
    pub async fn from_spares(
        disk: &Disk,
        data_dir: &Path,
        shard: u32,
        sizes: RangeInclusive<u64>,
        secret: u64,
        injected: LogFaults,
    ) -> Result<Option<Journal>, DiskError> {
        let dir = dir_of(data_dir);
        let mut files = Vec::new();
        for (path, half) in paths_of(data_dir, shard, secret).iter().zip(0..) {
            let spare = spare_path(&dir, (shard, half));
            if disk.exists(&spare).await? {
                disk.rename(&spare, path).await?;
                files.push(disk.open(path, OpenMode::TakeOver).await?);
            }
        }
        let Some(bytes) = usable_size(&files).await?.filter(|bytes| sizes.contains(bytes)) else {
            for file in files {
                disk.remove_if_there(file.path()).await?;
            }
            return Ok(None);
        };
        for file in &files {
            // A killed process may have written the zeros, and not flushed them.
            file.flush().await?;
        }
        if !injected.reuse_journal_early {
            disk.sync_dir(&dir).await?;
        }
        Ok(Some(Journal::of_files(disk, data_dir, shard, files, bytes, secret).await))
    }

    /// Renames the journal's files to spares, which the next run takes over. The journal must be unused or cleared
    /// ([`Journal::clear`]). Each file alone then replays as empty, so it does no harm if a crash undoes a rename.
    pub async fn into_spares(self, disk: &Disk, data_dir: &Path) -> Result<(), DiskError> {
        for half in &self.halves {
            make_spare(disk, half.file.path(), &dir_of(data_dir)).await?;
        }
        Ok(())
    }
}

/// Returns the common size of `files` if they can serve as a journal: there are two, and all their blocks are written.
async fn usable_size(files: &[File]) -> Result<Option<u64>, DiskError> {
    let [first, second] = files else { return Ok(None) };
    let bytes = first.size().await?;
    let fits = bytes >= ENTRY_BYTES_MAX as u64 && bytes.is_multiple_of(BLOCK_BYTES as u64);
    let are_written = first.can_overwrite(bytes).await && second.can_overwrite(bytes).await;
    Ok((fits && are_written && second.size().await? == bytes).then_some(bytes))
}

/// Moves the journal files in the directory `replayed` to `dir`, as spares for new journals.
pub(super) async fn keep_replayed(disk: &Disk, replayed: &Path, dir: &Path) -> Result<(), DiskError> {
    disk.create_dir_all(dir).await?;
    for entry in disk.list(replayed).await?.iter().filter(|entry| !entry.is_dir) {
        make_spare(disk, &replayed.join(&entry.name), dir).await?;
    }
    Ok(())
}

/// Removes the spare journal files of shards numbered `shards` or higher, which no longer exist. Removes all spares if
/// the disk has become too full for them.
pub async fn prune_spares(disk: &Disk, data_dir: &Path, shards: usize) -> Result<(), DiskError> {
    let dir = dir_of(data_dir);
    if !disk.exists(&dir).await? {
        return Ok(());
    }
    let mut spares = disk.list(&dir).await?;
    spares.retain(|entry| !entry.is_dir && is_spare(&entry.name));
    let bytes: u64 = spares.iter().map(|entry| entry.bytes).sum();
    // Spares may take twice as much space as new journals may, so that they are not removed as soon as the logs grow.
    let has_room = bytes / 2 <= disk.space(data_dir).await?.free_bytes / FREE_SPACE_PARTS;
    spares
        .retain(|entry| shard_and_half_of(&entry.name).is_some_and(|(shard, _)| !has_room || shard as usize >= shards));
    for entry in &spares {
        disk.remove_if_there(&dir.join(&entry.name)).await?;
    }
    if spares.is_empty() { Ok(()) } else { disk.sync_dir(&dir).await }
}

/// Whether `name` is that of a spare journal file. Such a file has nothing to replay.
pub fn is_spare(name: &str) -> bool {
    name.starts_with(PREFIX)
}

/// Renames the journal file at `path` to a spare in `dir`. Does nothing if its name is not that of a journal file.
async fn make_spare(disk: &Disk, path: &Path, dir: &Path) -> Result<(), DiskError> {
    match path.file_name().and_then(|name| shard_and_half_of(name.to_str()?)) {
        Some(owner) => disk.rename(path, &spare_path(dir, owner)).await,
        None => Ok(()),
    }
}

/// Parses the name of a journal file or a spare. Returns its shard, and which of the journal's two files it is (0 or
/// 1).
fn shard_and_half_of(name: &str) -> Option<(u32, u32)> {
    let mut numbers = name.trim_start_matches(PREFIX).split('-').map(|part| part.parse().ok());
    Some((numbers.next()??, numbers.next()?.filter(|half| *half < 2)?))
}

fn spare_path(dir: &Path, (shard, half): (u32, u32)) -> PathBuf {
    dir.join(format!("{PREFIX}{shard:04}-{half}"))
}
