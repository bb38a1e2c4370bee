//! A journal's file: a header block, records, zeros to the end.
//!
//! *Which core*: that of the journal's shard.
//! *Invariants*: a file has its full size from the start, and gets its name only when it is complete.
//!
//! ```text
//! 0 "CHREPOCH"  8 format u32  12 number u32  16 generation u64  24 crc32c u32 (of 0..24)  zeros to 4096, then records
//! ```

use std::path::Path;

use model::PartitionId;

use super::RECORDS_PER_WRITE_MAX;
use super::record::{EpochChange, RECORD_BYTES, decode, encode};
use crate::append_file::AppendFile;
use crate::data_dir::generations::FileNumber;
use crate::disk::{BLOCK_BYTES, Disk, DiskError, DiskErrorReason, File};
use crate::staged_file::StagedFile;

const MAGIC: &[u8; 8] = b"CHREPOCH";
const FORMAT: u32 = 1;
const HEADER_BYTES: usize = 28;
/// Size of a read, in bytes: a multiple of both the block size and the record size.
const READ_BYTES: usize = 8 * BLOCK_BYTES * RECORD_BYTES;

pub(super) fn record_count(file: &AppendFile) -> usize {
    (file.end() as usize - BLOCK_BYTES) / RECORD_BYTES
}

/// Creates a file of at least `bytes` that begins with `records`: writes it under a temporary name, then renames it
/// durably. Replaces an existing file at `path`.
pub(super) async fn create(
    disk: &Disk,
    path: &Path,
    number: FileNumber,
    bytes: u64,
    records: &[(PartitionId, EpochChange)],
) -> Result<AppendFile, DiskError> {
    let mut head = header(number);
    head.extend(encode(records));
    // Leave as much free space as the records occupy, so that the new file does not fill up again immediately.
    let needed = head.len() * 2 + RECORDS_PER_WRITE_MAX * RECORD_BYTES;
    let mut staged = StagedFile::new(disk, path);
    let file = match AppendFile::create(staged.create().await?, &head, bytes.max(needed as u64)).await {
        Err(error) if error.is_shortage() => return staged.discard().await.and(Err(error)),
        filled => filled?,
    };
    // From here on the old file may have been replaced and must not be used. The caller would keep using it after a
    // shortage error, so report even a full disk as an I/O error.
    let final_error = |error: DiskError| DiskError { reason: DiskErrorReason::Io(error.reason.to_string()), ..error };
    staged.commit().await.map_err(final_error)?;
    Ok(file)
}

/// Cuts off the blocks after the last record. A damaged file stays as it is, so that a replay notices the damage.
pub(super) async fn shorten(file: &File) -> Result<(), DiskError> {
    let mut end = BLOCK_BYTES;
    if read(file, |_, _| end += RECORD_BYTES).await?.is_none() {
        file.set_size(end.next_multiple_of(BLOCK_BYTES) as u64).await?;
        file.flush().await?;
    }
    Ok(())
}

fn header(number: FileNumber) -> Vec<u8> {
    let mut header = Vec::with_capacity(BLOCK_BYTES);
    header.extend_from_slice(MAGIC);
    header.extend_from_slice(&FORMAT.to_be_bytes());
    header.extend_from_slice(&number.number.to_be_bytes());
    header.extend_from_slice(&number.generation.to_be_bytes());
    header.extend_from_slice(&crc32c::crc32c(&header).to_be_bytes());
    header.resize(BLOCK_BYTES, 0);
    header
}

/// Reads the records of a file of any size, stopping at the first invalid record. Returns a description of any damage.
/// A torn last write does not count as damage.
pub(super) async fn read(
    file: &File,
    mut on_record: impl FnMut(PartitionId, EpochChange),
) -> Result<Option<String>, DiskError> {
    if let Some(damage) = damage_of_header(&file.read_at(0, BLOCK_BYTES).await?) {
        return Ok(Some(damage.to_owned()));
    }
    // Index of the first invalid record, once found.
    let mut end = None;
    let mut position = BLOCK_BYTES as u64;
    loop {
        let piece = file.read_at(position, READ_BYTES).await?;
        let first = (position as usize - BLOCK_BYTES) / RECORD_BYTES;
        for (place, record) in (first..).zip(piece.as_chunks::<RECORD_BYTES>().0) {
            match (decode(record), end) {
                (Some((id, change)), None) => on_record(id, change),
                (None, None) => end = Some(place),
                // A torn last write may have lost its first sectors and kept later ones. A valid record beyond the
                // reach of a single write means that the file is damaged.
                (Some(_), Some(end)) if place >= end + RECORDS_PER_WRITE_MAX => {
                    return Ok(Some(format!("record {end} is damaged, and later ones are not")));
                }
                (Some(_) | None, Some(_)) => {}
            }
        }
        if piece.len() < READ_BYTES {
            return Ok(None);
        }
        position += READ_BYTES as u64;
    }
}

fn damage_of_header(block: &[u8]) -> Option<&'static str> {
    let Some((header, _)) = block.split_first_chunk::<HEADER_BYTES>() else { return Some("it is too short") };
    let (checked, crc) = header.split_at(HEADER_BYTES - 4);
    if !checked.starts_with(MAGIC) || crc != crc32c::crc32c(checked).to_be_bytes() {
        Some("its header is damaged")
    } else if checked[8..12] != FORMAT.to_be_bytes() {
        Some("it is of a format that this release does not know")
    } else {
        None
    }
}
