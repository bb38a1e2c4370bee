//! The real executors, one thread each, and their I/O. This is the only crate that uses glommio.
//!
//! glommio runs the tasks. All waiting is done in one io_uring of our own: for sockets, files, timers and other
//! threads. So a single system call submits work and waits for the next event.
//!
//! Where io_uring is missing, an executor runs in the slower [`IoMode::Epoll`]. Only `in_flight` and `scheduler` tell
//! the two modes apart, and the kernel gets the same reads, writes and flushes in both.
//!
//! ```text
//! task ── operation ── in_flight ─┬─ ring               IoMode::IoUring, with glommio
//!                                 └─ epoll ── workers   IoMode::Epoll, with a plain queue of tasks
//! ```
//!
//! *Which core*: each executor has its own reactor.
//! *Invariants*: glommio never runs out of tasks (`driver`), so it never sleeps and never looks at its own rings. Its
//! files, sockets, timers, channels and blocking pool must not be used: they would wait forever.
//! *Why* not glommio's rings: each time glommio sleeps, it arms and cancels three timers in about ten system calls, and
//! interrupts every core that runs a thread of the process (membarrier(2)).

#![allow(clippy::disallowed_methods, reason = "this is the interface to the real system")]
#![expect(unsafe_code, reason = "lends buffers to the kernel, and maps memory")]

mod activity;
mod alarm;
mod call;
mod doorbell;
mod driver;
mod epoll;
mod file;
mod helpers;
mod huge_pages;
mod in_flight;
mod memory;
mod operation;
mod pool;
mod processors;
mod ring;
mod scheduler;
mod task;
#[cfg(test)]
mod tests;
mod timers;
mod turns;
mod workers;

use std::cell::RefCell;
use std::io;
use std::time::{Duration, Instant};

pub use activity::Activity;
pub use file::DirectFile;
pub use futures_lite::future::yield_now;
pub use helpers::{HelperThreads, THREADS_PER_EXECUTOR_MIN};
pub use huge_pages::{HugePart, provide_huge_pages};
pub use memory::AlignedMemory;
pub use operation::{fallocate, fdatasync, poll_io, read, readable, writable, write};
pub use pool::unblock;
pub use processors::{Processors, spawn_unpinned};
pub use task::{spawn, uncancelled, yield_if_needed};
pub use timers::sleep;
pub use turns::{LoopTurn, end_step, named, on_stall, thread_cpu_time};

/// Longer than any process runs. Timers are cut to this, so that their deadlines do not overflow.
const FOREVER: Duration = Duration::from_secs(100 * 365 * 86_400);

/// How an executor does its I/O.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IoMode {
    IoUring,
    /// epoll for sockets, and threads for files.
    Epoll,
}

struct Reactor {
    in_flight: in_flight::InFlightOperations,
    timers: timers::Timers,
    pool: pool::Pool,
    /// When the current iteration of the event loop began, which is when the executor last checked for I/O events.
    turn_begun: Instant,
    turn_timer: turns::TurnTimer,
}

thread_local!(static REACTOR: RefCell<Option<Reactor>> = const { RefCell::new(None) });

impl Reactor {
    fn with<T>(work: impl FnOnce(&mut Reactor) -> T) -> T {
        Reactor::if_running(work).expect("this thread is inside Executor::run")
    }

    /// For destructors, which may run after the reactor has ended.
    fn if_running<T>(work: impl FnOnce(&mut Reactor) -> T) -> Option<T> {
        REACTOR.try_with(|reactor| reactor.borrow_mut().as_mut().map(work)).ok().flatten()
    }
}

/// glommio registers the process for memory barriers. That takes tens of ms on a large machine once there are threads.
pub fn prepare_process() {
    glommio::early_init();
    huge_pages::disable_outside_pools();
}

/// A single-threaded async executor, which runs on the thread that creates it.
pub struct Executor {
    scheduler: scheduler::Scheduler,
    reactor: Reactor,
    listener: doorbell::Listener,
}

impl Executor {
    pub fn new(mode: IoMode, helpers: HelperThreads) -> io::Result<Executor> {
        // Create our own ring before glommio creates its rings. If io_uring is unusable, our error names the real
        // cause, whereas glommio blames the kernel's version for every failure.
        let in_flight = in_flight::InFlightOperations::new(mode, helpers)?;
        let scheduler = scheduler::Scheduler::new(mode)?;
        let pool = pool::Pool::start(helpers.processors)?;
        let listener = doorbell::Listener::new(in_flight.alarm().clone());
        let now = Instant::now();
        let reactor = Reactor {
            in_flight,
            timers: Default::default(),
            pool,
            turn_begun: now,
            turn_timer: turns::TurnTimer::new(now),
        };
        Ok(Executor { scheduler, reactor, listener })
    }

    /// Runs `main`, and polls for `spin` before each sleep. Operations that are still in flight when `main` ends may or
    /// may not take effect.
    pub fn run<T>(self, spin: Duration, main: impl Future<Output = T>) -> T {
        let Executor { scheduler, reactor, listener } = self;
        REACTOR.set(Some(reactor));
        // The reactor is dropped only after the scheduler has returned, because the scheduler polls the other tasks
        // once more after `main` ends.
        let _ends = OnDrop(|| drop(REACTOR.take()));
        let _installed = listener.install();
        scheduler.run(driver::drive(listener, spin), doorbell::relayed(named("the main task", Box::pin(main))))
    }
}

/// Runs `main` on a new executor on this thread, with io_uring if that works. For tests and offline tools.
pub fn block_on<T>(main: impl Future<Output = T>) -> T {
    let create = |mode| Executor::new(mode, HelperThreads::UNCONFINED);
    let executor = create(IoMode::IoUring).or_else(|_| create(IoMode::Epoll));
    executor.expect("the process has descriptors and threads for an executor").run(Duration::ZERO, main)
}

struct OnDrop<F: Fn()>(F);

impl<F: Fn()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        self.0();
    }
}
