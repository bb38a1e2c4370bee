//! A sealed segment, read in pieces of whole batches.
//!
//! *Invariants*: the batches of a segment must follow each other without a gap; damage is an error. The file is open only
//! while it is read, so a compaction needs two descriptors however many segments it reads.
//! *Why* not the read cache: compaction would evict the pages that consumers read.

use std::rc::Rc;

use model::epochs::EpochCache;
use records::batch::{BatchHeader, HEADER_BYTES};

use super::{CompactError, Source};
use crate::disk::{BLOCK_BYTES, File, OpenMode};
use crate::drive::Work;
use crate::log::file::SegmentFile;

/// Size of one read. Kept small because a producer's write may have to wait behind it.
const PIECE_BYTES: usize = 128 << 10;

/// Reads the pieces of one segment in order.
pub(super) struct Pieces {
    segment: Rc<SegmentFile>,
    epochs: EpochCache,
    file: File,
    position: u64,
    /// The bytes from `position` on that were read already.
    unused: Vec<u8>,
    expected: i64,
    /// Position at or before which the batches end: an earlier release may have left zeros after them.
    end: u64,
    end_offset: i64,
}

impl Pieces {
    pub(super) async fn of(source: &Source) -> Result<Pieces, CompactError> {
        let Source { file, bytes, end_offset, epochs, .. } = source;
        let (segment, epochs) = (Rc::clone(file), epochs.clone());
        let (expected, file) = (file.base_offset.get(), file.disk.open(&file.path(), OpenMode::Read).await?);
        Ok(Pieces {
            segment,
            epochs,
            file,
            position: 0,
            unused: Vec::new(),
            expected,
            end: *bytes,
            end_offset: *end_offset,
        })
    }

    /// The next whole batches; `None`: there are no more.
    pub(super) async fn next(&mut self, pace: &impl AsyncFn(usize) -> bool) -> Result<Option<Vec<u8>>, CompactError> {
        while self.expected < self.end_offset {
            let start = self.position + self.unused.len() as u64;
            if start == self.end {
                return Err(self.corrupt(format!("it ends at offset {}, before {}", self.expected, self.end_offset)));
            }
            let wanted = PIECE_BYTES.min((self.end - start) as usize);
            if !pace(wanted).await {
                return Err(CompactError::Stopped);
            }
            let claim = self.segment.dir.drive.claim(Work::Compaction, wanted);
            let read = claim.run(self.file.read_at(start, wanted.next_multiple_of(BLOCK_BYTES))).await?;
            let read = read.get(..wanted).ok_or_else(|| self.corrupt("the file is shorter than it was"))?;
            self.unused.extend_from_slice(read);
            let bytes = self.whole_batches()?;
            if bytes > 0 {
                self.position += bytes as u64;
                let rest = self.unused.split_off(bytes);
                return Ok(Some(std::mem::replace(&mut self.unused, rest)));
            }
        }
        Ok(None)
    }

    /// The size of all whole batches at the beginning of `unused`.
    fn whole_batches(&mut self) -> Result<usize, CompactError> {
        let (piece, mut bytes) = (&self.unused, 0);
        while self.expected < self.end_offset && piece.len() - bytes >= HEADER_BYTES {
            let header = BatchHeader::parse(&piece[bytes..]).map_err(|error| self.corrupt(error))?;
            if header.base_offset != self.expected || header.last_offset_delta < 0 {
                let (found, expected) = (header.base_offset, self.expected);
                return Err(self.corrupt(format!("a batch at offset {found}, {expected} comes next")));
            }
            if self.epochs.epoch_at(header.last_offset()).is_some_and(|epoch| epoch != header.leader_epoch) {
                return Err(self.corrupt(format!("offset {} has the wrong leader epoch", self.expected)));
            }
            if header.batch_bytes > piece.len() - bytes {
                break;
            }
            bytes += header.batch_bytes;
            self.expected = header.end_offset();
        }
        Ok(bytes)
    }

    pub(super) fn corrupt(&self, reason: impl ToString) -> CompactError {
        self.segment.is_suspect.set(true);
        CompactError::Corrupt { path: self.file.path().to_owned(), position: self.position, reason: reason.to_string() }
    }
}
