//! Decides how many chunks may be in flight to a follower that catches up. Pure: callers pass the time in.
//!
//! The number doubles while that raises the rate, and is halved otherwise. More chunks would only wait, in the stream or
//! in the follower's memory, and new records of other partitions would wait behind them.

use std::time::Duration;

use model::Monotonic;

/// This many chunks fill the largest window of a stream.
const CHUNKS_MAX: usize = limits::REPLICA_WINDOW_BYTES_MAX / limits::REPLICA_READ_BYTES;
/// Twice the chunks must raise the rate by this factor.
const GAIN_MIN: f64 = 1.2;
/// A rate is measured over twice the chunks in flight, and at least over this many.
const ROUND_CHUNKS_MIN: usize = 8;
/// A chunk counts as ignored once its ack takes this many times as long as the previous one, within these bounds.
const PATIENCE_FACTOR: u32 = 4;
const PATIENCE_MIN: Duration = Duration::from_millis(20);
const PATIENCE_MAX: Duration = Duration::from_secs(1);

pub(super) struct Pipeline {
    chunks_min: usize,
    /// The bytes per second that each smaller number of chunks has reached, from `chunks_min` on.
    narrower_rates: Vec<f64>,
    round: Option<Round>,
    last_ack_time: Duration,
}

struct Round {
    begun: Monotonic,
    chunks: usize,
    bytes: usize,
}

impl Pipeline {
    /// `travelling_chunks` are on the wire, and do not wait anywhere.
    pub(super) fn new(travelling_chunks: usize) -> Pipeline {
        let chunks_min = 1 + travelling_chunks;
        Pipeline { chunks_min, narrower_rates: Vec::new(), round: None, last_ack_time: PATIENCE_MAX }
    }

    pub(super) fn chunks(&self) -> usize {
        (self.chunks_min << self.narrower_rates.len()).min(CHUNKS_MAX)
    }

    /// How long an ack is waited for. A follower may ignore one partition for seconds, and the others must go on.
    pub(super) fn patience(&self) -> Duration {
        (PATIENCE_FACTOR * self.last_ack_time).clamp(PATIENCE_MIN, PATIENCE_MAX)
    }

    /// A chunk that was sent at `sent` no longer counts as in flight.
    pub(super) fn on_chunk_ended(&mut self, now: Monotonic, sent: Monotonic, bytes: usize) {
        self.last_ack_time = now.since(sent);
        let chunks = self.chunks();
        let Some(round) = &mut self.round else {
            self.round = Some(Round { begun: now, chunks: 0, bytes: 0 });
            return;
        };
        (round.chunks, round.bytes) = (round.chunks + 1, round.bytes + bytes);
        if round.chunks < ROUND_CHUNKS_MIN.max(2 * chunks) {
            return;
        }
        let rate = round.bytes as f64 / now.since(round.begun).as_secs_f64();
        self.round = None;
        if self.narrower_rates.last().is_some_and(|narrower| rate < GAIN_MIN * narrower) {
            self.narrower_rates.pop();
        } else if chunks < CHUNKS_MAX {
            self.narrower_rates.push(rate);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// The most chunks in flight on a path that `full_chunks` keep busy, after the first 500.
    fn widest(pipeline: &mut Pipeline, now: &mut Monotonic, full_chunks: usize) -> usize {
        let chunks = (0..1_000).map(|_| {
            let sent = *now;
            *now = now.after(64 * MS / pipeline.chunks().min(full_chunks) as u32);
            pipeline.on_chunk_ended(*now, sent, 1 << 18);
            pipeline.chunks()
        });
        chunks.skip(500).max().unwrap()
    }

    #[test]
    fn the_pipeline_is_at_most_twice_as_wide_as_the_path_needs() {
        let (mut pipeline, mut now) = (Pipeline::new(0), Monotonic(0));
        let found = [1, 8, 1_000, 1].map(|full_chunks| widest(&mut pipeline, &mut now, full_chunks));
        assert_eq!(found, [2, 16, 64, 2]);
    }

    #[test]
    fn a_slow_follower_is_waited_for_longer_than_a_quick_one() {
        let mut pipeline = Pipeline::new(0);
        let patience = [1, 60, 5_000].map(|ms| {
            pipeline.on_chunk_ended(Monotonic(0).after(ms * MS), Monotonic(0), 1);
            pipeline.patience()
        });
        assert_eq!(patience, [20 * MS, 240 * MS, 1_000 * MS]);
    }
}
