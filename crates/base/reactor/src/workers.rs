//! The threads that make an executor's calls on files where there is no io_uring. They come and go with the load.
//!
//! *Invariants*: one thread stays as long as the executor, so every call completes even if no further thread can start.
//! *Why* not the blocking pool: a write must not wait behind a computation, and a drive needs many calls at once.

use std::os::fd::RawFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::{Duration, Instant};
use std::{io, thread};

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, unbounded};

use crate::alarm::WakeupAlarm;
use crate::call::FileCall;
use crate::{FOREVER, Processors};

/// A worker that was added under load ends when it has reached this age and no call is waiting. An idle timeout would
/// not work: the channel gives each call to the thread that has waited longest, so a trickle of calls would keep all
/// threads alive.
const EXTRA_WORKER_LIFETIME: Duration = Duration::from_secs(5);
/// The stack size of a worker thread, which is small because a worker only makes system calls. It must also hold the
/// thread-local variables, which the C library places there.
const WORKER_STACK_BYTES: usize = 256 << 10;

/// A pool of threads that make blocking system calls on files for one executor.
pub(crate) struct Workers {
    jobs: Sender<Job>,
    /// The id and the result of each job that is done.
    results: Receiver<(u64, i32)>,
    shared: Arc<WorkerContext>,
    calls_in_flight: usize,
    threads_max: usize,
}

struct Job {
    operation_id: u64,
    file: RawFd,
    call: FileCall,
}

struct WorkerContext {
    jobs: Receiver<Job>,
    results: Sender<(u64, i32)>,
    /// The number of worker threads that are alive and will still take jobs.
    thread_count: AtomicUsize,
    alarm: Arc<WakeupAlarm>,
    processors: Option<Processors>,
}

impl Workers {
    /// Starts a pool with one permanent thread. A worker wakes the executor through `alarm` after each call.
    pub(crate) fn start(
        processors: Option<Processors>,
        threads_max: usize,
        alarm: Arc<WakeupAlarm>,
    ) -> io::Result<Workers> {
        let (jobs, waiting) = unbounded();
        let (done, results) = unbounded();
        let shared = Arc::new(WorkerContext {
            jobs: waiting,
            results: done,
            thread_count: AtomicUsize::new(0),
            alarm,
            processors,
        });
        let workers = Workers { jobs, results, shared, calls_in_flight: 0, threads_max };
        workers.add_thread(FOREVER)?;
        Ok(workers)
    }

    /// # Safety
    /// The call's memory and file must stay valid until its completion.
    pub(crate) unsafe fn begin(&mut self, id: u64, file: RawFd, call: FileCall) {
        self.jobs.send(Job { operation_id: id, file, call }).expect("`shared` has the receiver");
        self.calls_in_flight += 1;
        self.add_threads_for_backlog();
    }

    pub(crate) fn take_completions(&mut self, mut on_completion: impl FnMut(u64, i32)) {
        let before = self.calls_in_flight;
        for (id, result) in self.results.try_iter() {
            self.calls_in_flight -= 1;
            on_completion(id, result);
        }
        if self.calls_in_flight < before {
            // Try again to add threads: the system's limit on tasks may have refused them when the waiting calls were
            // queued.
            self.add_threads_for_backlog();
        }
    }

    /// Starts threads until each unfinished call has one, or the system refuses.
    fn add_threads_for_backlog(&self) {
        let wanted = || (self.calls_in_flight - self.results.len()).min(self.threads_max);
        while self.shared.thread_count.load(SeqCst) < wanted() {
            if self.add_thread(EXTRA_WORKER_LIFETIME).is_err() {
                break;
            }
        }
    }

    fn add_thread(&self, lifetime: Duration) -> io::Result<()> {
        let shared = self.shared.clone();
        thread::Builder::new()
            .stack_size(WORKER_STACK_BYTES)
            .spawn(move || shared.run_jobs(Instant::now() + lifetime))?;
        self.shared.thread_count.fetch_add(1, SeqCst);
        Ok(())
    }
}

impl WorkerContext {
    fn run_jobs(&self, retire_at: Instant) {
        let _runs_anyway = self.processors.as_ref().map(Processors::bind_this_thread);
        while let Some(Job { operation_id: id, file, call }) = self.next_job(retire_at) {
            // SAFETY: the caller of `Workers::begin` keeps the call's memory and file valid until its completion.
            let result = unsafe { call.run_blocking(file) };
            let _executor_has_ended = self.results.send((id, result));
            self.alarm.write_eventfd();
        }
    }

    /// Waits for the next job. Returns `None` if the calling worker must end, because `retire_at` has passed or the
    /// pool was dropped.
    fn next_job(&self, retire_at: Instant) -> Option<Job> {
        match self.jobs.recv_deadline(retire_at) {
            Ok(job) => Some(job),
            Err(RecvTimeoutError::Disconnected) => None,
            Err(RecvTimeoutError::Timeout) => {
                self.thread_count.fetch_sub(1, SeqCst);
                // Check the queue once more before this thread ends. The executor may just have sent a job, and started
                // no thread for it because this thread was still counted.
                self.jobs.try_recv().ok().inspect(|_| _ = self.thread_count.fetch_add(1, SeqCst))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsRawFd;
    use std::sync::Weak;

    use super::*;

    #[test]
    fn a_backlog_gains_threads_up_to_their_limit() {
        let mut workers = Workers::start(None, 4, WakeupAlarm::new(Weak::new()).unwrap()).unwrap();
        // Pretend that ten calls are waiting, for which the system has refused to start threads.
        workers.calls_in_flight = 10;
        workers.shared.results.send((7, 0)).unwrap();
        workers.take_completions(|_, _| {});
        assert_eq!(workers.shared.thread_count.load(SeqCst), 4);
    }

    #[test]
    fn further_threads_end_although_calls_keep_coming() {
        let mut workers = Workers::start(None, 64, WakeupAlarm::new(Weak::new()).unwrap()).unwrap();
        (0..8).for_each(|_| workers.add_thread(Duration::from_millis(200)).unwrap());
        let file = tempfile::tempfile().unwrap();
        while workers.shared.thread_count.load(SeqCst) > 1 {
            // SAFETY: a flush uses no memory, and is complete before the file is closed.
            unsafe { workers.begin(7, file.as_raw_fd(), FileCall::Flush) };
            while workers.calls_in_flight > 0 {
                workers.take_completions(|id, result| assert_eq!((id, result), (7, 0)));
                thread::yield_now();
            }
        }
    }
}
