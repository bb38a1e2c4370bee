//! The changes that the metadata group agrees on, one per raft entry, and their encoding on disk and between brokers.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: a change is complete: a topic comes with its id, configs, partitions, replicas, leaders and in-sync
//! replicas in one entry, so that no reader ever sees half of it; its size is bounded by [`CHANGE_BYTES_MAX`]; field
//! numbers are never reused.
//! *Not here*: whether a change is valid for the current image (checked when it is applied), and when to propose one
//! (controller).
//! *Why* hand-written prost messages: building needs no protoc, and these files show the format.

use model::{BrokerId, Id};
use prost::Message;

mod access;
mod brokers;
mod check;
mod configs;
mod members;
mod topics;

pub use access::{AclRecord, ChangeAccess, CredentialRecord, QuotaRecord};
pub use brokers::{AllocateProducerIds, BeginLeaving, BindVoter, EndpointRecord, FenceBrokers, RegisterBroker};
pub(crate) use check::feature_level;
pub(super) use check::{broker as check_broker, topic as check_topic};
pub use configs::{
    ConfigChange, ConfigOwner, ConfigRecord, DeclareDefaults, DeclareSettings, HoldBalancer, SetConfigs, SetFeature,
};
pub use members::{ChangeMember, MemberStep, SetSeats, VoterGoal};
pub use topics::{
    ChangePartitions, CreatePartitions, CreateTopics, DeleteTopics, HideTopics, NewPartitions, PartitionChange,
    PartitionRecord, Reason, RenameTopic, SetTiers, TierChange, TopicRecord, UndeleteTopic,
};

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
    #[prost(
        oneof = "Action",
        tags = "2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 20, 21, 22, 23, 35, 40, 50, 51, 52, 55, 56, 57, 60, 80, 81, 82"
    )]
    pub action: Option<Action>,
}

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
    #[prost(message, tag = "51")]
    UndeleteTopic(UndeleteTopic),
    /// Records the settings that delete, as a broker was started with them.
    #[prost(message, tag = "52")]
    DeclareSettings(DeclareSettings),
    #[prost(message, tag = "4")]
    CreatePartitions(CreatePartitions),
    #[prost(message, tag = "5")]
    ChangePartitions(ChangePartitions),
    #[prost(message, tag = "6")]
    SetConfigs(SetConfigs),
    #[prost(message, tag = "7")]
    RegisterBroker(RegisterBroker),
    #[prost(message, tag = "8")]
    AllocateProducerIds(AllocateProducerIds),
    /// Says whether the balancer must leave an operator's assignments alone.
    #[prost(message, tag = "35")]
    HoldBalancer(HoldBalancer),
    /// Finalises a feature's level (KIP-584).
    #[prost(message, tag = "9")]
    SetFeature(SetFeature),
    #[prost(message, tag = "10")]
    FenceBrokers(FenceBrokers),
    /// The first change of a controller, with a random id for its term: see [`crate::image::History`].
    #[prost(fixed64, tag = "55")]
    BeginTerm(u64),
    /// Copies of the voters have elected the controller, and no intact member is in sight. The id is random: see
    /// [`crate::image::History::lineage`].
    #[prost(fixed64, tag = "56")]
    MarkRestored(u64),
    /// As [`Action::MarkRestored`], but an observer is intact, and may have records that the copies lack.
    #[prost(fixed64, tag = "57")]
    MarkVotersRestored(u64),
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
    /// Replaces the tiers of partitions. Their partition epochs stay.
    #[prost(message, tag = "80")]
    SetTiers(SetTiers),
    /// The objects of this purged topic have been removed from the store.
    #[prost(message, tag = "81")]
    ForgetTier(Id),
    #[prost(message, tag = "82")]
    SetStore(crate::image::KnownStore),
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// The bytes are not a protobuf message of this type.
    #[error("malformed command: {0}")]
    Malformed(String),
    /// A newer build wrote the change.
    #[error("command of format {0}, newer than this build's {CHANGE_FORMAT}, or of a kind it does not know")]
    Unknown(u32),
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
