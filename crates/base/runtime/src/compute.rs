//! The threads that do TLS handshakes and check passwords and tokens, for all executors.
//!
//! *Invariants*: the queues are bounded, and the jobs of peers go first: a flood of clients must not keep brokers apart.
//! A job whose caller has left is skipped.
//! *Why* not [`Rt::unblock`]: its few threads also serve the disk.

use std::collections::VecDeque;
use std::sync::{Condvar, Mutex, Once, PoisonError};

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

static QUEUES: Mutex<[VecDeque<Job>; 2]> = Mutex::new([VecDeque::new(), VecDeque::new()]);
static QUEUED: Condvar = Condvar::new();

/// Starts the threads: one for every eight processors, at least one. Call it before the executors start, because threads
/// inherit the processors that their parent is pinned to.
pub fn start_compute_threads() {
    static STARTED: Once = Once::new();
    STARTED.call_once(|| {
        for _ in 0..crate::usable_processors().div_ceil(8) {
            std::thread::Builder::new().name("compute".into()).spawn(serve).expect("a thread can be started");
        }
    });
}

fn serve() {
    crate::give_way_to_executors();
    loop {
        let queues = QUEUES.lock().unwrap_or_else(PoisonError::into_inner);
        let filled = QUEUED.wait_while(queues, |queues| queues.iter().all(VecDeque::is_empty));
        let job = filled.unwrap_or_else(PoisonError::into_inner).iter_mut().find_map(VecDeque::pop_front);
        job.into_iter().for_each(|job| job());
    }
}

/// Runs `work` on one of the threads. Returns `None` if too many jobs wait. Any kind of executor may call it.
pub async fn compute<T: Send + 'static>(urgency: Urgency, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    start_compute_threads();
    let (sender, outcome) = oneshot::channel();
    let job = Box::new(move || {
        if !sender.is_canceled() {
            _ = sender.send(work());
        }
    });
    {
        let queue = &mut QUEUES.lock().unwrap_or_else(PoisonError::into_inner)[urgency as usize];
        (queue.len() < JOBS_MAX).then(|| queue.push_back(job))?;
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
