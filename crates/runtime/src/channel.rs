//! Bounded single-producer single-consumer rings between executors.
//!
//! *Which core*: each end belongs to the executor that connected it.
//! *Invariants*: bounded; in order; nothing is lost while both executors live.
//! *Not here*: queues within one executor (`local`).
//! *Why a sender sleeps and retries when the ring is full*: a full ring means that the receiver is overloaded, so a
//! short sleep does no harm, and the receiver never has to wake the sender.

use std::time::Duration;

use reactor::channel as real;
pub(super) use reactor::channel::Offer;

use super::Rt;
use super::sim::ring::{SimReceiver, SimSender, sim_ring};

/// Pause before a sender checks a full ring again.
const FULL_WAIT: Duration = Duration::from_micros(50);

/// The sending end of a bounded ring from one executor to another.
pub struct Sender<T: Send + 'static>(SenderEnd<T>);

/// The receiving end. It stays on the executor that first waited on it.
pub struct Receiver<T: Send + 'static>(ReceiverEnd<T>);

enum SenderEnd<T: Send + 'static> {
    Idle(real::Sender<T>, SimSender<T>),
    Ring(real::Sender<T>),
    Sim(SimSender<T>),
    Moving,
}

enum ReceiverEnd<T: Send + 'static> {
    Idle(real::Receiver<T>, SimReceiver<T>),
    Ring(real::Receiver<T>),
    Sim(SimReceiver<T>),
    Moving,
}

/// A lock-free, bounded, single-producer single-consumer ring. The capacity is rounded up to a power of two.
pub fn channel<T: Send + 'static>(capacity: usize) -> (Sender<T>, Receiver<T>) {
    assert!(capacity > 0, "a ring without a slot passes nothing");
    let (ring_sender, ring_receiver) = real::bounded(capacity);
    // Whether the ring is real or simulated is known only in `connect`, which drops the other variant.
    let (sim_sender, sim_receiver) = sim_ring(capacity.next_power_of_two());
    let sender = Sender(SenderEnd::Idle(ring_sender, sim_sender));
    (sender, Receiver(ReceiverEnd::Idle(ring_receiver, sim_receiver)))
}

impl<T: Send + 'static> Sender<T> {
    /// Binds this end to the current executor. Must be awaited once, before anything is sent. May wait until the other
    /// end is connected or dropped. So connect the ends of an executor concurrently, or in the same order on all executors:
    /// otherwise two executors can wait for each other forever.
    pub async fn connect(&mut self, rt: &Rt) {
        let SenderEnd::Idle(ring, sim) = std::mem::replace(&mut self.0, SenderEnd::Moving) else {
            panic!("a sender is connected once");
        };
        self.0 = match rt {
            Rt::Ring => SenderEnd::Ring(ring),
            Rt::Sim(_) => {
                drop(ring);
                sim.connect().await;
                SenderEnd::Sim(sim)
            }
        };
    }

    /// Sends an item, and waits while the ring is full. Only one task per sender may call it. An error means that the
    /// other executor has ended.
    pub async fn send(&self, item: T) -> Result<(), T> {
        let mut item = item;
        loop {
            item = match self.offer(item) {
                Offer::Taken => return Ok(()),
                Offer::Closed(item) => return Err(item),
                Offer::Full(item) => item,
            };
            match &self.0 {
                SenderEnd::Sim(sim) => sim.room().await,
                _ => Rt::Ring.sleep(FULL_WAIT).await,
            }
        }
    }

    /// Sends an item if there is room and the receiver exists.
    pub fn try_send(&self, item: T) -> Result<(), T> {
        match self.offer(item) {
            Offer::Taken => Ok(()),
            Offer::Closed(item) | Offer::Full(item) => Err(item),
        }
    }

    fn offer(&self, item: T) -> Offer<T> {
        match &self.0 {
            SenderEnd::Ring(sender) => sender.offer(item),
            SenderEnd::Sim(sim) => sim.offer(item),
            SenderEnd::Idle(..) | SenderEnd::Moving => panic!("connect a sender before it sends"),
        }
    }
}

impl<T: Send + 'static> Receiver<T> {
    /// Like [`Sender::connect`].
    pub async fn connect(&mut self, rt: &Rt) {
        let ReceiverEnd::Idle(ring, sim) = std::mem::replace(&mut self.0, ReceiverEnd::Moving) else {
            panic!("a receiver is connected once");
        };
        self.0 = match rt {
            Rt::Ring => ReceiverEnd::Ring(ring),
            Rt::Sim(_) => {
                drop(ring);
                sim.connect().await;
                ReceiverEnd::Sim(sim)
            }
        };
    }

    /// The next item; `None` when the sender is gone and the ring is empty. Only one task may call it.
    pub async fn recv(&self) -> Option<T> {
        match &self.0 {
            ReceiverEnd::Ring(receiver) => receiver.recv().await,
            ReceiverEnd::Sim(sim) => sim.recv().await,
            ReceiverEnd::Idle(..) | ReceiverEnd::Moving => panic!("connect a receiver before it receives"),
        }
    }
}
