//! The threads that do TLS handshakes and check passwords and tokens, for all executors.
//!
//! *Invariants*: the queues are bounded, and the jobs of peers go first: a flood of clients must not keep brokers apart.
//! A waiting job is dropped as soon as its caller leaves, because the caller's budget pays for what the job holds.
//! Jobs that can block have threads of their own, so a locked file stops neither handshakes nor other logins.
//! *Why* not [`Rt::unblock`]: its few threads also serve the disk.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_channel::oneshot;
use futures_lite::future::or;
use model::Monotonic;

use crate::{Rt, clock};

/// Maximum number of jobs that wait in each queue.
const JOBS_MAX: usize = 16 << 10;
/// The threads for libraries count as blocked once they have finished no job for this long.
pub const LIBRARY_SILENCE_MAX: Duration = Duration::from_secs(5);

static COMPUTE: Pool = Pool::new("compute");
static LIBRARY: Pool = Pool::new("library");

/// Whose work it is; the more urgent comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    Peer,
    Client,
}

/// Why [`Rt::call_library`] has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unserved {
    /// Too many jobs wait, or the threads cannot start.
    Busy,
    /// See [`LIBRARY_SILENCE_MAX`].
    Blocked,
}

type Job = Box<dyn FnOnce() + Send>;

struct Pool {
    thread_name: &'static str,
    /// The number of threads that have yet to start; `None` before the first attempt.
    missing_threads: Mutex<Option<usize>>,
    work: Mutex<Work>,
    queued: Condvar,
}

struct Work {
    /// The waiting jobs of each urgency, by the number of their arrival.
    queues: [BTreeMap<u64, Job>; 2],
    arrivals: u64,
    /// The number of threads that have no job.
    free_threads: usize,
    /// When a job last ended, or arrived while a thread was free.
    last_progress: Monotonic,
}

/// A job's place in its queue. Dropping it withdraws the job, unless that has begun.
struct Place {
    pool: &'static Pool,
    urgency: Urgency,
    number: u64,
}

impl Drop for Place {
    fn drop(&mut self) {
        // The binding lets the job outlive the lock.
        let _job = self.pool.work().queues[self.urgency as usize].remove(&self.number);
    }
}

impl Pool {
    const fn new(thread_name: &'static str) -> Pool {
        let queues = [BTreeMap::new(), BTreeMap::new()];
        let work = Work { queues, arrivals: 0, free_threads: 0, last_progress: Monotonic(0) };
        Pool { thread_name, missing_threads: Mutex::new(None), work: Mutex::new(work), queued: Condvar::new() }
    }

    fn work(&self) -> MutexGuard<'_, Work> {
        self.work.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts the threads that do not run yet: one for every eight processors, at least one.
    fn start(&'static self) -> io::Result<()> {
        let mut missing = self.missing_threads.lock().unwrap_or_else(PoisonError::into_inner);
        let missing = missing.get_or_insert_with(|| crate::usable_processors().div_ceil(8));
        while *missing > 0 {
            // The lock keeps the new thread from taking a job before it is counted.
            let mut work = self.work();
            reactor::spawn_unpinned(self.thread_name, || self.serve())?;
            work.free_threads += 1;
            *missing -= 1;
        }
        Ok(())
    }

    fn serve(&self) {
        crate::give_way_to_executors();
        loop {
            self.take_job()();
            let mut work = self.work();
            work.free_threads += 1;
            work.last_progress = clock::now();
        }
    }

    fn take_job(&self) -> Job {
        let mut work = self.work();
        loop {
            if let Some((_, job)) = work.queues.iter_mut().find_map(BTreeMap::pop_first) {
                work.free_threads -= 1;
                return job;
            }
            work = self.queued.wait(work).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Returns `None` if the queue is full.
    fn enqueue(&'static self, urgency: Urgency, job: Job) -> Option<Place> {
        let mut work = self.work();
        if work.queues[urgency as usize].len() >= JOBS_MAX {
            return None;
        }
        if work.free_threads > 0 {
            work.last_progress = clock::now();
        }
        work.arrivals += 1;
        let number = work.arrivals;
        work.queues[urgency as usize].insert(number, job);
        drop(work);
        self.queued.notify_one();
        Some(Place { pool: self, urgency, number })
    }

    async fn run<T: Send + 'static>(
        &'static self,
        urgency: Urgency,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        self.start().ok()?;
        let (sender, outcome) = oneshot::channel();
        let _place = self.enqueue(urgency, Box::new(move || _ = sender.send(work())))?;
        outcome.await.ok()
    }

    /// A long queue that moves is no silence. The time does not count from the caller's arrival, because an impatient
    /// client would leave before its end, again and again.
    async fn until_silent_for(&self, time: Duration) {
        loop {
            let left = time.saturating_sub(clock::now().since(self.work().last_progress));
            if left.is_zero() {
                return;
            }
            reactor::sleep(left).await;
        }
    }
}

/// Call this before the executors start, because their workers may use up the limit on threads.
pub fn start_compute_threads() -> io::Result<()> {
    COMPUTE.start()
}

/// As [`start_compute_threads`], for [`Rt::call_library`].
pub fn start_library_threads() -> io::Result<()> {
    LIBRARY.start()
}

/// Runs `work` on one of the threads. Returns `None` if too many jobs wait, or the threads cannot start. Any kind of
/// executor may call it.
pub async fn compute<T: Send + 'static>(urgency: Urgency, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    COMPUTE.run(urgency, work).await
}

impl Rt {
    /// See [`compute`]. In simulations the work runs inline, after a delay derived from the seed.
    pub async fn compute<T: Send + 'static>(
        &self,
        urgency: Urgency,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        match self {
            Rt::Ring => compute(urgency, work).await,
            Rt::Sim(sim) => Some(sim.unblock(work).await),
        }
    }

    /// As [`Rt::compute`], for a client's call of a library that uses files and their locks.
    pub async fn call_library<T: Send + 'static>(
        &self,
        call: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Unserved> {
        if let Rt::Sim(sim) = self {
            return Ok(sim.unblock(call).await);
        }
        let served = async { LIBRARY.run(Urgency::Client, call).await.ok_or(Unserved::Busy) };
        let blocked = async {
            LIBRARY.until_silent_for(LIBRARY_SILENCE_MAX).await;
            Err(Unserved::Blocked)
        };
        or(served, blocked).await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures_lite::future::poll_once;

    use super::*;

    #[test]
    fn a_waiting_job_holds_nothing_once_its_caller_has_left() {
        static GATE: Mutex<()> = Mutex::new(());
        let _closed = GATE.lock().unwrap();
        reactor::block_on(async {
            let block_a_thread = |_| Box::pin(compute(Urgency::Client, || drop(GATE.lock())));
            let mut earlier = Vec::from_iter((0..crate::usable_processors()).map(block_a_thread));
            for job in &mut earlier {
                assert_eq!(poll_once(job).await, None);
            }
            let token = Arc::new(());
            let watched = Arc::downgrade(&token);
            assert_eq!(poll_once(compute(Urgency::Client, move || drop(token))).await, None);
            assert_eq!(watched.strong_count(), 0);
        });
    }
}
