//! The responses of a connection, in request order, from dispatch until they are written.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use runtime::local::{Notify, Permit};

use super::inflow::Admitted;
use crate::Pending;

/// Clients have up to five requests in flight.
const IDLE_CAPACITY: usize = 8;

/// A response that may not be ready yet, and the memory of its request, which is held until the response is written.
pub(super) struct InFlight {
    pub(super) pending: Pending,
    pub(super) held: RequestPermits,
}

pub(super) struct RequestPermits {
    pub(super) _of_connection: Permit,
    pub(super) of_shard: Option<Permit>,
    /// For a request that runs concurrently with others: its permits from the connection's budget and from the shard's.
    pub(super) concurrent_memory: Option<[Permit; 2]>,
    /// Only a produce request has this.
    pub(super) admitted: Option<Admitted>,
}

impl RequestPermits {
    pub(super) fn wanted_bytes(&self) -> usize {
        self.of_shard.iter().chain(self.concurrent_memory.iter().flatten()).map(Permit::wanted_bytes).sum()
    }
}

/// A bounded queue between the connection's reader and its writer.
#[derive(Default)]
pub(super) struct Responses {
    queue: RefCell<VecDeque<InFlight>>,
    /// Number of responses that are not written yet: those in the queue and those that the writer has taken.
    unwritten: Cell<usize>,
    /// How many of the unwritten requests, from the oldest on, have got far enough to let the next request start.
    requests_letting_next_start: Cell<usize>,
    /// Notified when every dispatched request is either answered or has let the next request start.
    reader_may_dispatch: Notify,
    filled: Notify,
    room: Notify,
    /// The reader has ended: no more responses will be queued.
    read_ended: Cell<bool>,
    /// The connection writes no more responses.
    closed: Cell<bool>,
    /// The reader must end after the current request.
    stop_reading: Cell<bool>,
    stopped: Notify,
}

impl Responses {
    /// Waits until the reader may dispatch another request. Returns `false` if the reader must end.
    pub(super) async fn has_room(&self) -> bool {
        while !self.closed.get() && self.queue.borrow().len() >= limits::REQUESTS_IN_FLIGHT_PER_CONNECTION_MAX {
            self.room.notified().await;
        }
        !self.closed.get() && !self.stop_reading.get()
    }

    pub(super) fn push(&self, in_flight: InFlight) {
        if !self.closed.get() {
            self.queue.borrow_mut().push_back(in_flight);
            self.unwritten.set(self.unwritten.get() + 1);
            self.filled.notify();
        }
    }

    /// Waits for the oldest response in the queue. Returns `None` once the reader has ended and the queue is empty.
    pub(super) async fn next(&self) -> Option<InFlight> {
        loop {
            if let Some(in_flight) = self.take() {
                return Some(in_flight);
            }
            if self.read_ended.get() {
                return None;
            }
            // A burst of requests must not leave a long queue behind.
            self.queue.borrow_mut().shrink_to(IDLE_CAPACITY);
            self.filled.notified().await;
        }
    }

    /// The oldest response in the queue, if there is one.
    pub(super) fn take(&self) -> Option<InFlight> {
        let in_flight = self.queue.borrow_mut().pop_front();
        self.room.notify();
        in_flight
    }

    /// Waits until the queue has a request at this index. Called by the writer.
    pub(super) async fn until_queued(&self, index: usize) {
        while self.queue.borrow().len() <= index {
            self.filled.notified().await;
        }
    }

    pub(super) fn with_queued<T>(&self, index: usize, work: impl FnOnce(&mut InFlight) -> T) -> T {
        work(&mut self.queue.borrow_mut()[index])
    }

    /// To be called when the writer has written the `count` oldest responses.
    pub(super) fn on_written(&self, count: usize) {
        self.unwritten.set(self.unwritten.get() - count);
        self.set_letting_next_start(self.requests_letting_next_start.get().saturating_sub(count));
    }

    pub(super) fn requests_letting_next_start(&self) -> usize {
        self.requests_letting_next_start.get()
    }

    pub(super) fn on_next_may_start(&self) {
        self.set_letting_next_start(self.requests_letting_next_start.get() + 1);
    }

    fn set_letting_next_start(&self, count: usize) {
        self.requests_letting_next_start.set(count);
        if count == self.unwritten.get() {
            self.reader_may_dispatch.notify();
        }
    }

    /// Waits until every dispatched request is either answered or has let the next request start. Called by the reader.
    pub(super) async fn until_next_may_start(&self) {
        while self.unwritten.get() > self.requests_letting_next_start.get() {
            self.reader_may_dispatch.notified().await;
        }
    }

    /// Waits until the responses to all dispatched requests are written. Called by the reader.
    pub(super) async fn all_written(&self) {
        while self.unwritten.get() > 0 {
            self.reader_may_dispatch.notified().await;
        }
    }

    pub(super) fn on_read_ended(&self) {
        self.read_ended.set(true);
        self.filled.notify();
    }

    /// What the queued requests hold of budgets for which other requests wait.
    pub(super) fn wanted_bytes(&self) -> usize {
        self.queue.borrow().iter().map(|in_flight| in_flight.held.wanted_bytes()).sum()
    }

    /// Returns all queued responses, and accepts no more.
    pub(super) fn close(&self) -> VecDeque<InFlight> {
        self.closed.set(true);
        self.room.notify();
        self.stopped.notify();
        self.queue.take()
    }

    pub(super) fn stop_reading(&self) {
        self.stop_reading.set(true);
        self.stopped.notify();
    }

    /// Resolves when the reader must end.
    pub(super) async fn reading_stopped(&self) {
        while !self.stop_reading.get() && !self.closed.get() {
            self.stopped.notified().await;
        }
    }
}
