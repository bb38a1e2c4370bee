//! Bounds in time the produce requests that a shard's connections have handed over. The excess waits in the sockets of the
//! clients that flood.
//!
//! The unanswered requests may have as many bytes as were answered in the last second. So records wait for about a second
//! in the brokers, whatever the limit is: this drive, a follower's, or the network. That is long enough to join them into
//! large writes, and too short for a request to time out, or for a follower to fall out of sync.
//!
//! *Invariants*: connections take turns, one request each. A connection neither waits nor counts while it has little in
//! flight, or no more than its prompt answers have earned.
//! *Not here*: the memory of requests (`body`), the turns of the logs on a drive (`shard::log_dir`).
//! *Why* old requests stop counting: they wait for a partition that is stuck, and must not hold up the others.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use futures_lite::future::or;
use model::Monotonic;
use runtime::Rt;
use runtime::local::{Budget, Notify};

const PERIOD: Duration = Duration::from_secs(1);
/// A request counts in its own period and in this many further ones.
const PERIODS_COUNTED: usize = 4;
/// The window of a shard that has had no load. It doubles with each round trip.
const WINDOW_BYTES_MIN: usize = 512 << 10;
/// A connection whose last produce was answered within this time has no part in a flood.
const PROMPT: Duration = Duration::from_millis(250);
/// Such a connection may send any request while the earlier ones have this much, or twice what it has had in flight.
const CREDIT_BYTES_MIN: usize = 256 << 10;

pub(super) struct Inflow {
    shared: Rc<Shared>,
    /// Held by the connection whose turn it is.
    turn: Budget,
}

#[derive(Default)]
struct Shared {
    window: RefCell<Window>,
    answered: Notify,
}

#[derive(Default)]
struct Window {
    period: u64,
    /// The bytes of the unanswered requests, by the age of their period.
    unanswered_bytes: [usize; 1 + PERIODS_COUNTED],
    /// The bytes that were answered in this period, and in the previous one.
    answered_bytes: [usize; 2],
}

/// A request that counts in the window until this is dropped.
pub(super) struct Counted {
    shared: Rc<Shared>,
    period: u64,
    bytes: usize,
}

/// What one connection may have in flight without taking turns. A late answer ends it, and a new connection has none.
#[derive(Default)]
pub(super) struct Credit(Cell<usize>);

impl Credit {
    /// Whether a request of `bytes` need not wait, although `earlier_bytes` of its connection are unanswered.
    pub(super) fn covers(&self, bytes: usize, earlier_bytes: usize) -> bool {
        earlier_bytes + bytes <= limits::SMALL_AMOUNT_BYTES_MAX || earlier_bytes < self.0.get()
    }

    /// A produce was answered `time` after its admission, while the connection had `in_flight_bytes`.
    pub(super) fn on_answered(&self, time: Duration, in_flight_bytes: usize) {
        self.0.update(|bytes| if time <= PROMPT { bytes.max(2 * in_flight_bytes).max(CREDIT_BYTES_MIN) } else { 0 });
    }
}

impl Inflow {
    pub(super) fn new() -> Inflow {
        Inflow { shared: Rc::default(), turn: Budget::new(1) }
    }

    /// Waits for the connection's turn, and for room in the window.
    pub(super) async fn admit(&self, rt: &Rt, bytes: usize) -> Counted {
        let _turn = self.turn.acquire(1).await;
        loop {
            let admitted = self.shared.window.borrow_mut().try_admit(rt.now(), bytes);
            if let Some(period) = admitted {
                return Counted { shared: self.shared.clone(), period, bytes };
            }
            or(self.shared.answered.notified(), rt.sleep(PERIOD)).await;
        }
    }
}

impl Window {
    /// Returns the request's period. A request may exceed the window, so none is too large.
    fn try_admit(&mut self, now: Monotonic, bytes: usize) -> Option<u64> {
        let period = now.since(Monotonic(0)).div_duration_f64(PERIOD) as u64;
        for _ in (self.period..period).take(self.unanswered_bytes.len()) {
            self.unanswered_bytes.rotate_right(1);
            self.unanswered_bytes[0] = 0;
            self.answered_bytes = [0, self.answered_bytes[0]];
        }
        self.period = period;
        let [now_bytes, before_bytes] = self.answered_bytes;
        if self.unanswered_bytes.iter().sum::<usize>() >= now_bytes.max(before_bytes).max(WINDOW_BYTES_MIN) {
            return None;
        }
        self.unanswered_bytes[0] += bytes;
        Some(period)
    }

    fn on_answered(&mut self, period: u64, bytes: usize) {
        if let Some(unanswered) = self.unanswered_bytes.get_mut((self.period - period) as usize) {
            *unanswered -= bytes;
            self.answered_bytes[0] += bytes;
        }
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.shared.window.borrow_mut().on_answered(self.period, self.bytes);
        self.shared.answered.notify();
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const REQUEST_BYTES: usize = 128 << 10;

    fn at(ms: u64) -> Monotonic {
        Monotonic(0).after(Duration::from_millis(ms))
    }

    /// Floods a path that answers one request in each `gap_ms`, and none sooner than `latency_ms`. Returns the longest
    /// wait, and the share of the path's rate that the flood gets.
    fn flood(gap_ms: u64, latency_ms: u64) -> (u64, f64) {
        const MS: u64 = 60_000;
        let (mut window, mut in_flight) = (Window::default(), VecDeque::<(u64, u64)>::new());
        let (mut longest_ms, mut answered) = (0, 0);
        for ms in (0..MS).step_by(gap_ms as usize) {
            if let Some((sent_ms, period)) = in_flight.pop_front_if(|(sent_ms, _)| ms >= *sent_ms + latency_ms) {
                window.on_answered(period, REQUEST_BYTES);
                (longest_ms, answered) = (longest_ms.max(ms - sent_ms), answered + 1);
            }
            in_flight.extend(std::iter::from_fn(|| Some((ms, window.try_admit(at(ms), REQUEST_BYTES)?))));
        }
        (longest_ms, (answered * gap_ms) as f64 / MS as f64)
    }

    #[test]
    fn a_flood_gets_the_whole_rate_and_waits_for_about_a_second() {
        for (gap_ms, latency_ms) in [(1, 0), (100, 0), (2, 100), (20, 300)] {
            let (longest_ms, share) = flood(gap_ms, latency_ms);
            assert!(longest_ms <= 1_100 && share > 0.9, "{longest_ms} ms and {share} at {gap_ms} and {latency_ms} ms");
        }
    }

    #[test]
    fn requests_for_a_stuck_partition_hold_up_the_others_only_for_a_while() {
        let mut window = Window::default();
        let stuck = window.try_admit(at(0), 1 << 20).expect("no request is too large");
        assert_eq!([4_999, 5_000].map(|ms| window.try_admit(at(ms), 1)), [None, Some(5)]);
        window.on_answered(stuck, 1 << 20);
        assert_eq!((window.unanswered_bytes[0], window.answered_bytes), (1, [0, 0]));
    }

    #[test]
    fn only_small_or_promptly_answered_connections_pass() {
        let credit = Credit::default();
        assert!(credit.covers(200, 40_000) && !credit.covers(100_000, 0));
        credit.on_answered(PROMPT, 200);
        assert!(credit.covers(1 << 20, 200_000) && !credit.covers(200, 1 << 20));
        credit.on_answered(PROMPT, 1 << 20);
        assert!(credit.covers(1 << 20, 1 << 20), "a sound topic is not held to the pace of another's flood");
        credit.on_answered(2 * PROMPT, 1 << 20);
        assert!(!credit.covers(100_000, 0));
    }
}
