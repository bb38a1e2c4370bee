//! The task that drives the I/O. In each turn it lets the other tasks run until none is runnable, submits their
//! operations, and blocks the thread until the next event.
//!
//! *Invariants*: the driver is always runnable, so the scheduler never sleeps. The driver blocks the thread only while
//! no other task is runnable.

use std::time::{Duration, Instant};

use futures_lite::future::yield_now;

use crate::doorbell::{self, Listener};
use crate::{Activity, FOREVER, Reactor};

/// While tasks keep each other runnable, the turn ends after this time, once all have been polled.
pub(crate) const TURN_MAX: Duration = Duration::from_micros(250);

pub(crate) async fn drive(listener: Listener, spin: Duration) {
    let mut last_event = Instant::now();
    let activity = Activity::of_this_thread();
    let mut is_idle = false;
    loop {
        let is_alone = let_others_run().await;
        Reactor::with(|Reactor { in_flight, timers, turn_begun, turn_timer, .. }| {
            turn_timer.end_turn(&activity);
            doorbell::wake_other_executors(|alarm| in_flight.wake_executor(alarm));
            let now = Instant::now();
            let sleeps = is_alone && now - last_event >= spin && listener.may_sleep();
            in_flight.submit_and_wait(if sleeps { timers.next(now).unwrap_or(FOREVER) } else { Duration::ZERO });
            let last_begun = std::mem::replace(turn_begun, Instant::now());
            turn_timer.begin_turn(*turn_begun);
            if sleeps {
                activity.on_sleep();
            } else if is_idle {
                activity.on_idle_loop_turn(*turn_begun - last_begun);
            }
            let has_events = in_flight.wake_completed() | listener.on_awake();
            if has_events {
                last_event = *turn_begun;
            }
            timers.wake_due(*turn_begun);
            is_idle = is_alone && !has_events && !doorbell::take_has_woken();
        });
    }
}

/// Yields until no other task is runnable. Returns `false` if that takes too long.
async fn let_others_run() -> bool {
    loop {
        // Tasks are polled in the order in which they were woken, so one yield runs every task that was runnable before
        // it. If no task is woken during that yield, no other task is runnable.
        doorbell::take_has_woken();
        yield_now().await;
        if !doorbell::take_has_woken() {
            return true;
        }
        if Reactor::with(|reactor| reactor.turn_begun.elapsed()) >= TURN_MAX {
            return false;
        }
    }
}
