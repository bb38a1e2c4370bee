//! Snapshot files: a metadata image, the last raft entry that it includes, and the raft group's members at that entry.
//!
//! *Which core*: metadata; images are encoded outside the executor.
//! *Invariants*: a file under its final name is complete (written under another name, flushed, renamed, directory
//! flushed), and a CRC protects its content.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use prost::Message as _;
use raft::eraftpb::ConfState;
use storage::disk::{DirEntry, Disk, DiskError, SMALL_FILE_BYTES_MAX};

use super::OpenError;
use super::record::ConfRecord;
use super::tail::SnapshotImage;

const MAGIC: &[u8; 8] = b"CkSnap\0\x01";
const HEADER_BYTES: usize = 16;
const NAME_PREFIX: &str = "snapshot-";

#[derive(Clone, PartialEq, prost::Message)]
struct SnapshotRecord {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(message, required, tag = "3")]
    conf_state: ConfRecord,
    #[prost(bytes = "bytes", tag = "4")]
    image: Bytes,
}

/// The name of the snapshot that ends with entry `index`.
pub fn file_name(index: u64) -> String {
    format!("{NAME_PREFIX}{index:020}")
}

pub(crate) fn snapshot_path(dir: &Path, index: u64) -> PathBuf {
    dir.join(file_name(index))
}

/// The index in a snapshot's file name.
pub(crate) fn index_in_name(name: &str) -> Option<u64> {
    name.strip_prefix(NAME_PREFIX).filter(|digits| digits.len() == 20)?.parse().ok()
}

/// The index of the newest snapshot among a directory's entries.
pub fn newest(entries: &[DirEntry]) -> Option<u64> {
    entries.iter().filter_map(|entry| index_in_name(&entry.name)).max()
}

/// Maximum size of an image in a snapshot, in bytes: a larger file could not be read back. The rest of the file is
/// small.
pub(crate) const IMAGE_BYTES_MAX: usize = SMALL_FILE_BYTES_MAX as usize - (1 << 20);

/// Writes a snapshot, durably.
///
/// # Errors
/// A disk operation failed; retry after a resource shortage. A snapshot larger than [`SMALL_FILE_BYTES_MAX`] is
/// rejected.
pub async fn write(disk: &Disk, dir: &Path, snapshot: &SnapshotImage) -> Result<(), DiskError> {
    let path = snapshot_path(dir, snapshot.index);
    let contents = to_bytes(snapshot);
    if contents.len() as u64 > SMALL_FILE_BYTES_MAX {
        let reason = format!("a snapshot of {} bytes is above {SMALL_FILE_BYTES_MAX}", contents.len());
        return Err(DiskError { operation: "write", path, reason: storage::disk::DiskErrorReason::Io(reason) });
    }
    disk.replace_small(&path, &contents).await
}

/// Reads a snapshot back.
///
/// # Errors
/// Disk errors, or [`OpenError::Corrupt`].
pub async fn read(disk: &Disk, dir: &Path, index: u64) -> Result<SnapshotImage, OpenError> {
    let path = snapshot_path(dir, index);
    let bytes = disk.read_small(&path).await?;
    let snapshot = from_bytes(&bytes).map_err(|reason| OpenError::corrupt(&path, 0, reason))?;
    if snapshot.index == index {
        return Ok(snapshot);
    }
    Err(OpenError::corrupt(&path, 0, format!("its content is the snapshot at {}", snapshot.index)))
}

/// Removes the snapshots before the one at `index`.
///
/// # Errors
/// Disk errors; the remaining snapshots are removed next time.
pub(crate) async fn remove_older(disk: &Disk, dir: &Path, index: u64) -> Result<(), DiskError> {
    for entry in disk.list(dir).await? {
        if index_in_name(&entry.name).is_some_and(|other| other < index) {
            disk.remove(&dir.join(&entry.name)).await?;
        }
    }
    disk.sync_dir(dir).await
}

/// Removes the files of unfinished snapshots. Call it only while no snapshot is being written.
///
/// # Errors
/// Disk errors.
pub(crate) async fn remove_unfinished(disk: &Disk, dir: &Path) -> Result<(), DiskError> {
    for entry in disk.list(dir).await? {
        if entry.name.starts_with(NAME_PREFIX) && index_in_name(&entry.name).is_none() {
            disk.remove(&dir.join(&entry.name)).await?;
        }
    }
    Ok(())
}

/// Encodes a snapshot file: `MAGIC, payload bytes u32, CRC-32C u32, payload`; integers are little-endian.
pub fn to_bytes(snapshot: &SnapshotImage) -> Vec<u8> {
    let record = SnapshotRecord {
        index: snapshot.index,
        term: snapshot.term,
        conf_state: ConfRecord::from(&snapshot.conf_state),
        image: snapshot.image.clone(),
    };
    let payload = record.encode_to_vec();
    let mut bytes = Vec::with_capacity(HEADER_BYTES + payload.len());
    bytes.extend(MAGIC);
    bytes.extend(u32::try_from(payload.len()).unwrap_or(u32::MAX).to_le_bytes());
    bytes.extend(crc32c::crc32c(&payload).to_le_bytes());
    bytes.extend(payload);
    bytes
}

/// Decodes a snapshot file.
///
/// # Errors
/// The file is invalid; the error says why. The image inside the file is not validated.
pub fn from_bytes(bytes: &[u8]) -> Result<SnapshotImage, String> {
    let (header, payload) = bytes.split_at_checked(HEADER_BYTES).ok_or("shorter than its header")?;
    if &header[..8] != MAGIC {
        return Err("no snapshot of a format that this build knows".to_owned());
    }
    let word = |at: usize| u32::from_le_bytes(header[at..at + 4].try_into().expect("four bytes"));
    if payload.len() as u64 != u64::from(word(8)) {
        return Err(format!("{} bytes where {} should follow the header", payload.len(), word(8)));
    }
    if crc32c::crc32c(payload) != word(12) {
        return Err("its checksum does not match its bytes".to_owned());
    }
    let record = SnapshotRecord::decode(payload).map_err(|error| error.to_string())?;
    let conf_state = ConfState::from(record.conf_state);
    Ok(SnapshotImage { index: record.index, term: record.term, conf_state, image: record.image })
}
