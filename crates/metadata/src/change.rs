//! The changes that the metadata group agrees on, one per raft entry, and their encoding on disk and between brokers.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: a change is complete: a topic comes with its id, configs, partitions, replicas, leaders and in-sync
//! replicas in one entry, so that no reader ever sees half of it; its size is bounded by [`CHANGE_BYTES_MAX`]; field
//! numbers are never reused.
//! *Not here*: whether a change is valid for the current image (checked when it is applied), and when to propose one
//! (controller).
//! *Why* hand-written prost messages: building needs no protoc, and this file shows the format.

use model::{BrokerId, Id};
use prost::Message;

mod access;
mod check;
mod members;

pub use access::{AclRecord, ChangeAccess, CredentialRecord, QuotaRecord};
pub(super) use check::{broker as check_broker, topic as check_topic};
pub use members::{ChangeMember, MemberStep, SetSeats, VoterGoal};

/// The version of the format that this build writes, and the newest that it reads.
pub(crate) const CHANGE_FORMAT: u32 = 1;
/// Maximum size of an encoded `Change`, in bytes.
pub(crate) const CHANGE_BYTES_MAX: usize = 4 << 20;
/// Number of producer ids that a broker is allocated at a time (KIP-730).
pub(crate) const PRODUCER_ID_BLOCK: i64 = 1000;
/// The value of a `leader` field for a partition without a leader.
pub(crate) const NO_LEADER: i32 = -1;

#[derive(Clone, PartialEq, prost::Message)]
pub struct Change {
    /// [`CHANGE_FORMAT`] of the build that wrote this change.
    #[prost(uint32, tag = "1")]
    pub format: u32,
    /// Always present in what [`Change::from_bytes`] returns.
    #[prost(oneof = "Action", tags = "2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 20, 21, 22, 23, 35, 40, 50, 51, 52, 55, 60")]
    pub action: Option<Action>,
}

/// What a change does.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Action {
    #[prost(message, tag = "2")]
    CreateTopics(CreateTopics),
    /// Removes topics for good, with their partitions and configs. They may be hidden.
    #[prost(message, tag = "3")]
    DeleteTopics(DeleteTopics),
    /// Deletes topics as far as clients can tell. Their replicas go on, and each partition begins a new leader epoch.
    #[prost(message, tag = "50")]
    HideTopics(HideTopics),
    /// Gives a hidden topic a name again.
    #[prost(message, tag = "51")]
    UndeleteTopic(RenameTopic),
    /// Records the settings that delete, as a broker was started with them.
    #[prost(message, tag = "52")]
    DeclareSettings(DeclareSettings),
    /// Adds partitions to topics.
    #[prost(message, tag = "4")]
    CreatePartitions(CreatePartitions),
    /// Changes leaders and in-sync replicas.
    #[prost(message, tag = "5")]
    ChangePartitions(ChangePartitions),
    /// Sets and removes configs of topics and brokers.
    #[prost(message, tag = "6")]
    SetConfigs(SetConfigs),
    /// Registers a broker that has started.
    #[prost(message, tag = "7")]
    RegisterBroker(RegisterBroker),
    /// Allocates a block of producer ids to a broker.
    #[prost(message, tag = "8")]
    AllocateProducerIds(AllocateProducerIds),
    /// Says whether the balancer must leave an operator's assignments alone.
    #[prost(message, tag = "35")]
    HoldBalancer(HoldBalancer),
    /// Finalises a feature's level (KIP-584).
    #[prost(message, tag = "9")]
    SetFeature(SetFeature),
    /// Fences or unfences brokers.
    #[prost(message, tag = "10")]
    FenceBrokers(FenceBrokers),
    /// The first change of a controller, with a random id for its term: see [`crate::image::History`].
    #[prost(fixed64, tag = "55")]
    BeginTerm(u64),
    /// Binds a voter to its data directory; this never changes afterwards (KIP-853).
    #[prost(message, tag = "20")]
    BindVoter(BindVoter),
    /// A broker is about to stop and gives up its leaderships.
    #[prost(message, tag = "11")]
    BeginLeaving(BeginLeaving),
    /// Renames a topic. The directories of its partitions keep their names.
    #[prost(message, tag = "12")]
    RenameTopic(RenameTopic),
    /// Records the replication defaults that a broker was started with.
    #[prost(message, tag = "21")]
    DeclareDefaults(DeclareDefaults),
    /// Changes the metadata group by one member. It is the context of a membership entry of raft.
    #[prost(message, tag = "22")]
    ChangeMember(ChangeMember),
    /// Says which brokers should vote, and what the controller works towards.
    #[prost(message, tag = "60")]
    SetSeats(SetSeats),
    /// Forgets a broker that has no replicas, with its configs and defaults.
    #[prost(int32, tag = "23")]
    UnregisterBroker(i32),
    /// Changes users' credentials, ACLs and client quotas.
    #[prost(message, tag = "40")]
    ChangeAccess(ChangeAccess),
}

