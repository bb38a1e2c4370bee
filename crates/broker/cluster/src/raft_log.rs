//! The raft log: entries, votes and snapshots of the metadata group, on disk and partly in memory.
//!
//! *Which core*: metadata.
//! *Invariants*: raft is told that something is persisted only after its flush. A record has the entries and the hard
//! state of one `Ready`, so that a vote and the entries that belong to it are written together or not at all. Only one
//! write is in flight; the next begins after its flush. Only zeros follow the last record. Inconsistent state is
//! refused, with its path and position.
//! *Not here*: when to write (`node`), what the entries mean (`change`, `image`).
//! *Why* a separate log format: a metadata commit takes one small write into pre-zeroed space, and one flush.
//! *Why* our own messages: a crafted message can crash the codec of raft's own types (RUSTSEC-2024-0437). So bytes from
//! outside are decoded as the messages in `record`, and then converted.
//!
//! ```text
//! <dir>/raft.log                records from byte 0, then zeros
//! <dir>/raft.log.new            the next raft.log, until it is renamed
//! <dir>/snapshot-<index, 20 digits>
//! <dir>/original-<birth>, duplicate    see `origin`
//! <dir>/replaced-<index>/              see `replace`
//!
//! record, aligned to 32 bytes so that its header lies in one sector (integers little-endian)
//!  0 magic u32         8 number u64, from 0      24 CRC-32C of the payload u32
//!  4 payload bytes u32 16 write u64, from 1;     28 CRC-32C of bytes 0..28 u32
//!                         bit 63: last record    32 payload (prost), zeros to the next multiple of 32
//! ```
//! The first record names the voter and the last entry before this log (see [`record::LogStart`]). All records of one
//! write have the number of that write, and the last of them is marked. That distinguishes a torn write from
//! corruption: after a torn write there is no later one, and at least one of its sectors is still zeros.

use std::path::{Path, PathBuf};

use metadata::image::ImageError;
use model::BrokerId;
use storage::disk::DiskError;
use uuid::Uuid;

pub mod open;
pub mod origin;
pub mod record;
pub mod recovery;
pub(crate) mod replace;
mod scan;
pub mod snapshot;
pub mod tail;
pub(crate) mod wal;

#[cfg(test)]
mod tests;

/// Maximum size of a record's payload, in bytes: three times the size limit for uncommitted entries.
pub(crate) const RECORD_BYTES_MAX: usize = 48 << 20;

/// The identity of a node. It must never change: with a different data directory, a broker is a different voter
/// (KIP-853).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub cluster_id: String,
    pub node_id: BrokerId,
    pub directory_id: Uuid,
}

/// Why the raft log cannot be opened. None of these errors is repaired automatically.
#[derive(Clone, Debug, thiserror::Error)]
pub enum OpenError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// Data was damaged after it had been flushed.
    #[error("{path} is corrupt at byte {position}: {reason}", path = path.display())]
    Corrupt { path: PathBuf, position: u64, reason: String },
    /// The state contradicts itself, or a part of it is missing.
    #[error("raft state in {dir} is inconsistent: {reason}", dir = dir.display())]
    Inconsistent { dir: PathBuf, reason: String },
    #[error("{dir} belongs to {found:?}, not to {expected:?}", dir = dir.display())]
    Foreign { dir: PathBuf, found: Box<Identity>, expected: Box<Identity> },
    #[error("{path}: {source}", path = path.display())]
    Image { path: PathBuf, source: ImageError },
    /// There is no state, and no initial voters were given.
    #[error("{dir} holds no raft state, and this node was not told to bootstrap", dir = dir.display())]
    Empty { dir: PathBuf },
}

impl OpenError {
    /// Whether disk space or another resource has run out, which may pass.
    pub fn is_shortage(&self) -> bool {
        matches!(self, OpenError::Disk(error) if error.is_shortage())
    }

    fn corrupt(path: &Path, position: u64, reason: impl Into<String>) -> OpenError {
        OpenError::Corrupt { path: path.to_owned(), position, reason: reason.into() }
    }

    fn inconsistent(dir: &Path, reason: impl Into<String>) -> OpenError {
        OpenError::Inconsistent { dir: dir.to_owned(), reason: reason.into() }
    }
}
