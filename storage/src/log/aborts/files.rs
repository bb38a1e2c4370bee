//! Writes and reads a log's `.txnindex` files, which list its aborted transactions.
//!
//! *Invariants*: from a log's first transaction on, each segment has such a file, even one without entries. The files
//! are durable before the producer snapshot that relies on them, and the snapshot says where transactions begin. So a
//! missing file is noticed like a damaged one, and recovery then reads the whole log. A marker costs no write of its
//! own: recovery finds the markers above the snapshot in the log.

use std::ops::Range;
use std::path::Path;

use crate::disk::{Disk, DiskError};
use crate::index::AbortIndex;
use crate::log::file::{SegmentFile, segment_name};
use crate::log::maintenance::StepError;
use crate::log::open::Found;
use crate::log::{Log, small};
use crate::producers::ProducerTable;

pub(in crate::log) const ABORTS_EXTENSION: &str = "txnindex";

/// The extensions of a segment's index files.
pub(in crate::log) fn index_extensions(has_transactions: bool) -> &'static [&'static str] {
    if has_transactions { &["index", "timeindex", ABORTS_EXTENSION] } else { &["index", "timeindex"] }
}

/// Files that must be written, oldest first. There are none for a log without transactions.
#[derive(Default)]
pub(in crate::log) struct AbortFiles(Vec<small::Replacement>);

impl AbortFiles {
    /// The files of the segments with these offsets.
    pub(in crate::log) fn of(
        aborts: &AbortIndex,
        producers: &ProducerTable,
        segments: impl IntoIterator<Item = Range<i64>>,
    ) -> AbortFiles {
        let Some(start_offset) = producers.transactions_start() else { return AbortFiles::default() };
        let segments = segments.into_iter().filter(|offsets| offsets.end > start_offset);
        AbortFiles(segments.map(|it| (segment_name(it.start, ABORTS_EXTENSION), aborts.to_bytes(it))).collect())
    }

    /// A file that recovery refuses, for a segment whose entries are not known yet.
    pub(in crate::log) fn void(base_offset: i64) -> AbortFiles {
        AbortFiles(vec![(segment_name(base_offset, ABORTS_EXTENSION), Vec::new())])
    }

    pub(in crate::log) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Writes the newest first: a void file must stay so until the later ones, which it puts in doubt, are right.
    pub(in crate::log) async fn write(&self, disk: &Disk, dir: &Path) -> Result<(), StepError> {
        for file in self.0.iter().rev() {
            small::replace(disk, dir, vec![file.clone()]).await?;
        }
        Ok(())
    }
}

/// What recovery has read from the files.
#[derive(Default)]
pub(in crate::log) struct Loaded {
    pub(in crate::log) aborts: AbortIndex,
    /// The base offsets of the segments whose entries are left to their files, ascending.
    pub(in crate::log) on_disk: Vec<i64>,
}

/// Reads the entries of the markers below `end_offset`, up to which `producers` is known. Keeps about `bytes_max`
/// of those that need not stay in memory. The inner error says why they must be rebuilt.
pub(in crate::log) async fn load(
    disk: &Disk,
    dir: &Path,
    found: &Found,
    producers: &ProducerTable,
    end_offset: i64,
    bytes_max: usize,
) -> Result<Result<Loaded, String>, DiskError> {
    let mut aborts = AbortIndex::default();
    let mut on_disk = Vec::new();
    let last_end = end_offset;
    let bases = || found.segments.iter().map(|(base_offset, _)| *base_offset).filter(|base| *base < end_offset);
    for (base_offset, end_offset) in bases().zip(bases().skip(1).chain([end_offset])) {
        if found.abort_indexes.binary_search(&base_offset).is_err() {
            if producers.transactions_start().is_some_and(|start_offset| start_offset < end_offset) {
                return Ok(Err(format!("{} is missing", segment_name(base_offset, ABORTS_EXTENSION))));
            }
            continue;
        }
        match read_entries(disk, dir, base_offset..end_offset).await? {
            Ok(index) => index.marked_in(base_offset..end_offset).for_each(|entry| _ = aborts.insert(*entry)),
            Err(reason) => return Ok(Err(reason)),
        }
        if end_offset < last_end && aborts.memory_bytes() > bytes_max && aborts.remove_within(base_offset..end_offset) {
            on_disk.push(base_offset);
        }
    }
    Ok(Ok(Loaded { aborts, on_disk }))
}

/// Reads the file of the segment that begins with `offsets`. The inner error says why it does not cover them.
pub(super) async fn read_entries(
    disk: &Disk,
    dir: &Path,
    offsets: Range<i64>,
) -> Result<Result<AbortIndex, String>, DiskError> {
    let name = segment_name(offsets.start, ABORTS_EXTENSION);
    let read = match disk.read_small(&dir.join(&name)).await {
        Ok(bytes) => AbortIndex::from_bytes(&bytes).map_err(|error| error.to_string()),
        Err(error) if error.is_shortage() => return Err(error),
        Err(error) => Err(error.to_string()),
    };
    Ok(match read {
        Ok((index, covered)) if covered.start == offsets.start && covered.end >= offsets.end => Ok(index),
        Ok(_) => Err(format!("{name} is outdated")),
        Err(reason) => Err(format!("{name} cannot be used: {reason}")),
    })
}

/// The entries in one segment's file; none if it cannot be used.
pub(in crate::log) async fn of_segment(file: &SegmentFile, base_offset: i64) -> Result<AbortIndex, DiskError> {
    match file.disk.read_small(&file.dir.join(segment_name(base_offset, ABORTS_EXTENSION))).await {
        Ok(bytes) => Ok(AbortIndex::from_bytes(&bytes).map(|(index, _)| index).unwrap_or_default()),
        Err(error) if error.is_shortage() => Err(error),
        Err(_) => Ok(AbortIndex::default()),
    }
}

impl Log {
    pub(in crate::log) fn has_transactions(&self) -> bool {
        self.producers.transactions_start().is_some()
    }

    /// The `.txnindex` files of the segments with these indexes, as far as they are flushed.
    pub(in crate::log) fn abort_files(&self, indexes: impl IntoIterator<Item = usize>) -> AbortFiles {
        let offsets = |index| {
            let base_offset = self.segments[index].base_offset;
            let end_offset = self.segment_end_offset(index);
            base_offset..end_offset.min(self.flush.files_end_offset()).max(base_offset)
        };
        // A segment whose entries are not in memory has a complete file already.
        let loaded = indexes.into_iter().filter(|index| self.segments[*index].aborts.is_loaded());
        AbortFiles::of(self.aborts.entries(), &self.producers, loaded.map(offsets))
    }
}
