//! Starts an executor's thread, and wakes the executor repeatedly until it sends its first message. Until then, the
//! watchdog does not cover the executor.
//!
//! *Which core*: the thread that starts the executor.
//! *Invariants*: an executor gets a signal after every [`SIGNAL_INTERVAL`] until it has sent its first message.
//! *Why*: glommio may sleep before it has polled its very first task, if its thread loses the processor at the wrong
//! moment (see `watchdog`). At that point nothing else could wake it, but a signal interrupts the system call in which
//! it sleeps.

use std::io;
use std::os::unix::thread::JoinHandleExt;
use std::sync::Once;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use glommio::PoolPlacement;

/// How long to wait for an executor's first message before signalling it. Setting up its rings takes a few ms.
const SIGNAL_INTERVAL: Duration = Duration::from_millis(20);
/// SIGURG: the broker does not use it otherwise, and without a handler it is ignored.
const SIGNAL: libc::c_int = libc::SIGURG;

/// How an executor runs.
#[derive(Clone, Copy, Debug)]
pub struct ExecutorOptions {
    /// How often glommio looks at its own rings while the executor is busy; also the time slice of a long task.
    pub preempt_timer: Duration,
    /// Number of threads for [`crate::unblock`] and for file operations that io_uring lacks.
    pub blocking_threads: usize,
    /// How long the executor polls for work before it sleeps.
    pub spin: Duration,
}

/// Registers the process for memory barriers, which takes tens of ms on a large machine and would delay an executor.
pub fn prepare_process() {
    glommio::early_init();
}

pub struct ExecutorThread(JoinHandle<io::Result<()>>);

impl ExecutorThread {
    /// Starts a thread with an executor that runs the future of `main`. Fails if the thread cannot be created.
    pub fn start<F: Future<Output = ()>>(
        name: &str,
        options: ExecutorOptions,
        main: impl FnOnce() -> F + Send + 'static,
    ) -> io::Result<ExecutorThread> {
        let pool = PoolPlacement::Unbound(options.blocking_threads);
        let builder = crate::builder().preempt_timer(options.preempt_timer).blocking_thread_pool_placement(pool);
        let run = move || crate::run(builder.make()?, options.spin, async move { main().await });
        Ok(ExecutorThread(Builder::new().name(name.to_owned()).spawn(run)?))
    }

    /// Waits for the first message that `main` sends. `None` if the executor ended without one.
    pub fn first_message<T>(&self, messages: &Receiver<T>) -> Option<T> {
        loop {
            match messages.recv_timeout(SIGNAL_INTERVAL) {
                Ok(message) => return Some(message),
                Err(RecvTimeoutError::Disconnected) => return None,
                Err(RecvTimeoutError::Timeout) => self.interrupt(),
            }
        }
    }

    fn interrupt(&self) {
        extern "C" fn do_nothing(_: libc::c_int) {}
        static ONCE: Once = Once::new();
        ONCE.call_once(|| {
            // SAFETY: all zeros is a valid sigaction: an empty mask and no flags, so that system calls are interrupted.
            // The handler does nothing.
            unsafe {
                let mut action: libc::sigaction = std::mem::zeroed();
                action.sa_sigaction = do_nothing as *const () as libc::sighandler_t;
                libc::sigaction(SIGNAL, &raw const action, std::ptr::null_mut());
            }
        });
        // SAFETY: the handle of a thread that was not joined is valid, even if the thread has ended.
        unsafe { libc::pthread_kill(self.0.as_pthread_t(), SIGNAL) };
    }

    /// Waits until the executor has ended. An error says why it could not be created.
    pub fn join(self) -> io::Result<()> {
        match self.0.join() {
            Ok(made) => made,
            Err(_) => Err(io::Error::other("its thread panicked")),
        }
    }
}
