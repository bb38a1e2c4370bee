//! Metadata: one raft group agrees on changes, each change produces a new image, and every shard receives the image.
//!
//! *Which core*: metadata; images are read on every core.
//! *Invariants*: nothing else stores this metadata; a request is answered only after its change is committed, applied,
//! and acknowledged by every subscriber.
//! *Not here*: records, consumer offsets, sockets.
//!
//! ```text
//! request -> controller (over image + what is proposed) -> change -> raft -> raft_log (flushed) -> committed
//!         -> image.apply = image + delta -> publish -> acknowledged by every subscriber -> reply
//! ```

pub(crate) mod archive;
pub mod change;
pub mod controller;
pub mod image;
pub(crate) mod node;
pub(crate) mod publish;
pub mod quorum;
pub mod raft_log;
pub mod request;
pub(crate) mod wait;
