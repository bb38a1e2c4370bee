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
/// The fastest time follows a drive that has become slower up to this. Without a limit, shards could take each other's
/// queue for the drive's own time, and raise it in turn.
const BASE_MAX: Duration = Duration::from_millis(200);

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
        // If even the least allowance is too much, the time is not due to this shard's bytes.
        let base = if self.bytes == BYTES_MIN { time.saturating_sub(LONG_QUEUE).min(BASE_MAX) } else { Duration::ZERO };
        self.fastest = self.fastest.min(time).max(base);
        let allowed = self.fastest + 2 * LONG_QUEUE;
        let right_bytes = (bytes as f64 * allowed.div_duration_f64(time)) as usize;
        self.bytes = match time > allowed {
            true => right_bytes.clamp(BYTES_MIN, self.bytes),
            false => right_bytes.clamp(self.bytes, self.bytes.saturating_mul(GROWTH_MAX)),
        };
        time > allowed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The allowance after full cycles on a drive with this latency, which takes 100 MB/s.
    fn settled(allowance: &mut Allowance, latency_ms: u64) -> usize {
        for _ in 0..50 {
            let bytes = allowance.bytes();
            allowance.on_durable(bytes, Duration::from_millis(latency_ms) + Duration::from_nanos(10 * bytes as u64));
        }
        allowance.bytes()
    }

    #[test]
    fn the_allowance_follows_a_drive_whose_latency_rises_and_falls() {
        let allowance = &mut Allowance::default();
        for latency_ms in [1, 150, 1] {
            let bytes = settled(allowance, latency_ms);
            assert!((2_000_000..12_000_000).contains(&bytes), "{bytes} bytes at {latency_ms} ms");
        }
    }
}
