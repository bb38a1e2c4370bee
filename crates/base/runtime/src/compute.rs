//! The threads that do TLS handshakes and check passwords and tokens, for all executors.
//!
//! *Invariants*: the queues are bounded, and the jobs of peers go first: a flood of clients must not keep brokers apart.
//! A waiting job is dropped as soon as its caller leaves, because the caller's budget pays for what the job holds.
//! *Why* not [`Rt::unblock`]: its few threads also serve the disk.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Condvar, Mutex, PoisonError};

use futures_channel::oneshot;

use crate::Rt;

/// Maximum number of jobs that wait in each queue.
const JOBS_MAX: usize = 16 << 10;

/// Whose work it is; the more urgent comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    Peer,
    Client,
}

type Job = Box<dyn FnOnce() + Send>;

/// The waiting jobs of each urgency, by the number of their arrival.
static QUEUES: Mutex<[BTreeMap<u64, Job>; 2]> = Mutex::new([BTreeMap::new(), BTreeMap::new()]);
static ARRIVALS: AtomicU64 = AtomicU64::new(0);
static QUEUED: Condvar = Condvar::new();

/// A job's place in its queue. Dropping it withdraws the job, unless that has begun.
struct Place {
    urgency: Urgency,
    number: u64,
}

impl Drop for Place {
    fn drop(&mut self) {
        // The binding lets the job outlive the lock.
        let _job = QUEUES.lock().unwrap_or_else(PoisonError::into_inner)[self.urgency as usize].remove(&self.number);
    }
}

/// Starts the threads that do not run yet: one for every eight processors, at least one. Call it before the executors
/// start, because their workers may use up the limit on threads.
pub fn start_compute_threads() -> io::Result<()> {
    static MISSING: Mutex<Option<usize>> = Mutex::new(None);
    let mut missing = MISSING.lock().unwrap_or_else(PoisonError::into_inner);
    let missing = missing.get_or_insert_with(|| crate::usable_processors().div_ceil(8));
    while *missing > 0 {
        reactor::spawn_unpinned("compute", serve)?;
        *missing -= 1;
    }
    Ok(())
}

fn serve() {
    crate::give_way_to_executors();
    loop {
        let queues = QUEUES.lock().unwrap_or_else(PoisonError::into_inner);
        let filled = QUEUED.wait_while(queues, |queues| queues.iter().all(BTreeMap::is_empty));
        let job = filled.unwrap_or_else(PoisonError::into_inner).iter_mut().find_map(BTreeMap::pop_first);
        job.into_iter().for_each(|(_, job)| job());
    }
}

/// Runs `work` on one of the threads. Returns `None` if too many jobs wait, or the threads cannot start. Any kind of
/// executor may call it.
pub async fn compute<T: Send + 'static>(urgency: Urgency, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    start_compute_threads().ok()?;
    let (sender, outcome) = oneshot::channel();
    let job = Box::new(move || _ = sender.send(work()));
    let place = Place { urgency, number: ARRIVALS.fetch_add(1, Ordering::Relaxed) };
    {
        let queue = &mut QUEUES.lock().unwrap_or_else(PoisonError::into_inner)[urgency as usize];
        (queue.len() < JOBS_MAX).then(|| queue.insert(place.number, job))?;
    }
    QUEUED.notify_one();
    outcome.await.ok()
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
