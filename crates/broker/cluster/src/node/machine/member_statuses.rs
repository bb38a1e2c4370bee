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
    /// The latest status of each connected member.
    latest_by_raft_id: BTreeMap<u64, NodeStatus>,
    /// The members whose metadata has another history than this node's, in which this node is not a member.
    excluding_us: BTreeSet<u64>,
    /// The members whose metadata could not be reconciled with this node's at the last [`Self::update_conflicts`].
    conflicting_members: BTreeSet<u64>,
}

impl MemberStatuses {
    /// Records a member's status, or with `None`, that the member is no longer connected.
    pub(super) fn set(&mut self, raft_id: u64, status: Option<NodeStatus>) {
        match status {
            Some(status) => self.latest_by_raft_id.insert(raft_id, status),
            None => self.latest_by_raft_id.remove(&raft_id),
        };
    }

    /// How a member's metadata relates to `image`. A member that is not connected counts as having the same history.
    pub(super) fn history_relation(&self, raft_id: u64, image: &Image) -> HistoryRelation {
        self.latest_by_raft_id.get(&raft_id).map_or(HistoryRelation::Same, |status| status.relation_to(image))
    }

    /// The status of a member, if the member is connected and its metadata has the same history as `image`.
    pub(super) fn status_if_same_history(&self, raft_id: u64, image: &Image) -> Option<&NodeStatus> {
        self.latest_by_raft_id.get(&raft_id).filter(|status| status.relation_to(image) == HistoryRelation::Same)
    }

    /// The connected members whose metadata has the same history as `image`, with their statuses.
    pub(super) fn statuses_with_same_history(&self, image: &Image) -> impl Iterator<Item = (u64, &NodeStatus)> {
        self.latest_by_raft_id
            .keys()
            .filter_map(move |raft_id| Some((*raft_id, self.status_if_same_history(*raft_id, image)?)))
    }

    /// Records that a member's metadata has another history, in which this node is not a member. Returns for how many
    /// members that is now recorded.
    pub(super) fn note_excludes_us(&mut self, raft_id: u64) -> usize {
        self.excluding_us.insert(raft_id);
        self.excluding_us.len()
    }

    /// Undoes [`Self::note_excludes_us`] for a member. Returns whether that had been recorded.
    pub(super) fn clear_excludes_us(&mut self, raft_id: u64) -> bool {
        self.excluding_us.remove(&raft_id)
    }

    pub(super) fn excludes_us(&self, raft_id: u64) -> bool {
        self.excluding_us.contains(&raft_id)
    }

    /// The members whose metadata excludes this node from the cluster, although `image` still lists them as members.
    pub(super) fn members_excluding_us(&self, image: &Image) -> impl Iterator<Item = u64> {
        self.excluding_us.iter().copied().filter(move |raft_id| image.member(*raft_id).is_some())
    }

    /// Whether this node must ignore a member's raft messages, because the member's metadata has a conflicting history.
    /// Metadata that `recover-metadata` has produced on that member conflicts unless `accepts_recovered_metadata` is
    /// set.
    pub(super) fn has_conflicting_history(
        &self,
        raft_id: u64,
        image: &Image,
        accepts_recovered_metadata: bool,
    ) -> bool {
        match self.history_relation(raft_id, image) {
            // A predecessor still has the metadata from before a `recover-metadata`. Its terms are older, so its
            // messages cannot affect raft. This node must answer it, so that it gets a snapshot of the recovered
            // metadata.
            HistoryRelation::Same | HistoryRelation::Predecessor => false,
            HistoryRelation::Diverged => true,
            HistoryRelation::Successor => !accepts_recovered_metadata,
        }
    }

    /// Finds the members that have a conflicting history, or whose metadata excludes this node. Returns those that are
    /// new since the last call. `accepts_recovered_metadata` gives each member's argument for
    /// [`Self::has_conflicting_history`].
    pub(super) fn update_conflicts(
        &mut self,
        image: &Image,
        accepts_recovered_metadata: impl Fn(u64) -> bool,
    ) -> Vec<u64> {
        let connected = self.latest_by_raft_id.keys().copied();
        let by_history =
            connected.filter(|id| self.has_conflicting_history(*id, image, accepts_recovered_metadata(*id)));
        let conflicting_members: BTreeSet<u64> = by_history.chain(self.members_excluding_us(image)).collect();
        let new = conflicting_members.difference(&self.conflicting_members).copied().collect();
        self.conflicting_members = conflicting_members;
        new
    }

    /// The number of members that the last [`Self::update_conflicts`] has found.
    pub(super) fn conflict_count(&self) -> usize {
        self.conflicting_members.len()
    }
}
