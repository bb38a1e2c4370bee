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
pub const LIBRARY_CALLS_STUCK_AFTER: Duration = Duration::from_secs(5);

static COMPUTE_POOL: Pool = Pool::new("compute");
static LIBRARY_CALL_POOL: Pool = Pool::new("library");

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
    /// The threads have finished no job for [`LIBRARY_CALLS_STUCK_AFTER`].
    Blocked,
}

type Job = Box<dyn FnOnce() + Send>;

/// A set of threads with a queue of jobs for each [`Urgency`].
struct Pool {
    thread_name: &'static str,
    state: Mutex<PoolState>,
    job_queued: Condvar,
}

struct PoolState {
    /// The number of threads that have yet to start; `None` before the first attempt.
    threads_to_start: Option<usize>,
    /// One queue of waiting jobs for each [`Urgency`]. The keys are job numbers, which count up in the order of
    /// arrival.
    jobs_by_urgency: [BTreeMap<u64, Job>; 2],
    last_job_number: u64,
    idle_threads: usize,
    /// When a job last ended, or last arrived while a thread was idle. If this was long ago although a job is waiting,
    /// the threads are stuck.
    last_progress_at: Monotonic,
}

/// The handle of a queued job. Dropping it removes the job from its queue, unless a thread has already taken it.
struct QueuedJob {
    pool: &'static Pool,
    urgency: Urgency,
    job_number: u64,
}

impl Drop for QueuedJob {
    fn drop(&mut self) {
        // Bind the removed job to a variable, so that its destructor runs only after the lock is released.
        let _job = self.pool.lock_state().jobs_by_urgency[self.urgency as usize].remove(&self.job_number);
    }
}

impl Pool {
    const fn new(thread_name: &'static str) -> Pool {
        let jobs_by_urgency = [BTreeMap::new(), BTreeMap::new()];
        let state = PoolState {
            threads_to_start: None,
            jobs_by_urgency,
            last_job_number: 0,
            idle_threads: 0,
            last_progress_at: Monotonic(0),
        };
        Pool { thread_name, state: Mutex::new(state), job_queued: Condvar::new() }
    }

    fn lock_state(&self) -> MutexGuard<'_, PoolState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts the threads that do not run yet: one for every eight processors, at least one.
    fn start_threads(&'static self) -> io::Result<()> {
        let mut state = self.lock_state();
        let PoolState { threads_to_start, idle_threads, .. } = &mut *state;
        let missing = threads_to_start.get_or_insert_with(|| crate::usable_processors().div_ceil(8));
        while *missing > 0 {
            // The lock is held, so the new thread cannot take a job before it is counted as free.
            reactor::spawn_unpinned(self.thread_name, || self.run_jobs())?;
            *idle_threads += 1;
            *missing -= 1;
        }
        Ok(())
    }

    fn run_jobs(&self) {
        crate::give_way_to_executors();
        loop {
            self.take_job()();
            let mut state = self.lock_state();
            state.idle_threads += 1;
            state.last_progress_at = clock::now();
        }
    }

    fn take_job(&self) -> Job {
        let mut state = self.lock_state();
        loop {
            if let Some((_, job)) = state.jobs_by_urgency.iter_mut().find_map(BTreeMap::pop_first) {
                state.idle_threads -= 1;
                return job;
            }
            state = self.job_queued.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Queues a job, and returns its handle. Returns `None` if the queue is full.
    fn enqueue(&'static self, urgency: Urgency, job: Job) -> Option<QueuedJob> {
        let mut state = self.lock_state();
        if state.jobs_by_urgency[urgency as usize].len() >= JOBS_MAX {
            return None;
        }
        if state.idle_threads > 0 {
            state.last_progress_at = clock::now();
        }
        state.last_job_number += 1;
        let job_number = state.last_job_number;
        state.jobs_by_urgency[urgency as usize].insert(job_number, job);
        drop(state);
        self.job_queued.notify_one();
        Some(QueuedJob { pool: self, urgency, job_number })
    }

    async fn run<T: Send + 'static>(
        &'static self,
        urgency: Urgency,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        self.start_threads().ok()?;
        let (sender, outcome) = oneshot::channel();
        let _queued = self.enqueue(urgency, Box::new(move || _ = sender.send(work())))?;
        outcome.await.ok()
    }

    /// Resolves once the pool's threads have made no progress for `time`. A long queue does not count as stuck as long
    /// as jobs finish. The time is measured from the pool's last progress, and not from this call. Otherwise a client
    /// whose timeout is shorter than `time` would always give up first, and the stuck pool would never be reported.
    async fn until_stuck_for(&self, time: Duration) {
        loop {
            let left = time.saturating_sub(clock::now().since(self.lock_state().last_progress_at));
            if left.is_zero() {
                return;
            }
            reactor::sleep(left).await;
        }
    }
}

/// Starts the threads of [`compute`]. Call this before the executors start, because the executors' I/O workers may use
/// up the system's limit on threads.
pub fn start_compute_threads() -> io::Result<()> {
    COMPUTE_POOL.start_threads()
}

/// Starts the threads of [`Rt::call_library`]. Like [`start_compute_threads`], this must run before the executors
/// start.
pub fn start_library_threads() -> io::Result<()> {
    LIBRARY_CALL_POOL.start_threads()
}

/// Runs `work` on a compute thread. Returns `None` if too many jobs wait, or the threads cannot start. Any kind of
/// executor may call it.
pub async fn compute<T: Send + 'static>(urgency: Urgency, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    COMPUTE_POOL.run(urgency, work).await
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

    /// Runs `call` on a thread for calls into C libraries, such as Kerberos, that may block on a file or a file lock.
    /// These threads are separate from those of [`Rt::compute`]. Fails if they are all stuck, or have too many jobs.
    pub async fn call_library<T: Send + 'static>(
        &self,
        call: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, LibraryCallError> {
        if let Rt::Sim(sim) = self {
            return Ok(sim.unblock(call).await);
        }
        let served = async { LIBRARY_CALL_POOL.run(Urgency::Client, call).await.ok_or(LibraryCallError::Busy) };
        let blocked = async {
            LIBRARY_CALL_POOL.until_stuck_for(LIBRARY_CALLS_STUCK_AFTER).await;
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
