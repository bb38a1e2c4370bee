//! Limits the time for which a request makes no progress.
//!
//! *Invariants*: while a request waits for its turn, the progress of the others in its queue counts as its own. So a
//! long queue fails no request, and a frozen store fails all of them together.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

use crate::StoreError;

/// Requests that share a number of places.
pub(crate) struct Queue {
    places: Arc<Semaphore>,
    limit: Duration,
    moved: Latest,
}

impl Queue {
    pub(crate) fn new(places: usize, limit: Duration) -> Arc<Queue> {
        Arc::new(Queue { places: Arc::new(Semaphore::new(places)), limit, moved: Latest::now() })
    }

    pub(crate) fn track_request(self: &Arc<Queue>) -> Arc<RequestProgress> {
        Arc::new(RequestProgress { queue: self.clone(), moved: Latest::now(), is_waiting: AtomicBool::new(false) })
    }
}

/// When one request to the store last made progress, and whether it still waits for its place in the queue.
pub(crate) struct RequestProgress {
    queue: Arc<Queue>,
    moved: Latest,
    is_waiting: AtomicBool,
}

impl RequestProgress {
    pub(crate) fn note(&self) {
        let now = Instant::now();
        self.moved.raise(now);
        self.queue.moved.raise(now);
    }

    pub(crate) fn limit(&self) -> Duration {
        self.queue.limit
    }

    /// Runs `work` until it ends, or until it has made no progress for the time limit.
    pub(crate) async fn watch<T>(&self, work: impl Future<Output = T>) -> Result<T, StoreError> {
        let mut work = pin!(work);
        loop {
            let last = self.last();
            match timeout_at(last + self.limit(), &mut work).await {
                Ok(done) => return Ok(done),
                Err(_) if self.last() == last => return Err(StoreError::Late(self.limit())),
                Err(_) => {}
            }
        }
    }

    /// Waits for something that the other requests hold up.
    pub(crate) async fn wait<T>(&self, turn: impl Future<Output = T>) -> T {
        self.is_waiting.store(true, Relaxed);
        let done = turn.await;
        self.moved.raise(self.last());
        self.is_waiting.store(false, Relaxed);
        done
    }

    pub(crate) async fn place(&self) -> OwnedSemaphorePermit {
        self.wait(self.queue.places.clone().acquire_owned()).await.expect("the semaphore is never closed")
    }

    fn last(&self) -> Instant {
        let own = self.moved.get();
        if self.is_waiting.load(Relaxed) { own.max(self.queue.moved.get()) } else { own }
    }
}

struct Latest(Mutex<Instant>);

impl Latest {
    fn now() -> Latest {
        Latest(Mutex::new(Instant::now()))
    }

    fn get(&self) -> Instant {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn raise(&self, to: Instant) {
        let mut latest = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *latest = to.max(*latest);
    }
}
