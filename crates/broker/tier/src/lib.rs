//! The objects in which tiered storage keeps a partition's older records: their names and formats, searches, retention
//! and removal. A *tier* is what the metadata holds of those objects. See `docs/internals/tiering.md`.
//!
//! *Which core*: any.
//! *Invariants*: an object never changes, and is checked when it is read. Only `destroy` removes objects, and only
//! those that `remover` allows.
//! *Not here*: when anything happens, and committing it (the shard); the bytes of a block (`storage::log::Block`).

mod ancestry;
mod cache;
pub mod destroy;
pub mod find;
mod folder;
mod heads;
pub mod identity;
mod list;
mod manifest;
mod name;
mod offsets;
mod relist;
mod remover;
pub mod retain;
mod search;
mod signs;
#[cfg(test)]
mod tests;

use std::ops::Range;

pub use ancestry::FolderOwners;
pub use cache::ListCache;
pub use folder::{Folder, Part};
pub use list::{Ancestor, Entry, List, Location, Origin};
pub use manifest::Layout;
pub use name::{Attempt, Kind, Name, owner};
pub use offsets::Offsets;
pub use relist::{Relister, Unfolded};
use remote_store::StoreError;
pub use remover::Remover;
pub use search::Place;
pub use signs::Signs;

#[derive(Clone, Debug, thiserror::Error)]
pub enum TierError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("this broker has no store: start it with the same --remote-storage as the others")]
    NoStore,
    #[error(
        "{url} is not this cluster's store{}: correct --remote-storage, or mount the store. If you are moving the \
         store, copy its newest objects. If it has lost them for good, create the empty object {consent_key} in it",
        .known_url.as_ref().map(|url| format!(", which is {url}")).unwrap_or_default()
    )]
    WrongStore { url: String, known_url: Option<String>, consent_key: String },
    /// A part or the index of an upload is missing or damaged.
    #[error("the object {key} is {flaw}")]
    Damaged { key: String, flaw: &'static str, end_offset: i64 },
    /// An object that lists uploads (a manifest, a volume or a page) is missing or damaged. The uploaded records
    /// themselves may still be in the store.
    #[error("the list of uploads {key} is {flaw}")]
    Unlisted { key: String, flaw: &'static str, end_offset: i64 },
    #[error("broker {broker} uses {theirs}, but this one uses {ours}: start all with the same --remote-storage")]
    OtherStore { broker: i32, theirs: String, ours: String },
    #[error("neither the log nor the store has the offsets {}-{}", .0.start, .0.end - 1)]
    Lost(Range<i64>),
    #[error(
        "a copy of this cluster, or its original, has written {0}, so nothing is removed from that folder: once the \
         other is gone for good, set remote.log.delete.inherited=true on the topic"
    )]
    Shared(String),
    #[error(
        "a copy of this cluster, or its original, has written {0}, so nothing is removed from the store: once the other \
         is gone for good, delete that object"
    )]
    Twin(String),
}

impl TierError {
    /// An offset that cannot be read, if the store has answered that an object is missing, or has sent a damaged one.
    pub fn flawed_offset(&self) -> Option<i64> {
        match self {
            TierError::Damaged { end_offset, .. } | TierError::Unlisted { end_offset, .. } => Some(end_offset - 1),
            TierError::Lost(offsets) => Some(offsets.start),
            _ => None,
        }
    }
}

/// Returns `None` if the read has shown that its object is missing or damaged. Other errors prove nothing about the
/// object, and are passed on.
pub fn intact<T>(read: Result<T, TierError>) -> Result<Option<T>, TierError> {
    match read {
        Err(error) if error.flawed_offset().is_some() => Ok(None),
        read => read.map(Some),
    }
}
