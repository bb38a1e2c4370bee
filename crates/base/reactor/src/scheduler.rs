//! Polls an executor's tasks, in the order in which they were woken.
//!
//! glommio does this wherever io_uring works. It cannot start without rings, so `plain` takes its place elsewhere.
//!
//! *Invariants*: a scheduler never sleeps, because the driver is always runnable. Its wakers are called only on its own
//! thread (`doorbell`).

mod plain;
mod with_glommio;

use std::io;

use futures_util::future::Either;
use glommio::LocalExecutor;

use crate::IoMode;

pub(crate) enum Scheduler {
    Glommio(LocalExecutor),
    Plain,
}

impl Scheduler {
    pub(crate) fn new(mode: IoMode) -> io::Result<Scheduler> {
        match mode {
            IoMode::IoUring => with_glommio::create_executor().map(Scheduler::Glommio),
            IoMode::Epoll => Ok(Scheduler::Plain),
        }
    }

    /// Runs `main`, and runs the task `driver`, which does the I/O, until `main` ends. After that, the other tasks are
    /// polled until none is runnable. Tasks that are still waiting then are leaked.
    pub(crate) fn run<T>(&self, driver: impl Future<Output = ()> + 'static, main: impl Future<Output = T>) -> T {
        match self {
            Scheduler::Glommio(tasks) => tasks.run(async move {
                let _driving = glommio::spawn_local(driver);
                main.await
            }),
            Scheduler::Plain => plain::run(driver, main),
        }
    }
}

/// Starts a task, and polls it once. The task keeps running if the returned future is dropped.
pub(crate) fn spawn<T: 'static>(task: impl Future<Output = T> + 'static) -> impl Future<Output = Option<T>> {
    match plain::runs_on_this_thread() {
        false => Either::Left(glommio::spawn_local(task).detach()),
        true => Either::Right(plain::spawn(Box::pin(task))),
    }
}
