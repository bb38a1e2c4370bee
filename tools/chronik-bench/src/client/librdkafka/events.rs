//! Lets one thread wait for the events of many producers.
//!
//! Why not a thread that polls each producer: the binding's poll spins for the last millisecond of its timeout, which
//!   with hundreds of producers would take several cores.

use std::ffi::c_void;
use std::ptr;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

use rdkafka::bindings::{
    rd_kafka_queue_cb_event_enable, rd_kafka_queue_destroy, rd_kafka_queue_get_main, rd_kafka_queue_length,
    rd_kafka_queue_t, rd_kafka_t,
};
use rdkafka::producer::{BaseProducer, Producer, ProducerContext};

pub(super) struct ProducerEvents<'a, C: ProducerContext> {
    producers: &'a [BaseProducer<C>],
    /// The event queue of each producer. librdkafka holds a pointer to each element, so the elements must not move.
    queues: Box<[EventQueue]>,
    /// The indexes of producers whose queues may have events.
    woken: Receiver<usize>,
}

struct EventQueue {
    native: *mut rd_kafka_queue_t,
    producer: usize,
    waker: Sender<usize>,
}

impl<'a, C: ProducerContext> ProducerEvents<'a, C> {
    pub(super) fn of(producers: &'a [BaseProducer<C>]) -> Self {
        let (waker, woken) = mpsc::channel();
        let queue = |producer: usize| {
            // SAFETY: the producer outlives `self`, which releases the queue.
            let native = unsafe { rd_kafka_queue_get_main(producers[producer].client().native_ptr()) };
            EventQueue { native, producer, waker: waker.clone() }
        };
        let events = Self { producers, queues: (0..producers.len()).map(queue).collect(), woken };
        for queue in &events.queues {
            // SAFETY: `queue` stays at this address until its `drop` has removed the callback.
            unsafe {
                rd_kafka_queue_cb_event_enable(queue.native, Some(on_event), ptr::from_ref(queue) as *mut c_void)
            };
            queue.wake();
        }
        events
    }

    /// Waits for one event, such as the answer to a batch, and runs its callbacks.
    pub(super) fn serve(&self, timeout: Duration) {
        let Ok(producer) = self.woken.recv_timeout(timeout) else { return };
        self.producers[producer].poll(Duration::ZERO);
        let queue = &self.queues[producer];
        // SAFETY: the queue is not released yet.
        if unsafe { rd_kafka_queue_length(queue.native) } > 0 {
            queue.wake();
        }
    }
}

/// librdkafka calls this on one of its threads when an empty queue gets an event.
unsafe extern "C" fn on_event(_: *mut rd_kafka_t, queue: *mut c_void) {
    // SAFETY: this is the address of a live `EventQueue`, and `wake` uses only fields that threads may share.
    unsafe { &*queue.cast::<EventQueue>() }.wake();
}

impl EventQueue {
    fn wake(&self) {
        let _ = self.waker.send(self.producer);
    }
}

impl Drop for EventQueue {
    fn drop(&mut self) {
        // SAFETY: librdkafka runs and removes the callback under the queue's lock, so no call outlasts the first line.
        unsafe {
            rd_kafka_queue_cb_event_enable(self.native, None, ptr::null_mut());
            rd_kafka_queue_destroy(self.native);
        }
    }
}
