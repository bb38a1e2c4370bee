//! Overwrites old entries with zeros, because their records may have been deleted.
//!
//! *Invariants*: zeros go only behind the end of a file's entries, where a replay needs nothing. So only a cleared
//! journal can be erased as a whole. A busy one overwrites itself, apart from the tails of its files.
//! *Not here*: when to erase (the shard).

use std::ops::Range;

use super::{ENTRY_BYTES_MAX, Journal, entry};
use crate::append_file::write_zeros;
use crate::disk::{BLOCK_BYTES, DiskError, File};
use crate::drive::{DriveHandle, PIECE_BYTES, Work};

/// What a file may still have of entries, whether a replay would take them or not.
#[derive(Clone, Copy)]
pub(super) struct Traces {
    /// Only zeros follow this position.
    end: u64,
    /// The number of the oldest entry; 0 for those of an earlier run.
    oldest: u64,
    /// The number of the oldest entry before the file's present end.
    oldest_of_round: u64,
}

impl Traces {
    pub(super) const NONE: Traces = Traces { end: 0, oldest: u64::MAX, oldest_of_round: u64::MAX };

    pub(super) fn of_earlier_run(file_bytes: u64) -> Traces {
        Traces { end: file_bytes, oldest: 0, ..Traces::NONE }
    }

    /// The file is written from its start again.
    pub(super) fn on_new_round(&mut self) {
        self.oldest_of_round = u64::MAX;
    }

    pub(super) fn on_entry(&mut self, number: u64, end: u64) {
        self.oldest_of_round = self.oldest_of_round.min(number);
        self.oldest = if end >= self.end { self.oldest_of_round } else { self.oldest };
        self.end = self.end.max(end);
    }
}

impl Journal {
    /// Whether the files may have bytes of an entry before this one.
    pub fn has_traces_below(&self, number: u64) -> bool {
        self.halves.iter().any(|half| half.traces.oldest < number)
    }

    /// Zeros the older entries behind the end of the file that was filled last, if it has any. The journal stays in use.
    pub fn erase_tail(&mut self) -> Option<impl Future<Output = Result<(), DiskError>> + use<>> {
        let half = &mut self.halves[1 - self.current];
        if half.end + ENTRY_BYTES_MAX as u64 <= self.file_bytes || half.traces.end <= half.end {
            return None;
        }
        let (file, tail, lease) = (half.file.clone(), half.end..half.traces.end, half.lease.clone());
        half.traces = Traces { end: half.end, oldest: half.traces.oldest_of_round, ..half.traces };
        Some(async move {
            write_zeros(&file, tail).await?;
            drop(lease);
            file.flush().await
        })
    }

    /// Begins to erase a journal that was just cleared. It must take no entry until the erasure has ended.
    pub fn begin_erasure(&mut self) -> Erasure {
        Erasure(self.halves.each_mut().map(|half| {
            assert!(half.end <= BLOCK_BYTES as u64, "the journal is erased while it has entries");
            (half.file.clone(), half.end..std::mem::replace(&mut half.traces, Traces::NONE).end)
        }))
    }

    /// Notes that an erasure has failed.
    pub fn on_not_erased(&mut self) {
        self.halves.iter_mut().for_each(|half| half.traces = Traces::of_earlier_run(self.file_bytes));
    }
}

/// Each file of a cleared journal, with the used blocks behind its empty entry.
pub struct Erasure([(File, Range<u64>); 2]);

impl Erasure {
    /// Zeros each file's first block, apart from its empty entry. The journal must not be cleared again meanwhile.
    pub async fn first_blocks(&self) -> Result<(), DiskError> {
        for (file, blocks) in self.0.iter().filter(|(_, blocks)| blocks.end > 0) {
            let mut block = file.read_at(0, BLOCK_BYTES).await?;
            block[if blocks.start == 0 { 0 } else { entry::HEADER_BYTES }..].fill(0);
            file.write_at(block.into(), 0).await?;
        }
        Ok(())
    }

    pub async fn other_blocks(self, drive: &DriveHandle) -> Result<(), DiskError> {
        for (file, Range { end, .. }) in self.0 {
            for at in (BLOCK_BYTES as u64..end).step_by(PIECE_BYTES) {
                let piece = at..end.min(at + PIECE_BYTES as u64);
                drive.claim(Work::NewJournal, (piece.end - at) as usize).run(write_zeros(&file, piece)).await?;
            }
            file.flush().await?;
        }
        Ok(())
    }
}
