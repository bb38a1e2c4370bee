//! The processors and the number of the helper threads that an executor starts besides its own thread.

use crate::Processors;

/// The fewest threads that one executor needs: its own, two in its blocking pool, one worker for files, and one more.
/// That last one belongs to glommio, or in epoll mode is the worker for reads.
pub const THREADS_MIN: usize = 5;
/// The most workers for files in one pool. It is high because the flushes of one flush cycle share a commit of the file
/// system's journal only if they all run at once, each on a worker.
const WORKERS_MAX: usize = 64;

/// Settings for an executor's helper threads, which are its blocking pool and its workers for files. These threads
/// inherit the executor's name.
#[derive(Clone, Copy)]
pub struct HelperThreads {
    /// The processors on which the helper threads run. `None` means those of the executor's own thread.
    pub processors: Option<Processors>,
    /// How many workers the executor may start under load, beyond its [`THREADS_MIN`] threads.
    pub spare_threads: usize,
}

impl HelperThreads {
    pub const UNCONFINED: HelperThreads = HelperThreads { processors: None, spare_threads: usize::MAX };

    /// The most workers in one pool, if `pools` pools of workers divide the spare threads among them.
    pub(crate) fn workers_max(&self, pools: usize) -> usize {
        (self.spare_threads / pools).saturating_add(1).min(WORKERS_MAX)
    }
}
