//! What the leader of a partition decides for a share group (KIP-932). Pure.
//!
//! A [`Queue`] has the state of each record. A [`Line`] has the sessions, and decides which of them gets how many.
//! ```text
//! new --acquire--> locked --accept, reject--> finished
//!                   ^  | release, expiry, close    ^
//!           acquire |  v                           |
//!                 available --delivery limit, deletion
//! ```
//! *Not here*: reading the log and storing the progress (`shard::queues`), members and assignments (`groups`).

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

mod line;
mod queue;
#[cfg(test)]
mod tests;

use std::ops::Range;

use model::ShardId;

pub use line::Line;
pub use queue::{Demand, Grant, NotHeld, Queue, Tally};

/// A share session: the shard of its connection, and a number that this shard uses only once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Holder(pub ShardId, pub u64);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    pub offsets: Range<i64>,
    pub verdict: Verdict,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The offset has no record.
    Gap,
    Accept,
    Release,
    Reject,
    Renew,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcquireMode {
    /// The client takes more records than it has asked for, up to the end of a batch.
    BatchOptimized,
    RecordLimit,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    pub offsets: Range<i64>,
    /// 1 for the first delivery.
    pub count: u16,
}
