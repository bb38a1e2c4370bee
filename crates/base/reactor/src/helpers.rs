//! The processors and the number of the helper threads that an executor starts besides its own thread.

use crate::Processors;

/// The fewest threads that one executor needs: its own, two in its blocking pool, one worker for files, and one more.
/// That last one belongs to glommio, or in epoll mode is the worker for reads.
pub const THREADS_PER_EXECUTOR_MIN: usize = 5;
/// The most threads for file I/O in one pool. The limit is high so that all flushes of a flush cycle can run at once,
/// each on its own thread. Only then can the file system serve them with a single commit of its journal.
const WORKERS_PER_POOL_MAX: usize = 64;

/// Settings for an executor's helper threads, which are its blocking pool and its workers for files. These threads
/// inherit the executor's name.
#[derive(Clone, Copy)]
pub struct HelperThreads {
    /// The processors on which the helper threads run. `None` means those of the executor's own thread.
    pub processors: Option<Processors>,
    /// How many workers the executor may start under load, beyond its [`THREADS_PER_EXECUTOR_MIN`] threads.
    pub extra_workers_max: usize,
}

impl HelperThreads {
    pub const UNCONFINED: HelperThreads = HelperThreads { processors: None, extra_workers_max: usize::MAX };

    /// The most workers that one pool may have, if `pool_count` pools share the extra workers equally.
    pub(crate) fn workers_per_pool_max(&self, pool_count: usize) -> usize {
        (self.extra_workers_max / pool_count).saturating_add(1).min(WORKERS_PER_POOL_MAX)
    }
}
