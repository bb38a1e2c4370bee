//! Starts broker processes and sends them requests, for the black-box tests and the tools.
//!
//! Map: `wire` is a blocking Kafka client, and `requests` builds common requests. `process` runs a program in the
//! background, `broker` adds a broker's command line and admin listener, and `cluster` starts several on fixed ports.
//! `kafka` starts Apache Kafka likewise. `secrets` makes the keys and the user of a secure cluster. `cgroup` limits a
//! broker's memory.
//! Invariants: every wait has a time limit; no process outlives the one that started it.
//! Not here: the broker's own crates, and librdkafka.

#![expect(unsafe_code, reason = "runs code in child processes between fork and exec")]

pub mod broker;
pub mod cgroup;
pub mod cluster;
pub mod kafka;
pub mod process;
pub mod secrets;

pub use kafka_client::{requests, wire};

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

/// The usual pause between two looks at a condition.
pub const PAUSE: Duration = Duration::from_millis(20);

/// Waits until `condition` returns a value or an error. After `limit`, fails with `what`.
pub fn poll<T>(
    limit: Duration,
    pause: Duration,
    what: &str,
    mut condition: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    let deadline = Instant::now() + limit;
    loop {
        if let Some(value) = condition()? {
            return Ok(value);
        }
        ensure!(Instant::now() < deadline, "not within {limit:?}: {what}");
        std::thread::sleep(pause);
    }
}
