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

use crate::alarm::Alarm;
use crate::call::FileCall;
use crate::{FOREVER, Processors};

/// After this time, a further thread ends as soon as no call waits. Its idle time would not do as a measure: the channel
/// gives each call to the thread that has waited longest, so a trickle of calls would keep all threads.
const LIFE: Duration = Duration::from_secs(5);
/// A worker makes only system calls. The C library also takes the thread's variables from this.
const STACK_BYTES: usize = 256 << 10;

pub(crate) struct Workers {
    jobs: Sender<Job>,
    /// The id and the result of each job that is done.
    results: Receiver<(u64, i32)>,
    shared: Arc<Shared>,
    in_flight: usize,
    threads_max: usize,
}

struct Job {
    id: u64,
    file: RawFd,
    call: FileCall,
}

struct Shared {
    jobs: Receiver<Job>,
    results: Sender<(u64, i32)>,
    /// The number of threads that will look at `jobs` again.
    threads: AtomicUsize,
    alarm: Arc<Alarm>,
    processors: Option<Processors>,
}

impl Workers {
    /// The workers ring `alarm` after each call.
    pub(crate) fn start(processors: Option<Processors>, threads_max: usize, alarm: Arc<Alarm>) -> io::Result<Workers> {
        let (jobs, waiting) = unbounded();
        let (done, results) = unbounded();
        let shared = Arc::new(Shared { jobs: waiting, results: done, threads: AtomicUsize::new(0), alarm, processors });
        let workers = Workers { jobs, results, shared, in_flight: 0, threads_max };
        workers.add_thread(FOREVER)?;
        Ok(workers)
    }

    /// # Safety
    /// The call's memory and file must stay valid until its completion.
    pub(crate) unsafe fn begin(&mut self, id: u64, file: RawFd, call: FileCall) {
        self.jobs.send(Job { id, file, call }).expect("`shared` has the receiver");
        self.in_flight += 1;
        self.match_backlog();
    }

    pub(crate) fn take_completions(&mut self, mut complete: impl FnMut(u64, i32)) {
        let before = self.in_flight;
        for (id, result) in self.results.try_iter() {
            self.in_flight -= 1;
            complete(id, result);
        }
        if self.in_flight < before {
            // The limit on tasks may have refused threads when the waiting calls began.
            self.match_backlog();
        }
    }

    /// Starts threads until each unfinished call has one, or the system refuses.
    fn match_backlog(&self) {
        let wanted = || (self.in_flight - self.results.len()).min(self.threads_max);
        while self.shared.threads.load(SeqCst) < wanted() && self.add_thread(LIFE).is_ok() {}
    }

    fn add_thread(&self, life: Duration) -> io::Result<()> {
        let shared = self.shared.clone();
        thread::Builder::new().stack_size(STACK_BYTES).spawn(move || shared.work(Instant::now() + life))?;
        self.shared.threads.fetch_add(1, SeqCst);
        Ok(())
    }
}

impl Shared {
    fn work(&self, end: Instant) {
        let _runs_anyway = self.processors.as_ref().map(Processors::bind_this_thread);
        while let Some(Job { id, file, call }) = self.next_job(end) {
            // SAFETY: see `Workers::begin`.
            let result = unsafe { call.make(file) };
            let _executor_has_ended = self.results.send((id, result));
            self.alarm.write_eventfd();
        }
    }

    /// `None`: the calling thread must end.
    fn next_job(&self, end: Instant) -> Option<Job> {
        match self.jobs.recv_deadline(end) {
            Ok(job) => Some(job),
            Err(RecvTimeoutError::Disconnected) => None,
            Err(RecvTimeoutError::Timeout) => {
                self.threads.fetch_sub(1, SeqCst);
                // The executor may just have sent a job, and counted on this thread.
                self.jobs.try_recv().ok().inspect(|_| _ = self.threads.fetch_add(1, SeqCst))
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
        let mut workers = Workers::start(None, 4, Alarm::new(Weak::new()).unwrap()).unwrap();
        // As if the system had refused a thread for each of these calls.
        workers.in_flight = 10;
        workers.shared.results.send((7, 0)).unwrap();
        workers.take_completions(|_, _| {});
        assert_eq!(workers.shared.threads.load(SeqCst), 4);
    }

    #[test]
    fn further_threads_end_although_calls_keep_coming() {
        let mut workers = Workers::start(None, 64, Alarm::new(Weak::new()).unwrap()).unwrap();
        (0..8).for_each(|_| workers.add_thread(Duration::from_millis(200)).unwrap());
        let file = tempfile::tempfile().unwrap();
        while workers.shared.threads.load(SeqCst) > 1 {
            // SAFETY: a flush uses no memory, and is complete before the file is closed.
            unsafe { workers.begin(7, file.as_raw_fd(), FileCall::Flush) };
            while workers.in_flight > 0 {
                workers.take_completions(|id, result| assert_eq!((id, result), (7, 0)));
                thread::yield_now();
            }
        }
    }
}
