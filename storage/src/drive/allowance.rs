//! Learns how many bytes one shard may put into a flush cycle, so that the cycle is bounded in time. Pure.
//!
//! A cycle may take twice the long queue of `budget` more than the fastest one has. Each write shows how many bytes
//! would have taken that long.
//!
//! *Why* each shard learns by itself: all shards meet the same queue, so together they keep it that short.
//! *Why* one slow write lowers the allowance at once: a few fast ones restore it, and the rest only waits for its turn.

use std::time::Duration;

use super::OPERATION_BYTES;
use super::budget::LONG_QUEUE;

const INITIAL_BYTES: usize = 1 << 20;
/// Quiet logs need this much, whatever the drive does.
const BYTES_MIN: usize = 2 * OPERATION_BYTES;
const GROWTH_MAX: usize = 4;

pub(super) struct Allowance {
    bytes: usize,
    fastest: Duration,
}

impl Default for Allowance {
    fn default() -> Allowance {
        Allowance { bytes: INITIAL_BYTES, fastest: Duration::MAX }
    }
}

impl Allowance {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// These bytes have become durable in `time`. Returns whether that was too long.
    pub(super) fn on_durable(&mut self, bytes: usize, time: Duration) -> bool {
        self.fastest = self.fastest.min(time);
        let allowed = self.fastest + 2 * LONG_QUEUE;
        let right_bytes = (bytes as f64 * allowed.div_duration_f64(time)) as usize;
        self.bytes = match time > allowed {
            true => right_bytes.clamp(BYTES_MIN, self.bytes),
            false => right_bytes.clamp(self.bytes, self.bytes.saturating_mul(GROWTH_MAX)),
        };
        time > allowed
    }
}
