//! Finds where the reused files of a log that is not open end, and cuts them there.
//!
//! *Invariants*: a cut keeps all that the mark, the journal or the checkpoint shows to be durable. A file whose mark is missing
//! or outdated stays as it is, and its log cannot be opened.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use futures_util::stream::{self, StreamExt};

use super::SPARE_EXTENSION;
use super::cut::{cut, split_name};
use super::ends::{DIR_NAME, End, TABLE_BYTES};
use crate::disk::{BLOCK_BYTES, DirEntry, Disk, DiskError, DiskErrorReason, File, OpenMode};
use crate::log::file::{PREPARED_NAME, parse_segment_name, segment_name};
use crate::log::maintenance::StepError;

const DIRECTORIES_AT_ONCE: usize = 8;

/// Why a reused file cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "it has no current end mark in the data directory's ends/, so its records cannot be told from the deleted ones after \
     them. See docs/operate/rare-cases.md#a-reused-segment-has-no-end-mark"
)]
pub struct Unproven;

/// What is known to be durable in a log, apart from its marks.
#[derive(Clone, Debug)]
pub(crate) struct Durable {
    /// From the checkpoint.
    pub(crate) end_offset: i64,
    /// The reused file into which the journal was replayed, and up to which position.
    pub(crate) replayed: Option<(PathBuf, u64)>,
}

impl Durable {
    /// For a log without a checkpoint, in which any write may have been acknowledged.
    pub(crate) const ALL: Durable = Durable { end_offset: i64::MAX, replayed: None };
}

/// The directory with the marks for the log in `dir`.
pub fn tables_of(dir: &Path) -> PathBuf {
    dir.ancestors().nth(2).unwrap_or(dir).join(DIR_NAME)
}

/// For tools: the part of `file` that its mark proves. `tables` has the contents of the files in [`tables_of`].
pub fn proven_part(file: &[u8], id: u64, tables: impl IntoIterator<Item: AsRef<[u8]>>) -> Result<&[u8], Unproven> {
    let end = tables.into_iter().find_map(|table| End::find(table.as_ref(), id)).ok_or(Unproven)?;
    let position = end.position(file.get(end.last.start as usize..).unwrap_or_default());
    Ok(file.get(..position as usize).unwrap_or(file))
}

/// Cuts the reused files that an earlier process has left in any directory of `partitions`, and then removes its marks. They
/// all stay if a file cannot be cut. That is an error only if the journal must stay for that file, too.
pub(crate) async fn cut_all(disk: &Disk, partitions: &Path, logs: &BTreeMap<&Path, Durable>) -> Result<(), DiskError> {
    let tables = partitions.with_file_name(DIR_NAME);
    if logs.values().all(|log| log.replayed.is_none()) && !disk.exists(&tables).await? {
        return Ok(());
    }
    let cuts = stream::iter(disk.list(partitions).await?).map(async |entry| {
        let dir = partitions.join(entry.name);
        let durable = logs.get(&*dir).cloned().unwrap_or(Durable::ALL);
        // Any other entry may be a link to a directory.
        let error = cut_left(disk, &dir, &durable).await.err().filter(|_| entry.is_dir)?;
        tracing::warn!("{error}");
        Some((error, durable.replayed.is_some()))
    });
    let errors: Vec<_> = cuts.buffer_unordered(DIRECTORIES_AT_ONCE).filter_map(std::future::ready).collect().await;
    if errors.is_empty() {
        return disk.remove_dir_all(&tables).await;
    }
    errors.into_iter().find(|(_, needs_journal)| *needs_journal).map_or(Ok(()), |(error, _)| Err(error))
}

