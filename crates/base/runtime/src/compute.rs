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
/// The threads of [`Rt::call_library`] count as blocked once they have been busy for this long without finishing a job.
pub const LIBRARY_SILENCE_MAX: Duration = Duration::from_secs(5);

static COMPUTE: Pool = Pool::new("compute");
static LIBRARY: Pool = Pool::new("library");

/// The priority of a job on the compute threads. Jobs for other brokers run before jobs for clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    Peer,
    Client,
}

/// Why [`Rt::call_library`] has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LibraryCallError {
    /// Too many jobs wait, or the threads cannot start.
    Busy,
    /// The threads have finished no job for [`LIBRARY_SILENCE_MAX`].
    Blocked,
}

type Job = Box<dyn FnOnce() + Send>;

/// A set of threads with a queue of jobs for each [`Urgency`].
struct Pool {
    thread_name: &'static str,
    work: Mutex<PoolState>,
    queued: Condvar,
}

struct PoolState {
    /// The number of threads that have yet to start; `None` before the first attempt.
    missing_threads: Option<usize>,
    /// The waiting jobs of each urgency, by the number of their arrival.
    queues: [BTreeMap<u64, Job>; 2],
    arrivals: u64,
    /// The number of threads that have no job.
    free_threads: usize,
    /// When a job last ended, or arrived while a thread was free.
    last_progress: Monotonic,
}

/// The handle of a queued job. Dropping it removes the job from its queue, unless a thread has already taken it.
struct QueuedJob {
    pool: &'static Pool,
    urgency: Urgency,
    number: u64,
}

impl Drop for QueuedJob {
    fn drop(&mut self) {
        // The binding makes the job drop after the lock is released.
        let _job = self.pool.work().queues[self.urgency as usize].remove(&self.number);
    }
}

impl Pool {
    const fn new(thread_name: &'static str) -> Pool {
        let queues = [BTreeMap::new(), BTreeMap::new()];
        let work =
            PoolState { missing_threads: None, queues, arrivals: 0, free_threads: 0, last_progress: Monotonic(0) };
        Pool { thread_name, work: Mutex::new(work), queued: Condvar::new() }
    }

    fn work(&self) -> MutexGuard<'_, PoolState> {
        self.work.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts the threads that do not run yet: one for every eight processors, at least one.
    fn start(&'static self) -> io::Result<()> {
        let mut state = self.work();
        let PoolState { missing_threads, free_threads, .. } = &mut *state;
        let missing = missing_threads.get_or_insert_with(|| crate::usable_processors().div_ceil(8));
        while *missing > 0 {
            // The lock is held, so the new thread cannot take a job before it is counted as free.
            reactor::spawn_unpinned(self.thread_name, || self.serve())?;
            *free_threads += 1;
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

    /// Queues a job, and returns its handle. Returns `None` if the queue is full.
    fn enqueue(&'static self, urgency: Urgency, job: Job) -> Option<QueuedJob> {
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
        Some(QueuedJob { pool: self, urgency, number })
    }

    async fn run<T: Send + 'static>(
        &'static self,
        urgency: Urgency,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        self.start().ok()?;
        let (sender, outcome) = oneshot::channel();
        let _queued = self.enqueue(urgency, Box::new(move || _ = sender.send(work())))?;
        outcome.await.ok()
    }

    /// Resolves once the pool has made no progress for `time`. A long queue is fine as long as jobs finish. The time
    /// counts from the pool's last progress and not from this call: a client with a shorter timeout would otherwise
    /// leave and retry for ever, and the blockage would never be reported.
    async fn until_stuck_for(&self, time: Duration) {
        loop {
            let left = time.saturating_sub(clock::now().since(self.work().last_progress));
            if left.is_zero() {
                return;
            }
            reactor::sleep(left).await;
        }
    }
}

/// Starts the threads of [`compute`]. Call this before the executors start, because their workers may use up the limit
/// on threads.
pub fn start_compute_threads() -> io::Result<()> {
    COMPUTE.start()
}

/// Starts the threads of [`Rt::call_library`]. Like [`start_compute_threads`], this must run before the executors
/// start.
pub fn start_library_threads() -> io::Result<()> {
    LIBRARY.start()
}

/// Runs `work` on a compute thread. Returns `None` if too many jobs wait, or the threads cannot start. Any kind of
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

    /// Runs a call into a C library that may block on a file or its lock, such as Kerberos, for a client. It uses other
    /// threads than [`Rt::compute`], and gives up if those are blocked.
    pub async fn call_library<T: Send + 'static>(
        &self,
        call: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, LibraryCallError> {
        if let Rt::Sim(sim) = self {
            return Ok(sim.unblock(call).await);
        }
        let served = async { LIBRARY.run(Urgency::Client, call).await.ok_or(LibraryCallError::Busy) };
        let blocked = async {
            LIBRARY.until_stuck_for(LIBRARY_SILENCE_MAX).await;
            Err(LibraryCallError::Blocked)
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
