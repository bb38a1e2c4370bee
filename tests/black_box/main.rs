//! Real brokers on loopback, real clients: what a user would see.
//!
//! Owns: tests of the whole process through its ports, signals and files. Tests that leave the broker as they found it
//! share one broker; a test that kills, starves or disconnects a broker starts its own.
//! Invariants: every broker is a separate process with its own folder, and ends with the test; every wait has a time
//! limit.
//! Not here: anything that a unit test, a transcript or the simulator can show.
//!
//! Environment: `CHRONIK_TEST_SERVER` is the binary to test (default: the one that cargo built).
//! `CHRONIK_TEST_BOOTSTRAP=host:port` runs the tests that need no process of ours against a broker that is already
//! running, for instance Apache Kafka (whose partitions are in `CHRONIK_TEST_DATA_DIR`). If a third-party client is not
//! installed, a test is skipped with a message, or fails with `CHRONIK_TEST_CLIENTS=required`. With
//! `CHRONIK_TEST_KEEP`, a failed test keeps its brokers' folders.

mod clients;
mod cluster;
mod compaction;
mod configs;
mod crash;
mod faults;
mod groups;
mod powercut;
mod released;
mod start;
mod support;
mod wire;
