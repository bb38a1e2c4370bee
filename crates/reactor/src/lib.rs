//! The executors, and everything that they wait for. This is the only crate that uses glommio.
//!
//! glommio runs the tasks, opens and closes files, and has the blocking pool. The data path (sockets, reads, writes,
//! flushes, timers and other executors) goes through one io_uring of our own, so that a single system call submits work
//! and waits for the next event.
//!
//! *Which core*: each executor has its own reactor.
//! *Invariants*: every call that waits for glommio is wrapped in `on_glommio`; it would see its events late otherwise.
//! *Why* not glommio's rings: each time glommio sleeps, it arms and cancels three timers in about ten system calls. A
//! produce request needs three such sleeps, which took about 40 % of its CPU time.

#![allow(clippy::disallowed_methods, reason = "this is the interface to the real system")]

pub mod channel;
mod doorbell;
mod driver;
mod file;
mod operation;
mod ring;
mod task;
#[cfg(test)]
mod tests;
mod thread;
mod timers;
pub mod watchdog;

use std::cell::RefCell;
use std::io;
use std::task::Waker;
use std::time::Duration;

use glommio::{LocalExecutor, LocalExecutorBuilder, Placement};

pub use file::{AlignedMemory, DirectFile};
pub use operation::{fallocate, fdatasync, poll_io, read, readable, writable, write};
pub use task::{spawn, unblock, yield_if_needed, yield_now};
pub use thread::{ExecutorOptions, ExecutorThread, prepare_process};
pub use timers::sleep;

/// Size of the memory that glommio registers with its rings. No I/O uses it, and the kernel locks it three times.
const GLOMMIO_MEMORY_BYTES: usize = 64 << 10;

struct Reactor {
    ring: ring::Ring,
    timers: timers::Timers,
    listeners: doorbell::Listeners,
    /// Number of futures inside [`driver::on_glommio`].
    on_glommio: usize,
    /// Wakes the driver, while that leaves the waiting to glommio.
    parked: Option<Waker>,
}

thread_local!(static REACTOR: RefCell<Option<Reactor>> = const { RefCell::new(None) });

impl Reactor {
    fn with<T>(work: impl FnOnce(&mut Reactor) -> T) -> T {
        Reactor::if_running(work).expect("this thread is inside reactor::run")
    }

    /// For destructors, which may run after the reactor has ended.
    fn if_running<T>(work: impl FnOnce(&mut Reactor) -> T) -> Option<T> {
        REACTOR.try_with(|reactor| reactor.borrow_mut().as_mut().map(work)).ok().flatten()
    }

    /// Tells the driver that there is a new operation or timer.
    fn unpark(&mut self) {
        self.parked.take().into_iter().for_each(Waker::wake);
    }
}

/// The settings that all executors share.
fn builder() -> LocalExecutorBuilder {
    LocalExecutorBuilder::new(Placement::Unbound).io_memory(GLOMMIO_MEMORY_BYTES)
}

/// Runs `main` on `executor`, beside a new reactor that polls for `spin` before each sleep. Operations that are still
/// in flight when `main` ends may or may not take effect.
fn run<T>(executor: LocalExecutor, spin: Duration, main: impl Future<Output = T>) -> io::Result<T> {
    let (ring, listeners) = (ring::Ring::new()?, doorbell::Listeners::new()?);
    REACTOR.set(Some(Reactor { ring, timers: Default::default(), listeners, on_glommio: 0, parked: None }));
    // Not before glommio has returned, because it polls other tasks once more after `main`.
    let _ends = OnDrop(|| drop(REACTOR.take()));
    Ok(executor.run(async move {
        let _tasks = (glommio::spawn_local(doorbell::listen()), glommio::spawn_local(driver::drive(spin)));
        main.await
    }))
}

/// Runs `main` on a new executor on this thread. For tests and offline tools.
pub fn block_on<T>(main: impl Future<Output = T>) -> T {
    // glommio loses a wake-up if this timer expires while the thread is descheduled, and no watchdog runs here.
    let made = builder().preempt_timer(Duration::from_secs(60)).make().map_err(io::Error::from);
    made.and_then(|executor| run(executor, Duration::ZERO, main))
        .expect("io_uring is available (Linux 6.1 or later, not forbidden by seccomp or sysctl)")
}

struct OnDrop<F: Fn()>(F);

impl<F: Fn()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        self.0();
    }
}
