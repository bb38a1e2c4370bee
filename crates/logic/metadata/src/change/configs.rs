//! The changes of configs, defaults and features.
//!
//! *Which core*: metadata. Pure.

use model::Id;

/// A config's name and value; without a value, the config is removed and its default applies again.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ConfigRecord {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, optional, tag = "2")]
    pub value: Option<String>,
}

/// See [`super::Action::DeclareSettings`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeclareSettings {
    #[prost(int32, tag = "1")]
    pub broker: i32,
    #[prost(btree_map = "string, string", tag = "2")]
    pub settings: std::collections::BTreeMap<String, String>,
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
    #[prost(string, tag = "5")]
    Group(String),
}

/// Changes to the configs of one topic, broker or group: the resulting values, not the operations that the client sent.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ConfigChange {
    #[prost(oneof = "ConfigOwner", tags = "1, 2, 3, 5")]
    pub owner: Option<ConfigOwner>,
    #[prost(message, repeated, tag = "4")]
    pub configs: Vec<ConfigRecord>,
}

/// See [`super::Action::SetConfigs`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetConfigs {
    #[prost(message, repeated, tag = "1")]
    pub changes: Vec<ConfigChange>,
}

/// See [`super::Action::SetFeature`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetFeature {
    #[prost(string, tag = "1")]
    pub name: String,
    /// The feature's level; 0 removes the feature.
    #[prost(uint32, tag = "2")]
    pub level: u32,
}

/// See [`super::Action::HoldBalancer`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HoldBalancer {
    #[prost(bool, tag = "1")]
    pub is_held: bool,
    /// The topics that are no longer pinned.
    #[prost(message, repeated, tag = "2")]
    pub unpinned: Vec<Id>,
}

/// See [`super::Action::DeclareDefaults`].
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
