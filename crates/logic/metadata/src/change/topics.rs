//! The changes of topics and their partitions.
//!
//! *Which core*: metadata. Pure.

use std::collections::BTreeMap;

use model::{Id, PartitionId};

use crate::image::{Listing, Tier};

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PartitionRecord {
    /// The partition's index within the topic, from 0.
    #[prost(int32, tag = "1")]
    pub partition: i32,
    /// The brokers that have a replica, the preferred leader first.
    #[prost(int32, repeated, tag = "2")]
    pub replicas: Vec<i32>,
    #[prost(int32, repeated, tag = "3")]
    pub isr: Vec<i32>,
    /// The leading broker, or [`super::NO_LEADER`].
    #[prost(sint32, tag = "4")]
    pub leader: i32,
    #[prost(int32, tag = "5")]
    pub leader_epoch: i32,
    /// Incremented by every change of this record.
    #[prost(int32, tag = "6")]
    pub partition_epoch: i32,
    /// Eligible leader replicas: they may lead if no in-sync replica can (KIP-966).
    #[prost(int32, repeated, tag = "7")]
    pub elr: Vec<i32>,
    /// Replicas whose logs have failed since their brokers last registered.
    #[prost(int32, repeated, tag = "8")]
    pub offline: Vec<i32>,
    /// The leader epoch that began with the last unclean election; 0: there was none. Builds before level 6 drop it.
    #[prost(int32, tag = "9")]
    pub unclean_epoch: i32,
    /// See [`crate::image::Partition::stride`].
    #[prost(uint32, tag = "10")]
    pub stride: u32,
    /// See [`crate::image::Partition::removing`].
    #[prost(int32, repeated, tag = "11")]
    pub removing: Vec<i32>,
    /// See [`crate::image::Partition::original`]. The replicas that it does not name are being added.
    #[prost(int32, repeated, tag = "12")]
    pub original: Vec<i32>,
    /// See [`crate::image::Partition::reassigned_epoch`].
    #[prost(int32, tag = "13")]
    pub reassigned_epoch: i32,
    /// See [`crate::image::Partition::asynchronous`].
    #[prost(int32, repeated, tag = "14")]
    pub asynchronous: Vec<i32>,
    /// See [`crate::image::Partition::copying`].
    #[prost(int32, repeated, tag = "15")]
    pub copying: Vec<i32>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TopicRecord {
    /// The topic's id; it never changes.
    #[prost(message, required, tag = "1")]
    pub id: Id,
    #[prost(string, tag = "2")]
    pub name: String,
    /// Partitions 0, 1, 2, ... in order.
    #[prost(message, repeated, tag = "3")]
    pub partitions: Vec<PartitionRecord>,
    /// Configs that differ from the defaults, by name.
    #[prost(btree_map = "string, string", tag = "4")]
    pub configs: BTreeMap<String, String>,
    /// The prefix of the partition directory names, if it differs from the topic's name.
    #[prost(string, optional, tag = "5")]
    pub directory: Option<String>,
    /// See [`crate::image::Topic::restored_from`].
    #[prost(message, optional, tag = "6")]
    pub restored_from: Option<Id>,
    /// By partition. A new topic has tiers only if it is restored.
    #[prost(btree_map = "int32, message", tag = "7")]
    pub tiers: BTreeMap<i32, Tier>,
    #[prost(message, optional, tag = "8")]
    pub listing: Option<Listing>,
    /// See [`crate::image::Topic::is_pinned`].
    #[prost(bool, tag = "9")]
    pub is_pinned: bool,
}

/// See [`super::Action::CreateTopics`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CreateTopics {
    #[prost(message, repeated, tag = "1")]
    pub topics: Vec<TopicRecord>,
}

/// See [`super::Action::DeleteTopics`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeleteTopics {
    #[prost(message, repeated, tag = "1")]
    pub ids: Vec<Id>,
    /// See [`crate::image::PurgedTier::at_ms`]; 0 if none of the topics leaves one.
    #[prost(int64, tag = "2")]
    pub at_ms: i64,
}

