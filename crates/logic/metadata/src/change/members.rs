//! The change of one member of the metadata group.
//!
//! *Which core*: metadata. Pure.
//! *Why* one member at a time: any majority before such a change overlaps any majority after it, so raft needs no joint
//! consensus.

use model::Id;

use super::{Action, Change};

/// See [`Action::ChangeMember`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ChangeMember {
    #[prost(enumeration = "MemberStep", tag = "1")]
    pub step: i32,
    #[prost(uint64, tag = "2")]
    pub raft_id: u64,
    #[prost(int32, tag = "3")]
    pub node: i32,
    /// Absent only for an initial voter that has never connected.
    #[prost(message, optional, tag = "4")]
    pub directory_id: Option<Id>,
    /// [`crate::image::Image::seats`] from now on.
    #[prost(int32, repeated, tag = "5")]
    pub seats: Vec<i32>,
}

/// A member goes from nothing to learner to voter, and back the same way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum MemberStep {
    Admit = 0,
    Promote = 1,
    Demote = 2,
    /// Only a learner is removed. A voter that is removed at once exits, while the others may still need its vote
    /// because they do not know yet that the removal is committed.
    Remove = 3,
}

/// See [`Action::SetSeats`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetSeats {
    /// [`crate::image::Image::seats`] from now on.
    #[prost(int32, repeated, tag = "1")]
    pub seats: Vec<i32>,
    /// Absent if the seats are the goal.
    #[prost(message, optional, tag = "2")]
    pub goal: Option<VoterGoal>,
    /// Whether an operator has chosen the voters. That is never taken back.
    #[prost(bool, tag = "3")]
    pub are_chosen: bool,
}

/// The voters that a cluster had before one of them was removed or began to move, and should have again.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct VoterGoal {
    #[prost(uint32, tag = "1")]
    pub count: u32,
    /// The site of each; empty in a cluster without sites.
    #[prost(string, repeated, tag = "2")]
    pub sites: Vec<String>,
}

impl Change {
    /// The change of a member, if this is one.
    pub fn of_member(&self) -> Option<&ChangeMember> {
        match &self.action {
            Some(Action::ChangeMember(change)) => Some(change),
            _ => None,
        }
    }
}
