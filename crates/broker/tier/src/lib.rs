//! The objects in which tiered storage keeps a partition's older records: their names and formats, searches, retention
//! and removal. A *tier* is what the metadata holds of those objects. See `docs/internals/tiering.md`.
//!
//! *Which core*: any.
//! *Invariants*: an object never changes, and is checked when it is read. Only `destroy` removes objects.
//! *Not here*: when anything happens, and committing it (the shard); the bytes of a block (`storage::log::Block`).

mod cache;
pub mod destroy;
pub mod find;
mod folder;
mod list;
mod manifest;
mod name;
pub mod retain;
mod search;
mod signs;
#[cfg(test)]
mod tests;

use std::ops::Range;

pub use cache::ListCache;
pub use folder::{Folder, Part};
pub use list::{Entry, List, Location, Origin};
pub use name::{Kind, Name, Writer};
use remote_store::StoreError;
pub use search::Place;
pub use signs::Signs;

#[derive(Clone, Debug, thiserror::Error)]
pub enum TierError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("this broker has no store: start it with the same --remote-storage as the others")]
    NoStore,
    #[error(
        "the object {key} is {flaw}: put it back, or give up the records below offset {end_offset} with \
         `chronik topic trim`"
    )]
    Damaged { key: String, flaw: &'static str, end_offset: i64 },
    /// See [`Folder::rebuild_manifest`].
    #[error("the list of uploads {key} is {flaw}")]
    Unlisted { key: String, flaw: &'static str },
    #[error("broker {broker} uses {theirs}, but this one uses {ours}: start all with the same --remote-storage")]
    OtherStore { broker: i32, theirs: String, ours: String },
    #[error("neither the log nor the store has the offsets {}-{}: consumers must seek past them", .0.start, .0.end - 1)]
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
