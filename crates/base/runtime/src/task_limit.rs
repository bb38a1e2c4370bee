//! Divides the system's limit on tasks (threads and processes, as in `pids.max`) among the executors.
//!
//! *Which core*: the main thread, before executors start.
//! *Why*: an executor without a worker cannot write at all, and workers that take all tasks would stop lookups of names
//! and uploads.
//! *Not here*: the user's other processes, which also count against `ulimit -u`. The kernel does not tell their number.

use std::path::Path;

use reactor::{Mode, THREADS_MIN};
use rustix::process::{Resource, getrlimit, getuid};

use crate::cgroup::{self, ReadFile, field, read_file};

/// The executors' workers leave this many threads of the limit unused, for the threads that start later: for drives,
/// DNS, the object store and the archive.
const RESERVED_THREADS: usize = 48;
/// The smallest such reserve of threads with which the broker starts at all.
const RESERVED_THREADS_MIN: usize = 4;
/// How many workers each executor should be able to add under load. The broker warns if the limit allows fewer.
const SPARE_WORKERS_WANTED: usize = 8;
/// The most workers that all executors together add in epoll mode. Unlike io_uring's kernel workers, each takes four of
/// the process's usual 65,530 memory mappings.
const EPOLL_WORKERS_MAX: usize = 8_192;

/// The number of threads that this process may still start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FreeTasks(usize);

impl FreeTasks {
    pub(super) fn of_this_process() -> FreeTasks {
        FreeTasks::read(&read_file, getrlimit(Resource::Nproc).current.filter(|_| !getuid().is_root()))
    }

    fn read(read: ReadFile, user_limit: Option<u64>) -> FreeTasks {
        let own = read(Path::new("/proc/self/status")).and_then(|status| field(&status, "Threads:")).unwrap_or(1);
        let of_cgroups = cgroup::find(read, "pids").into_iter().filter_map(|(dir, _)| {
            // Without a limit, the file says "max".
            let number = |name: &str| read(&dir.join(name))?.trim().parse::<u64>().ok();
            Some(number("pids.max")?.saturating_sub(number("pids.current")?))
        });
        let free = of_cgroups.chain(user_limit.map(|limit| limit.saturating_sub(own))).min();
        FreeTasks(free.map_or(usize::MAX, |free| free as usize))
    }

    pub(super) fn without(self, taken: usize) -> FreeTasks {
        FreeTasks(self.0.saturating_sub(taken))
    }

    pub(super) fn suffice_for(self, executors: usize) -> bool {
        self.0 >= executors * THREADS_MIN + RESERVED_THREADS_MIN
    }

    /// Returns by how much the limit on tasks should rise, so that each of `executors` executors can make several file
    /// calls at once.
    pub(super) fn shortfall(self, executors: usize) -> usize {
        (executors * (THREADS_MIN + SPARE_WORKERS_WANTED) + RESERVED_THREADS).saturating_sub(self.0)
    }

    /// Returns how many workers each of `executors` executors may add under load.
    pub(super) fn spare_for_each(self, executors: usize, mode: Mode) -> usize {
        let spare = self.0.saturating_sub(executors * THREADS_MIN + RESERVED_THREADS);
        match mode {
            Mode::IoUring => spare / executors.max(1),
            Mode::Epoll => spare.min(EPOLL_WORKERS_MAX) / executors.max(1),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tightest_limit_counts() {
        let files = [
            ("/proc/self/status", "Name:\tbroker\nThreads:\t4\n"),
            ("/proc/self/mountinfo", "30 24 0:26 / /cg rw - cgroup2 cgroup2 rw"),
            ("/proc/self/cgroup", "0::/pod/broker\n"),
            ("/cg/pod/broker/pids.max", "max\n"),
            ("/cg/pod/broker/pids.current", "4\n"),
            ("/cg/pod/pids.max", "300\n"),
            ("/cg/pod/pids.current", "20\n"),
        ];
        let read = |path: &Path| files.iter().find(|file| Path::new(file.0) == path).map(|file| file.1.to_owned());
        assert_eq!([None, Some(100), Some(900)].map(|limit| FreeTasks::read(&read, limit).0), [280, 96, 280]);
        assert_eq!(FreeTasks::read(&|_| None, None), FreeTasks(usize::MAX));
    }

    #[test]
    fn workers_share_what_the_executors_and_the_reserve_leave() {
        assert_eq!([88, 89].map(|free| FreeTasks(free).suffice_for(17)), [false, true]);
        assert!(!FreeTasks(95).without(7).suffice_for(17));
        assert_eq!([89, 269].map(|free| FreeTasks(free).shortfall(17)), [180, 0]);
        assert_eq!([89, 149, 150].map(|free| FreeTasks(free).spare_for_each(17, Mode::IoUring)), [0, 0, 1]);
        assert_eq!(FreeTasks(usize::MAX).spare_for_each(128, Mode::Epoll), 64);
    }
}