/// A config's name and value; without a value, the config is removed and its default applies again.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ConfigRecord {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, optional, tag = "2")]
    pub value: Option<String>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PartitionRecord {
    /// The partition's index within the topic, from 0.
    #[prost(int32, tag = "1")]
    pub partition: i32,
    /// The brokers that have a replica, the preferred leader first.
    #[prost(int32, repeated, tag = "2")]
    pub replicas: Vec<i32>,
    /// The in-sync replicas.
    #[prost(int32, repeated, tag = "3")]
    pub isr: Vec<i32>,
    /// The leading broker, or [`NO_LEADER`].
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
    pub configs: std::collections::BTreeMap<String, String>,
    /// The prefix of the partition directory names, if it differs from the topic's name.
    #[prost(string, optional, tag = "5")]
    pub directory: Option<String>,
}

/// See [`Action::CreateTopics`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CreateTopics {
    #[prost(message, repeated, tag = "1")]
    pub topics: Vec<TopicRecord>,
}

/// See [`Action::DeleteTopics`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeleteTopics {
    #[prost(message, repeated, tag = "1")]
    pub ids: Vec<Id>,
}

/// See [`Action::HideTopics`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HideTopics {
    #[prost(message, repeated, tag = "1")]
    pub ids: Vec<Id>,
    /// See [`crate::image::Topic::deleted_at_ms`].
    #[prost(int64, tag = "2")]
    pub at_ms: i64,
}

/// See [`Action::DeclareSettings`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeclareSettings {
    #[prost(int32, tag = "1")]
    pub broker: i32,
    #[prost(btree_map = "string, string", tag = "2")]
    pub settings: std::collections::BTreeMap<String, String>,
}

/// See [`Action::RenameTopic`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RenameTopic {
    #[prost(message, required, tag = "1")]
    pub id: Id,
    #[prost(string, tag = "2")]
    pub name: String,
}

/// New partitions of one topic.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NewPartitions {
    #[prost(message, required, tag = "1")]
    pub topic_id: Id,
    /// The new partitions, in order; their indexes follow those of the existing ones.
    #[prost(message, repeated, tag = "2")]
    pub partitions: Vec<PartitionRecord>,
}

/// See [`Action::CreatePartitions`].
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

/// See [`Action::ChangePartitions`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ChangePartitions {
    /// Each partition occurs at most once.
    #[prost(message, repeated, tag = "1")]
    pub partitions: Vec<PartitionChange>,
    /// Only for log messages.
    #[prost(enumeration = "Reason", tag = "2")]
    pub reason: i32,
}

/// Why a [`ChangePartitions`] change was proposed.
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
}

#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum ConfigOwner {
    #[prost(message, tag = "1")]
    Topic(Id),
    #[prost(int32, tag = "2")]
    Broker(i32),
    /// The defaults for all brokers: they apply where a broker has no config of its own.
    #[prost(bool, tag = "3")]
    AllBrokers(bool),
    /// From [`model::level::CONSUMER_GROUPS`] on.
    #[prost(string, tag = "5")]
    Group(String),
}

/// Changes to the configs of one topic, broker or group: the resulting values, not the operations that the client sent.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ConfigChange {
    #[prost(oneof = "ConfigOwner", tags = "1, 2, 3, 5")]
    pub owner: Option<ConfigOwner>,
    /// The configs that are set or removed.
    #[prost(message, repeated, tag = "4")]
    pub configs: Vec<ConfigRecord>,
}

/// See [`Action::SetConfigs`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetConfigs {
    #[prost(message, repeated, tag = "1")]
    pub changes: Vec<ConfigChange>,
}

/// An address of a broker.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct EndpointRecord {
    /// The listener's name, such as PLAINTEXT.
    #[prost(string, tag = "1")]
    pub listener: String,
    /// Host name or IP address.
    #[prost(string, tag = "2")]
    pub host: String,
    /// 1 to 65535.
    #[prost(uint32, tag = "3")]
    pub port: u32,
}

/// See [`Action::RegisterBroker`]. The index of the change's raft entry becomes the broker's epoch, as in Kafka.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RegisterBroker {
    #[prost(int32, tag = "1")]
    pub broker: i32,
    /// The id of the broker's data directory. A broker that returns with a different id has lost its records (KIP-858).
    #[prost(message, required, tag = "2")]
    pub directory_id: Id,
    /// The broker's addresses for clients.
    #[prost(message, repeated, tag = "3")]
    pub endpoints: Vec<EndpointRecord>,
    #[prost(string, optional, tag = "4")]
    pub rack: Option<String>,
    /// Whether the broker starts fenced. A fenced broker keeps its replicas but leads no partition, and gets new
    /// replicas only if there are too few other brokers.
    #[prost(bool, tag = "5")]
    pub fenced: bool,
    /// The broker's address for other brokers.
    #[prost(message, optional, tag = "6")]
    pub peer: Option<EndpointRecord>,
    /// In the first registration of a cluster: the newest metadata level of the controller's build. Otherwise 0.
    #[prost(uint32, tag = "12")]
    pub created_level: u32,
    /// Number of the broker's shards; 0 means 1.
    #[prost(uint32, tag = "7")]
    pub shards: u32,
    /// Updates to the partitions for which the broker was the leader or in the ISR before it restarted.
    #[prost(message, repeated, tag = "8")]
    pub partitions: Vec<PartitionChange>,
    /// See [`crate::image::Broker::default_stride`].
    #[prost(uint32, tag = "9")]
    pub default_stride: u32,
}

