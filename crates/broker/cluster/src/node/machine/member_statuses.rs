//! Records what the other members have told this node about their metadata. Members are named by their raft ids.
//!
//! *Invariants*: only connected members have a status. Each query compares a status with the image that it is given, so
//! its answer is never outdated.
//! *Not here*: what the node does about the statuses (`restore`).

use std::collections::{BTreeMap, BTreeSet};

use metadata::image::{HistoryRelation, Image};

use crate::peer::status::NodeStatus;

#[derive(Default)]
pub(super) struct MemberStatuses {
    /// The latest status of each connected member. A member older than protocol version 7 has the default status.
    latest: BTreeMap<u64, NodeStatus>,
    /// The members that *disown* this node: their metadata has another history, in which this node is no member.
    disowning: BTreeSet<u64>,
    /// The members whose metadata could not be reconciled with this node's at the last [`Self::update_conflicts`].
    conflicting: BTreeSet<u64>,
}

impl MemberStatuses {
    /// Records a member's status, or with `None`, that the member is no longer connected.
    pub(super) fn set(&mut self, raft_id: u64, status: Option<NodeStatus>) {
        match status {
            Some(status) => self.latest.insert(raft_id, status),
            None => self.latest.remove(&raft_id),
        };
    }

    /// How a member's metadata relates to `image`. A member that is not connected counts as having the same history.
    pub(super) fn relation_of(&self, raft_id: u64, image: &Image) -> HistoryRelation {
        self.latest.get(&raft_id).map_or(HistoryRelation::Same, |status| status.relation_to(image))
    }

    /// The status of a member, if the member is connected and its metadata has the same history as `image`.
    pub(super) fn of_same_history(&self, raft_id: u64, image: &Image) -> Option<&NodeStatus> {
        self.latest.get(&raft_id).filter(|status| status.relation_to(image) == HistoryRelation::Same)
    }

    /// The connected members whose metadata has the same history as `image`, with their statuses.
    pub(super) fn all_of_same_history(&self, image: &Image) -> impl Iterator<Item = (u64, &NodeStatus)> {
        self.latest.keys().filter_map(move |raft_id| Some((*raft_id, self.of_same_history(*raft_id, image)?)))
    }

    /// Records that a member disowns this node. Returns how many members do so now.
    pub(super) fn add_disowning(&mut self, raft_id: u64) -> usize {
        self.disowning.insert(raft_id);
        self.disowning.len()
    }

    /// Records that a member does not disown this node. Returns whether it did so before.
    pub(super) fn remove_disowning(&mut self, raft_id: u64) -> bool {
        self.disowning.remove(&raft_id)
    }

    pub(super) fn is_disowning(&self, raft_id: u64) -> bool {
        self.disowning.contains(&raft_id)
    }

    /// The members that disown this node, although `image` still lists them as members.
    pub(super) fn disowning_members(&self, image: &Image) -> impl Iterator<Item = u64> {
        self.disowning.iter().copied().filter(move |raft_id| image.member(*raft_id).is_some())
    }

    /// Whether the history of a member's metadata makes this node ignore the member's raft messages. With
    /// `accepts_successor`, this node would give up its metadata for the result of a `recover-metadata` on that member.
    pub(super) fn has_conflicting_history(&self, raft_id: u64, image: &Image, accepts_successor: bool) -> bool {
        match self.relation_of(raft_id, image) {
            // A member from before a recovery has older terms, so it has no effect on raft. This node must answer it,
            // so that it gets the snapshot.
            HistoryRelation::Same | HistoryRelation::Predecessor => false,
            HistoryRelation::Diverged => true,
            HistoryRelation::Successor => !accepts_successor,
        }
    }

    /// Finds the members that have a conflicting history, or that disown this node. Returns those that are new since
    /// the last call. `accepts_successor` is asked for each member, as in [`Self::has_conflicting_history`].
    pub(super) fn update_conflicts(&mut self, image: &Image, accepts_successor: impl Fn(u64) -> bool) -> Vec<u64> {
        let connected = self.latest.keys().copied();
        let by_history = connected.filter(|id| self.has_conflicting_history(*id, image, accepts_successor(*id)));
        let conflicting: BTreeSet<u64> = by_history.chain(self.disowning_members(image)).collect();
        let new = conflicting.difference(&self.conflicting).copied().collect();
        self.conflicting = conflicting;
        new
    }

    /// The number of members that the last [`Self::update_conflicts`] has found.
    pub(super) fn conflict_count(&self) -> usize {
        self.conflicting.len()
    }
}
