//! A flag that is raised once and stays raised.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::task::{Poll, Waker};

use slab::Slab;

/// Any number of tasks may wait. A task that stops waiting leaves no entry behind.
#[derive(Debug, Default)]
pub struct Flag {
    is_raised: Cell<bool>,
    waiting: RefCell<Slab<Waker>>,
}

impl Flag {
    /// Raises the flag, and wakes all waiting tasks.
    pub fn raise(&self) {
        self.is_raised.set(true);
        self.waiting.borrow().iter().for_each(|(_, waker)| waker.wake_by_ref());
    }

    pub async fn raised(&self) {
        let mut waiter = Waiter { flag: self, key: None };
        poll_fn(|context| {
            if self.is_raised.get() {
                return Poll::Ready(());
            }
            let mut waiting = self.waiting.borrow_mut();
            match waiter.key {
                Some(key) => waiting[key].clone_from(context.waker()),
                None => waiter.key = Some(waiting.insert(context.waker().clone())),
            }
            Poll::Pending
        })
        .await;
    }
}

/// A waiting task's entry, removed when the task stops waiting.
struct Waiter<'a> {
    flag: &'a Flag,
    key: Option<usize>,
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        if let Some(key) = self.key {
            self.flag.waiting.borrow_mut().remove(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_lite::future::{block_on, poll_once};

    use super::*;

    #[test]
    fn raising_a_flag_wakes_and_removes_all_waiters() {
        let flag = Flag::default();
        {
            let (mut first, mut second) = (pin!(flag.raised()), pin!(flag.raised()));
            assert!(block_on(poll_once(&mut first)).is_none());
            assert!(block_on(poll_once(&mut first)).is_none());
            assert!(block_on(poll_once(&mut second)).is_none());
            assert_eq!(flag.waiting.borrow().len(), 2);
            flag.raise();
            block_on(first);
            block_on(second);
        }
        assert!(flag.waiting.borrow().is_empty());
        block_on(flag.raised());
    }

    #[test]
    fn a_cancelled_wait_removes_its_waiter() {
        let flag = Flag::default();
        for _ in 0..3 {
            assert!(block_on(poll_once(flag.raised())).is_none());
        }
        assert!(flag.waiting.borrow().is_empty());
    }
}
