//! Decides when a request to S3 is sent, sent again, or given up.
//!
//! *Invariants*: a refusal (503 or 429) is no progress, so a store that refuses everything is reported as soon as a
//! frozen one. All times are fractions of the time limit; the comments give them for its default of a minute.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::OptionFuture;
use tokio::time::sleep;

use super::pace::{Backoff, Pace, Window, jitter};
use super::transport::{Exchange, Verdict};
use crate::StoreError;
use crate::progress::{Queue, RequestProgress};

/// Maximum number of requests in progress in a lane; further ones wait. Each takes a connection.
const REQUESTS_MAX: usize = 64;
/// Leaves places for small puts and for deletes.
const LARGE_PUTS_MAX: usize = 56;
/// From this size on, a body costs more than a request does.
const LARGE_BYTES: usize = 256 << 10;
/// A refused connection is reported after about a second.
const FAILURES_MAX: u32 = 4;
/// Ends a request that the store keeps refusing while it accepts others.
const REFUSALS_MAX: u32 = 20;
/// After this many large puts in a row, bodies are no longer held back, and more may be in flight.
const STREAK_MIN: usize = 8;

/// All reads, or all writes: S3 limits their rates separately.
pub(super) struct Lane {
    queue: Arc<Queue>,
    backoff: Backoff,
    requests: Pace,
    /// A far more cautious pace, for a store that refuses large puts only after their bodies have been sent.
    bodies: Pace,
    window: Window,
    /// The large puts that were accepted since one was not.
    streak: AtomicUsize,
}

impl Lane {
    pub(super) fn new(limit: Duration) -> Lane {
        // From 0.1 to 13 s.
        let backoff = Backoff { first: limit / 600, level_max: 7.0 };
        Lane {
            queue: Queue::new(REQUESTS_MAX, limit),
            backoff,
            requests: Pace::new(backoff, 2.0),
            // From 5 to 9 s.
            bodies: Pace::new(Backoff { first: limit / 12, level_max: 1.5 }, 20.0),
            window: Window::new(LARGE_PUTS_MAX, limit / 2),
            streak: AtomicUsize::new(0),
        }
    }

    pub(super) fn request(&self, body_bytes: usize) -> Request<'_> {
        let progress = self.queue.track_request();
        let is_large = body_bytes >= LARGE_BYTES;
        Request { lane: self, progress, is_large, failures: 0, refusals: 0, last_error: None }
    }
}

pub(super) struct Request<'a> {
    lane: &'a Lane,
    pub(super) progress: Arc<RequestProgress>,
    is_large: bool,
    failures: u32,
    refusals: u32,
    last_error: Option<StoreError>,
}

impl Request<'_> {
    pub(super) async fn send<T, F: Future<Output = Result<T, StoreError>>>(
        mut self,
        call: impl Fn(Arc<Exchange>) -> F,
    ) -> Result<T, StoreError> {
        loop {
            if let Some(done) = self.attempt(&call).await? {
                return Ok(done);
            }
        }
    }

    /// Returns `None` if the caller should try again.
    pub(super) async fn attempt<T, F: Future<Output = Result<T, StoreError>>>(
        &mut self,
        call: impl FnOnce(Arc<Exchange>) -> F,
    ) -> Result<Option<T>, StoreError> {
        let watched = self.progress.watch(Box::pin(self.in_turn(call))).await;
        let (verdict, outcome) = watched.map_err(|late| self.last_error.take().unwrap_or(late))?;
        match verdict {
            Verdict::Final => (self.failures, self.refusals) = (0, 0),
            Verdict::Throttled => self.refusals += 1,
            Verdict::Transient => self.failures += 1,
        }
        self.last_error = outcome.as_ref().err().cloned();
        let is_over = verdict == Verdict::Final || self.failures == FAILURES_MAX || self.refusals == REFUSALS_MAX;
        if is_over { outcome.map(Some) } else { Ok(None) }
    }

    async fn in_turn<T, F: Future<Output = Result<T, StoreError>>>(
        &self,
        call: impl FnOnce(Arc<Exchange>) -> F,
    ) -> (Verdict, Result<T, StoreError>) {
        let Request { lane, progress, .. } = self;
        if self.last_error.is_some() {
            progress.wait(sleep(lane.backoff.pause((self.failures + self.refusals).into(), jitter()))).await;
        }
        let slot = progress.wait(OptionFuture::from(self.is_large.then(|| lane.window.enter()))).await;
        if self.is_large {
            progress.wait(lane.bodies.turn()).await;
        }
        let _place = progress.place().await;
        progress.wait(lane.requests.turn()).await;

        // The HTTP client hides the answer "100 Continue", so a body waits for a fixed time: 0.25 s.
        let is_wary = self.is_large && lane.streak.load(Relaxed) < STREAK_MIN;
        let exchange = Exchange::new(progress, is_wary.then(|| progress.limit() / 240));
        let outcome = exchange.observe(call(exchange.clone())).await;
        let verdict = match &outcome {
            Ok(_) => Verdict::Final,
            // A bulk delete has this code for single objects, under the status 200.
            Err(StoreError::Failed { cause, .. }) if cause.contains("SlowDown") => Verdict::Throttled,
            // Amazon sends this code with the status 400.
            Err(StoreError::Failed { cause, .. }) if cause.contains("RequestTimeout") => Verdict::Transient,
            Err(_) => exchange.verdict(),
        };
        match verdict {
            Verdict::Final => lane.requests.on_accepted(),
            Verdict::Throttled => lane.requests.on_refused(exchange.began),
            Verdict::Transient => {}
        }
        match slot {
            Some(slot) if outcome.is_ok() => {
                lane.bodies.on_accepted();
                if lane.streak.fetch_add(1, Relaxed) >= STREAK_MIN {
                    slot.on_accepted();
                }
            }
            Some(_) => {
                lane.streak.store(0, Relaxed);
                if verdict == Verdict::Throttled && exchange.sent_bytes() > 0 {
                    lane.bodies.on_refused(exchange.began);
                }
            }
            None => {}
        }
        (verdict, outcome)
    }
}
