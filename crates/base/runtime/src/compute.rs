//! The threads that do TLS handshakes and check passwords and tokens, for all executors.
//!
//! *Invariants*: the queues are bounded, and the jobs of peers go first: a flood of clients must not keep brokers apart.
//! A waiting job is dropped as soon as its caller leaves, because the caller's budget pays for what the job holds.
//! Jobs that can block have threads of their own, so a locked file stops neither handshakes nor other logins.
//! *Why* not [`Rt::unblock`]: its few threads also serve the disk.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_channel::oneshot;
use futures_lite::future::or;

use crate::Rt;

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
/// The waiting jobs of each urgency, by the number of their arrival.
type Queues = [BTreeMap<u64, Job>; 2];

struct Pool {
    thread_name: &'static str,
    /// The number of threads that have yet to start; `None` before the first attempt.
    missing_threads: Mutex<Option<usize>>,
    queues: Mutex<Queues>,
    queued: Condvar,
    arrivals: AtomicU64,
    finished: AtomicU64,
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
        let _job = self.pool.queues()[self.urgency as usize].remove(&self.number);
    }
}

impl Pool {
    const fn new(thread_name: &'static str) -> Pool {
        Pool {
            thread_name,
            missing_threads: Mutex::new(None),
            queues: Mutex::new([BTreeMap::new(), BTreeMap::new()]),
            queued: Condvar::new(),
            arrivals: AtomicU64::new(0),
            finished: AtomicU64::new(0),
        }
    }

    fn queues(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts the threads that do not run yet: one for every eight processors, at least one.
    fn start(&'static self) -> io::Result<()> {
        let mut missing = self.missing_threads.lock().unwrap_or_else(PoisonError::into_inner);
        let missing = missing.get_or_insert_with(|| crate::usable_processors().div_ceil(8));
        while *missing > 0 {
            reactor::spawn_unpinned(self.thread_name, || self.serve())?;
            *missing -= 1;
        }
        Ok(())
    }

    fn serve(&self) {
        crate::give_way_to_executors();
        loop {
            let filled = self.queued.wait_while(self.queues(), |queues| queues.iter().all(BTreeMap::is_empty));
            let job = filled.unwrap_or_else(PoisonError::into_inner).iter_mut().find_map(BTreeMap::pop_first);
            job.into_iter().for_each(|(_, job)| job());
            self.finished.fetch_add(1, Ordering::Relaxed);
        }
    }

    async fn run<T: Send + 'static>(
        &'static self,
        urgency: Urgency,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        self.start().ok()?;
        let (sender, outcome) = oneshot::channel();
        let job = Box::new(move || _ = sender.send(work()));
        let place = Place { pool: self, urgency, number: self.arrivals.fetch_add(1, Ordering::Relaxed) };
        {
            let queue = &mut self.queues()[urgency as usize];
            (queue.len() < JOBS_MAX).then(|| queue.insert(place.number, job))?;
        }
        self.queued.notify_one();
        outcome.await.ok()
    }

    /// A long queue that moves is no silence.
    async fn until_silent_for(&self, rt: &Rt, time: Duration) {
        loop {
            let finished_before = self.finished.load(Ordering::Relaxed);
            rt.sleep(time).await;
            if self.finished.load(Ordering::Relaxed) == finished_before {
                return;
            }
        }
    }
}

/// Call this before the executors start, because their workers may use up the limit on threads.
pub fn start_compute_threads() -> io::Result<()> {
    COMPUTE.start()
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
            LIBRARY.until_silent_for(self, LIBRARY_SILENCE_MAX).await;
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
