//! Spawns tasks on the current executor, and lets them yield.

use std::pin::Pin;

use futures_lite::future::yield_now;

use crate::driver::TURN_MAX;
use crate::{Reactor, doorbell, named, scheduler};

/// Starts a task, which is polled once before this returns, and which goes on if the returned future is dropped.
pub fn spawn<T: 'static>(task: impl Future<Output = T> + 'static) -> impl Future<Output = Option<T>> {
    scheduler::spawn(doorbell::relayed(task))
}

/// Runs `work` as a part of the calling task. If the caller stops waiting, `work` goes on in a task of its own.
pub async fn uncancelled<T: 'static>(work: Pin<Box<dyn Future<Output = T>>>) -> T {
    let mut unfinished = Unfinished(Some(work));
    let outcome = unfinished.0.as_mut().expect("it is set").await;
    unfinished.0 = None;
    outcome
}

struct Unfinished<T: 'static>(Option<Pin<Box<dyn Future<Output = T>>>>);

impl<T> Drop for Unfinished<T> {
    fn drop(&mut self) {
        if let Some(work) = self.0.take() {
            finish_apart(Box::pin(async move { drop(work.await) }));
        }
    }
}

/// Not generic, so that the executor's code for a task is compiled once.
fn finish_apart(work: Pin<Box<dyn Future<Output = ()>>>) {
    if doorbell::is_installed() && !std::thread::panicking() {
        drop(spawn(async move {
            // The destructor's caller may hold borrows.
            yield_now().await;
            named("abandoned disk work", work).await;
        }));
    }
}

/// Yields if it is time for the reactor to look for events.
pub async fn yield_if_needed() {
    if Reactor::with(|reactor| reactor.turn_begun.elapsed()) >= TURN_MAX {
        yield_now().await;
    }
}
