//! Requests to the metadata core and its replies: plain data that other cores and brokers can send.
//!
//! *Which core*: any.
//! *Invariants*: a reply is sent once its change is committed, applied, and acknowledged by every subscriber. This also
//! holds for a refusal that is based on a change which was not committed yet.
//! *Not here*: how they are encoded and gain fields ([`wire`]), decisions (controller), Kafka's error codes (api).

pub mod wire;

use auth::acl::{Acl, AclFilter};
use model::{BrokerEpoch, BrokerId, IsrAnswer, IsrProposal, LostReplica, ReplicationDefaults};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use self::wire::Since;
use crate::controller::balancer::{BalanceReport, LoadReport};
use crate::controller::{
    AccessError, AdoptedLog, AllocateProducerIdsError, AlterConfigsError, Applicant, BindVoterError,
    BrokerRegistration, Claim, ConfigAlteration, ConfigTarget, CreatePartitionsError, CreateTopicError, CreatedTopic,
    CredentialAlteration, DeleteTopicError, DeletedTopic, ElectLeadersOutcome, Election, FailedLog, HeartbeatReply,
    IncarnationError, MembersError, MissingLog, NewTopic, OffsetsTopic, PartitionIncrease, PartitionName,
    ProducerIdBlock, QuotaAlteration, ReassignError, Reassignment, RegisterBrokerError, TierCommit, TopicRef,
    TransactionsTopic,
};

/// A request whose type determines the type of its reply.
pub trait ControllerCall: Into<Request> + Clone {
    type Reply;
    /// Unwraps a reply. One that belongs to another request says nothing about this one: [`SubmitError::Unknown`].
    fn from_reply(reply: Reply) -> Result<Self::Reply, SubmitError>;
}

/// For callers that pass on any request.
impl ControllerCall for Request {
    type Reply = Reply;
    fn from_reply(reply: Reply) -> Result<Reply, SubmitError> {
        Ok(reply)
    }
}

impl Request {
    /// Whether clients can cause any number of these, with thousands of items each.
    pub fn is_of_a_client(&self) -> bool {
        if let Request::ElectLeaders(request) = self {
            return request.election != Election::Configured;
        }
        matches!(
            self,
            Request::CreateTopics(_)
                | Request::DeleteTopics(_)
                | Request::HideTopics(_)
                | Request::CreatePartitions(_)
                | Request::AlterConfigs(_)
                | Request::ReassignPartitions(_)
                | Request::CreateAcls(_)
                | Request::DeleteAcls(_)
                | Request::AlterCredentials(_)
                | Request::AlterQuotas(_)
        )
    }
}

