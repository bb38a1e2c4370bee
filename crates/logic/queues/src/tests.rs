//! Tests of a queue and of its line, and what they share.

#![allow(clippy::single_range_in_vec_init, reason = "these are lists of batches")]

mod cases;
mod line;
mod random;
mod suspects;

use model::ShardId;
use model::share::{FirstOffset, ShareConfig};

use crate::Holder;

const CONFIG: ShareConfig = ShareConfig {
    session_timeout_ms: 45_000,
    heartbeat_interval_ms: 5_000,
    lock_duration_ms: 30,
    delivery_limit: 5,
    locks_max: 100,
    first_offset: FirstOffset::Earliest,
    reads_committed: false,
    allows_renewal: true,
};

fn holder(number: u64) -> Holder {
    Holder(ShardId(0), number)
}

fn ms(ms: u64) -> model::Monotonic {
    model::Monotonic(ms * 1_000_000)
}
