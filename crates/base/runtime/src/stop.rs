//! A flag that any thread can raise once and any task can wait for. The main thread uses it to stop the executors.
//!
//! *Which core*: raised anywhere; awaited on executors.
//! *Invariants*: a raised flag stays raised. The list of waiters is no longer than the number of waiting tasks.

use std::future::poll_fn;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Poll, Waker};

#[derive(Default)]
struct Shared {
    raised: bool,
    next_waiter: u64,
    waiters: Vec<(u64, Waker)>,
}

/// The side that raises the flag. `Send`, cheap to clone.
#[derive(Clone)]
pub struct Stop(Arc<Mutex<Shared>>);

/// The side that reads the flag. `Send`, cheap to clone.
#[derive(Clone)]
pub struct StopFlag(Arc<Mutex<Shared>>);

/// Creates a flag that is not raised.
pub fn stop_pair() -> (Stop, StopFlag) {
    let shared = Arc::new(Mutex::new(Shared::default()));
    (Stop(shared.clone()), StopFlag(shared))
}

impl Stop {
    /// Raises the flag permanently, and wakes every waiting task.
    pub fn raise(&self) {
        let waiters = {
            let mut shared = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            shared.raised = true;
            std::mem::take(&mut shared.waiters)
        };
        for (_, waker) in waiters {
            waker.wake();
        }
    }
}

impl StopFlag {
    pub fn is_raised(&self) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).raised
    }

    /// Returns once the flag is raised. Can be dropped before that, so it can be used in a select.
    pub async fn raised(&self) {
        let mut waiter = Waiter { shared: &self.0, id: None };
        poll_fn(|cx| waiter.poll(cx.waker())).await;
    }
}

/// One waiting task. Dropping it removes it from the list.
struct Waiter<'a> {
    shared: &'a Mutex<Shared>,
    id: Option<u64>,
}

impl Waiter<'_> {
    fn poll(&mut self, waker: &Waker) -> Poll<()> {
        let mut shared = self.shared.lock().unwrap_or_else(PoisonError::into_inner);
        if shared.raised {
            return Poll::Ready(());
        }
        match self.id.and_then(|id| shared.waiters.iter_mut().find(|(waiter, _)| *waiter == id)) {
            Some((_, known)) => known.clone_from(waker),
            None => {
                let id = shared.next_waiter;
                shared.next_waiter += 1;
                shared.waiters.push((id, waker.clone()));
                self.id = Some(id);
            }
        }
        Poll::Pending
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.shared.lock().unwrap_or_else(PoisonError::into_inner).waiters.retain(|(waiter, _)| *waiter != id);
        }
    }
}