/// Declares a struct for each request, its reply, and the protocol version that introduced it, if that is not the oldest.
macro_rules! requests {
    ($($(#[$doc:meta])* $name:ident {
        $($(#[$attribute:meta])* $field:ident: $type:ty),* $(,)?
    } -> $reply:ty $(, since $version:literal)?;)*) => {
        /// A request to the controller.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Request {
            $($name($name),)*
        }

        /// The reply to the [`Request`] of the same name.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Reply {
            $($name($reply),)*
        }

        impl Request {
            /// The first protocol version that has this request.
            pub fn since_version(&self) -> u32 {
                match self {
                    $(Request::$name(_) => wire::OLDEST_VERSION $(.max($version))?,)*
                }
            }
        }

        $(
            $(#[$doc])*
            #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
            pub struct $name {
                $($(#[$attribute])* pub $field: $type,)*
            }

            impl From<$name> for Request {
                fn from(request: $name) -> Request {
                    Request::$name(request)
                }
            }

            impl ControllerCall for $name {
                type Reply = $reply;
                fn from_reply(reply: Reply) -> Result<$reply, SubmitError> {
                    if let Reply::$name(reply) = reply { Ok(reply) } else { Err(SubmitError::Unknown) }
                }
            }
        )*
    };
}

// A row's position is its number on the wire: append new rows. `broker` and `epoch` name the sender. A list in a reply
// has one result for each item of the request. With `validate_only` nothing changes: the reply says what would happen.
requests! {
    CreateTopics { topics: Vec<NewTopic>, validate_only: bool }
        -> Vec<(String, Result<CreatedTopic, CreateTopicError>)>;
    DeleteTopics { topics: Vec<TopicRef> } -> Vec<(TopicRef, Result<DeletedTopic, DeleteTopicError>)>;
    CreatePartitions { topics: Vec<PartitionIncrease>, validate_only: bool }
        -> Vec<(String, Result<(), CreatePartitionsError>)>;
    AlterConfigs { resources: Vec<ConfigAlteration>, validate_only: bool }
        -> Vec<(ConfigTarget, Result<(), AlterConfigsError>)>;
    /// Registers a broker that has started.
    RegisterBroker { registration: BrokerRegistration } -> Result<BrokerEpoch, RegisterBrokerError>;
    AllocateProducerIds { broker: BrokerId, epoch: BrokerEpoch }
        -> Result<ProducerIdBlock, AllocateProducerIdsError>;
    /// Binds a voter to its data directory when it first connects. From then on its raft messages are accepted.
    BindVoter { node: BrokerId, directory_id: Uuid } -> Result<(), BindVoterError>;
    Heartbeat {
        broker: BrokerId,
        epoch: BrokerEpoch,
        /// Whether the broker wants to stop and is waiting for its leaderships to be moved away.
        wants_to_leave: bool,
        /// The version of the image that all shards of the broker have applied.
        applied: u64,
        /// The brokers to which this broker's replication has stalled.
        stalled_followers: Vec<BrokerId>,
        /// Whether the broker is about to stop, and asks for its leaderships to be moved away in rounds.
        sheds_leaders: bool,
        /// The pace of the broker's slowest disk.
        #[serde(with = "Since::<14>")]
        disk: crate::controller::DiskPace,
    } -> Result<HeartbeatReply, IncarnationError>;
    /// A leader proposes in-sync replicas. The answers are in the order of the proposals.
    AlterIsr { broker: BrokerId, epoch: BrokerEpoch, proposals: Vec<IsrProposal> }
        -> Result<Vec<IsrAnswer>, IncarnationError>;
    /// Elects leaders at an operator's request; for all partitions if `partitions` is `None`.
    ElectLeaders {
        partitions: Option<Vec<PartitionName>>,
        election: Election,
        /// For an unclean election. Callers leave it empty: their broker asks the replicas.
        reports: Vec<crate::controller::ReplicaReport>,
    } -> ElectLeadersOutcome;
    DescribeQuorum {} -> Quorum;
    ReportFailedLogs { broker: BrokerId, epoch: BrokerEpoch, logs: Vec<FailedLog> } -> Accepted;
    /// Moves the leaderships of a broker whose disk is failing to in-sync replicas whose disks are sound.
    HandOver { broker: BrokerId, epoch: BrokerEpoch } -> Accepted;
    /// A leader reports followers that lack records which they had acknowledged.
    ReportLostReplicas { broker: BrokerId, epoch: BrokerEpoch, replicas: Vec<LostReplica> } -> Accepted;
    /// Creates the topic of committed offsets, unless it exists.
    CreateOffsetsTopic { topic: OffsetsTopic } -> Result<(), CreateTopicError>;
    /// A leader asks to be replaced by replicas that have more records.
    StepDown { broker: BrokerId, epoch: BrokerEpoch, partitions: Vec<model::StepDown> } -> Accepted;
    /// Records the replication defaults that a broker was started with.
    DeclareDefaults { broker: BrokerId, epoch: BrokerEpoch, defaults: ReplicationDefaults } -> Accepted;
    /// Begins, replaces or cancels reassignments.
    ReassignPartitions { partitions: Vec<Reassignment>, may_change_count: bool }
        -> Vec<Result<(), ReassignError>>;
    /// Makes a broker without a metadata log a member of the metadata group. The reply is its raft id.
    Join { applicant: Applicant, claim: Claim } -> Result<u64, MembersError>;
    /// Gives a member a vote, or takes it away.
    SetVote { node: BrokerId, directory_id: Uuid, votes: bool } -> Result<(), MembersError>;
    /// Takes a broker without replicas out of the cluster.
    UnregisterBroker { broker: BrokerId } -> Result<(), MembersError>;
    /// Raises the metadata level, although a broker holds the upgrade or is down.
    RaiseLevel { level: u32, validate_only: bool } -> Result<(), String>;
    /// A broker that starts lacks the data directories of these replicas.
    ReportMissingLogs { broker: BrokerId, epoch: BrokerEpoch, logs: Vec<MissingLog> } -> Accepted;
    /// As [`HandOver`], for the replicas of one data directory.
    HandOverReplicas { broker: BrokerId, epoch: BrokerEpoch, partitions: Vec<model::PartitionId> } -> Accepted;
    /// A broker wants to give up its copy of a partition, to copy it again into another data directory.
    ReleaseReplica { broker: BrokerId, epoch: BrokerEpoch, partition: model::PartitionId } -> Accepted;
    /// Keeps the numbers of the rows after it.
    Retired {} -> ();
    /// Tells the balancer a broker's load. Nothing is written to the metadata.
    ReportLoad { broker: BrokerId, load: LoadReport } -> ();
    DescribeBalance {} -> BalanceReport;
    /// Moves the leaderships of these damaged logs to other in-sync replicas, where there are any.
    HandOverDamaged { broker: BrokerId, epoch: BrokerEpoch, logs: Vec<FailedLog> } -> Accepted;
    /// Logs that were reported as failed work again.
    ReportRepairedLogs { broker: BrokerId, epoch: BrokerEpoch, logs: Vec<FailedLog> } -> Accepted;
    /// Asks any broker for its part of the status page. Both texts are JSON, so that builds may differ in their fields.
    DescribeBroker { question: String } -> Option<String>;
    CreateAcls { acls: Vec<Acl> } -> Vec<Result<(), AccessError>>;
    DeleteAcls { filters: Vec<AclFilter> } -> Vec<Result<Vec<Acl>, AccessError>>;
    AlterCredentials { alterations: Vec<CredentialAlteration> } -> Vec<Result<(), AccessError>>;
    AlterQuotas { alterations: Vec<QuotaAlteration>, validate_only: bool } -> Vec<Result<(), AccessError>>;
    /// Creates the topic of transactions, unless it exists.
    CreateTransactionsTopic { topic: TransactionsTopic } -> Result<(), CreateTopicError>;
    /// Records the settings that delete, as a broker was started with them.
    DeclareSettings { broker: BrokerId, epoch: BrokerEpoch, settings: Vec<(String, String)> } -> Accepted;
    /// As [`DeleteTopics`], but the topics can be undeleted. `at_ms` is the time by the asking broker's clock.
    HideTopics { topics: Vec<TopicRef>, at_ms: i64 } -> Vec<(TopicRef, Result<DeletedTopic, DeleteTopicError>)>;
    UndeleteTopic { id: model::TopicId, name: String, validate_only: bool } -> Result<(), CreateTopicError>;
    /// Removes hidden topics for good.
    PurgeTopics { ids: Vec<model::TopicId> } -> Vec<(TopicRef, Result<DeletedTopic, DeleteTopicError>)>;
    /// Asks any broker what its replicas hold of partitions that have no leader in these leader epochs.
    DescribeReplicas { partitions: Vec<(model::PartitionId, model::LeaderEpoch)> }
        -> Vec<crate::controller::ReplicaLog>;
    /// Creates a topic around a log that a broker has set aside.
    AdoptLog { log: AdoptedLog } -> Result<(), CreateTopicError>;
    /// A leader proposes tiers. The reply says of each whether it is committed.
    CommitTiers { broker: BrokerId, epoch: BrokerEpoch, commits: Vec<TierCommit> }
        -> Result<Vec<bool>, IncarnationError>;
    /// The objects of a purged topic have been removed from the store.
    ForgetTier { topic_id: model::TopicId } -> ();
    /// Replaces what the metadata knows of its store, if that is still `previous`.
    SetStore { previous: Option<crate::image::KnownStore>, store: crate::image::KnownStore } -> ();
    /// Asks any broker for the space that its replicas of these partitions take. It leaves out those that are not open.
    DescribeSizes { partitions: Vec<model::PartitionId> } -> Vec<(model::PartitionId, u64)>, since 14;
    /// Asks any broker for the time by its own clock, in ms.
    TellTime {} -> Option<i64>, since 14;
}

/// Whether a broker's request was accepted; the metadata shows what has changed.
pub type Accepted = Result<(), IncarnationError>;

/// The metadata group, as its leader sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quorum {
    pub leader: BrokerId,
    pub term: u64,
    pub committed_index: u64,
    pub voters: Vec<QuorumVoter>,
    pub learners: Vec<QuorumVoter>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumVoter {
    pub node: BrokerId,
    /// Its data directory; `None` until it first connects.
    pub directory_id: Option<Uuid>,
    /// Index of the last entry that is durable on this voter, as far as the leader knows.
    pub durable_index: u64,
    /// The time since the leader last heard from this voter, in ms; `None` if it has not done so in this term.
    pub heard_ms_ago: Option<u64>,
    /// The time since this voter was last caught up with the leader, in ms; `None` if it has not caught up in this
    /// term.
    pub caught_up_ms_ago: Option<u64>,
}

/// Why a request was not processed, or why its outcome is unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum SubmitError {
    /// The request did not reach the controller, and nothing was changed. Try again, at `controller` if it is known.
    #[error("not the controller")]
    NotController {
        /// The controller, if it is known.
        controller: Option<BrokerId>,
    },
    /// The request cannot be accepted now, for example because too many are waiting; nothing was changed.
    #[error("too many metadata requests in flight")]
    Busy,
    /// The request, or the change that follows from it, is too large; nothing was changed.
    #[error("the request is too large: {0}")]
    TooLarge(String),
    /// The controller lost its leadership before it could answer; the change may still take effect.
    #[error("leadership was lost, the outcome is unknown")]
    Unknown,
    /// The node is stopping or has failed; the change may still take effect.
    #[error("the metadata node is stopping")]
    Stopping,
}

#[cfg(test)]
mod tests;
