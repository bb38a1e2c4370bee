//! Requests to the metadata core and its replies: plain data that other cores and brokers can send.
//!
//! *Which core*: any.
//! *Invariants*: a reply is sent once its change is committed, applied, and acknowledged by every subscriber. This also
//! holds for a refusal that is based on a change which was not committed yet. Brokers send both types to each other in
//! postcard's encoding, so new variants are only added at the end.
//! *Not here*: decisions (controller), Kafka's error codes (api).

pub mod wire;

use model::{BrokerEpoch, BrokerId, IsrAnswer, IsrProposal, LostReplica, ReplicationDefaults, StepDown};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::controller::{
    AllocateProducerIdsError, AlterConfigsError, BindVoterError, BrokerRegistration, ConfigAlteration, ConfigTarget,
    CreatePartitionsError, CreateTopicError, CreatedTopic, DeleteTopicError, DeletedTopic, ElectLeadersOutcome,
    Election, FailedLog, Heartbeat, IncarnationError, NewTopic, OffsetsTopic, PartitionIncrease, PartitionName,
    ProducerIdBlock, RegisterBrokerError, TopicRef,
};

/// A request to the metadata core.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    CreateTopics {
        topics: Vec<NewTopic>,
        /// If true, nothing changes: the reply says what would happen.
        validate_only: bool,
    },
    DeleteTopics {
        /// By name or id.
        topics: Vec<TopicRef>,
    },
    CreatePartitions {
        topics: Vec<PartitionIncrease>,
        /// If true, nothing changes: the reply says what would happen.
        validate_only: bool,
    },
    AlterConfigs {
        resources: Vec<ConfigAlteration>,
        /// If true, nothing changes: the reply says what would happen.
        validate_only: bool,
    },
    /// Registers a broker that has started.
    RegisterBroker(BrokerRegistration),
    /// Allocates a block of producer ids.
    AllocateProducerIds { broker: BrokerId, epoch: BrokerEpoch },
    /// Binds a voter to its data directory when it connects for the first time.
    BindVoter { node: BrokerId, directory_id: Uuid },
    Heartbeat {
        broker: BrokerId,
        epoch: BrokerEpoch,
        /// Whether the broker wants to stop and is waiting for its leaderships to be moved away.
        wants_to_leave: bool,
        /// The version of the image that all shards of the broker have applied.
        applied: u64,
    },
    AlterIsr {
        /// The leader of the partitions.
        broker: BrokerId,
        epoch: BrokerEpoch,
        proposals: Vec<IsrProposal>,
    },
    /// Elects leaders at an operator's request.
    ElectLeaders {
        /// `None`: all partitions.
        partitions: Option<Vec<PartitionName>>,
        election: Election,
    },
    /// Asks for the state of the metadata group.
    DescribeQuorum,
    ReportFailedLogs {
        /// The broker whose logs have failed.
        broker: BrokerId,
        epoch: BrokerEpoch,
        logs: Vec<FailedLog>,
    },
    /// Asks the controller to move leaderships away from a broker whose disk is currently failing.
    HandOver {
        /// The broker whose disk does not work.
        broker: BrokerId,
        epoch: BrokerEpoch,
    },
    /// Reports followers that lack records which they had acknowledged.
    ReportLostReplicas {
        /// The leader of the affected partitions.
        broker: BrokerId,
        epoch: BrokerEpoch,
        replicas: Vec<LostReplica>,
    },
    /// Creates the topic of committed offsets, unless it exists.
    CreateOffsetsTopic(OffsetsTopic),
    /// Asks the controller to replace leaders by replicas that have more records.
    StepDown {
        /// The leader of the partitions.
        broker: BrokerId,
        epoch: BrokerEpoch,
        partitions: Vec<StepDown>,
    },
    /// Records the replication defaults that a broker was started with.
    DeclareDefaults { broker: BrokerId, epoch: BrokerEpoch, defaults: ReplicationDefaults },
}

impl Request {
    /// The first protocol version that has this request.
    pub fn since_version(&self) -> u32 {
        match self {
            Request::HandOver { .. } => 2,
            Request::ReportLostReplicas { .. } | Request::CreateOffsetsTopic(_) => 3,
            Request::StepDown { .. } | Request::DeclareDefaults { .. } => 4,
            _ => 1,
        }
    }
}

/// The answer to the [`Request`] of the same name, with one result for each item of the request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    CreateTopics(Vec<(String, Result<CreatedTopic, CreateTopicError>)>),
    DeleteTopics(Vec<(TopicRef, Result<DeletedTopic, DeleteTopicError>)>),
    CreatePartitions(Vec<(String, Result<(), CreatePartitionsError>)>),
    AlterConfigs(Vec<(ConfigTarget, Result<(), AlterConfigsError>)>),
    RegisterBroker(Result<BrokerEpoch, RegisterBrokerError>),
    AllocateProducerIds(Result<ProducerIdBlock, AllocateProducerIdsError>),
    /// On success, the voter's raft messages are accepted from now on.
    BindVoter(Result<(), BindVoterError>),
    Heartbeat(Result<Heartbeat, IncarnationError>),
    /// The result of each proposal, in the request's order.
    AlterIsr(Result<Vec<IsrAnswer>, IncarnationError>),
    ElectLeaders(ElectLeadersOutcome),
    DescribeQuorum(Quorum),
    /// The report was accepted; the metadata shows what has changed.
    ReportFailedLogs(Result<(), IncarnationError>),
    /// On success, leadership has moved for each of the broker's partitions that has another in-sync replica.
    HandOver(Result<(), IncarnationError>),
    /// The report was accepted; the metadata shows what has changed.
    ReportLostReplicas(Result<(), IncarnationError>),
    CreateOffsetsTopic(Result<(), CreateTopicError>),
    /// The request was accepted; the metadata shows what has changed.
    StepDown(Result<(), IncarnationError>),
    /// The request was accepted; the metadata shows what has changed.
    DeclareDefaults(Result<(), IncarnationError>),
}

/// The metadata group, as its leader sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quorum {
    pub leader: BrokerId,
    pub term: u64,
    /// Index of the last committed entry.
    pub committed_index: u64,
    /// The members, by id.
    pub voters: Vec<QuorumVoter>,
}

/// A member of the metadata group.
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
