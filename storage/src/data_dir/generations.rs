//! Files that one run of the broker writes and the next run reads. They are named `<generation>-<number>`, where the
//! generation identifies the run and the number identifies the shard.
//!
//! *Which core*: the executor that starts the process lists the files; each shard writes its own.
//! *Invariants*: each run reads all generations and writes only a new one. The files of earlier runs therefore stay
//! untouched until all their contents have been rewritten, even if the shard count has changed.
//! *Not here*: what the files hold (epoch_journal, checkpoints).

use crate::disk::{Disk, DiskError};
use std::path::{Path, PathBuf};

/// A parsed file name. Files from earlier runs sort first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FileNumber {
    /// Sequence number of the broker run that wrote the file, starting at 1.
    pub(crate) generation: u64,
    /// Number of the shard that wrote the file.
    pub(crate) number: u32,
}

impl FileNumber {
    pub(crate) fn path(self, dir: &Path) -> PathBuf {
        dir.join(format!("{:020}-{:04}", self.generation, self.number))
    }
    fn parse(name: &str) -> Option<FileNumber> {
        let (generation, number) = name.split_once('-')?;
        Some(FileNumber { generation: generation.parse().ok()?, number: number.parse().ok()? })
    }
}

/// Lists the files in `dir`, oldest generation first. Also creates `dir` and removes leftover temporary files, so it
/// must be called at startup before anything is written there.
pub(crate) async fn list(disk: &Disk, dir: &Path) -> Result<Vec<FileNumber>, DiskError> {
    disk.create_dir_all(dir).await?;
    let mut files = Vec::new();
    for entry in disk.list(dir).await? {
        if let Some(file) = FileNumber::parse(&entry.name) {
            files.push(file);
        } else if entry.name.strip_suffix(super::TEMPORARY_SUFFIX).and_then(FileNumber::parse).is_some() {
            disk.remove(&dir.join(entry.name)).await?;
        }
    }
    files.sort_unstable();
    Ok(files)
}

/// The next generation: one more than the newest of `files`.
pub(crate) fn next(files: &[FileNumber]) -> u64 {
    files.iter().map(|file| file.generation).max().unwrap_or(0) + 1
}

/// Removes the files of all generations before `generation`. Their contents must already have been rewritten durably.
/// Leaves temporary files alone, because a shard may be writing them.
pub(crate) async fn remove_before(disk: &Disk, dir: &Path, generation: u64) -> Result<(), DiskError> {
    let found = disk.list(dir).await?;
    let files = found.iter().filter_map(|entry| FileNumber::parse(&entry.name));
    for file in files.filter(|file| file.generation < generation) {
        disk.remove(&file.path(dir)).await?;
    }
    disk.sync_dir(dir).await
}
