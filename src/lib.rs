//! Chronik: a Kafka-protocol broker for bare-metal Linux.
//!
//! This crate is the server; `docs/internals/architecture.md` shows the crates below it, and follows requests through them. Its
//! modules, from the top:
//! ```text
//! server, cli, admin   the process and its executors; the command line; metrics and health over HTTP
//! connection           reads requests within the memory budgets, and writes responses in their order
//! api, broker          one file for each Kafka API; what those files may ask of the shards and the controller
//! security             what all cores share to admit clients: keys, users, allowances, the audit log
//! shard                a core's partitions
//! message, mesh        the calls between cores, and the queues that carry them
//! allowance            what a client has used of a quota, and the meter of its time
//! ```

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

pub mod admin;
mod allowance;
pub mod api;
mod broker;
pub mod cli;
mod connection;
mod limits;
mod log_levels;
mod log_limit;
pub mod mesh;
mod message;
pub mod security;
pub mod server;
mod shard;
