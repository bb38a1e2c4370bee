//! A budget of bytes: a task takes bytes from it before it allocates the memory. First come, first served.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use crate::local::{OneshotReceiver, OneshotSender, oneshot};

/// Limits the total number of bytes that tasks may hold at once.
#[derive(Clone)]
pub struct Budget(Rc<Inner>);

struct Inner {
    total: usize,
    /// Exceeds `total` only by [`Permit::resize`].
    used: Cell<usize>,
    waiting: RefCell<VecDeque<(usize, OneshotSender<Permit>)>>,
}

impl Inner {
    fn left(&self) -> usize {
        self.total.saturating_sub(self.used.get())
    }
}

/// Bytes taken from a budget. They are returned when this is dropped.
pub struct Permit {
    bytes: usize,
    budget: Rc<Inner>,
}

impl Budget {
    pub fn new(bytes: usize) -> Budget {
        Budget(Rc::new(Inner { total: bytes, used: Cell::new(0), waiting: RefCell::default() }))
    }

    pub fn left(&self) -> usize {
        self.0.left()
    }

    /// Maximum number of bytes that tasks may hold at once.
    pub fn total(&self) -> usize {
        self.0.total
    }

    pub fn used(&self) -> usize {
        self.0.used.get()
    }

    /// Takes `bytes` if they are free and no task waits. A request for more than the whole budget takes all of it.
    #[inline]
    pub fn try_acquire(&self, bytes: usize) -> Option<Permit> {
        let bytes = bytes.min(self.0.total);
        if !self.0.waiting.borrow().is_empty() || self.0.left() < bytes {
            return None;
        }
        self.0.used.update(|used| used + bytes);
        Some(Permit { bytes, budget: self.0.clone() })
    }

    /// Takes `bytes`, queueing behind tasks that are already waiting. A request for more than the whole budget takes
    /// all of it.
    pub async fn acquire(&self, bytes: usize) -> Permit {
        if let Some(permit) = self.try_acquire(bytes) {
            return permit;
        }
        let bytes = bytes.min(self.0.total);
        let (sender, receiver) = oneshot();
        self.0.waiting.borrow_mut().push_back((bytes, sender));
        let mut turn = Turn { budget: &self.0, permit: Some(receiver) };
        turn.wait().await
    }
}

/// A place in the queue of waiting tasks. Dropping it early lets the next task go on.
struct Turn<'a> {
    budget: &'a Rc<Inner>,
    permit: Option<OneshotReceiver<Permit>>,
}

impl Turn<'_> {
    async fn wait(&mut self) -> Permit {
        let receiver = self.permit.as_mut().expect("it is taken below or on drop, once");
        let permit = receiver.await.expect("a waiting sender is dropped only after the grant or with its receiver");
        self.permit = None;
        permit
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        if let Some(receiver) = self.permit.take() {
            // Dropping the receiver returns a permit that was granted but not received yet, or else withdraws the
            // request.
            drop(receiver);
            grant(self.budget);
        }
    }
}

impl Permit {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Its bytes if a task waits for the budget, otherwise 0.
    pub fn wanted_bytes(&self) -> usize {
        if self.budget.waiting.borrow().is_empty() { 0 } else { self.bytes }
    }

    /// Keeps at most `bytes`, and releases the rest to the budget.
    pub fn shrink_to(&mut self, bytes: usize) {
        self.resize(bytes.min(self.bytes));
    }

    /// Corrects an estimate. This may overdraw the budget, which then grants nothing until that is made up for.
    #[inline]
    pub fn resize(&mut self, bytes: usize) {
        self.budget.used.update(|used| used - self.bytes + bytes);
        self.bytes = bytes;
        if !self.budget.waiting.borrow().is_empty() {
            grant(&self.budget);
        }
    }
}

impl Drop for Permit {
    #[inline]
    fn drop(&mut self) {
        self.resize(0);
    }
}

