//! Tests of a single shard on a simulated disk, and of replication between the shards of several brokers.

mod cluster;
mod controller;
mod deletion;
mod early;
mod failures;
mod flush_cycles;
pub(crate) mod machine;
mod memory;
mod reading;
mod replication;
mod rig;
mod skipped;
mod stopping;
