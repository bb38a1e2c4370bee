//! Starts an executor's thread, and wakes the executor repeatedly until it sends its first message. Until then, the
//! watchdog does not cover the executor.
//!
//! *Which core*: the thread that starts the executor.
//! *Invariants*: an executor gets a signal after every [`PATIENCE`] until it has sent its first message.
//! *Why*: glommio may sleep before it has polled its very first task, if its thread loses the processor at the wrong
//! moment (see `watchdog`). At that point nothing else could wake it, but a signal interrupts the system call in which
//! it sleeps.

use std::io;
use std::os::unix::thread::JoinHandleExt;
use std::sync::Once;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use super::ring::LocalExecutorBuilder;

/// How long to wait for an executor's first message before signalling it. Setting up its rings takes a few ms.
const PATIENCE: Duration = Duration::from_millis(20);
/// SIGURG: the broker does not use it otherwise, and without a handler it is ignored.
const SIGNAL: libc::c_int = libc::SIGURG;

pub(super) struct ExecutorThread(JoinHandle<io::Result<()>>);

impl ExecutorThread {
    /// Starts a thread with an executor that runs the future of `main`. Fails if the thread cannot be created.
    pub(super) fn start<F: Future<Output = ()>>(
        name: &str,
        builder: LocalExecutorBuilder,
        spin: Duration,
        main: impl FnOnce() -> F + Send + 'static,
    ) -> io::Result<ExecutorThread> {
        let run = move || reactor::run(builder.make()?, spin, async move { main().await });
        Ok(ExecutorThread(Builder::new().name(name.to_owned()).spawn(run)?))
    }

    /// Waits for the first message that `main` sends. `None` if the executor ended without one.
    pub(super) fn first_message<T>(&self, words: &Receiver<T>) -> Option<T> {
        loop {
            match words.recv_timeout(PATIENCE) {
                Ok(word) => return Some(word),
                Err(RecvTimeoutError::Disconnected) => return None,
                Err(RecvTimeoutError::Timeout) => self.stir(),
            }
        }
    }

    fn stir(&self) {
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
    pub(super) fn join(self) -> io::Result<()> {
        match self.0.join() {
            Ok(made) => made,
            Err(_) => Err(io::Error::other("its thread panicked")),
        }
    }
}
