//! Stands in for the ring where there is no io_uring: epoll watches the sockets, and `workers` make the calls on files.
//!
//! *Invariants*: a socket is armed for one event at a time, and anew for each wait. So a registration that outlasts its
//! wait does no harm, even if the socket moves to another executor or its descriptor is used again.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd, RawFd};
use std::sync::{Arc, Weak};
use std::time::Duration;

use hashbrown::HashMap;
use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use smallvec::SmallVec;

use crate::HelperThreads;
use crate::alarm::WakeupAlarm;
use crate::call::{Call, FileCall};
use crate::workers::Workers;

const EVENTS_PER_WAIT_MAX: usize = 256;
/// The value that marks events of the alarm's eventfd. Other events carry their socket's descriptor, which is never
/// negative.
const ALARM_EVENT_KEY: RawFd = -1;

/// The I/O backend of an executor without io_uring.
pub(crate) struct Epoll {
    epoll: OwnedFd,
    alarm: Arc<WakeupAlarm>,
    /// The operations that wait for each socket: usually a reader, and at times a writer.
    waiters_by_socket: HashMap<RawFd, SmallVec<SocketWaiter, 2>>,
    /// The ids and results of operations that are complete.
    completions: Vec<(u64, i32)>,
    event_buffer: Vec<Event>,
    /// The threads that read files. They are separate from `file_writers`, so that consumers of a slow drive cannot
    /// delay writes and flushes.
    file_readers: Workers,
    file_writers: Workers,
}

/// An operation that waits until a socket has one of `events`.
struct SocketWaiter {
    operation_id: u64,
    events: EventFlags,
}

impl Epoll {
    pub(crate) fn new(helpers: HelperThreads) -> io::Result<Epoll> {
        let epoll = epoll::create(CreateFlags::CLOEXEC)?;
        let alarm = WakeupAlarm::new(Weak::new())?;
        // The eventfd is edge-triggered, and each write to it causes a new event. So the executor never needs to read
        // it.
        epoll::add(&epoll, alarm.eventfd(), event_key(ALARM_EVENT_KEY), EventFlags::IN | EventFlags::ET)?;
        let workers = || Workers::start(helpers.processors, helpers.workers_per_pool_max(2), alarm.clone());
        Ok(Epoll {
            epoll,
            file_readers: workers()?,
            file_writers: workers()?,
            alarm,
            waiters_by_socket: HashMap::new(),
            completions: Vec::new(),
            event_buffer: Vec::with_capacity(EVENTS_PER_WAIT_MAX),
        })
    }

    pub(crate) fn alarm(&self) -> &Arc<WakeupAlarm> {
        &self.alarm
    }

    /// # Safety
    /// The call's memory and file must stay valid until its completion.
    pub(crate) unsafe fn begin(&mut self, id: u64, call: Call) {
        match call {
            Call::Nothing => self.completions.push((id, 0)),
            Call::Poll { socket, events } => {
                // The event flags of poll(2) have the same bit values as those of epoll, so a cast converts them.
                let events = EventFlags::from_bits_truncate(events as u32);
                self.waiters_by_socket.entry(socket).or_default().push(SocketWaiter { operation_id: id, events });
                self.register_oneshot(socket);
            }
            // SAFETY: the caller keeps the call's memory and file valid until its completion.
            Call::File(file, call @ FileCall::Read { .. }) => unsafe { self.file_readers.begin(id, file, call) },
            // SAFETY: the caller keeps the call's memory and file valid until its completion.
            Call::File(file, call) => unsafe { self.file_writers.begin(id, file, call) },
        }
    }

    /// Completes the operation `id` with `ECANCELED` if it waits for a socket. A call on a file cannot be cancelled,
    /// and runs on.
    pub(crate) fn cancel(&mut self, id: u64, call: Call) {
        if let Call::Poll { socket, .. } = call {
            self.complete_waiters(socket, -libc::ECANCELED, |waiter| waiter.operation_id == id);
        }
    }

