//! A notification for one task: something has changed, look again.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::task::{Poll, Waker};

/// Remembers a notification until the waiting task takes it. Only one task may wait.
#[derive(Debug, Default)]
pub struct Notify {
    nudged: Cell<bool>,
    waker: RefCell<Option<Waker>>,
}

impl Notify {
    /// Notifies the waiting task. If the task has not taken the last notification yet, the two count as one.
    #[inline]
    pub fn notify(&self) {
        if !self.nudged.replace(true) {
            let waker = self.waker.borrow_mut().take();
            waker.into_iter().for_each(Waker::wake);
        }
    }

    /// Waits for a notification, and takes it. Dropping the future loses no notification.
    pub async fn notified(&self) {
        poll_fn(|context| {
            if self.nudged.replace(false) {
                return Poll::Ready(());
            }
            self.waker.borrow_mut().get_or_insert_with(|| context.waker().clone()).clone_from(context.waker());
            Poll::Pending
        })
        .await;
    }
}

#[cfg(test)]
mod tests {
    use futures_lite::future::{block_on, poll_once};

    use super::*;

    #[test]
    fn notifications_before_a_wait_are_kept_as_one() {
        let notify = Notify::default();
        notify.notify();
        notify.notify();
        block_on(notify.notified());
        assert!(block_on(poll_once(notify.notified())).is_none());
    }
}
