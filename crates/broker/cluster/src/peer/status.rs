//! What a member tells the others about its metadata.
//!
//! *Which core*: metadata. *Invariants*: a status may be outdated, but it was true of the process that sent it.
//! *Not here*: what follows from it (`node::machine::restore`).

use std::collections::BTreeMap;

use metadata::image::{History, HistoryRelation, Image};

/// The part of a status whose changes are sent to the other members.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct StatusKey {
    /// The history's id, and the jumps of the index: a recovery below the level of histories changes only those.
    pub(crate) history: (u64, u64),
    pub(crate) term_id: Option<u64>,
    pub(crate) is_copy: bool,
    /// The sum of the voters' raft ids.
    pub(crate) voters: u64,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NodeStatus {
    /// Random, and new at each start.
    #[prost(fixed64, tag = "1")]
    pub process_id: u64,
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// The last entry of its log.
    #[prost(message, required, tag = "3")]
    pub last: EntryId,
    /// The last entry of its image.
    #[prost(message, required, tag = "4")]
    pub applied: EntryId,
    #[prost(message, required, tag = "5")]
    pub history: History,
    /// Whether its directory is a copy that has not caught up yet.
    #[prost(bool, tag = "6")]
    pub is_copy: bool,
    #[prost(bool, tag = "7")]
    pub has_controller: bool,
    /// By raft id, the index of the registration of each voter that is unfenced, and so has had that entry on its disk.
    #[prost(btree_map = "uint64, uint64", tag = "8")]
    pub serving: BTreeMap<u64, u64>,
    /// By raft id, the broker id of each voter.
    #[prost(btree_map = "uint64, int32", tag = "9")]
    pub voters: BTreeMap<u64, i32>,
}

/// Ordered as raft orders logs in an election.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct EntryId {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    #[prost(uint64, tag = "2")]
    pub index: u64,
}

impl NodeStatus {
    /// How this member's metadata relates to `image`.
    pub fn relation_to(&self, image: &Image) -> HistoryRelation {
        image.compare_history(self.applied.index, &self.history)
    }
}
