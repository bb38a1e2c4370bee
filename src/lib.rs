//! Chronik: a Kafka-protocol broker for bare-metal Linux.
//!
//! This crate is the process that joins the broker's parts. `docs/internals/architecture.md` shows the crates below it,
//! and follows requests through them.
//! ```text
//! cli      the command line, the subcommands, and the log
//! server   the executors: the metadata core and the shards, from their start to their stop
//! disks    the data directories: which of them work, and which holds each replica
//! ```

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]
#![expect(unsafe_code, reason = "calls libc to inspect the host and to set the umask")]

pub mod cli;
mod disks;
pub mod server;