/// See [`super::Action::SetTiers`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetTiers {
    #[prost(message, repeated, tag = "1")]
    pub tiers: Vec<TierChange>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TierChange {
    #[prost(message, required, tag = "1")]
    pub topic_id: Id,
    #[prost(int32, tag = "2")]
    pub partition: i32,
    #[prost(message, required, tag = "3")]
    pub tier: Tier,
}

impl TierChange {
    pub fn id(&self) -> PartitionId {
        PartitionId { topic_id: self.topic_id.into(), partition: self.partition }
    }
}

/// See [`super::Action::HideTopics`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HideTopics {
    #[prost(message, repeated, tag = "1")]
    pub ids: Vec<Id>,
    /// See [`crate::image::Topic::deleted_at_ms`].
    #[prost(int64, tag = "2")]
    pub at_ms: i64,
}

/// See [`super::Action::UndeleteTopic`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UndeleteTopic {
    #[prost(message, required, tag = "1")]
    pub id: Id,
    #[prost(string, tag = "2")]
    pub name: String,
    /// See [`Listing::aliases`].
    #[prost(message, optional, tag = "3")]
    pub alias: Option<Id>,
    /// All partitions begin one new leader epoch, which is at least this one.
    #[prost(int32, optional, tag = "4")]
    pub epoch_floor: Option<i32>,
}

/// See [`super::Action::RenameTopic`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RenameTopic {
    #[prost(message, required, tag = "1")]
    pub id: Id,
    #[prost(string, tag = "2")]
    pub name: String,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NewPartitions {
    #[prost(message, required, tag = "1")]
    pub topic_id: Id,
    /// The new partitions, in order; their indexes follow those of the existing ones.
    #[prost(message, repeated, tag = "2")]
    pub partitions: Vec<PartitionRecord>,
    /// Whether the topic is pinned from now on, if it was not.
    #[prost(bool, tag = "3")]
    pub pins: bool,
}

/// See [`super::Action::CreatePartitions`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CreatePartitions {
    #[prost(message, repeated, tag = "1")]
    pub topics: Vec<NewPartitions>,
}

/// A partition's new record; its partition epoch is one above the current one.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PartitionChange {
    #[prost(message, required, tag = "1")]
    pub topic_id: Id,
    #[prost(message, required, tag = "2")]
    pub partition: PartitionRecord,
}

/// See [`super::Action::ChangePartitions`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ChangePartitions {
    /// Each partition occurs at most once.
    #[prost(message, repeated, tag = "1")]
    pub partitions: Vec<PartitionChange>,
    /// Only for log messages.
    #[prost(enumeration = "Reason", tag = "2")]
    pub reason: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum Reason {
    /// No reason was given, or a newer build gave one that this build does not know.
    Unknown = 0,
    /// Partition leaders proposed ISR changes.
    Proposed = 1,
    /// An operator asked for an election.
    Asked = 2,
    /// Too many partitions were not led by their preferred leaders.
    Balanced = 3,
    /// The configs of the partitions' topics have changed.
    Reconfigured = 4,
    /// The update was split across several raft entries, and this is not the last. The last entry carries the reason.
    Part = 5,
    /// Logs have failed on a broker that otherwise works.
    LogsFailed = 6,
    /// A broker's disk is currently failing. Earlier builds read this as `Unknown`.
    DiskFails = 7,
    /// Leaders have found replicas with records that they lack.
    SteppedDown = 8,
    /// Reassignments have begun, advanced or ended.
    Reassigned = 30,
    /// The balancer has begun moves.
    Planned = 35,
    /// Leaders leave brokers that are being drained.
    Draining = 36,
    /// Readers have run into damage in the logs of leaders.
    Damaged = 40,
    /// Logs that had failed to open are repaired.
    Repaired = 41,
    /// `unclean.leader.election.enable` lets the replicas with the longest logs lead.
    LongestLog = 65,
    /// Leaders of tiered partitions leave brokers that have no store, or another one.
    WithoutStore = 80,
    /// Leaders cannot reach their followers, which take over.
    CutOff = 90,
    /// Leaders leave brokers that an operator has demoted.
    Demoted = 91,
    /// Leaders leave brokers that are about to stop.
    Shed = 92,
}