/// Grants the free bytes to waiting tasks, in order, until the next request does not fit.
fn grant(budget: &Rc<Inner>) {
    loop {
        let next = {
            let mut waiting = budget.waiting.borrow_mut();
            match waiting.front() {
                Some((bytes, sender)) if !sender.is_wanted() || *bytes <= budget.left() => waiting.pop_front(),
                Some(_) | None => None,
            }
        };
        let Some((bytes, sender)) = next else { return };
        // A task that stopped waiting has dropped its receiver.
        if sender.is_wanted() {
            budget.used.update(|used| used + bytes);
            sender.send(Permit { bytes, budget: budget.clone() });
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_lite::future::{block_on, poll_once};

    use super::*;

    #[test]
    fn bytes_are_given_in_order_and_come_back() {
        let budget = Budget::new(10);
        let first = block_on(budget.acquire(8));
        let mut second = Box::pin(budget.acquire(5));
        assert!(block_on(poll_once(&mut second)).is_none());
        // The third request would fit, but granting it first could starve the second.
        let mut third = Box::pin(budget.acquire(1));
        assert!(block_on(poll_once(&mut third)).is_none());
        drop(first);
        let second = block_on(second);
        let third = block_on(third);
        assert_eq!(budget.used(), 6);
        drop((second, third));
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn a_cancelled_acquire_takes_no_bytes() {
        let budget = Budget::new(10);
        let first = block_on(budget.acquire(10));
        let mut before = Box::pin(budget.acquire(4));
        let mut after = Box::pin(budget.acquire(4));
        assert!(block_on(poll_once(&mut before)).is_none());
        assert!(block_on(poll_once(&mut after)).is_none());
        drop(before);
        drop(first);
        drop(after);
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn a_request_above_the_budget_takes_all_of_it() {
        let budget = Budget::new(10);
        let all = block_on(budget.acquire(99));
        assert_eq!(budget.used(), 10);
        drop(all);
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn a_cancelled_acquire_lets_later_ones_proceed() {
        let budget = Budget::new(10);
        let _first = block_on(budget.acquire(5));
        let mut large = Box::pin(budget.acquire(8));
        let mut small = Box::pin(budget.acquire(4));
        assert!(block_on(poll_once(&mut large)).is_none());
        assert!(block_on(poll_once(&mut small)).is_none());
        drop(large);
        assert!(block_on(poll_once(&mut small)).is_some());
    }

    #[test]
    fn try_acquire_fails_while_others_wait() {
        let budget = Budget::new(10);
        let first = budget.try_acquire(6).expect("it is all there");
        assert!(budget.try_acquire(6).is_none());
        let mut waiting = Box::pin(budget.acquire(5));
        assert!(block_on(poll_once(&mut waiting)).is_none());
        assert!(budget.try_acquire(1).is_none());
        drop((first, waiting));
        assert_eq!(budget.used(), 0);
        assert!(budget.try_acquire(99).is_some());
    }

    #[test]
    fn an_overdrawn_budget_grants_nothing() {
        let budget = Budget::new(10);
        let mut first = block_on(budget.acquire(2));
        first.resize(25);
        assert_eq!((budget.used(), budget.left(), first.wanted_bytes()), (25, 0, 0));
        let mut second = Box::pin(budget.acquire(1));
        assert!(block_on(poll_once(&mut second)).is_none());
        assert_eq!(first.wanted_bytes(), 25);
        first.resize(9);
        assert!(block_on(poll_once(&mut second)).is_some());
    }

    proptest::proptest! {
        /// All bytes are free at the end, regardless of the order in which tasks acquire, wait, cancel and release.
        #[test]
        fn every_acquired_byte_returns_to_the_budget(steps in proptest::collection::vec((0usize..12, 0u8..4), 1..60)) {
            let budget = Budget::new(10);
            let mut held = Vec::new();
            let mut waiting: Vec<std::pin::Pin<Box<dyn Future<Output = Permit>>>> = Vec::new();
            for (bytes, step) in steps {
                match step {
                    0 => held.extend(budget.try_acquire(bytes)),
                    1 => {
                        let budget = budget.clone();
                        waiting.push(Box::pin(async move { budget.acquire(bytes).await }));
                    }
                    3 if bytes % 2 == 1 && !held.is_empty() => {
                        let index = bytes % held.len();
                        held[index].shrink_to(bytes / 2);
                    }
                    2 if !waiting.is_empty() => drop(waiting.remove(bytes % waiting.len())),
                    _ if !held.is_empty() => drop(held.remove(bytes % held.len())),
                    _ => {}
                }
                waiting.retain_mut(|turn| match block_on(poll_once(turn)) {
                    Some(permit) => {
                        held.push(permit);
                        false
                    }
                    None => true,
                });
                let out: usize = held.iter().map(|permit| permit.bytes).sum();
                proptest::prop_assert_eq!(budget.used(), out);
            }
            drop((held, waiting));
            proptest::prop_assert_eq!(budget.used(), 0);
            proptest::prop_assert!(budget.try_acquire(10).is_some());
        }
    }
}
