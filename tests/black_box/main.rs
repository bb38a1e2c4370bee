//! Real brokers on loopback, real clients: what a user would see.
//!
//! Owns: tests of the whole process through its ports, signals and files. Tests that leave the broker as they found it
//! share one broker; a test that kills, starves or disconnects a broker starts its own.
//! Invariants: every broker is a separate process with its own folder, and ends with the test; every wait has a time
//! limit.
//! A test runs to its end or fails; it never skips itself. A test that cannot run everywhere says why in `#[ignore]`.
//! Time limits only detect a hang: no test that the gate runs asserts a latency.
//! Not here: anything that a unit test, a transcript or the simulator can show.
//!
//! docs/internals/testing.md lists the environment variables, and the reasons for `#[ignore]` that the gate knows.

#![expect(unsafe_code, reason = "calls libc to inject faults and to set up devices")]

mod check;
mod clients;
mod cluster;
mod commands;
mod compaction;
mod configs;
mod crash;
mod erasure;
mod faults;
mod groups;
mod import;
mod keys;
mod log;
mod machine;
mod migration;
mod monitoring;
mod package;
mod powercut;
mod released;
mod repair;
mod restore_topic;
mod secure_peers;
mod secure_tools;
mod security;
mod set_aside;
mod start;
mod status_page;
mod support;
mod take_over;
mod tiering;
mod transactions;
mod undelete;
mod upgrade;
mod wire;
