//! Lets any number of tasks of one executor wait for a condition.
//!
//! *Which core*: metadata. *Invariants*: nothing is borrowed while a waker runs; a dropped waiter causes at most one
//! needless wake-up.
//! *Not here*: passing one answer to one task, waking one task (`local`).

use std::cell::RefCell;
use std::future::poll_fn;
use std::task::{Poll, Waker};

/// Wakes all waiting tasks, so that they check their conditions.
#[derive(Default)]
pub(crate) struct Signal {
    waiting: RefCell<Vec<Waker>>,
}

impl Signal {
    /// Wakes all waiting tasks, so that they check their conditions again.
    pub(crate) fn raise(&self) {
        self.waiting.take().into_iter().for_each(Waker::wake);
    }

    /// Waits until `condition` returns a value. It is checked at once, and then whenever the signal is raised.
    pub(crate) async fn until<T>(&self, mut condition: impl FnMut() -> Option<T>) -> T {
        poll_fn(|context| match condition() {
            Some(value) => Poll::Ready(value),
            None => {
                let mut waiting = self.waiting.borrow_mut();
                if !waiting.iter().any(|waker| waker.will_wake(context.waker())) {
                    waiting.push(context.waker().clone());
                }
                Poll::Pending
            }
        })
        .await
    }
}
