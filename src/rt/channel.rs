//! Bounded single-producer single-consumer rings between executors.
//!
//! *Which core*: each end belongs to the executor that connected it.
//! *Invariants*: bounded; in order; nothing is lost while both executors live. Only the thread that connected an end
//! may use it (checked).
//! *Not here*: queues within one executor (`local`).
//! *Why a sender sleeps and retries when the ring is full*: glommio's own wait for free space adds a waker to a list on
//! every poll, and its `send` panics if two tasks race. A full ring means that the receiver is overloaded, so a short
//! sleep does no harm.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::Rt;
use super::ring::channels::shared_channel::{
    ConnectedReceiver, ConnectedSender, SharedReceiver, SharedSender, new_bounded,
};
use super::sim::ring::{SimReceiver, SimSender, sim_ring};

/// Pause before a sender checks a full ring again.
const FULL_WAIT: Duration = Duration::from_micros(50);

/// The sending end of a bounded ring from one executor to another. It can be moved to another thread only before it is
/// connected: using or dropping a connected end on another thread panics.
pub struct Sender<T: Send + 'static>(SenderEnd<T>);

/// The receiving end. It is bound to a thread like the [`Sender`].
pub struct Receiver<T: Send + 'static>(ReceiverEnd<T>);

enum SenderEnd<T: Send + 'static> {
    Idle(SharedSender<T>, SimSender<T>),
    Ring(HomeBound<ConnectedSender<T>>),
    Sim(SimSender<T>),
    Moving,
}

enum ReceiverEnd<T: Send + 'static> {
    Idle(SharedReceiver<T>, SimReceiver<T>),
    Ring(HomeBound<ConnectedReceiver<T>>),
    Sim(SimReceiver<T>),
    Moving,
}
/// The result of offering an item to the ring.
pub(super) enum Offer<T> {
    Taken,
    Full(T),
    Closed(T),
}

/// A lock-free, bounded, single-producer single-consumer ring. The capacity is rounded up to a power of two.
pub fn channel<T: Send + 'static>(capacity: usize) -> (Sender<T>, Receiver<T>) {
    assert!(capacity > 0, "a ring without a slot passes nothing");
    let (ring_sender, ring_receiver) = new_bounded(capacity);
    // Whether the ring is real or simulated is known only in `connect`, which drops the other variant.
    let (sim_sender, sim_receiver) = sim_ring(capacity.next_power_of_two());
    let sender = Sender(SenderEnd::Idle(ring_sender, sim_sender));
    (sender, Receiver(ReceiverEnd::Idle(ring_receiver, sim_receiver)))
}

impl<T: Send + 'static> Sender<T> {
    /// Binds this end to the current executor. Must be awaited once, before anything is sent. Waits until the other end
    /// is connected or dropped. So connect the ends of an executor concurrently, or in the same order on all executors:
    /// otherwise two executors can wait for each other forever.
    pub async fn connect(&mut self, rt: &Rt) {
        let SenderEnd::Idle(ring, sim) = std::mem::replace(&mut self.0, SenderEnd::Moving) else {
            panic!("a sender is connected once");
        };
        self.0 = match rt {
            Rt::Ring => SenderEnd::Ring(HomeBound::new(ring.connect().await)),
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
        use super::ring::{GlommioError, ResourceType};
        match &self.0 {
            SenderEnd::Ring(sender) => match sender.get().try_send(item) {
                Ok(()) => Offer::Taken,
                Err(GlommioError::WouldBlock(ResourceType::Channel(item))) => Offer::Full(item),
                Err(GlommioError::Closed(ResourceType::Channel(item))) => Offer::Closed(item),
                Err(other) => unreachable!("a ring is full or closed, nothing else: {other}"),
            },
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
            Rt::Ring => ReceiverEnd::Ring(HomeBound::new(ring.connect().await)),
            Rt::Sim(_) => {
                drop(ring);
                sim.connect().await;
                ReceiverEnd::Sim(sim)
            }
        };
    }

    /// The next item; `None` when the sender is gone and the ring is empty. Only one dedicated task may call it, and
    /// never in a select: each poll that finds nothing takes memory until an item arrives.
    pub async fn recv(&self) -> Option<T> {
        match &self.0 {
            ReceiverEnd::Ring(receiver) => receiver.get().recv().await,
            ReceiverEnd::Sim(sim) => sim.recv().await,
            ReceiverEnd::Idle(..) | ReceiverEnd::Moving => panic!("connect a receiver before it receives"),
        }
    }
}

/// A value that can be moved to any thread, but used only on the thread that created it.
struct HomeBound<T> {
    home: u64,
    value: std::mem::ManuallyDrop<T>,
}

// SAFETY: `get` and `drop` use the value only on its home thread, and thread numbers are never reused.
unsafe impl<T> Send for HomeBound<T> {}

impl<T> HomeBound<T> {
    fn new(value: T) -> HomeBound<T> {
        HomeBound { home: thread_number(), value: std::mem::ManuallyDrop::new(value) }
    }

    fn get(&self) -> &T {
        assert!(self.home == thread_number(), "a connected end of a ring stays on its executor");
        &self.value
    }
}

impl<T> Drop for HomeBound<T> {
    fn drop(&mut self) {
        if self.home == thread_number() {
            // SAFETY: dropped once, here, on the thread that made it.
            unsafe { std::mem::ManuallyDrop::drop(&mut self.value) }
        }
        // On another thread the value leaks, because its reference counts are not atomic.
    }
}

/// A unique number for this thread.
fn thread_number() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    thread_local! {
        static NUMBER: u64 = NEXT.fetch_add(1, Ordering::Relaxed);
    }
    NUMBER.with(|number| *number)
}
