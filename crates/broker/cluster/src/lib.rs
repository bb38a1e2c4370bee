//! Joins brokers into a cluster: their connections (`peer`), and the raft group that agrees on changes of the metadata.
//! Each change produces a new image of the metadata, and every shard receives that image.
//!
//! *Which core*: metadata; images are read on every core.
//! *Invariants*: nothing else stores this metadata; a request is answered only after its change is committed, applied,
//! and acknowledged by every subscriber.
//! *Not here*: what the metadata is, and how the controller decides (the crate `metadata`); records.
//!
//! ```text
//! request -> controller (over image + what is proposed) -> change -> raft -> raft_log (flushed) -> committed
//!         -> image.apply = image + delta -> publish -> acknowledged by every subscriber -> reply
//! ```

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

pub mod archive;
pub mod limits;
pub mod node;
pub mod peer;
pub mod publish;
pub mod quorum;
pub mod raft_log;
