//! The changes that concern a broker: its registration, its fencing, and what it is allocated.
//!
//! *Which core*: metadata. Pure.

use model::Id;

use super::PartitionChange;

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

/// See [`super::Action::RegisterBroker`]. The index of the change's raft entry becomes the broker's epoch, as in Kafka.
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

/// See [`super::Action::AllocateProducerIds`].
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

/// See [`super::Action::FenceBrokers`].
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

/// See [`super::Action::BeginLeaving`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BeginLeaving {
    #[prost(int32, tag = "1")]
    pub broker: i32,
    /// Updates to the partitions for which the broker was the leader or in the ISR.
    #[prost(message, repeated, tag = "2")]
    pub partitions: Vec<PartitionChange>,
}

/// See [`super::Action::BindVoter`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct BindVoter {
    #[prost(uint64, tag = "1")]
    pub raft_id: u64,
    #[prost(message, required, tag = "2")]
    pub directory_id: Id,
}
