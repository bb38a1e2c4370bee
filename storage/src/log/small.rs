//! The small files next to the segments. They are replaced as a whole, never changed in place.
//!
//! *Which core*: the log's, in the background.
//! *Invariants*: after a crash each file has either its old or its new contents; one flush of the directory makes all
//! new ones durable.
//! *Not here*: the contents of the files.
//! *Why* not `Disk::replace_small`: here one flush of the directory serves all files, and a failed flush can be told
//! from a failed write.

use std::path::Path;

use futures_util::future::join_all;

use super::maintenance::StepError;
use crate::disk::{Disk, DiskError, DiskErrorReason};
use crate::staged_file::StagedFile;

/// The name of a file to replace, and its new contents.
pub(super) type Replacement = (String, Vec<u8>);

pub(super) async fn replace(disk: &Disk, dir: &Path, files: Vec<Replacement>) -> Result<(), StepError> {
    if files.is_empty() {
        return Ok(());
    }
    let mut staged: Vec<_> = files.iter().map(|(name, _)| StagedFile::new(disk, &dir.join(name))).collect();
    let written = join_all(staged.iter().zip(&files).map(|(file, (_, contents))| write(file, contents))).await;
    let failures = written.into_iter().filter_map(Result::err);
    // A failed flush ends the process, so it is reported before any other failure.
    if let Some(failed) = failures.max_by_key(|failed| matches!(failed, StepError::Flush(_))) {
        if let StepError::Disk(error) = &failed
            && error.is_shortage()
        {
            for file in &staged {
                file.discard().await?;
            }
        }
        return Err(failed);
    }
    for file in &mut staged {
        file.rename().await?;
    }
    disk.sync_dir(dir).await.map_err(StepError::Flush)
}

async fn write(staged: &StagedFile, contents: &[u8]) -> Result<(), StepError> {
    let file = staged.create_with(contents).await?;
    file.flush().await.map_err(StepError::Flush)?;
    Ok(file.close().await?)
}

/// The contents of a small file; `None` if there is no such file.
pub(super) async fn read(disk: &Disk, path: &Path) -> Result<Option<Vec<u8>>, DiskError> {
    match disk.read_small(path).await {
        Ok(contents) => Ok(Some(contents)),
        Err(error) if error.reason == DiskErrorReason::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}
