//! Bounds what requests cost a broker, in counts. Unlike times, counts hold on every machine.
//! `cargo test --test costs -- --nocapture` prints them.
//!
//! `one_shard` runs a real broker, whose allocations, copies and system calls `counters` counts. `many_shards` runs the
//! requests of `clients` in a simulated `cluster`, which counts what happens between cores, brokers and drives.
//! `spread` counts the shards that heavy connections use there, and `tls` counts the copies of an encrypted byte.

#![expect(unsafe_code, reason = "replaces the allocator and functions of libc, to count their calls")]

mod clients;
mod cluster;
mod counters;
mod many_shards;
mod one_shard;
mod spread;
mod tls;
