//! The blocking pool: an executor's threads for long computations, and for system calls that the ring lacks.
//!
//! *Invariants*: jobs begin in order. A job that was queued runs, even if its future is dropped.

use std::{io, thread};

use crossbeam_channel::Sender;
use futures_channel::oneshot;

use crate::{Processors, REACTOR, Reactor};

const THREADS: usize = 2;

type Job = Box<dyn FnOnce() + Send>;

/// Its threads end once it is dropped and its jobs are done.
pub(crate) struct Pool(Sender<Job>);

impl Pool {
    pub(crate) fn start(processors: Option<Processors>) -> io::Result<Pool> {
        let (sender, jobs) = crossbeam_channel::unbounded::<Job>();
        for jobs in std::iter::repeat_n(jobs, THREADS) {
            thread::Builder::new().spawn(move || {
                let _runs_anyway = processors.as_ref().map(Processors::bind_this_thread);
                jobs.iter().for_each(|job| job());
            })?;
        }
        Ok(Pool(sender))
    }
}

/// Drops `value` on the executor's blocking pool. The drop happens here if there is no executor, or if the reactor itself
/// drops the value's owner, as it does after a cancelled operation.
pub(crate) fn drop_later(value: impl Send + 'static) {
    let _dropped_here = REACTOR.try_with(|reactor| {
        let reactor = reactor.try_borrow().ok()?;
        reactor.as_ref()?.pool.0.send(Box::new(move || drop(value))).ok()
    });
}

/// Runs `work` on the executor's blocking pool. If it panics, so does the caller.
pub async fn unblock<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let (sender, outcome) = oneshot::channel();
    let job = Box::new(move || drop(sender.send(work())));
    Reactor::with(|reactor| reactor.pool.0.send(job)).expect("the pool has threads");
    outcome.await.expect("the job does not panic")
}
