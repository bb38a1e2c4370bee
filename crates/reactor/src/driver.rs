//! The task that drives the ring. When no other task is runnable, it waits for the next event in one of two ways:
//!
//! | state of the executor | how the executor waits |
//! |---|---|
//! | busy: it had I/O within [`LINGER`] | the driver blocks the thread in the ring; glommio sees a running task |
//! | idle, or a task is in [`on_glommio`] | the driver parks; glommio waits for its own events and for the ring |
//!
//! *Invariants*: the driver blocks for at most [`LINGER`] at a time. So an event that only glommio knows, such as a
//! plain waker that another thread calls, waits at most for that and for glommio's preempt timer.

use std::future::poll_fn;
use std::task::Poll;
use std::time::{Duration, Instant};

use futures_lite::future::or;
use glommio::io::PollableFd;

use crate::{OnDrop, Reactor, operation};

/// For this long after its last I/O, an executor counts as busy.
pub(crate) const LINGER: Duration = Duration::from_millis(5);
/// While tasks keep each other runnable, the ring gets a turn after this time, once all have been polled.
const TURN_INTERVAL: Duration = Duration::from_micros(250);

/// Runs a future that waits for glommio's rings or its blocking pool. Without this, it would see its events late.
pub(crate) async fn on_glommio<T>(future: impl Future<Output = T>) -> T {
    Reactor::with(|reactor| reactor.on_glommio += 1);
    let _counted = OnDrop(|| Reactor::if_running(|reactor| reactor.on_glommio -= 1).unwrap_or_default());
    future.await
}

fn is_glommio_awaited() -> bool {
    Reactor::with(|reactor| reactor.on_glommio > 0)
}

pub(crate) async fn drive(spin: Duration) {
    let mut last_io = Instant::now();
    loop {
        let is_alone = let_others_run().await;
        let quiet = last_io.elapsed();
        let timeout = if !is_alone {
            Duration::ZERO
        } else if quiet >= spin.max(LINGER) || is_glommio_awaited() {
            park().await;
            Duration::ZERO
        } else if quiet < spin {
            Duration::ZERO
        } else {
            LINGER
        };
        Reactor::with(|Reactor { ring, timers, listeners, .. }| {
            let timeout = timers.next(Instant::now()).map_or(timeout, |next| next.min(timeout));
            ring.submit(if !timeout.is_zero() && listeners.may_sleep() { timeout } else { Duration::ZERO });
            let now = Instant::now();
            if ring.wake_completed() | listeners.wake_signalled() {
                last_io = now;
            }
            timers.wake_due(now);
        });
    }
}

/// Yields until no other task is runnable. Returns `false` if that takes too long.
async fn let_others_run() -> bool {
    // glommio looks at its rings when the tasks run out of work, so they get no new work while one of them needs that.
    let time_max = if is_glommio_awaited() { LINGER } else { TURN_INTERVAL };
    // glommio does not show its run queue, but it counts polls, and adds to `total_runtime` before it collects its own
    // events. The counts lag by one yield, so it takes two quiet yields in a row to be sure.
    let (begun, executor, mut quiet_yields) = (Instant::now(), glommio::executor(), 0);
    while quiet_yields < 2 {
        executor.yield_task_queue_now().await;
        let counts = executor.executor_stats();
        if counts.tasks_executed() == 1 && counts.total_runtime().is_zero() {
            quiet_yields += 1;
        } else if begun.elapsed() < time_max {
            quiet_yields = 0;
        } else {
            return false;
        }
    }
    true
}

/// Leaves the waiting to glommio, until the ring has a completion or a task has new work for the reactor.
async fn park() {
    let time = Reactor::with(
        |Reactor { timers, listeners, .. }| {
            if listeners.may_sleep() { timers.next(Instant::now()) } else { Some(Duration::ZERO) }
        },
    );
    let _alarm = time.map(operation::alarm);
    let descriptor = Reactor::with(|Reactor { ring, .. }| {
        ring.submit(Duration::ZERO);
        ring.is_all_submitted().then(|| ring.descriptor())
    });
    let Some(Ok(ring)) = descriptor.map(PollableFd::new) else { return };
    let waker = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
    Reactor::with(|reactor| reactor.parked = Some(waker));
    // Not every wake-up counts: glommio also wakes this task when it has cancelled the poll of an earlier call.
    let unparked = poll_fn(|_| match Reactor::with(|reactor| reactor.parked.is_some()) {
        true => Poll::Pending,
        false => Poll::Ready(Ok(())),
    });
    // After an error, the driver only looks at the ring once too often.
    let _ = or(ring.readable(), unparked).await;
    Reactor::with(|reactor| reactor.parked = None);
}
