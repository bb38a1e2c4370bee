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
    producers_with_events: Receiver<usize>,
}

struct EventQueue {
    native_queue: *mut rd_kafka_queue_t,
    producer_index: usize,
    notifier: Sender<usize>,
}

impl<'a, C: ProducerContext> ProducerEvents<'a, C> {
    pub(super) fn new(producers: &'a [BaseProducer<C>]) -> Self {
        let (notifier, producers_with_events) = mpsc::channel();
        let queue = |producer_index: usize| {
            // SAFETY: the producer outlives `self`, which releases the queue.
            let native_queue = unsafe { rd_kafka_queue_get_main(producers[producer_index].client().native_ptr()) };
            EventQueue { native_queue, producer_index, notifier: notifier.clone() }
        };
        let events = Self { producers, queues: (0..producers.len()).map(queue).collect(), producers_with_events };
        for queue in &events.queues {
            // SAFETY: `queue` stays at this address until its `drop` has removed the callback.
            unsafe {
                rd_kafka_queue_cb_event_enable(queue.native_queue, Some(on_event), ptr::from_ref(queue) as *mut c_void)
            };
            queue.notify_of_events();
        }
        events
    }

    /// Waits for one event, such as the answer to a batch, and runs its callbacks.
    pub(super) fn handle_next_event(&self, timeout: Duration) {
        let Ok(producer_index) = self.producers_with_events.recv_timeout(timeout) else { return };
        self.producers[producer_index].poll(Duration::ZERO);
        let queue = &self.queues[producer_index];
        // SAFETY: the queue is not released yet.
        if unsafe { rd_kafka_queue_length(queue.native_queue) } > 0 {
            queue.notify_of_events();
        }
    }
}

/// librdkafka calls this on one of its threads when an empty queue gets an event.
unsafe extern "C" fn on_event(_: *mut rd_kafka_t, queue: *mut c_void) {
    // SAFETY: `queue` points to a live `EventQueue`, and `notify_of_events` uses only fields that threads may share.
    unsafe { &*queue.cast::<EventQueue>() }.notify_of_events();
}

impl EventQueue {
    fn notify_of_events(&self) {
        let _ = self.notifier.send(self.producer_index);
    }
}

impl Drop for EventQueue {
    fn drop(&mut self) {
        // SAFETY: `on_event` cannot use `self` after the first call below has removed the callback, because librdkafka
        // holds the queue's lock both while it runs the callback and while it removes it.
        unsafe {
            rd_kafka_queue_cb_event_enable(self.native_queue, None, ptr::null_mut());
            rd_kafka_queue_destroy(self.native_queue);
        }
    }
}
