//! Inspects a log that was set aside, and prepares it to be opened as another partition. No checkpoint and no epoch
//! journal describes such a log.
//!
//! *Which core*: any; nothing else may use the directory meanwhile.

use std::ops::Range;
use std::path::Path;
use std::rc::Rc;

use model::LeaderEpoch;
use model::epochs::EpochCache;
use records::batch::BatchHeader;

use super::file::{FileState, SegmentFile, segment_name};
use super::files::{StoredSegment, first_offset};
use super::oldest::MARKER_EXTENSION;
use super::open::Found;
use super::reuse::{Durable, cut_left};
use super::save::EPOCHS_NAME;
use super::walk::scanner_near;
use super::{next_key, replace};
use crate::data_dir::home::Home;
use crate::disk::{Disk, DiskError};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Extent {
    /// From the first segment to the last intact batch.
    pub offsets: Range<i64>,
    /// The leader epoch of that batch.
    pub last_epoch: LeaderEpoch,
}

/// Reads the end of the log in `dir`. `None`: it has no intact batch.
pub async fn extent(disk: &Disk, dir: &Path) -> Result<Option<Extent>, DiskError> {
    replace::finish_left(disk, dir, &cut_left(disk, dir, &Durable::ALL).await?).await?;
    let (found, home) = (Found::new(&disk.list(dir).await?), Rc::new(Home::at(dir)));
    let file = |base_offset, state| SegmentFile::new(disk, &home, next_key(), base_offset, state);
    let mut files = Vec::from_iter(found.segments.iter().map(|(base_offset, _)| file(*base_offset, FileState::Named)));
    if found.has_prepared {
        let base_offset = first_offset(&file(0, FileState::Prepared)).await?;
        files.extend(base_offset.map(|base_offset| file(base_offset, FileState::Prepared)));
    }
    for file in files.iter().rev() {
        if let Some(last) = last_batch(file).await? {
            let offsets = files[0].base_offset.get()..last.end_offset();
            return Ok(Some(Extent { offsets, last_epoch: last.leader_epoch }));
        }
    }
    Ok(None)
}

async fn last_batch(file: &Rc<SegmentFile>) -> Result<Option<BatchHeader>, DiskError> {
    let base_offset = file.base_offset.get();
    let segment = StoredSegment {
        file: Rc::clone(file),
        offsets: base_offset..base_offset,
        bytes: u64::MAX,
        index: None,
        seen_ms: 0,
        has_transactions: false,
    };
    // The index leads to the end, but all that follows its last entry may be damaged.
    for from_offset in [i64::MAX, base_offset] {
        let (mut scanner, mut last) = (scanner_near(&segment, &EpochCache::default(), from_offset).await?, None);
        while let Some(header) = scanner.next_intact(None).await? {
            last = Some(header);
        }
        if last.is_some() {
            return Ok(last);
        }
    }
    Ok(None)
}

/// Lets the log begin with its first segment, and end with the leader epoch of its last batch: opening it finds the
/// epochs in the batches. Durable with the next flush of `dir`.
pub(crate) async fn prepare(disk: &Disk, dir: &Path) -> Result<(), DiskError> {
    if let Some((base_offset, _)) = Found::new(&disk.list(dir).await?).segments.first() {
        disk.replace_small(&dir.join(segment_name(*base_offset, MARKER_EXTENSION)), &[]).await?;
    }
    disk.remove_if_there(&dir.join(EPOCHS_NAME)).await
}
