//! Examines the bytes after a log's end, to tell the remains of torn writes from batches that must not be lost.
//!
//! *Which core*: the log's.
//! *Not here*: finding the end, and erasing what follows it (recover, truncate).

use records::batch::{BatchHeader, CRC_START, HEADER_BYTES, MAGIC_AT};

use super::scan::Scanner;
use crate::disk::DiskError;

/// A batch whose offset is further than this beyond the log's end does not belong to this log.
const OFFSETS_AHEAD_MAX: i64 = 1 << 32;

/// The bytes after the end of a log, in its last segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Remains {
    /// Position after the last byte that is not zero; 0 if all bytes are zero.
    pub(super) nonzero_end: u64,
    /// Position of a valid batch of this log that cannot come from a torn write: it shows that durable records before
    /// it are damaged.
    pub(super) stray: Option<u64>,
}

impl Remains {
    /// Searches from the scanner's position, which is the log's end, to the end of the file. Sets `stray` if a valid
    /// batch starts more than `write_bytes` after the log's end, or exactly at position `also`.
    pub(super) async fn examine(
        scanner: &mut Scanner,
        write_bytes: u64,
        also: Option<u64>,
    ) -> Result<Remains, DiskError> {
        let mut rest = Remains::default();
        let (stray_from, mut at) = (scanner.position + write_bytes, scanner.position);
        let mut candidates = Vec::new();
        while at < scanner.file_bytes() {
            let left = (scanner.file_bytes() - at) as usize;
            let piece = scanner.some_bytes_at(at, left).await?;
            let nonzero = without_zeros(piece);
            if !nonzero.is_empty() {
                rest.nonzero_end = at + nonzero.len() as u64;
                let magics = nonzero.iter().enumerate().filter(|(_, byte)| **byte == 2);
                let starts = magics.filter_map(|(index, _)| (at + index as u64).checked_sub(MAGIC_AT as u64));
                candidates.extend(starts.filter(|start| *start > stray_from || Some(*start) == also));
            }
            at += piece.len() as u64;
            for start in candidates.drain(..) {
                if rest.stray.is_none() && is_good_batch(scanner, start).await? {
                    rest.stray = Some(start);
                }
            }
        }
        Ok(rest)
    }
}

/// Returns `bytes` without the zeros at the end. Usually nearly all bytes are zeros, so they are skipped in large
/// steps.
fn without_zeros(bytes: &[u8]) -> &[u8] {
    const STRIDE: usize = 512;
    let is_zero = |chunk: &&[u8]| chunk.iter().fold(0, |all, byte| all | byte) == 0;
    let zeros: usize = bytes.rchunks(STRIDE).take_while(is_zero).map(<[u8]>::len).sum();
    let rest = &bytes[..bytes.len() - zeros];
    &rest[..rest.iter().rposition(|&byte| byte != 0).map_or(0, |last| last + 1)]
}

/// Whether a valid batch begins at `start` whose offset and leader epoch could follow the log's current end.
async fn is_good_batch(scanner: &mut Scanner, start: u64) -> Result<bool, DiskError> {
    let left = scanner.file_bytes() - start;
    if left < HEADER_BYTES as u64 {
        return Ok(false);
    }
    let Ok(header) = BatchHeader::parse(scanner.bytes_at(start, HEADER_BYTES).await?) else { return Ok(false) };
    let ahead = header.base_offset.checked_sub(scanner.expected);
    let plausible = ahead.is_some_and(|ahead| (0..OFFSETS_AHEAD_MAX).contains(&ahead))
        && scanner.epoch.is_none_or(|epoch| epoch <= header.leader_epoch)
        && header.last_offset_delta >= 0
        && header.batch_bytes as u64 <= left;
    if !plausible {
        return Ok(false);
    }
    let crc = scanner.crc(start + CRC_START as u64, header.batch_bytes - CRC_START).await?;
    Ok(crc == header.crc)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trailing_zeros_are_skipped() {
        for (bytes, last) in
            [(0, None), (1, None), (1, Some(0)), (4096, None), (4096, Some(0)), (5000, Some(511)), (5000, Some(4999))]
        {
            let mut piece = vec![0; bytes];
            if let Some(last) = last {
                piece[last / 2..=last].fill(7);
            }
            assert_eq!(
                without_zeros(&piece).len(),
                last.map_or(0, |last| last + 1),
                "{bytes} bytes, the last at {last:?}"
            );
        }
    }
}
