//! Turns a reused file into an ordinary segment: cuts off the old bytes, and then takes the id out of its name.
//!
//! *Invariants*: a file is cut only where its log or its mark says. Without either it stays as it is, and its log cannot be
//! opened. A cut that was interrupted can be repeated, and needs no space.

use std::path::{Path, PathBuf};
use std::rc::Rc;

use futures_util::stream::{self, StreamExt};

use super::SPARE_EXTENSION;
use super::ends::{DIR_NAME, End};
use crate::destroy::{self, DeleteReason};
use crate::disk::{BLOCK_BYTES, DirEntry, Disk, DiskError, DiskErrorReason, File, OpenMode};
use crate::log::file::{PREPARED_NAME, SegmentFile, parse_segment_name};
use crate::log::maintenance::StepError;

const SUFFIX: &str = ".reused";
/// Freeing more at once would hold up the flushes of other files.
const STEP_BYTES: u64 = 8 << 20;
const DIRECTORIES_AT_ONCE: usize = 8;

/// Why a reused file cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "it has deleted records after its own, and the data directory's ends/ does not say where they begin. Restore that \
     folder, or see docs/troubleshooting.md#a-reused-segment-has-no-end-mark"
)]
pub struct Unproven;

pub(in crate::log) fn reused_name(name: &str, id: u64) -> String {
    format!("{name}.{id:016x}{SUFFIX}")
}

/// The segment's ordinary name and the id, if this is the name of a reused file.
pub fn split_name(name: &str) -> Option<(&str, u64)> {
    let (name, id) = name.strip_suffix(SUFFIX)?.rsplit_once('.')?;
    let is_segment = name == PREPARED_NAME || parse_segment_name(name, "log").is_some();
    is_segment.then_some((name, u64::from_str_radix(id, 16).ok()?))
}

/// The directory with the marks for the log in `dir`.
pub fn tables_of(dir: &Path) -> PathBuf {
    dir.ancestors().nth(2).unwrap_or(dir).join(DIR_NAME)
}

/// For tools: what a cut would leave of `file`. `tables` has the contents of the files in [`tables_of`].
pub fn proven_part(file: &[u8], id: u64, tables: impl IntoIterator<Item: AsRef<[u8]>>) -> Result<&[u8], Unproven> {
    let end = tables.into_iter().find_map(|table| End::find(table.as_ref(), id)).ok_or(Unproven)?;
    let position = end.position(file.get(end.last.start as usize..).unwrap_or_default());
    Ok(file.get(..position as usize).unwrap_or(file))
}

/// Cuts a file of an open log, if it is reused. All its batches must be flushed.
pub(in crate::log) struct Cut(pub(in crate::log) Rc<SegmentFile>);

impl Cut {
    pub(in crate::log) async fn execute(&self) -> Result<(), StepError> {
        let file = &self.0;
        let Some(reused) = file.reused() else { return Ok(()) };
        // The last write has filled its block with zeros.
        cut(&file.open_apart().await?, reused.mark.durable_end.get().next_multiple_of(BLOCK_BYTES as u64)).await?;
        {
            let _no_opens = file.opening.lock().await;
            file.disk.rename(&file.path(), &file.dir.join(file.ordinary_name(file.place.get()))).await?;
            file.reused.take();
        }
        file.flush_name().await.map_err(StepError::Flush)?;
        reused.mark.release();
        Ok(())
    }
}

/// Durably ends `file` at `end`, with zeros up to a whole block: the journal may have further batches for it.
async fn cut(file: &File, end: u64) -> Result<(), StepError> {
    let mut bytes = file.size().await?;
    while bytes > end {
        bytes = bytes.saturating_sub(STEP_BYTES).max(end);
        destroy::beyond(file, bytes, DeleteReason::Uncommitted).await?;
    }
    if !bytes.is_multiple_of(BLOCK_BYTES as u64) {
        file.set_size(bytes.next_multiple_of(BLOCK_BYTES as u64)).await?;
    }
    file.flush().await.map_err(StepError::Flush)
}

/// Cuts the reused files of a log that is not open, and removes its spare files. Returns what `dir` has then.
pub(crate) async fn cut_left(disk: &Disk, dir: &Path) -> Result<Vec<DirEntry>, DiskError> {
    let (entries, mut has_changed) = (disk.list(dir).await?, false);
    for entry in entries.iter().filter(|entry| !entry.is_dir) {
        if let Some((name, id)) = split_name(&entry.name) {
            let file = disk.open(&dir.join(&entry.name), OpenMode::TakeOver).await?;
            let end = proven_end(disk, &tables_of(dir), &file, id).await?;
            cut(&file, end).await.map_err(StepError::into_disk_error)?;
            // A prepared file that was being discarded must not replace the next one.
            if end > 0 || name != PREPARED_NAME {
                disk.rename(file.path(), &dir.join(name)).await?;
            }
        } else if parse_segment_name(&entry.name, SPARE_EXTENSION).is_none() {
            continue;
        }
        // A rename does nothing if a crash has left the file with both names.
        disk.remove_if_there(&dir.join(&entry.name)).await?;
        has_changed = true;
    }
    if !has_changed {
        return Ok(entries);
    }
    disk.sync_dir(dir).await?;
    disk.list(dir).await
}

async fn proven_end(disk: &Disk, tables: &Path, file: &File, id: u64) -> Result<u64, DiskError> {
    let names = if disk.exists(tables).await? { disk.list(tables).await? } else { Vec::new() };
    for entry in names.iter().filter(|entry| u64::from_str_radix(&entry.name, 16).is_ok() && !entry.is_dir) {
        let table = disk.open(&tables.join(&entry.name), OpenMode::TakeOver).await?;
        let Some(end) = End::find(&table.read_at(0, BLOCK_BYTES).await?, id) else { continue };
        let skipped = end.last.start as usize % BLOCK_BYTES;
        let bytes = (skipped + (end.last.end - end.last.start) as usize).max(1).next_multiple_of(BLOCK_BYTES);
        let found = file.read_at(end.last.start - skipped as u64, bytes).await?;
        return Ok(end.position(found.get(skipped..).unwrap_or_default()));
    }
    Err(unproven(file.path()))
}

fn unproven(path: &Path) -> DiskError {
    DiskError::new("find the end of", path, DiskErrorReason::Io(Unproven.to_string()))
}

/// Lists a log's directory after [`cut_all`]. Fails if a reused file is left.
pub(crate) async fn list_cut(disk: &Disk, dir: &Path) -> Result<Vec<DirEntry>, DiskError> {
    let entries = disk.list(dir).await?;
    match entries.iter().find(|entry| split_name(&entry.name).is_some()) {
        Some(left) => Err(unproven(&dir.join(&left.name))),
        None => Ok(entries),
    }
}

/// Cuts the reused files that an earlier process has left in any directory of `partitions`, and then removes its marks.
/// They all stay if a file cannot be cut.
pub(crate) async fn cut_all(disk: &Disk, partitions: &Path) -> Result<(), DiskError> {
    let tables = partitions.with_file_name(DIR_NAME);
    if !disk.exists(&tables).await? {
        return Ok(());
    }
    let dirs = disk.list(partitions).await?.into_iter().filter(|entry| entry.is_dir);
    let cuts = stream::iter(dirs).map(async |dir| {
        cut_left(disk, &partitions.join(dir.name)).await.inspect_err(|error| tracing::warn!("{error}")).is_ok()
    });
    if cuts.buffer_unordered(DIRECTORIES_AT_ONCE).fold(true, async |all, is_cut| all && is_cut).await {
        disk.remove_dir_all(&tables).await?;
    }
    Ok(())
}
