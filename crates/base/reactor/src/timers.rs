//! The timers of one executor, in the order of their deadlines. The kernel learns only the earliest one, as the
//! timeout of the driver's wait, so a timer costs no system call. Every waiting fetch has one.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use crate::{FOREVER, OnDrop, Reactor};

#[derive(Default)]
pub(crate) struct Timers {
    /// By deadline, and by a number that tells timers with the same deadline apart.
    waiting: BTreeMap<(Instant, u64), Waker>,
    last_number: u64,
}

impl Timers {
    /// Time until the earliest deadline.
    pub(crate) fn next(&self, now: Instant) -> Option<Duration> {
        self.waiting.first_key_value().map(|((deadline, _), _)| deadline.saturating_duration_since(now))
    }

    pub(crate) fn wake_due(&mut self, now: Instant) {
        while let Some(due) = self.waiting.first_entry().filter(|first| first.key().0 <= now) {
            due.remove().wake();
        }
    }
}

pub async fn sleep(time: Duration) {
    let deadline = Instant::now() + time.min(FOREVER);
    let key = Reactor::with(|reactor| {
        reactor.timers.last_number += 1;
        (deadline, reactor.timers.last_number)
    });
    let _listed = OnDrop(|| drop(Reactor::if_running(|reactor| reactor.timers.waiting.remove(&key))));
    poll_fn(|context| {
        if Instant::now() >= key.0 {
            return Poll::Ready(());
        }
        Reactor::with(|reactor| reactor.timers.waiting.insert(key, context.waker().clone()));
        Poll::Pending
    })
    .await;
}
