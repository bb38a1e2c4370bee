//! Clusters of three broker processes.

mod blocked;
mod bootstrap;
mod campaign;
mod clients;
mod cuts;
mod defaults;
mod figures;
mod incidents;
mod majority;
mod members;
mod metadata;
mod metrics;
mod outages;
mod peers;
mod reassignment;
mod replication;
mod restart;
mod restore;
mod scale;
mod shards;
mod shippers;
mod slow_follower;
mod snapshots;
mod tools;
