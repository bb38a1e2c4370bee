//! Limits the peer connections that have not sent their hello yet: anyone who reaches the port can open them.
//!
//! *Which core*: metadata.
//! *Invariants*: their number is bounded. At the bound, the oldest gives way to a new one, so that silent connections
//! cannot keep brokers out; but not at once, so that a crowd of real brokers only waits.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use futures_lite::future::or;
use model::Monotonic;
use runtime::Rt;
use runtime::local::Notify;

const COUNT_MAX: u64 = 1024;
/// The part of the process's file descriptors that they may take.
const DESCRIPTORS_DIVISOR: u64 = 8;
/// How long a connection is safe from newer ones.
const PATIENCE: Duration = Duration::from_millis(500);

pub struct Newcomers {
    rt: Rt,
    count_max: usize,
    /// By the order of arrival: when each came, and the signal that ends it.
    waiting: RefCell<BTreeMap<u64, (Monotonic, Rc<Notify>)>>,
    arrivals: Cell<u64>,
    left: Notify,
}

/// A connection's place among the [`Newcomers`], until it is dropped.
pub struct Newcomer {
    among: Rc<Newcomers>,
    number: u64,
    displaced: Rc<Notify>,
}

impl Newcomers {
    pub fn new(rt: Rt) -> Rc<Newcomers> {
        let count_max = (rt.open_files_max() / DESCRIPTORS_DIVISOR).clamp(1, COUNT_MAX) as usize;
        let (waiting, arrivals, left) = Default::default();
        Rc::new(Newcomers { rt, count_max, waiting, arrivals, left })
    }

    /// Waits for a place. Only one task may call it.
    pub async fn admit(self: &Rc<Self>) -> Newcomer {
        while let Some((since, displaced)) = self.oldest_if_full() {
            let displace = async {
                self.rt.sleep_until(since.after(PATIENCE)).await;
                displaced.notify();
                std::future::pending().await
            };
            or(self.left.notified(), displace).await;
        }
        let (number, displaced) = (self.arrivals.replace(self.arrivals.get() + 1), Rc::<Notify>::default());
        self.waiting.borrow_mut().insert(number, (self.rt.now(), displaced.clone()));
        Newcomer { among: self.clone(), number, displaced }
    }

    fn oldest_if_full(&self) -> Option<(Monotonic, Rc<Notify>)> {
        let waiting = self.waiting.borrow();
        waiting.values().next().filter(|_| waiting.len() >= self.count_max).cloned()
    }
}

impl Newcomer {
    /// Runs `greeting`, and frees the place; `None`: a newer connection has taken the place first.
    pub async fn until_displaced<T>(self, greeting: impl Future<Output = T>) -> Option<T> {
        let displaced = async {
            self.displaced.notified().await;
            None
        };
        or(async { Some(greeting.await) }, displaced).await
    }
}

impl Drop for Newcomer {
    fn drop(&mut self) {
        self.among.waiting.borrow_mut().remove(&self.number);
        self.among.left.notify();
    }
}
