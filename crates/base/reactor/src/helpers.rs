//! Where an executor's further threads run, and how many it may have.

use crate::Processors;

/// An executor has its own thread, two in its blocking pool, and a worker for files. The fifth is glommio's, or with epoll
/// a worker for reads.
pub const THREADS_MIN: usize = 5;
/// The flushes of a cycle share one commit of the file system only if each has a worker at once.
const WORKERS_MAX: usize = 64;

/// An executor's blocking pool, and its workers for files. They inherit the executor's name.
#[derive(Clone, Copy)]
pub struct Helpers {
    /// `None`: the processors of the executor's thread.
    pub processors: Option<Processors>,
    /// The number of workers that a load may add to [`THREADS_MIN`].
    pub spare_threads: usize,
}

impl Helpers {
    pub const UNCONFINED: Helpers = Helpers { processors: None, spare_threads: usize::MAX };

    /// The most workers in each of so many sets, which share the spare threads.
    pub(crate) fn workers_max(&self, sets: usize) -> usize {
        (self.spare_threads / sets).saturating_add(1).min(WORKERS_MAX)
    }
}
