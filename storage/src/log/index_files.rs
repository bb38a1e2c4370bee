//! Reading a segment's index files.
//!
//! *Which core*: the log's.
//! *Invariants*: an index is only a hint: a reader checks the batch that an entry names, and ignores the index if
//! another batch is there.
//! *Not here*: their format (`index`), writing them (seal, save).

use records::batch::{BatchHeader, HEADER_BYTES};

use super::file::{SegmentFile, segment_name};
use super::scan::Scanner;
use super::segment::Segment;
use super::small;
use super::sparse::{IndexEntry, SparseIndex};
use crate::disk::DiskError;
use crate::index::{OffsetIndex, TimeIndex};

pub(super) struct IndexFiles {
    pub(super) offsets: OffsetIndex,
    pub(super) times: TimeIndex,
}

impl IndexFiles {
    /// Reads both files; `None` if either is missing, or not valid for a segment of `segment_bytes`.
    pub(super) async fn read(file: &SegmentFile, segment_bytes: u64) -> Result<Option<IndexFiles>, DiskError> {
        let base_offset = file.base_offset.get();
        let path = |extension| file.dir.join(segment_name(base_offset, extension));
        let Some(offsets) = small::read(&file.disk, &path("index")).await? else { return Ok(None) };
        let Some(times) = small::read(&file.disk, &path("timeindex")).await? else { return Ok(None) };
        let offsets = OffsetIndex::from_bytes(base_offset, segment_bytes, &offsets);
        let times = TimeIndex::from_bytes(base_offset, i64::MAX, &times);
        Ok(offsets.ok().zip(times.ok()).map(|(offsets, times)| IndexFiles { offsets, times }))
    }
}

/// Advances a scan of `segment` to `place`, if the indexed batch is really there. `place` must be the last entry of
/// `index`. Returns whether the batch is there.
pub(super) async fn skip_to(
    segment: &mut Segment,
    scanner: &mut Scanner,
    index: SparseIndex,
    place: IndexEntry,
) -> Result<bool, DiskError> {
    if scanner.file_bytes() < place.position + HEADER_BYTES as u64 {
        return Ok(false);
    }
    match BatchHeader::parse(scanner.peek(place.position, HEADER_BYTES).await?) {
        Ok(header) if header.last_offset() == place.last_offset && header.base_offset >= segment.base_offset => {
            segment.max_timestamp = Some(index.newest().map_or(-1, |(timestamp, _)| timestamp));
            segment.index = Some(index);
            segment.bytes = place.position;
            (scanner.position, scanner.expected) = (place.position, header.base_offset);
            return Ok(true);
        }
        Ok(_) | Err(_) => tracing::warn!("the index of {} is wrong", segment.file.path().display()),
    }
    Ok(false)
}

impl SparseIndex {
    /// The whole index of a sealed segment; `None` if its files are missing or not valid.
    pub(super) async fn read(
        file: &SegmentFile,
        segment_bytes: u64,
        interval_bytes: u64,
    ) -> Result<Option<SparseIndex>, DiskError> {
        let Some(files) = IndexFiles::read(file, segment_bytes).await? else { return Ok(None) };
        Ok(Some(SparseIndex::from_files(&files.offsets, &files.times, interval_bytes)))
    }
}
