//! A queue in which other parts of the shard leave work for one task.

use std::cell::RefCell;

use runtime::local::Notify;

pub(crate) struct Outbox<T> {
    items: RefCell<Vec<T>>,
    filled: Notify,
}

impl<T> Default for Outbox<T> {
    fn default() -> Outbox<T> {
        Outbox { items: RefCell::default(), filled: Notify::default() }
    }
}

impl<T> Outbox<T> {
    pub(crate) fn push(&self, item: T) {
        self.items.borrow_mut().push(item);
        self.filled.notify();
    }

    /// Waits until something was pushed since the last wait.
    pub(crate) async fn filled(&self) {
        self.filled.notified().await;
    }

    pub(crate) fn take(&self) -> Vec<T> {
        self.items.take()
    }
}
