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

use super::erase::Traces;
use super::{ENTRY_BYTES_MAX, FREE_SPACE_DIVISOR, Journal, dir_of, file_paths};
use crate::disk::{BLOCK_BYTES, Disk, DiskError, File, OpenMode};

const SPARE_NAME_PREFIX: &str = "spare-";

impl Journal {
    /// Makes a journal of the files that a shard has kept from its last run. Returns `None`, and removes the files, if
    /// their size is not among `usable_file_bytes`, or if copying the data directory has left them with holes or shared
    /// blocks. `secret` is as for [`Journal::create`].
    pub async fn from_spares(
        disk: &Disk,
        data_dir: &Path,
        shard: u32,
        usable_file_bytes: RangeInclusive<u64>,
        secret: u64,
        injected: LogFaults,
    ) -> Result<Option<Journal>, DiskError> {
        let dir = dir_of(data_dir);
        let mut files = Vec::new();
        for (path, half) in file_paths(data_dir, shard, secret).iter().zip(0..) {
            let spare = spare_path(&dir, (shard, half));
            if disk.exists(&spare).await? {
                disk.rename(&spare, path).await?;
                files.push(disk.open(path, OpenMode::TakeOver).await?);
            }
        }
        let Some(bytes) = file_bytes_if_usable(&files).await?.filter(|bytes| usable_file_bytes.contains(bytes)) else {
            for file in files {
                disk.remove_if_there(file.path()).await?;
            }
            return Ok(None);
        };
        for file in &files {
            // The process that filled the file with zeros may have been killed before it flushed them.
            file.flush().await?;
        }
        if !injected.reuse_journal_early.is_on() {
            disk.sync_dir(&dir).await?;
        }
        let mut journal = Journal::of_files(disk, data_dir, shard, files, bytes, secret).await;
        journal.halves.iter_mut().for_each(|half| half.traces = Traces::of_earlier_run(bytes));
        Ok(Some(journal))
    }

    /// Renames the journal's two files to spares, which the next run of the broker reuses. The journal must be unused
    /// or cleared ([`Journal::clear`]). If a crash then undoes one of the renames, the replay finds no entry in that
    /// file.
    pub async fn into_spares(self, disk: &Disk, data_dir: &Path) -> Result<(), DiskError> {
        for half in &self.halves {
            rename_to_spare(disk, half.file.path(), &dir_of(data_dir)).await?;
        }
        Ok(())
    }

    /// Removes the files of a journal that is unused or cleared. They become spares first, because a replay takes half
    /// a journal for a damaged one.
    pub async fn remove(self, disk: &Disk, data_dir: &Path, shard: u32) -> Result<(), DiskError> {
        self.into_spares(disk, data_dir).await?;
        let dir = dir_of(data_dir);
        disk.sync_dir(&dir).await?;
        for half in 0..2 {
            disk.remove_if_there(&spare_path(&dir, (shard, half))).await?;
        }
        disk.sync_dir(&dir).await
    }
}

/// Returns the common size of `files` if they can serve as a journal: there are two, and all their blocks are written.
async fn file_bytes_if_usable(files: &[File]) -> Result<Option<u64>, DiskError> {
    let [first, second] = files else { return Ok(None) };
    let bytes = first.size().await?;
    let fits = bytes >= ENTRY_BYTES_MAX as u64 && bytes.is_multiple_of(BLOCK_BYTES as u64);
    let are_written = first.can_overwrite(bytes).await && second.can_overwrite(bytes).await;
    Ok((fits && are_written && second.size().await? == bytes).then_some(bytes))
}

/// Moves the journal files in the directory `replayed_dir` to `dir`, as spares for new journals.
pub(super) async fn move_replayed_to_spares(disk: &Disk, replayed_dir: &Path, dir: &Path) -> Result<(), DiskError> {
    disk.create_dir_all(dir).await?;
    for entry in disk.list(replayed_dir).await?.iter().filter(|entry| !entry.is_dir) {
        rename_to_spare(disk, &replayed_dir.join(&entry.name), dir).await?;
    }
    Ok(())
}

/// Removes the spare journal files of shards numbered `shard_count` or higher, which no longer exist. Removes all
/// spares if the disk has become too full for them.
pub async fn prune_spares(disk: &Disk, data_dir: &Path, shard_count: usize) -> Result<(), DiskError> {
    let dir = dir_of(data_dir);
    if !disk.exists(&dir).await? {
        return Ok(());
    }
    let mut spares = disk.list(&dir).await?;
    spares.retain(|entry| !entry.is_dir && is_spare(&entry.name));
    let bytes: u64 = spares.iter().map(|entry| entry.bytes).sum();
    // Spares may take twice as much space as new journals may, so that they are not removed as soon as the logs grow.
    let has_room = bytes / 2 <= disk.space(data_dir).await?.free_bytes / FREE_SPACE_DIVISOR;
    spares.retain(|entry| {
        parse_shard_and_file_index(&entry.name).is_some_and(|(shard, _)| !has_room || shard as usize >= shard_count)
    });
    for entry in &spares {
        disk.remove_if_there(&dir.join(&entry.name)).await?;
    }
    if spares.is_empty() { Ok(()) } else { disk.sync_dir(&dir).await }
}

/// Whether `name` is that of a spare journal file. Such a file has nothing to replay.
pub fn is_spare(name: &str) -> bool {
    name.starts_with(SPARE_NAME_PREFIX)
}

/// Renames the journal file at `path` to a spare in `dir`. Does nothing if its name is not that of a journal file.
async fn rename_to_spare(disk: &Disk, path: &Path, dir: &Path) -> Result<(), DiskError> {
    match path.file_name().and_then(|name| parse_shard_and_file_index(name.to_str()?)) {
        Some(owner) => disk.rename(path, &spare_path(dir, owner)).await,
        None => Ok(()),
    }
}

/// Parses the name of a journal file or a spare. Returns its shard, and which of the journal's two files it is (0 or
/// 1).
fn parse_shard_and_file_index(name: &str) -> Option<(u32, u32)> {
    let mut numbers = name.trim_start_matches(SPARE_NAME_PREFIX).split('-').map(|part| part.parse().ok());
    Some((numbers.next()??, numbers.next()?.filter(|half| *half < 2)?))
}

fn spare_path(dir: &Path, (shard, half): (u32, u32)) -> PathBuf {
    dir.join(format!("{SPARE_NAME_PREFIX}{shard:04}-{half}"))
}
