//! A bounded, lock-free channel from one executor to another: glommio's queue, and a signal for the receiver.

use std::cell::Cell;
use std::future::poll_fn;
use std::marker::PhantomData;
use std::sync::Arc;
use std::task::Poll;

use glommio::channels::spsc_queue::{self, Consumer, Producer};

use crate::doorbell::Signal;

/// Keeps two threads from using one end at the same time.
type NotSync = PhantomData<Cell<()>>;

pub struct Sender<T>(Producer<T>, Arc<Signal>, NotSync);
pub struct Receiver<T>(Consumer<T>, Arc<Signal>, NotSync);

/// The result of offering an item to a channel.
pub enum Offer<T> {
    Taken,
    Full(T),
    Closed(T),
}

/// The capacity is rounded up to a power of two.
pub fn bounded<T: Send>(capacity: usize) -> (Sender<T>, Receiver<T>) {
    let ((producer, consumer), signal) = (spsc_queue::make(capacity), Arc::<Signal>::default());
    (Sender(producer, signal.clone(), PhantomData), Receiver(consumer, signal, PhantomData))
}

impl<T> Sender<T> {
    pub fn offer(&self, item: T) -> Offer<T> {
        match self.0.try_push(item) {
            None => {
                self.1.raise();
                Offer::Taken
            }
            Some(item) if self.0.consumer_disconnected() => Offer::Closed(item),
            Some(item) => Offer::Full(item),
        }
    }
}

impl<T> Receiver<T> {
    /// The next item; `None` when the sender is gone and the channel is empty. One task at a time may wait here.
    pub async fn recv(&self) -> Option<T> {
        poll_fn(|context| {
            if let Some(item) = self.0.try_pop() {
                return Poll::Ready(Some(item));
            }
            self.1.register(context.waker());
            // In this order, so that the sender's last item is not missed.
            match (self.0.producer_disconnected(), self.0.try_pop()) {
                (false, None) => Poll::Pending,
                (_, item) => Poll::Ready(item),
            }
        })
        .await
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        self.0.disconnect();
        self.1.raise();
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.0.disconnect();
    }
}
