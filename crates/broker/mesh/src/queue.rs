//! A lock-free queue between executors that wakes its receiver only once enough has arrived. Each item has a *weight*,
//! and the receiver says for how much weight it waits.
//!
//! *Invariants*: no wake-up is lost. A sender adds its weight and then reads `wake_at_weight`; the receiver sets
//! `wake_at_weight` and then reads the weight. So at least one of them sees the other. The users of a queue bound its
//! length.
//! *Why*: waking a sleeping core costs far more than passing an item to it.

use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll};

use futures_util::task::AtomicWaker;

pub(crate) struct Sender<T> {
    items: mpsc::Sender<(T, u64)>,
    threshold: Arc<WakeThreshold>,
}

pub(crate) struct Receiver<T> {
    items: mpsc::Receiver<(T, u64)>,
    threshold: Arc<WakeThreshold>,
    taken_weight: u64,
}

/// The total weight that was sent, and the total at which the receiver wants to be woken.
#[derive(Default)]
struct WakeThreshold {
    sent_weight: AtomicU64,
    wake_at_weight: AtomicU64,
    waker: AtomicWaker,
}

pub(crate) fn new<T>() -> (Sender<T>, Receiver<T>) {
    let (sender, receiver) = mpsc::channel();
    let threshold = Arc::<WakeThreshold>::default();
    (Sender { items: sender, threshold: threshold.clone() }, Receiver { items: receiver, threshold, taken_weight: 0 })
}

impl<T> Sender<T> {
    /// Queues `item`, and wakes the receiver if the weight that it waits for is reached. Drops the item if the receiver
    /// is gone.
    pub(crate) fn send(&self, item: T, weight: usize) {
        let WakeThreshold { sent_weight, wake_at_weight, waker } = &*self.threshold;
        let weight = weight as u64;
        let is_queued = self.items.send((item, weight)).is_ok();
        if is_queued && weight > 0 && sent_weight.fetch_add(weight, SeqCst) + weight >= wake_at_weight.load(SeqCst) {
            waker.wake();
        }
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Sender<T> {
        Sender { items: self.items.clone(), threshold: self.threshold.clone() }
    }
}

impl<T> Receiver<T> {
    /// Returns the next item, and waits if there is none. An item of weight 0 does not end that wait.
    pub(crate) async fn next(&mut self) -> T {
        loop {
            match self.take() {
                Some(item) => return item,
                None => self.until_queued_weight(1).await,
            }
        }
    }

    pub(crate) fn take(&mut self) -> Option<T> {
        let (item, weight) = self.items.try_recv().ok()?;
        self.taken_weight += weight;
        Some(item)
    }

    /// Waits until the weights of the queued items add up to at least `weight`.
    pub(crate) fn until_queued_weight(&self, weight: usize) -> Arrival {
        Arrival { threshold: self.threshold.clone(), awaited_weight: self.taken_weight + weight as u64 }
    }
}

/// Resolves when enough has arrived in a queue. Only one task at a time may wait for a queue.
pub struct Arrival {
    threshold: Arc<WakeThreshold>,
    awaited_weight: u64,
}

impl Future for Arrival {
    type Output = ();

    #[inline]
    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let WakeThreshold { sent_weight, wake_at_weight, waker } = &*self.threshold;
        waker.register(context.waker());
        wake_at_weight.store(self.awaited_weight, SeqCst);
        if sent_weight.load(SeqCst) >= self.awaited_weight { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        // Drop the waker, which would keep the receiver's task alive for as long as a sender lives.
        self.threshold.waker.take();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Wake, Waker};

    use super::*;

    #[derive(Default)]
    struct WakeUps(AtomicU64);

    impl Wake for WakeUps {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, SeqCst);
        }
    }

    #[test]
    fn only_the_item_that_completes_the_weight_wakes_the_receiver() {
        let (sender, mut receiver) = new();
        sender.send((), 100);
        assert_eq!(receiver.take(), Some(()));
        let wake_ups = Arc::<WakeUps>::default();
        let waker = Waker::from(wake_ups.clone());
        let mut waiting = pin!(receiver.until_queued_weight(10));
        assert!(waiting.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
        let seen = [9, 0, 1, 5].map(|weight| {
            sender.send((), weight);
            wake_ups.0.load(SeqCst)
        });
        assert_eq!(seen, [0, 0, 1, 1]);
        assert!(waiting.poll(&mut Context::from_waker(&waker)).is_ready());
    }
}
