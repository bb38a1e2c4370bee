//! Bounds the unanswered records of an open loop by the time that the brokers need for them. Pure.
//!
//! Why: the clients' buffers are bounded only in bytes. Under overload, a slow cluster needs longer for them than
//!   `--timeout`, so a run would end late, and with failures that are no fault of the cluster.

use crate::options::Options;

/// The brokers must be able to answer the backlog in this fraction of `--timeout`. Some partitions are slower than the
/// mean.
const TIMEOUT_FRACTION: f64 = 0.25;
/// Before any answer has shown the brokers' rate, the records of this time and of the linger may be sent.
const HEAD_START_S: f64 = 0.5;

#[derive(Clone, Copy, Debug)]
pub(crate) struct BacklogLimit {
    head_start_s: f64,
    drain_s: f64,
}

impl BacklogLimit {
    pub(super) fn new(options: &Options) -> Self {
        Self {
            head_start_s: HEAD_START_S + options.linger_ms / 1e3,
            drain_s: TIMEOUT_FRACTION * options.timeout.as_secs_f64(),
        }
    }

    pub(super) fn records_max(self, offered_per_s: f64, answered_per_s: f64) -> f64 {
        offered_per_s * self.head_start_s + answered_per_s * self.drain_s
    }
}

#[cfg(test)]
mod tests {
    use crate::load::{Load, Step, Window};

    /// Offers 1,000 records a second for 30 s to brokers that answer at most `answered_by` records by each millisecond.
    /// Returns how many records were sent, and how many of them were unanswered at the end.
    fn run(answered_by: impl Fn(u64) -> u64) -> (u64, u64) {
        let options = crate::options::tests::parse("--rate 1000 --warm-up 0s --duration 30s").unwrap();
        let mut load = Load::new(&options, Window::new(&options, 0), 0);
        let (mut sent, mut answered) = (0, 0);
        for ms in 0..30_000 {
            answered = answered_by(ms).min(sent);
            while let Step::Send { .. } = load.step(ms * 1_000_000, sent - answered, 1) {
                sent += 1;
            }
        }
        (sent, sent - answered)
    }

    #[test]
    fn ten_times_the_brokers_rate_leaves_a_backlog_that_they_answer_in_half_the_timeout() {
        let (_, unanswered) = run(|ms| ms / 10);
        assert!((500..1_500).contains(&unanswered), "{unanswered}");
    }

    #[test]
    fn neither_latency_nor_a_failover_holds_records_back() {
        assert_eq!(run(|ms| ms.saturating_sub(2_000)), (30_000, 2_001));
        assert_eq!(run(|ms| ms.min(25_000)), (30_000, 5_000));
    }
}
