//! Finds the newest bytes of a log, which may be only in the broker's journals and not yet in a segment file.
//!
//! Invariants: as in the broker's replay, they belong only to the log's last segment, and only while that is not sealed.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use model::PartitionId;
use storage::data_dir::home::parse_topic_id;
use storage::disk::BLOCK_BYTES;
use storage::journal::{self, Contents};

use crate::partition::{METADATA_NAME, Partition, SegmentFile};

thread_local! {
    /// The partitions in each journal file that was read, so that a command for many partitions skips most files.
    static SEEN: RefCell<BTreeMap<PathBuf, BTreeSet<PartitionId>>> = RefCell::default();
}

/// Positions in the segment, and the bytes that belong there, in the order of writing.
pub(crate) fn pieces(segment: &SegmentFile, size: usize) -> Result<Vec<(usize, Vec<u8>)>> {
    // Not the canonical path: a partition's directory may be a link.
    let dir = std::path::absolute(&segment.path)?.with_file_name("");
    let (Some(id), Some(base_offset), Some(data_dir)) = (id_of(&dir), segment.base_offset, dir.ancestors().nth(2))
    else {
        return Ok(Vec::new());
    };
    if !size.is_multiple_of(BLOCK_BYTES)
        || Partition::open(&dir)?.segments.iter().any(|it| it.base_offset > segment.base_offset)
    {
        return Ok(Vec::new());
    }
    let journals = journal::dir_of(data_dir);
    let files = files_with(id, &journals).with_context(|| format!("cannot read {}", journals.display()))?;
    let own = files.iter().flat_map(Contents::pieces).filter(|(of, _)| *of == (id, base_offset));
    Ok(own.map(|(_, (position, bytes))| (position as usize, bytes.to_vec())).collect())
}

fn id_of(dir: &Path) -> Option<PartitionId> {
    let partition = dir.file_name()?.to_str()?.rsplit_once('-')?.1.parse().ok()?;
    Some(PartitionId { topic_id: parse_topic_id(&fs::read(dir.join(METADATA_NAME)).ok()?)?, partition })
}

fn files_with(id: PartitionId, journals: &Path) -> Result<Vec<Contents>> {
    let entries = match fs::read_dir(journals) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut files = Vec::new();
    for entry in entries {
        let entry = entry?;
        let path = entry.path();
        let is_journal = path.is_file() && !journal::is_spare(&entry.file_name().to_string_lossy());
        if is_journal && SEEN.with_borrow(|seen| seen.get(&path).is_none_or(|ids| ids.contains(&id))) {
            let file = Contents::of(&path, fs::read(&path)?);
            let ids = BTreeSet::from_iter(file.pieces().map(|((id, _), _)| id));
            files.extend(ids.contains(&id).then_some(file));
            SEEN.with_borrow_mut(|seen| seen.insert(path, ids));
        }
    }
    files.sort_by_key(Contents::first_number);
    Ok(files)
}
