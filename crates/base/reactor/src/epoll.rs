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
use crate::alarm::Alarm;
use crate::call::{Call, FileCall};
use crate::workers::Workers;

/// The most events that one call of `epoll_wait` returns.
const EVENTS_MAX: usize = 256;
/// The value that marks events of the alarm's eventfd. Other events carry their socket's descriptor, which is never
/// negative.
const ALARM_KEY: RawFd = -1;

/// The I/O backend of an executor without io_uring.
pub(crate) struct Epoll {
    epoll: OwnedFd,
    alarm: Arc<Alarm>,
    /// The operations that wait for each socket: usually a reader, and at times a writer.
    waiting: HashMap<RawFd, SmallVec<[Waiter; 2]>>,
    /// The ids and results of operations that are complete.
    completed: Vec<(u64, i32)>,
    events: Vec<Event>,
    /// The threads that read files. They are separate from `writers`, so that consumers of a slow drive cannot delay
    /// writes and flushes.
    readers: Workers,
    writers: Workers,
}

/// An operation that waits until a socket has one of `events`.
struct Waiter {
    id: u64,
    events: EventFlags,
}

impl Epoll {
    pub(crate) fn new(helpers: HelperThreads) -> io::Result<Epoll> {
        let epoll = epoll::create(CreateFlags::CLOEXEC)?;
        let alarm = Alarm::new(Weak::new())?;
        // Each write to the eventfd is an edge, so the eventfd need never be read.
        epoll::add(&epoll, alarm.eventfd(), event_key(ALARM_KEY), EventFlags::IN | EventFlags::ET)?;
        let workers = || Workers::start(helpers.processors, helpers.workers_max(2), alarm.clone());
        Ok(Epoll {
            epoll,
            readers: workers()?,
            writers: workers()?,
            alarm,
            waiting: HashMap::new(),
            completed: Vec::new(),
            events: Vec::with_capacity(EVENTS_MAX),
        })
    }

    pub(crate) fn alarm(&self) -> &Arc<Alarm> {
        &self.alarm
    }

    /// # Safety
    /// The call's memory and file must stay valid until its completion.
    pub(crate) unsafe fn begin(&mut self, id: u64, call: Call) {
        match call {
            Call::Nothing => self.completed.push((id, 0)),
            Call::Poll { socket, events } => {
                // poll(2) and epoll give their events the same bits.
                let events = EventFlags::from_bits_truncate(events as u32);
                self.waiting.entry(socket).or_default().push(Waiter { id, events });
                self.arm(socket);
            }
            // SAFETY: the caller keeps the call's memory and file valid until its completion.
            Call::File(file, call @ FileCall::Read { .. }) => unsafe { self.readers.begin(id, file, call) },
            // SAFETY: the caller keeps the call's memory and file valid until its completion.
            Call::File(file, call) => unsafe { self.writers.begin(id, file, call) },
        }
    }

    /// Completes the operation `id` with `ECANCELED` if it waits for a socket. A call on a file cannot be cancelled,
    /// and runs on.
    pub(crate) fn cancel(&mut self, id: u64, call: Call) {
        if let Call::Poll { socket, .. } = call {
            self.complete(socket, -libc::ECANCELED, |waiter| waiter.id == id);
        }
    }

    /// Waits up to `timeout` for a completion or the alarm.
    pub(crate) fn wait(&self, timeout: Duration) {
        if !timeout.is_zero() && self.completed.is_empty() {
            // This waits with ppoll(2), because the timeout of `epoll_wait` has only whole milliseconds before Linux
            // 5.11.
            await_readable(&self.epoll, timeout);
        }
    }

    /// Passes the id and the result of each completed operation to `complete`.
    pub(crate) fn take_completions(&mut self, mut complete: impl FnMut(u64, i32)) {
        // Drain all events. Otherwise a socket's timeout could fire although the socket was ready in time.
        while self.take_events() == EVENTS_MAX {}
        self.completed.drain(..).for_each(|(id, result)| complete(id, result));
        // The workers' results are taken after the events, so that a worker that finishes from now on leaves a new
        // alarm event for the next wait.
        self.readers.take_completions(&mut complete);
        self.writers.take_completions(&mut complete);
    }

    fn take_events(&mut self) -> usize {
        let mut events = std::mem::take(&mut self.events);
        let taken = epoll::wait(&self.epoll, spare_capacity(&mut events), Some(&Timespec::default()));
        assert!(matches!(taken, Ok(_) | Err(Errno::INTR)), "epoll_wait: {taken:?}");
        for Event { flags, data, .. } in events.drain(..) {
            let socket = data.u64() as RawFd;
            let has_ended = flags.intersects(EventFlags::ERR | EventFlags::HUP);
            self.complete(socket, 0, |waiter| has_ended || flags.intersects(waiter.events));
            self.arm(socket);
        }
        self.events = events;
        taken.unwrap_or(0)
    }

    /// Registers `socket` with epoll for one event of the kinds that its waiting operations want.
    fn arm(&mut self, socket: RawFd) {
        let Some(waiters) = self.waiting.get(&socket) else { return };
        let events = waiters.iter().fold(EventFlags::ONESHOT, |all, waiter| all | waiter.events);
        // SAFETY: the futures that wait for the socket borrow it.
        let descriptor = unsafe { BorrowedFd::borrow_raw(socket) };
        let armed = match epoll::modify(&self.epoll, descriptor, event_key(socket), events) {
            Err(Errno::NOENT) => epoll::add(&self.epoll, descriptor, event_key(socket), events),
            modified => modified,
        };
        if let Err(error) = armed {
            self.complete(socket, -error.raw_os_error(), |_| true);
        }
    }

    fn complete(&mut self, socket: RawFd, result: i32, should_complete: impl Fn(&Waiter) -> bool) {
        let Some(waiters) = self.waiting.get_mut(&socket) else { return };
        self.completed
            .extend(waiters.iter().filter(|waiter| should_complete(waiter)).map(|waiter| (waiter.id, result)));
        waiters.retain(|waiter| !should_complete(waiter));
        if waiters.is_empty() {
            self.waiting.remove(&socket);
        }
    }
}

fn event_key(socket: RawFd) -> EventData {
    EventData::new_u64(socket as u64)
}

/// Blocks this thread until `descriptor` is readable, for at most `timeout`. It may return early.
pub(crate) fn await_readable(descriptor: &impl AsFd, timeout: Duration) {
    let timeout = Timespec::try_from(timeout).ok();
    let polled = poll(&mut [PollFd::new(descriptor, PollFlags::IN)], timeout.as_ref());
    assert!(matches!(polled, Ok(_) | Err(Errno::INTR | Errno::NOMEM)), "ppoll: {polled:?}");
}
