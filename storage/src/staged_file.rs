//! Replaces a file atomically: write it under a temporary name, flush it, rename it, flush the directory.
//!
//! *Invariants*: after a crash the path has all of its old contents or all of its new ones, if the caller flushed the
//! file before the rename.
//! *Why* separate steps: several files can share one flush of their directory, and a caller can tell which step failed.
//! [`Disk::replace_small`] does all steps at once.

use std::path::{Path, PathBuf};

use crate::disk::{Disk, DiskError, File, IoBuffer, OpenMode};

/// File name suffix for incomplete files, which are removed at startup.
pub(crate) const TEMPORARY_SUFFIX: &str = ".tmp";
/// Contents are copied and written in pieces of this size, so that a large file does not block the core or the disk
/// for long.
const WRITE_PIECE_BYTES: usize = 512 << 10;

pub struct StagedFile {
    disk: Disk,
    path: PathBuf,
    /// `None` once the file has its final name.
    temporary: Option<PathBuf>,
}

impl StagedFile {
    /// Does not touch the disk yet.
    pub fn new(disk: &Disk, path: &Path) -> StagedFile {
        StagedFile::under(disk, path, temporary_path(path))
    }

    /// Like `new`, but with a custom temporary path, which must be in the same directory.
    pub fn under(disk: &Disk, path: &Path, temporary: PathBuf) -> StagedFile {
        StagedFile { disk: disk.clone(), path: path.to_owned(), temporary: Some(temporary) }
    }

    /// Creates an empty temporary file, replacing any left over from an earlier attempt.
    pub async fn create(&self) -> Result<File, DiskError> {
        self.discard().await?;
        self.disk.open(self.temporary.as_ref().expect("it is not renamed yet"), OpenMode::CreateNew).await
    }

    /// Creates the temporary file with `contents`. The caller flushes it.
    pub(crate) async fn create_with(&self, contents: &[u8]) -> Result<File, DiskError> {
        let file = self.create().await?;
        for (index, piece) in contents.chunks(WRITE_PIECE_BYTES).enumerate() {
            file.write_at(IoBuffer::padded(piece).into(), (index * WRITE_PIECE_BYTES) as u64).await?;
        }
        if !contents.is_empty() {
            file.set_size(contents.len() as u64).await?;
        }
        Ok(file)
    }

    /// Removes the temporary file: on a full disk, other files need its space.
    pub(crate) async fn discard(&self) -> Result<(), DiskError> {
        match &self.temporary {
            Some(temporary) => self.disk.remove_if_there(temporary).await,
            None => Ok(()),
        }
    }

    /// Gives the file its final name, which is durable once the directory is flushed.
    pub async fn rename(&mut self) -> Result<(), DiskError> {
        if let Some(temporary) = &self.temporary {
            self.disk.rename(temporary, &self.path).await?;
            self.temporary = None;
        }
        Ok(())
    }

    /// Gives the file its final name, durably. After a shortage the caller may try again.
    pub async fn commit(&mut self) -> Result<(), DiskError> {
        self.rename().await?;
        self.disk.sync_dir(self.path.parent().expect("a file is in a directory")).await
    }

    /// Opens the file under its final name.
    pub async fn open(&self) -> Result<File, DiskError> {
        self.disk.open(&self.path, OpenMode::Write).await
    }
}

pub(crate) fn temporary_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(TEMPORARY_SUFFIX);
    name.into()
}
