//! The vocabulary that all layers share: ids, epochs, time, and the messages between replicas.
//!
//! *Which core*: any. *Not here*: behaviour.

pub mod coordinator;
mod defaults;
pub mod epochs;
pub mod fields;
pub mod group;
mod ids;
pub mod injected;
mod isr;
pub mod kafka_id;
pub mod level;
pub mod log;
pub mod replication;
pub mod share;
pub mod standing;
mod time;
pub mod transaction;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Makes an `async fn` return a boxed future, so that its own crate compiles it once. Otherwise every crate that awaits it
/// compiles a copy, with all that it awaits in turn. Each call allocates, so the path of a record does without.
pub use async_recursion::async_recursion as boxed;
pub use defaults::ReplicationDefaults;
pub use ids::{LeaderEpoch, PartitionId, ProducerId, TopicId};
pub use isr::{IsrAnswer, IsrMember, IsrProposal, LostReplica, ProposedIsr, StepDown};
pub use time::Monotonic;

/// A broker: a data directory and the process that uses it. The id stays the same across restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BrokerId(pub i32);

impl BrokerId {
    /// Formats broker ids for log lines: `[1,2,3]`.
    pub fn list(brokers: &[BrokerId]) -> String {
        let ids: Vec<String> = brokers.iter().map(|broker| broker.0.to_string()).collect();
        format!("[{}]", ids.join(","))
    }
}

/// A shard of this process: an executor with its partitions, logs and connections. Numbered from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShardId(pub usize);

/// Kafka's partition epoch: every change of a partition's metadata record increments it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PartitionEpoch(pub i32);

/// Kafka's broker epoch: the index of the raft entry that registered the broker, so a later registration has a larger
/// one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BrokerEpoch(pub i64);

/// A UUID as two integers, which need neither a length check nor an allocation.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Id {
    #[prost(fixed64, tag = "1")]
    pub high: u64,
    #[prost(fixed64, tag = "2")]
    pub low: u64,
}

impl From<Uuid> for Id {
    fn from(uuid: Uuid) -> Id {
        let (high, low) = uuid.as_u64_pair();
        Id { high, low }
    }
}
impl From<Id> for Uuid {
    fn from(id: Id) -> Uuid {
        Uuid::from_u64_pair(id.high, id.low)
    }
}
impl From<TopicId> for Id {
    fn from(id: TopicId) -> Id {
        id.0.into()
    }
}
impl From<Id> for TopicId {
    fn from(id: Id) -> TopicId {
        TopicId(id.into())
    }
}
