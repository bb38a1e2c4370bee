//! The broker's storage: partition logs, their segments and recovery, and the disk below them.
//!
//! *Which core*: every shard's core, and the metadata core for the raft log. The cores share only a `drive`.
//! *Invariants*: `log_start_offset <= flushed_end_offset <= log_end_offset`; the bytes after a log's tail on disk are
//! zeros, unless its file's name says that it is reused.
//! *Not here*: the format of batches (`records`), sockets, API keys, replicas, shards, raft. This crate does not use `net`.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]
#![expect(unsafe_code, reason = "calls libc for flushes, locks and ioctls")]

pub mod append_file;
pub mod checkpoints;
pub mod data_dir;
pub mod destroy;
pub mod disk;
pub mod drive;
pub mod epoch_journal;
pub mod flush_cycle;
pub mod index;
pub mod journal;
pub mod log;
pub mod producers;
pub mod staged_file;
