//! A notification that wakes all tasks that are currently waiting.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::task::{Poll, Waker};

/// A task that starts waiting after a call to `beat` waits for the next call: unlike `Notify`, this does not remember
/// notifications. Any number of tasks may wait.
#[derive(Debug, Default)]
pub struct Pulse {
    beats: Cell<u64>,
    waiting: RefCell<Vec<Waker>>,
}

impl Pulse {
    /// Wakes all waiting tasks, in the order in which they began to wait.
    pub fn beat(&self) {
        self.beats.set(self.beats.get() + 1);
        let waiting = std::mem::take(&mut *self.waiting.borrow_mut());
        waiting.into_iter().for_each(Waker::wake);
    }

    pub async fn next(&self) {
        let begun = self.beats.get();
        poll_fn(|context| {
            if self.beats.get() != begun {
                return Poll::Ready(());
            }
            self.waiting.borrow_mut().push(context.waker().clone());
            Poll::Pending
        })
        .await;
    }

    /// Waits until `condition` returns a value. It is checked at once, and then after every beat.
    pub async fn until<T>(&self, mut condition: impl FnMut() -> Option<T>) -> T {
        poll_fn(|context| {
            if let Some(value) = condition() {
                return Poll::Ready(value);
            }
            let mut waiting = self.waiting.borrow_mut();
            if !waiting.iter().any(|waker| waker.will_wake(context.waker())) {
                waiting.push(context.waker().clone());
            }
            Poll::Pending
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_lite::future::{block_on, poll_once};

    use super::*;

    #[test]
    fn a_beat_wakes_all_current_waiters_but_no_later_ones() {
        let pulse = Pulse::default();
        pulse.beat();
        let (mut first, mut second) = (pin!(pulse.next()), pin!(pulse.next()));
        assert!(block_on(poll_once(&mut first)).is_none());
        assert!(block_on(poll_once(&mut second)).is_none());
        pulse.beat();
        assert!(block_on(poll_once(&mut first)).is_some());
        assert!(block_on(poll_once(&mut second)).is_some());
        assert!(block_on(poll_once(pulse.next())).is_none());
    }
}
