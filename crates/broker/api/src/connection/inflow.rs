//! Bounds in time the produce requests that a shard's connections have handed over. The excess waits in the sockets of the
//! clients that flood.
//!
//! The unanswered requests may have as many bytes as were answered in the last three seconds. So records wait for about
//! that long in the brokers, whatever the limit is: this drive, a follower's, or the network. That is too short for a request
//! to time out, or for a follower to fall out of sync. It is longer than an answer takes on any path that still works: on a
//! slower one, the window would shrink with each round trip.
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
const WINDOW_PERIODS: usize = 3;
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
    /// The bytes that were answered, by the age of that period.
    answered_bytes: [usize; 1 + WINDOW_PERIODS],
}

#[derive(Clone, Copy, Debug)]
struct Request {
    admitted: Monotonic,
    bytes: usize,
}

/// A request that counts in the window until this is dropped.
pub(super) struct Counted {
    rt: Rt,
    shared: Rc<Shared>,
    request: Request,
}

/// A produce request that its connection has handed over.
pub(super) struct Admitted {
    pub(super) at: Monotonic,
    pub(super) bytes: usize,
    pub(super) _counted: Option<Counted>,
}

/// What one connection may have in flight without taking turns. A late answer ends it, and a new connection has none.
#[derive(Default)]
pub(super) struct Credit {
    earned_bytes: Cell<usize>,
    /// The size of its produce requests on the wire. Their memory would count each tiny request as a page.
    unanswered_bytes: Cell<usize>,
}

impl Credit {
    /// Whether a further request of `bytes` need not wait.
    pub(super) fn covers(&self, bytes: usize) -> bool {
        let earlier_bytes = self.unanswered_bytes.get();
        earlier_bytes + bytes <= limits::SMALL_AMOUNT_BYTES_MAX || earlier_bytes < self.earned_bytes.get()
    }

    pub(super) fn on_admitted(&self, bytes: usize) {
        self.unanswered_bytes.update(|sum| sum + bytes);
    }

    /// A produce of `bytes` was answered `time` after its admission.
    pub(super) fn on_answered(&self, time: Duration, bytes: usize) {
        let earned_bytes = self.earned_bytes.get().max(2 * self.unanswered_bytes.get()).max(CREDIT_BYTES_MIN);
        self.earned_bytes.set(if time <= PROMPT { earned_bytes } else { 0 });
        self.unanswered_bytes.update(|sum| sum - bytes);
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
            if let Some(request) = admitted {
                return Counted { rt: rt.clone(), shared: self.shared.clone(), request };
            }
            or(self.shared.answered.notified(), rt.sleep(PERIOD)).await;
        }
    }
}

fn period_of(time: Monotonic) -> u64 {
    time.since(Monotonic(0)).div_duration_f64(PERIOD) as u64
}

impl Window {
    /// A request may exceed the window, so none is too large.
    fn try_admit(&mut self, now: Monotonic, bytes: usize) -> Option<Request> {
        self.advance(now);
        if self.unanswered_bytes.iter().sum::<usize>() >= self.bytes() {
            return None;
        }
        self.unanswered_bytes[0] += bytes;
        Some(Request { admitted: now, bytes })
    }

    /// The current period has only begun, so it counts only where it raises the window.
    fn bytes(&self) -> usize {
        self.answered_bytes.windows(WINDOW_PERIODS).map(|bytes| bytes.iter().sum()).fold(WINDOW_BYTES_MIN, usize::max)
    }

    fn advance(&mut self, now: Monotonic) {
        for _ in (self.period..period_of(now)).take(self.unanswered_bytes.len()) {
            for by_age in [&mut self.unanswered_bytes[..], &mut self.answered_bytes[..]] {
                by_age.rotate_right(1);
                by_age[0] = 0;
            }
        }
        self.period = period_of(now);
    }

    fn on_answered(&mut self, now: Monotonic, Request { admitted, bytes }: Request) {
        self.advance(now);
        if let Some(unanswered) = self.unanswered_bytes.get_mut((self.period - period_of(admitted)) as usize) {
            *unanswered -= bytes;
            self.answered_bytes[0] += bytes;
        }
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.shared.window.borrow_mut().on_answered(self.rt.now(), self.request);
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
    /// wait, and the share of the path's rate that the flood gets in its second minute.
    fn flood(gap_ms: u64, latency_ms: u64) -> (u64, f64) {
        const MS: u64 = 60_000;
        let (mut window, mut in_flight) = (Window::default(), VecDeque::<(u64, Request)>::new());
        let (mut longest_ms, mut answered) = (0, 0);
        for ms in (0..2 * MS).step_by(gap_ms as usize) {
            if let Some((sent_ms, request)) = in_flight.pop_front_if(|(sent_ms, _)| ms >= *sent_ms + latency_ms) {
                window.on_answered(at(ms), request);
                (longest_ms, answered) = (longest_ms.max(ms - sent_ms), answered + u64::from(ms >= MS));
            }
            in_flight.extend(std::iter::from_fn(|| Some((ms, window.try_admit(at(ms), REQUEST_BYTES)?))));
        }
        (longest_ms, (answered * gap_ms) as f64 / MS as f64)
    }

    #[test]
    fn a_flood_gets_the_whole_rate_and_waits_for_about_three_seconds() {
        for (gap_ms, latency_ms) in [(1, 0), (100, 0), (2, 100), (20, 300), (10, 1_000), (10, 2_000)] {
            let (longest_ms, share) = flood(gap_ms, latency_ms);
            assert!(longest_ms <= 3_100 && share > 0.9, "{longest_ms} ms and {share} at {gap_ms} and {latency_ms} ms");
        }
    }

    #[test]
    fn requests_for_a_stuck_partition_hold_up_the_others_only_for_a_while() {
        let mut window = Window::default();
        let stuck = window.try_admit(at(0), 1 << 20).expect("no request is too large");
        assert_eq!([4_999, 5_000].map(|ms| window.try_admit(at(ms), 1).is_some()), [false, true]);
        window.on_answered(at(5_000), stuck);
        assert_eq!((window.unanswered_bytes[0], window.bytes()), (1, WINDOW_BYTES_MIN));
    }

    #[test]
    fn only_small_or_promptly_answered_connections_pass() {
        let credit = Credit::default();
        (0..200).for_each(|_| credit.on_admitted(200));
        assert!(credit.covers(200) && !credit.covers(100_000));
        credit.on_answered(PROMPT, 200);
        assert!(credit.covers(1 << 20));
        credit.on_admitted(1 << 20);
        assert!(!credit.covers(200));
        credit.on_answered(PROMPT, 200);
        assert!(credit.covers(1 << 20), "a sound topic is not held to the pace of another's flood");
        credit.on_answered(2 * PROMPT, 1 << 20);
        assert!(credit.covers(200) && !credit.covers(100_000));
    }
}
