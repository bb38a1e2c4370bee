//! Reads a segment batch by batch, up to its end or the first bad batch. Pure.
//!
//! Invariants: every batch returned is whole, has the right checksum and the expected offset, and its leader epoch is
//! not below that of the batch before it. Nothing is returned after a bad batch.

use model::LeaderEpoch;
use records::batch::{BatchError, BatchHeader, CRC_START, LENGTH_PREFIX_BYTES, batches, validate};

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Fault {
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// A valid batch with the wrong offset.
    #[error("the batch begins at offset {found}, {expected} comes next")]
    Offset { found: i64, expected: i64 },
    /// The leader epoch is lower than that of the batch before: a leader that was already replaced wrote this batch.
    #[error("the batch has leader epoch {found}, the one before it has {before}")]
    Epoch {
        found: i32,
        /// The leader epoch of the batch before it.
        before: i32,
    },
    /// There is non-zero data after the zeros that should mark the end of the log.
    #[error("the log ends in zeros at byte {zeros_from}, but here is something else")]
    AfterZeros {
        /// Position of the first zero.
        zeros_from: usize,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Bad {
    /// Where the bad batch begins, or where a batch should begin.
    pub batch_position: usize,
    /// The first bad byte, as far as that can be known. For a wrong checksum it is the first byte that the checksum
    /// covers.
    pub position: usize,
    pub fault: Fault,
    /// Position and base offset of the next good batch that may belong to this log. It shows how much is lost.
    pub next_good: Option<(usize, i64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step<'a> {
    /// A good batch.
    Batch {
        position: usize,
        header: BatchHeader,
        /// The whole batch, header included.
        bytes: &'a [u8],
    },
    /// The end of the file, or zeros up to the end of the file.
    End {
        /// Where the next batch would begin.
        position: usize,
        /// Number of zeros up to the end of the file.
        zeros: usize,
    },
    /// A fault; the walk ends here.
    Bad(Bad),
}

pub(crate) struct Walk<'a> {
    bytes: &'a [u8],
    position: usize,
    /// The next batch's offset; `None` if any offset is allowed.
    pub expected: Option<i64>,
    /// The leader epoch of the previous batch.
    pub epoch: Option<LeaderEpoch>,
    is_over: bool,
}

impl<'a> Walk<'a> {
    /// Starts at the beginning of `bytes`. `expected` is the first batch's offset, `epoch` the leader epoch of the
    /// batch before it.
    pub(crate) fn new(bytes: &'a [u8], expected: Option<i64>, epoch: Option<LeaderEpoch>) -> Walk<'a> {
        Walk { bytes, position: 0, expected, epoch, is_over: false }
    }

    fn stop(&self, error: BatchError) -> Step<'a> {
        let rest = &self.bytes[self.position..];
        let Some(first) = rest.iter().position(|byte| *byte != 0) else {
            return Step::End { position: self.position, zeros: rest.len() };
        };
        // A batch cannot begin with this many zeros, because its length field would be 0.
        if first >= LENGTH_PREFIX_BYTES {
            return self.bad(first, Fault::AfterZeros { zeros_from: self.position });
        }
        let mut bad = self.found_bad(rest.len(), Fault::Batch(error));
        let at = match error {
            // A good batch follows, so the file was not truncated: the length field is wrong.
            BatchError::Truncated { .. } if bad.next_good.is_some() => 8,
            BatchError::Truncated { .. } => rest.len(),
            BatchError::Length(_) => 8,
            BatchError::Magic(_) => 16,
            BatchError::Codec(_) => 22,
            BatchError::Count { .. } => 57,
            BatchError::Crc { .. } => CRC_START,
        };
        bad.position = self.position + at;
        Step::Bad(bad)
    }

    fn found_bad(&self, at: usize, fault: Fault) -> Bad {
        let next_good = next_good(self.bytes, self.position, self.expected);
        Bad { batch_position: self.position, position: self.position + at, fault, next_good }
    }

    fn bad(&self, at: usize, fault: Fault) -> Step<'a> {
        Step::Bad(self.found_bad(at, fault))
    }

    fn misplaced(&self, header: &BatchHeader) -> Option<(usize, Fault)> {
        let found = header.base_offset;
        if let Some(expected) = self.expected.filter(|expected| *expected != found) {
            return Some((0, Fault::Offset { found, expected }));
        }
        let (found, before) = (header.leader_epoch.0, self.epoch.map_or(-1, |epoch| epoch.0));
        (found < before).then_some((12, Fault::Epoch { found, before }))
    }
}

impl<'a> Iterator for Walk<'a> {
    type Item = Step<'a>;

    fn next(&mut self) -> Option<Step<'a>> {
        if self.is_over {
            return None;
        }
        let position = self.position;
        let step = match batches(&self.bytes[position..]).next() {
            None => Step::End { position, zeros: 0 },
            Some(Err(bad)) => self.stop(bad.error),
            Some(Ok((header, bytes))) => match self.misplaced(&header) {
                Some((at, fault)) => self.bad(at, fault),
                None => {
                    self.position += bytes.len();
                    (self.expected, self.epoch) = (Some(header.end_offset()), Some(header.leader_epoch));
                    return Some(Step::Batch { position, header, bytes });
                }
            },
        };
        self.is_over = true;
        Some(step)
    }
}

fn next_good(bytes: &[u8], position: usize, expected: Option<i64>) -> Option<(usize, i64)> {
    let after = position + 1;
    let magics = bytes.get(after + 16..)?.iter().enumerate().filter(|(_, byte)| **byte == 2);
    magics.map(|(index, _)| after + index).find_map(|start| {
        let header = BatchHeader::parse(&bytes[start..]).ok()?;
        // Most matches of the magic byte are coincidences, so check the header before computing the expensive checksum.
        let is_plausible = header.base_offset >= expected.unwrap_or(0) && header.batch_bytes <= bytes.len() - start;
        (is_plausible && validate(&bytes[start..]).is_ok()).then_some((start, header.base_offset))
    })
}