    /// Waits up to `timeout` for a completion or the alarm.
    pub(crate) fn wait(&self, timeout: Duration) {
        if !timeout.is_zero() && self.completions.is_empty() {
            // This waits with ppoll(2), because the timeout of `epoll_wait` has only whole milliseconds before Linux
            // 5.11.
            block_until_readable(&self.epoll, timeout);
        }
    }

    /// Passes the id and the result of each completed operation to `on_completion`.
    pub(crate) fn take_completions(&mut self, mut on_completion: impl FnMut(u64, i32)) {
        // Drain all events. Otherwise a socket's timeout could fire although the socket was ready in time.
        while self.process_ready_sockets() == EVENTS_PER_WAIT_MAX {}
        self.completions.drain(..).for_each(|(id, result)| on_completion(id, result));
        // Take the workers' results only after the epoll events. In the other order, a worker could finish in between:
        // its alarm event would be consumed without its result, and the executor could sleep although a result is
        // waiting.
        self.file_readers.take_completions(&mut on_completion);
        self.file_writers.take_completions(&mut on_completion);
    }

    /// Completes the operations whose sockets are ready, and returns the number of events that epoll has reported.
    fn process_ready_sockets(&mut self) -> usize {
        let mut events = std::mem::take(&mut self.event_buffer);
        let taken = epoll::wait(&self.epoll, spare_capacity(&mut events), Some(&Timespec::default()));
        assert!(matches!(taken, Ok(_) | Err(Errno::INTR)), "epoll_wait: {taken:?}");
        for Event { flags, data, .. } in events.drain(..) {
            let socket = data.u64() as RawFd;
            let has_ended = flags.intersects(EventFlags::ERR | EventFlags::HUP);
            self.complete_waiters(socket, 0, |waiter| has_ended || flags.intersects(waiter.events));
            self.register_oneshot(socket);
        }
        self.event_buffer = events;
        taken.unwrap_or(0)
    }

    /// Registers `socket` with epoll in one-shot mode, for the events that its waiting operations want.
    fn register_oneshot(&mut self, socket: RawFd) {
        let Some(waiters) = self.waiters_by_socket.get(&socket) else { return };
        let events = waiters.iter().fold(EventFlags::ONESHOT, |all, waiter| all | waiter.events);
        // SAFETY: the socket stays open, because the futures that wait for it borrow it.
        let descriptor = unsafe { BorrowedFd::borrow_raw(socket) };
        let armed = match epoll::modify(&self.epoll, descriptor, event_key(socket), events) {
            Err(Errno::NOENT) => epoll::add(&self.epoll, descriptor, event_key(socket), events),
            modified => modified,
        };
        if let Err(error) = armed {
            self.complete_waiters(socket, -error.raw_os_error(), |_| true);
        }
    }

    fn complete_waiters(&mut self, socket: RawFd, result: i32, should_complete: impl Fn(&SocketWaiter) -> bool) {
        let Some(waiters) = self.waiters_by_socket.get_mut(&socket) else { return };
        self.completions.extend(
            waiters.iter().filter(|waiter| should_complete(waiter)).map(|waiter| (waiter.operation_id, result)),
        );
        waiters.retain(|waiter| !should_complete(waiter));
        if waiters.is_empty() {
            self.waiters_by_socket.remove(&socket);
        }
    }
}

fn event_key(socket: RawFd) -> EventData {
    EventData::new_u64(socket as u64)
}

/// Blocks this thread until `descriptor` is readable, for at most `timeout`. It may return early.
pub(crate) fn block_until_readable(descriptor: &impl AsFd, timeout: Duration) {
    let timeout = Timespec::try_from(timeout).ok();
    let polled = poll(&mut [PollFd::new(descriptor, PollFlags::IN)], timeout.as_ref());
    assert!(matches!(polled, Ok(_) | Err(Errno::INTR | Errno::NOMEM)), "ppoll: {polled:?}");
}
