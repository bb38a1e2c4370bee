//! Bytes in flight: listeners, streams, frames.
//!
//! *Which core*: any executor. *Not here*: Kafka's messages, partitions, disks. This crate does not use `storage`.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

pub mod frame;
pub mod peer_frame;
pub mod stream;
