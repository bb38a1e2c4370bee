//! The real executors, one thread each, and their I/O. This is the only crate that uses glommio.
//!
//! glommio runs the tasks. All waiting is done in one io_uring of our own: for sockets, files, timers and other
//! threads. So a single system call submits work and waits for the next event.
//!
//! *Which core*: each executor has its own reactor.
//! *Invariants*: glommio never runs out of tasks (`driver`), so it never sleeps and never looks at its own rings. Its
//! files, sockets, timers, channels and blocking pool must not be used: they would wait forever.
//! *Why* not glommio's rings: each time glommio sleeps, it arms and cancels three timers in about ten system calls, and
//! interrupts every core that runs a thread of the process (membarrier(2)).

#![allow(clippy::disallowed_methods, reason = "this is the interface to the real system")]

mod activity;
mod alarm;
mod doorbell;
mod driver;
mod file;
mod huge_pages;
mod memory;
mod operation;
mod pool;
mod ring;
mod task;
#[cfg(test)]
mod tests;
mod timers;
mod turns;

use std::cell::RefCell;
use std::io;
use std::time::{Duration, Instant};

use glommio::{LocalExecutor, LocalExecutorBuilder, Placement};

pub use activity::Activity;
pub use file::DirectFile;
pub use futures_lite::future::yield_now;
pub use huge_pages::{HugePart, provide_huge_pages};
pub use memory::AlignedMemory;
pub use operation::{fallocate, fdatasync, poll_io, read, readable, writable, write};
pub use pool::unblock;
pub use task::{spawn, uncancelled, yield_if_needed};
pub use timers::sleep;
pub use turns::{Turn, end_step, named, on_stall, thread_cpu_time};

/// Size of the memory that glommio registers with its rings. No I/O uses it, and the kernel locks it three times.
const GLOMMIO_MEMORY_BYTES: usize = 64 << 10;
/// Longer than any process runs. Timers are cut to this, so that their deadlines do not overflow.
const FOREVER: Duration = Duration::from_secs(100 * 365 * 86_400);

struct Reactor {
    ring: ring::Ring,
    timers: timers::Timers,
    pool: pool::Pool,
    /// When the driver last looked at the ring.
    turn_begun: Instant,
    turns: turns::Turns,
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
    huge_pages::reserve_for_pools();
}

/// Sets up a ring as an executor does, and checks that it runs operations and knows all that the executors use.
pub fn probe_io_uring() -> io::Result<()> {
    ring::Ring::new()?.probe()
}

/// An executor for the thread that creates it. The threads of its blocking pool inherit that thread's name and
/// processors.
pub struct Executor {
    tasks: LocalExecutor,
    reactor: Reactor,
    listener: doorbell::Listener,
}

impl Executor {
    pub fn new() -> io::Result<Executor> {
        // glommio's preempt timer is off: if it expires while the thread is descheduled, glommio goes to sleep although
        // tasks are runnable.
        let builder = LocalExecutorBuilder::new(Placement::Unbound).preempt_timer(FOREVER);
        let tasks = builder.io_memory(GLOMMIO_MEMORY_BYTES).make()?;
        let (ring, pool) = (ring::Ring::new()?, pool::Pool::start()?);
        let listener = doorbell::Listener::new(ring.new_alarm()?);
        let now = Instant::now();
        let reactor =
            Reactor { ring, timers: Default::default(), pool, turn_begun: now, turns: turns::Turns::new(now) };
        Ok(Executor { tasks, reactor, listener })
    }

    /// Runs `main`, and polls for `spin` before each sleep. Operations that are still in flight when `main` ends may or
    /// may not take effect.
    pub fn run<T>(self, spin: Duration, main: impl Future<Output = T>) -> T {
        let Executor { tasks, reactor, listener } = self;
        REACTOR.set(Some(reactor));
        // Not before glommio has returned, because it polls other tasks once more after `main`.
        let _ends = OnDrop(|| drop(REACTOR.take()));
        let _installed = listener.install();
        tasks.run(async move {
            let _listening = glommio::spawn_local(doorbell::relayed(doorbell::listen()));
            let _driving = glommio::spawn_local(driver::drive(listener, spin));
            doorbell::relayed(named("the main task", Box::pin(main))).await
        })
    }
}

/// Runs `main` on a new executor on this thread. For tests and offline tools.
pub fn block_on<T>(main: impl Future<Output = T>) -> T {
    let executor = Executor::new();
    executor
        .expect("io_uring is available (Linux 6.1 or later, not forbidden by seccomp or sysctl)")
        .run(Duration::ZERO, main)
}

struct OnDrop<F: Fn()>(F);

impl<F: Fn()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        self.0();
    }
}
