//! The threads that make an executor's calls on files where there is no io_uring. They come and go as its workers do.
//!
//! *Invariants*: one thread stays as long as the executor, so every call completes even if no further thread can start.
//! *Why* not the blocking pool: a write must not wait behind a computation, and a drive needs many calls at once.

use std::os::fd::RawFd;
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use crossbeam_channel::{Receiver, Sender, unbounded};

use crate::alarm::Alarm;
use crate::call::FileCall;
use crate::{FOREVER, Processors};

/// The flushes of a cycle share one commit of the file system only if each has a worker at once.
pub(crate) const WORKERS_MAX: usize = 64;
/// A further thread ends after this time without a call.
const IDLE_MAX: Duration = Duration::from_secs(5);
/// A worker makes only system calls. The C library also takes the thread's variables from this.
const STACK_BYTES: usize = 256 << 10;

pub(crate) struct Workers {
    jobs: Sender<Job>,
    /// The id and the result of each job that is done.
    results: Receiver<(u64, i32)>,
    /// Each thread has one further reference.
    shared: Arc<Shared>,
    in_flight: usize,
}

struct Job {
    id: u64,
    file: RawFd,
    call: FileCall,
}

struct Shared {
    jobs: Receiver<Job>,
    results: Sender<(u64, i32)>,
    alarm: Arc<Alarm>,
    processors: Option<Processors>,
}

impl Workers {
    /// The workers ring `alarm` after each call.
    pub(crate) fn start(processors: Option<Processors>, alarm: Arc<Alarm>) -> io::Result<Workers> {
        let (jobs, waiting) = unbounded();
        let (done, results) = unbounded();
        let shared = Arc::new(Shared { jobs: waiting, results: done, alarm, processors });
        let workers = Workers { jobs, results, shared, in_flight: 0 };
        workers.add_thread(FOREVER)?;
        Ok(workers)
    }

    /// # Safety
    /// The call's memory and file must stay valid until its completion.
    pub(crate) unsafe fn begin(&mut self, id: u64, file: RawFd, call: FileCall) {
        self.jobs.send(Job { id, file, call }).expect("`shared` has the receiver");
        self.in_flight += 1;
        let unfinished = self.in_flight - self.results.len();
        let threads = Arc::strong_count(&self.shared) - 1;
        if threads < unfinished.min(WORKERS_MAX) {
            let _job_waits = self.add_thread(IDLE_MAX);
        }
    }

    pub(crate) fn take_completions(&mut self, mut complete: impl FnMut(u64, i32)) {
        for (id, result) in self.results.try_iter() {
            self.in_flight -= 1;
            complete(id, result);
        }
    }

    fn add_thread(&self, idle_max: Duration) -> io::Result<()> {
        let shared = self.shared.clone();
        thread::Builder::new().stack_size(STACK_BYTES).spawn(move || work(&shared, idle_max)).map(drop)
    }
}

fn work(shared: &Shared, idle_max: Duration) {
    let _runs_anyway = shared.processors.as_ref().map(Processors::bind_this_thread);
    while let Ok(Job { id, file, call }) = shared.jobs.recv_timeout(idle_max) {
        // SAFETY: see `Workers::begin`.
        let result = unsafe { call.make(file) };
        let _executor_has_ended = shared.results.send((id, result));
        shared.alarm.write_eventfd();
    }
}
