//! Spawns tasks on the current executor, and lets them yield.

use futures_lite::future::yield_now;

use crate::driver::TURN_MAX;
use crate::{Reactor, doorbell};

/// Starts a task, which is polled once before this returns, and which goes on if the returned future is dropped.
pub fn spawn<T: 'static>(task: impl Future<Output = T> + 'static) -> impl Future<Output = Option<T>> {
    glommio::spawn_local(doorbell::relayed(task)).detach()
}

/// Yields if it is time for the reactor to look for events.
pub async fn yield_if_needed() {
    if Reactor::with(|reactor| reactor.turn_begun.elapsed()) >= TURN_MAX {
        yield_now().await;
    }
}
