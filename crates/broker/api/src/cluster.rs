//! The APIs that describe and change the cluster: its members, its features and their data directories.

pub(crate) mod add_raft_voter;
pub(crate) mod alter_replica_log_dirs;
pub(crate) mod describe_cluster;
pub(crate) mod describe_log_dirs;
pub(crate) mod describe_quorum;
pub(crate) mod members;
pub(crate) mod remove_raft_voter;
pub(crate) mod set_aside;
pub(crate) mod unregister_broker;
pub(crate) mod update_features;
