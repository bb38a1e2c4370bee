//! The timers of one executor, in the order of their deadlines. The reactor knows only the earliest one.
//!
//! *Which core*: each executor has its own.
//! *Why* not glommio's timers: each poll of one registers it again, and the stale entries wake the task later. Besides,
//! the reactor scans all timers in every pass, and with more than 256 their resolution is 1 ms. Every waiting fetch has
//! a timer.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use super::ring::timer::Timer;
use super::{Monotonic, Rt};

/// A deadline, and a number that tells timers with the same deadline apart.
type Key = (Monotonic, u64);

#[derive(Default)]
struct Timers {
    waiting: BTreeMap<Key, Waker>,
    last_number: u64,
    /// Wakes [`drive`].
    driver: Option<Waker>,
}

thread_local!(static TIMERS: RefCell<Timers> = RefCell::default());

impl Timers {
    /// Tells the driver if `key`, which was just added or removed, changes the earliest deadline.
    fn on_changed(&self, key: Key) {
        if self.waiting.first_key_value().is_none_or(|(first, _)| key <= *first) {
            self.driver.iter().for_each(Waker::wake_by_ref);
        }
    }
}

/// Wakes the tasks whose deadlines have passed, for as long as the executor lives.
pub(super) async fn drive() {
    let mut alarms = Alarms::default();
    poll_fn(|context| {
        loop {
            let now = Rt::Ring.now();
            let next = TIMERS.with_borrow_mut(|timers| {
                timers.driver.get_or_insert_with(|| context.waker().clone());
                while let Some(due) = timers.waiting.first_entry().filter(|first| first.key().0 <= now) {
                    due.remove().wake();
                }
                timers.waiting.first_key_value().map(|((deadline, _), _)| *deadline)
            });
            if alarms.set(now, next, context).is_pending() {
                return Poll::Pending;
            }
        }
    })
    .await
}

/// The timers that are registered with the reactor, the earliest last. Each is polled only once.
///
/// After 2^32 timers, which a busy shard reaches in days, glommio can no longer cancel any: it keeps only 32 bits of
/// their ids. So that they do not pile up then, a timer is left to expire unless it would do that soon anyway.
#[derive(Default)]
struct Alarms(Vec<(Monotonic, Timer)>);

impl Alarms {
    const SOON: Duration = Duration::from_millis(1);
    const COUNT_MAX: usize = 32;

    /// Makes sure that the task is woken at `next` or earlier. Ready if that time has come already.
    fn set(&mut self, now: Monotonic, next: Option<Monotonic>, context: &mut Context<'_>) -> Poll<()> {
        self.0.retain(|(at, _)| Some(*at) == next || *at > now.after(Alarms::SOON));
        let Some(next) = next.filter(|next| self.0.last().is_none_or(|(at, _)| next < at)) else {
            return Poll::Pending;
        };
        let mut timer = Timer::new(next.since(now));
        let polled = Pin::new(&mut timer).poll(context);
        self.0.truncate(Alarms::COUNT_MAX - 1);
        self.0.push((next, timer));
        polled.map(drop)
    }
}

/// Drops all wakers. Called before the executor ends, because glommio's wakers must not outlive it.
pub(super) fn clear() {
    drop(TIMERS.take());
}

pub(super) struct Sleep(Key);

impl Sleep {
    pub(super) fn until(deadline: Monotonic) -> Sleep {
        TIMERS.with_borrow_mut(|timers| {
            timers.last_number += 1;
            Sleep((deadline, timers.last_number))
        })
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let key @ (deadline, _) = self.0;
        if Rt::Ring.now() >= deadline {
            return Poll::Ready(());
        }
        TIMERS.with_borrow_mut(|timers| {
            if timers.waiting.insert(key, context.waker().clone()).is_none() {
                timers.on_changed(key);
            }
        });
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        TIMERS.with_borrow_mut(|timers| {
            if timers.waiting.remove(&self.0).is_some() {
                timers.on_changed(self.0);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::time::Duration;

    use futures_lite::future::poll_once;

    use super::*;
    use crate::rt::run_alone;

    #[test]
    fn a_timer_is_registered_once_and_an_earlier_one_overtakes_it() {
        let count = || TIMERS.with_borrow(|timers| timers.waiting.len());
        let counts = run_alone(move |rt| async move {
            let while_waiting = {
                let mut late = pin!(rt.sleep(Duration::from_secs(3600)));
                for _ in 0..10 {
                    assert!(poll_once(&mut late).await.is_none());
                    let begun = rt.now();
                    rt.sleep(Duration::from_micros(200)).await;
                    assert!(rt.now().since(begun) >= Duration::from_micros(200));
                }
                count()
            };
            (while_waiting, count())
        });
        assert_eq!(counts.expect("the executor starts"), (1, 0));
    }
}
