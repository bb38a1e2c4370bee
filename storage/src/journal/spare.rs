//! Keeps the files of journals from one run to the next, so that a start need not fill new ones with zeros.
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
    /// Makes a journal of a shard's spare files. Removes them instead if their size is not among `sizes`, or if a copy
    /// has left them with holes or shared blocks. `secret` is as for [`Journal::create`].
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

    /// Leaves the files to the next run. The journal must be unused or cleared ([`Journal::clear`]): each file alone
    /// then replays as empty, so a crash may undo either rename.
    pub async fn into_spares(self, disk: &Disk, data_dir: &Path) -> Result<(), DiskError> {
        for half in &self.halves {
            make_spare(disk, half.file.path(), &dir_of(data_dir)).await?;
        }
        Ok(())
    }
}

/// The size of each file, if they can be the two files of a journal.
async fn usable_size(files: &[File]) -> Result<Option<u64>, DiskError> {
    let [first, second] = files else { return Ok(None) };
    let bytes = first.size().await?;
    let fits = bytes >= ENTRY_BYTES_MAX as u64 && bytes.is_multiple_of(BLOCK_BYTES as u64);
    let are_written = first.can_overwrite(bytes).await && second.can_overwrite(bytes).await;
    Ok((fits && are_written && second.size().await? == bytes).then_some(bytes))
}

/// Makes spares in `dir` of the journals in `replayed`.
pub(super) async fn keep_replayed(disk: &Disk, replayed: &Path, dir: &Path) -> Result<(), DiskError> {
    disk.create_dir_all(dir).await?;
    for entry in disk.list(replayed).await?.iter().filter(|entry| !entry.is_dir) {
        make_spare(disk, &replayed.join(&entry.name), dir).await?;
    }
    Ok(())
}

/// Removes the spares that none of this many shards will take, and all if the disk has become too full for them.
pub async fn prune_spares(disk: &Disk, data_dir: &Path, shards: usize) -> Result<(), DiskError> {
    let dir = dir_of(data_dir);
    if !disk.exists(&dir).await? {
        return Ok(());
    }
    let mut spares = disk.list(&dir).await?;
    spares.retain(|entry| !entry.is_dir && is_spare(&entry.name));
    let bytes: u64 = spares.iter().map(|entry| entry.bytes).sum();
    // Twice what new journals may take, so that a little growth of the logs does not cost the spares.
    let has_room = bytes / 2 <= disk.space(data_dir).await?.free_bytes / FREE_SPACE_PARTS;
    spares.retain(|entry| owner_of(&entry.name).is_some_and(|(shard, _)| !has_room || shard as usize >= shards));
    for entry in &spares {
        disk.remove_if_there(&dir.join(&entry.name)).await?;
    }
    if spares.is_empty() { Ok(()) } else { disk.sync_dir(&dir).await }
}

/// Is this the name of a spare file, which has no records?
pub fn is_spare(name: &str) -> bool {
    name.starts_with(PREFIX)
}

/// Leaves the files of other tools alone.
async fn make_spare(disk: &Disk, path: &Path, dir: &Path) -> Result<(), DiskError> {
    match path.file_name().and_then(|name| owner_of(name.to_str()?)) {
        Some(owner) => disk.rename(path, &spare_path(dir, owner)).await,
        None => Ok(()),
    }
}

/// The shard and the half in the name of a journal's file, or of a spare.
fn owner_of(name: &str) -> Option<(u32, u32)> {
    let mut numbers = name.trim_start_matches(PREFIX).split('-').map(|part| part.parse().ok());
    Some((numbers.next()??, numbers.next()?.filter(|half| *half < 2)?))
}

fn spare_path(dir: &Path, (shard, half): (u32, u32)) -> PathBuf {
    dir.join(format!("{PREFIX}{shard:04}-{half}"))
}
