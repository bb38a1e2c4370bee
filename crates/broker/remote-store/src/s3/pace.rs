//! Slows requests down together: by gaps between them if the store refuses some, and by fewer puts at once if the link
//! is slow.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use tokio::sync::{Mutex, Semaphore, SemaphorePermit, watch};
use tokio::time::{Instant, timeout_at};

/// A store that has long accepted everything may refuse this often before there are gaps.
const REFUSALS_FORGIVEN: f64 = 3.0;

/// Exponential backoff with jitter.
#[derive(Clone, Copy)]
pub(super) struct Backoff {
    pub(super) first: Duration,
    pub(super) level_max: f64,
}

impl Backoff {
    /// Zero up to level 0, and then about 1, 3, 7, ... times the first pause.
    pub(super) fn pause(self, level: f64, jitter: f64) -> Duration {
        self.first.mul_f64((level.clamp(0.0, self.level_max).exp2() - 1.0) * jitter)
    }
}

pub(super) fn jitter() -> f64 {
    rand::random_range(0.75..1.25)
}

/// A backoff that requests share. They begin in the order of their arrival, each a pause after the previous one.
pub(super) struct Pace {
    backoff: Backoff,
    /// This many accepted requests undo one refusal, so the pace settles where the store answers in that ratio.
    accepted_per_refusal: f64,
    state: watch::Sender<State>,
    last_begun: Mutex<Instant>,
}

#[derive(Clone, Copy)]
struct State {
    level: f64,
    raised: Instant,
}

impl Pace {
    pub(super) fn new(backoff: Backoff, accepted_per_refusal: f64) -> Pace {
        let now = Instant::now();
        let state = watch::Sender::new(State { level: 0.0, raised: now });
        Pace { backoff, accepted_per_refusal, state, last_begun: Mutex::new(now) }
    }

    pub(super) async fn turn(&self) {
        let mut last_begun = self.last_begun.lock().await;
        let (mut state, jitter) = (self.state.subscribe(), jitter());
        loop {
            let State { level, raised } = *state.borrow_and_update();
            let due = raised.max(*last_begun) + self.backoff.pause(level, jitter);
            if due <= Instant::now() {
                break;
            }
            _ = timeout_at(due, state.changed()).await;
        }
        *last_begun = Instant::now();
    }

    pub(super) fn on_accepted(&self) {
        let step = self.accepted_per_refusal.recip();
        self.state.send_modify(|state| state.level = (state.level - step).max(-REFUSALS_FORGIVEN));
    }

    /// A request that began before the last refusal says nothing about the present pace.
    pub(super) fn on_refused(&self, began: Instant) {
        self.state.send_modify(|state| {
            if began >= state.raised {
                *state = State { level: (state.level + 1.0).min(self.backoff.level_max), raised: Instant::now() };
            }
        });
    }
}

/// The number of large puts in flight, which begins at one. On a slow link, more of them would only finish later, and
/// lose more in a failure.
pub(super) struct Window {
    slots: Semaphore,
    size: AtomicUsize,
    size_max: usize,
    /// A put that takes longer narrows the window.
    slow: Duration,
}

pub(super) struct Slot<'a> {
    window: &'a Window,
    permit: Option<SemaphorePermit<'a>>,
    taken: Instant,
}

impl Window {
    pub(super) fn new(size_max: usize, slow: Duration) -> Window {
        Window { slots: Semaphore::new(1), size: AtomicUsize::new(1), size_max, slow }
    }

    pub(super) async fn enter(&self) -> Slot<'_> {
        Slot { window: self, permit: self.slots.acquire().await.ok(), taken: Instant::now() }
    }

    /// Returns whether the size has changed.
    fn resize(&self, by: isize) -> bool {
        let resized = |size: usize| size.checked_add_signed(by).filter(|it| (1..=self.size_max).contains(it));
        self.size.try_update(Relaxed, Relaxed, resized).is_ok()
    }
}

impl Slot<'_> {
    /// Widens the window if the put was fast.
    pub(super) fn on_accepted(self) {
        if self.taken.elapsed() < self.window.slow && self.window.resize(1) {
            self.window.slots.add_permits(1);
        }
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        if self.taken.elapsed() >= self.window.slow && self.window.resize(-1) {
            self.permit.take().into_iter().for_each(SemaphorePermit::forget);
        }
    }
}