/// See [`Action::AllocateProducerIds`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct AllocateProducerIds {
    #[prost(int32, tag = "1")]
    pub broker: i32,
    /// The first id of the block; it must equal the image's next producer id.
    #[prost(int64, tag = "2")]
    pub first: i64,
    #[prost(int64, tag = "3")]
    pub count: i64,
}

/// See [`Action::SetFeature`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetFeature {
    #[prost(string, tag = "1")]
    pub name: String,
    /// The feature's level; 0 removes the feature.
    #[prost(uint32, tag = "2")]
    pub level: u32,
}

/// See [`Action::HoldBalancer`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct HoldBalancer {
    #[prost(bool, tag = "1")]
    pub is_held: bool,
}

/// See [`Action::FenceBrokers`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FenceBrokers {
    #[prost(int32, repeated, tag = "1")]
    pub brokers: Vec<i32>,
    #[prost(bool, tag = "2")]
    pub fenced: bool,
    /// Updates to the partitions for which these brokers were the leader or in the ISR, or which they can now lead.
    #[prost(message, repeated, tag = "3")]
    pub partitions: Vec<PartitionChange>,
}

/// See [`Action::BeginLeaving`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BeginLeaving {
    #[prost(int32, tag = "1")]
    pub broker: i32,
    /// Updates to the partitions for which the broker was the leader or in the ISR.
    #[prost(message, repeated, tag = "2")]
    pub partitions: Vec<PartitionChange>,
}

/// See [`Action::BindVoter`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct BindVoter {
    /// The voter's id in raft.
    #[prost(uint64, tag = "1")]
    pub raft_id: u64,
    #[prost(message, required, tag = "2")]
    pub directory_id: Id,
}

/// See [`Action::DeclareDefaults`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct DeclareDefaults {
    #[prost(int32, tag = "1")]
    pub broker: i32,
    #[prost(int32, tag = "2")]
    pub min_insync_replicas: i32,
    #[prost(int32, tag = "3")]
    pub replication_factor: i32,
    #[prost(int32, tag = "4")]
    pub offsets_replication_factor: i32,
}

/// Why a change cannot be encoded or decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// The bytes are not a protobuf message of this type.
    #[error("malformed command: {0}")]
    Malformed(String),
    /// A newer build wrote the change.
    #[error("command of format {0}, newer than this build's {CHANGE_FORMAT}, or of a kind it does not know")]
    Unknown(u32),
    /// The change is larger than [`CHANGE_BYTES_MAX`].
    #[error("command of {0} bytes, at most {CHANGE_BYTES_MAX} are allowed")]
    TooLarge(usize),
    /// The change is well-formed, but contains invalid values.
    #[error("invalid command: {0}")]
    Invalid(String),
}

impl Change {
    pub fn new(action: Action) -> Change {
        Change { format: CHANGE_FORMAT, action: Some(action) }
    }

    /// Encodes the change as the payload of a raft entry.
    ///
    /// # Errors
    /// [`ChangeError::TooLarge`], or [`ChangeError::Invalid`] if [`Change::from_bytes`] would reject the result.
    pub fn to_bytes(&self) -> Result<Vec<u8>, ChangeError> {
        check::change(self)?;
        let bytes = self.encoded_len();
        if bytes > CHANGE_BYTES_MAX {
            return Err(ChangeError::TooLarge(bytes));
        }
        Ok(self.encode_to_vec())
    }

    /// Decodes what [`Change::to_bytes`] returned, and checks everything that can be checked without the image.
    ///
    /// # Errors
    /// The bytes are malformed or invalid, or a newer build wrote them.
    pub fn from_bytes(bytes: &[u8]) -> Result<Change, ChangeError> {
        if bytes.len() > CHANGE_BYTES_MAX {
            return Err(ChangeError::TooLarge(bytes.len()));
        }
        let change = Change::decode(bytes).map_err(|error| ChangeError::Malformed(error.to_string()))?;
        check::change(&change)?;
        Ok(change)
    }
}

impl From<BrokerId> for ConfigOwner {
    fn from(broker: BrokerId) -> ConfigOwner {
        ConfigOwner::Broker(broker.0)
    }
}

#[cfg(test)]
mod tests;
