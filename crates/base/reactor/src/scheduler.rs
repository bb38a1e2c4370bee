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

use crate::Mode;

pub(crate) enum Scheduler {
    Glommio(LocalExecutor),
    Plain,
}

impl Scheduler {
    pub(crate) fn new(mode: Mode) -> io::Result<Scheduler> {
        match mode {
            Mode::IoUring => with_glommio::create().map(Scheduler::Glommio),
            Mode::Epoll => Ok(Scheduler::Plain),
        }
    }

    /// Runs `main`, and `driver` beside it until `main` ends. Then polls the tasks until none is runnable, and leaks
    /// those that wait.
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
    match plain::is_running() {
        false => Either::Left(glommio::spawn_local(task).detach()),
        true => Either::Right(plain::spawn(Box::pin(task))),
    }
}
