//! The broker's networking: TCP listeners and streams, with or without TLS, frames, and DNS.
//!
//! *Which core*: any executor. *Not here*: Kafka's messages, partitions, disks. This crate does not use `storage`.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]
#![expect(unsafe_code, reason = "calls libc for sockets")]

pub mod dns;
pub mod frame;
pub mod peer_frame;
pub mod stream;