/// Cuts the reused files of one log, and removes its spare files. Returns what `dir` has then.
pub(crate) async fn cut_left(disk: &Disk, dir: &Path, durable: &Durable) -> Result<Vec<DirEntry>, DiskError> {
    let (entries, mut has_changed) = (disk.list(dir).await?, false);
    for entry in entries.iter().filter(|entry| !entry.is_dir) {
        if let Some((name, id)) = split_name(&entry.name) {
            let file = disk.open(&dir.join(&entry.name), OpenMode::TakeOver).await?;
            let mark = find_mark(disk, &tables_of(dir), id).await?.ok_or_else(|| unproven(&file))?;
            let end = end_of(disk, dir, &file, &mark, durable).await?;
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

/// A table that cannot be read matters only if no other has the mark.
async fn find_mark(disk: &Disk, tables: &Path, id: u64) -> Result<Option<End>, DiskError> {
    let entries = if disk.exists(tables).await? { disk.list(tables).await? } else { Vec::new() };
    let mut outcome = Ok(None);
    for entry in entries.iter().filter(|entry| u64::from_str_radix(&entry.name, 16).is_ok() && !entry.is_dir) {
        let read =
            async { disk.open(&tables.join(&entry.name), OpenMode::TakeOver).await?.read_at(0, TABLE_BYTES).await };
        match read.await.map(|table| End::find(&table, id)) {
            Ok(None) => {}
            Ok(found) => return Ok(found),
            Err(error) => outcome = Err(error),
        }
    }
    outcome
}

async fn end_of(disk: &Disk, dir: &Path, file: &File, mark: &End, durable: &Durable) -> Result<u64, DiskError> {
    let replayed = durable.replayed.as_ref().filter(|(path, _)| path == file.path()).map_or(0, |(_, end)| *end);
    if replayed > mark.last.end {
        return Ok(replayed);
    }
    if durable.end_offset < mark.end_offset {
        let end = mark.position(&read(file, mark.last.start, mark.last.end - mark.last.start).await?).max(replayed);
        if end < mark.last.end {
            tracing::info!("{}: truncated an incomplete write at byte {end}", file.path().display());
        }
        return Ok(end);
    }
    // The last write was acknowledged, so a header that does not match is damage, which a repair mends.
    let next_offset = offset_at(file, mark.last.end).await?.filter(|offset| *offset < durable.end_offset);
    // Before the first write, the file begins with zeros, so any offset there is a new batch's.
    match next_offset.filter(|offset| *offset == mark.end_offset || mark.last.end == 0 && *offset > 0) {
        Some(offset) if !has_successor(disk, dir, mark, offset).await? => Err(unproven(file)),
        Some(_) | None => Ok(mark.last.end),
    }
}

/// Does another file than that of `mark` begin at `offset`?
async fn has_successor(disk: &Disk, dir: &Path, mark: &End, offset: i64) -> Result<bool, DiskError> {
    for DirEntry { name, .. } in disk.list(dir).await? {
        let begins_there = name.starts_with(&segment_name(offset, "log"))
            || name.starts_with(PREPARED_NAME)
                && offset_at(&disk.open(&dir.join(&name), OpenMode::Read).await?, 0).await? == Some(offset);
        if begins_there && split_name(&name).is_none_or(|(_, id)| id != mark.id) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The base offset of the batch that would begin at `position`.
async fn offset_at(file: &File, position: u64) -> Result<Option<i64>, DiskError> {
    Ok(read(file, position, 8).await?.first_chunk().copied().map(i64::from_be_bytes))
}

/// Returns at least `bytes`, unless the file ends.
async fn read(file: &File, position: u64, bytes: u64) -> Result<bytes::Bytes, DiskError> {
    let skipped = position as usize % BLOCK_BYTES;
    let whole = (skipped + bytes as usize).max(1).next_multiple_of(BLOCK_BYTES);
    let found = file.read_at(position - skipped as u64, whole).await?.freeze();
    Ok(found.slice(skipped.min(found.len())..))
}

fn unproven(file: &File) -> DiskError {
    DiskError::new("recover", file.path(), DiskErrorReason::Io(Unproven.to_string()))
}
