//! Chronik: a Kafka-protocol broker for bare-metal Linux.
//!
//! The life of a produce with acks=-1, on one shard (a core and the partitions it owns):
//! ```text
//! connection::reader   a frame within the budgets           -> api::dispatch: shape checked, decoded
//! api::produce         each batch checked (CRC, sizes, ids) -> shard::produce, here or over the mesh
//! shard::produce       Leader::admit, Log::append: offsets are fixed, the batch is in memory, the request waits
//! shard::flush         the flush cycle: one write per dirty log, then one barrier for all (storage::flush_cycle)
//! partition::Leader    on_flushed -> the high watermark moves -> requests below it are answered
//! connection::writer   the response is sent after all earlier ones of its connection
//! ```
//! Layers, from the top: `server`, `connection`; `api`; `shard`, the loops of `metadata`; `message`, `mesh`;
//! `partition` and the pure half of `metadata`; `model`, `injected`, `limits`, `config`, `metrics`, `shortage`, `rt`,
//! `local`. Each uses only those below it.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

pub mod admin;
pub mod api;
mod broker;
pub mod cli;
mod connection;
mod limits;
pub mod mesh;
mod message;
pub mod server;
mod shard;
