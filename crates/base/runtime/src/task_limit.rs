//! Divides the system's limit on tasks (threads and processes, as in `pids.max`) among the executors.
//!
//! *Which core*: the main thread, before executors start.
//! *Why*: an executor without a worker cannot write at all, and workers that take all tasks would stop lookups of names
//! and uploads.
//! *Not here*: the user's other processes, which also count against `ulimit -u`. The kernel does not tell their number.

use std::path::Path;

use reactor::{IoMode, THREADS_PER_EXECUTOR_MIN};
use rustix::process::{Resource, getrlimit, getuid};

use crate::cgroup::{self, ReadFile, number_after_word, read_file};

/// The number of threads, within the system's limit, that the executors' I/O workers must leave for threads that start
/// later: those for drives, DNS, the object store and the metadata archive.
const SERVICE_THREADS_RESERVE: usize = 48;
/// The broker refuses to start unless the system's limit leaves at least this many threads besides those that the
/// executors need.
const SERVICE_THREADS_RESERVE_MIN: usize = 4;
/// How many workers each executor should be able to add under load. The broker warns if the limit allows fewer.
const EXTRA_WORKERS_WANTED: usize = 8;
/// The most workers that all executors together add in epoll mode. Unlike io_uring's kernel workers, each takes four of
/// the process's usual 65,530 memory mappings.
const EPOLL_WORKERS_MAX: usize = 8_192;

/// The number of threads that this process may still start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ThreadAllowance(usize);

impl ThreadAllowance {
    pub(super) fn of_this_process() -> ThreadAllowance {
        ThreadAllowance::read(&read_file, getrlimit(Resource::Nproc).current.filter(|_| !getuid().is_root()))
    }

    fn read(read: ReadFile, nproc_limit: Option<u64>) -> ThreadAllowance {
        let own =
            read(Path::new("/proc/self/status")).and_then(|status| number_after_word(&status, "Threads:")).unwrap_or(1);
        let of_cgroups = cgroup::own_and_ancestor_dirs(read, "pids").into_iter().filter_map(|(dir, _)| {
            // If the cgroup has no limit, `pids.max` reads "max". That is not a number, so the cgroup is skipped.
            let number = |name: &str| read(&dir.join(name))?.trim().parse::<u64>().ok();
            Some(number("pids.max")?.saturating_sub(number("pids.current")?))
        });
        let free = of_cgroups.chain(nproc_limit.map(|limit| limit.saturating_sub(own))).min();
        ThreadAllowance(free.map_or(usize::MAX, |free| free as usize))
    }

    pub(super) fn without(self, thread_count: usize) -> ThreadAllowance {
        ThreadAllowance(self.0.saturating_sub(thread_count))
    }

    pub(super) fn suffice_for(self, executor_count: usize) -> bool {
        self.0 >= executor_count * THREADS_PER_EXECUTOR_MIN + SERVICE_THREADS_RESERVE_MIN
    }

    /// Returns by how much the system's limit on threads must rise, so that each executor can make several calls on
    /// files at once.
    pub(super) fn shortfall_for(self, executor_count: usize) -> usize {
        (executor_count * (THREADS_PER_EXECUTOR_MIN + EXTRA_WORKERS_WANTED) + SERVICE_THREADS_RESERVE)
            .saturating_sub(self.0)
    }

    /// Returns how many threads for file I/O each executor may add under load.
    pub(super) fn extra_workers_per_executor(self, executor_count: usize, mode: IoMode) -> usize {
        let spare = self.0.saturating_sub(executor_count * THREADS_PER_EXECUTOR_MIN + SERVICE_THREADS_RESERVE);
        match mode {
            IoMode::IoUring => spare / executor_count.max(1),
            IoMode::Epoll => spare.min(EPOLL_WORKERS_MAX) / executor_count.max(1),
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
        assert_eq!([None, Some(100), Some(900)].map(|limit| ThreadAllowance::read(&read, limit).0), [280, 96, 280]);
        assert_eq!(ThreadAllowance::read(&|_| None, None), ThreadAllowance(usize::MAX));
    }

    #[test]
    fn workers_share_what_the_executors_and_the_reserve_leave() {
        assert_eq!([88, 89].map(|free| ThreadAllowance(free).suffice_for(17)), [false, true]);
        assert!(!ThreadAllowance(95).without(7).suffice_for(17));
        assert_eq!([89, 269].map(|free| ThreadAllowance(free).shortfall_for(17)), [180, 0]);
        assert_eq!(
            [89, 149, 150].map(|free| ThreadAllowance(free).extra_workers_per_executor(17, IoMode::IoUring)),
            [0, 0, 1]
        );
        assert_eq!(ThreadAllowance(usize::MAX).extra_workers_per_executor(128, IoMode::Epoll), 64);
    }
}
