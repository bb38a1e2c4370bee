//! Determines the total and free memory available to this process, taking cgroup limits into account.
//!
//! *Which core*: any thread. It does blocking reads in /proc and /sys, so executors get the free memory through
//! `Rt::unblock`.
//! *Invariants*: the smallest limit of the process's cgroup and all its parents applies, as in the kernel. A limit that
//! cannot be read is ignored.
//! *Not here*: what the memory is used for (the crate `limits`).

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use crate::cgroup::{self, ReadFile, Version, number_after_word, read_file};

/// Memory that this process may use, in bytes. It is read once, so that all budgets come from the same figure.
pub(super) fn total_bytes() -> u64 {
    static TOTAL: LazyLock<u64> = LazyLock::new(|| total(&read_file));
    *TOTAL
}

/// Memory that this process can still use, in bytes. Cached pages of files that the kernel can drop count as free.
pub(super) fn left_bytes() -> u64 {
    left(&read_file)
}

fn total(read: ReadFile) -> u64 {
    let machine = machine_bytes(read, "MemTotal:").unwrap_or(u64::MAX);
    cgroups(read).iter().filter_map(|group| group.limit(read)).fold(machine, u64::min)
}

fn left(read: ReadFile) -> u64 {
    let machine = machine_bytes(read, "MemAvailable:").unwrap_or(u64::MAX);
    let groups = cgroups(read);
    let left = groups.iter().filter_map(|group| Some(group.limit(read)?.saturating_sub(group.used(read)?)));
    left.fold(machine, u64::min)
}

fn machine_bytes(read: ReadFile, name: &str) -> Option<u64> {
    Some(number_after_word(&read(Path::new("/proc/meminfo"))?, name)? * 1024)
}

/// A cgroup's directory, in the hierarchy that controls memory.
struct Cgroup {
    dir: PathBuf,
    files: &'static Files,
}

/// File and field names that differ between the two versions of cgroups.
struct Files {
    /// Above `memory.high` the kernel throttles the process until it stalls, so that is a limit, too.
    limits: &'static [&'static str],
    used: &'static str,
    /// The field of `memory.stat` for cached pages of files that can be dropped.
    droppable: &'static str,
}

const V1_FILES: Files =
    Files { limits: &["memory.limit_in_bytes"], used: "memory.usage_in_bytes", droppable: "total_inactive_file" };
const V2_FILES: Files =
    Files { limits: &["memory.max", "memory.high"], used: "memory.current", droppable: "inactive_file" };

impl Cgroup {
    /// `None` if there is no limit: the files contain "max", or are missing because this is the root cgroup.
    fn limit(&self, read: ReadFile) -> Option<u64> {
        self.files.limits.iter().filter_map(|file| read(&self.dir.join(file))?.trim().parse().ok()).min()
    }

    fn used(&self, read: ReadFile) -> Option<u64> {
        let used: u64 = read(&self.dir.join(self.files.used))?.trim().parse().ok()?;
        let stat = read(&self.dir.join("memory.stat")).unwrap_or_default();
        Some(used.saturating_sub(number_after_word(&stat, self.files.droppable).unwrap_or(0)))
    }
}

/// The cgroups that may limit this process's memory, from its own up to the root.
fn cgroups(read: ReadFile) -> Vec<Cgroup> {
    let files = |version| if version == Version::V1 { &V1_FILES } else { &V2_FILES };
    cgroup::own_and_ancestor_dirs(read, "memory")
        .into_iter()
        .map(|(dir, version)| Cgroup { dir, files: files(version) })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEMINFO: (&str, &str) = ("/proc/meminfo", "MemTotal: 8388608 kB\nMemFree: 1 kB\nMemAvailable: 4194304 kB\n");
    const GIB: u64 = 1 << 30;

    /// Total and free memory on a machine with only these files.
    fn machine(files: &[(&str, &str)]) -> (u64, u64) {
        let read = |path: &Path| {
            let found = files.iter().chain([&MEMINFO]).find(|(name, _)| Path::new(name) == path);
            found.map(|(_, text)| (*text).to_owned())
        };
        (total(&read), left(&read))
    }

    #[test]
    fn without_cgroups_the_limit_is_the_machines_memory() {
        assert_eq!(machine(&[]), (8 * GIB, 4 * GIB));
    }

    #[test]
    fn the_smallest_limit_on_the_way_to_the_root_counts() {
        let mounts = "30 24 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate";
        let files = [
            ("/proc/self/mountinfo", mounts),
            ("/proc/self/cgroup", "0::/kafka.slice/broker.service\n"),
            ("/sys/fs/cgroup/kafka.slice/memory.max", "1073741824\n"),
            ("/sys/fs/cgroup/kafka.slice/memory.current", "805306368\n"),
            ("/sys/fs/cgroup/kafka.slice/memory.stat", "anon 5\nfile 7\ninactive_file 268435456\n"),
            ("/sys/fs/cgroup/kafka.slice/broker.service/memory.max", "max\n"),
        ];
        assert_eq!(machine(&files), (GIB, GIB / 2));
    }

    #[test]
    fn the_smaller_of_the_hard_limit_and_the_throttling_limit_counts() {
        for (max, high) in [("max", "1073741824"), ("2147483648", "1073741824"), ("1073741824", "2147483648")] {
            let files = [
                ("/proc/self/mountinfo", "30 24 0:26 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw"),
                ("/proc/self/cgroup", "0::/broker.service\n"),
                ("/sys/fs/cgroup/broker.service/memory.max", max),
                ("/sys/fs/cgroup/broker.service/memory.high", high),
                ("/sys/fs/cgroup/broker.service/memory.current", "536870912"),
            ];
            assert_eq!(machine(&files), (GIB, GIB / 2), "{max} {high}");
        }
    }

    #[test]
    fn the_first_version_of_cgroups_counts_too() {
        let mounts = "35 32 0:32 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n\
                      36 32 0:33 / /sys/fs/cgroup/memory rw,relatime - cgroup cgroup rw,memory\n\
                      42 32 0:38 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw";
        let files = [
            ("/proc/self/mountinfo", mounts),
            ("/proc/self/cgroup", "5:devices:/\n4:memory:/a/b\n1:cpu:/\n0::/\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n"),
            ("/sys/fs/cgroup/memory/a/memory.limit_in_bytes", "9223372036854771712\n"),
            ("/sys/fs/cgroup/memory/a/b/memory.limit_in_bytes", "2147483648\n"),
            ("/sys/fs/cgroup/memory/a/b/memory.usage_in_bytes", "1073741824\n"),
        ];
        assert_eq!(machine(&files), (2 * GIB, GIB));
    }

    #[test]
    fn a_container_sees_its_own_cgroup_at_the_mount() {
        let limit = ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "1073741824\n");
        // Docker shows the host's paths without a cgroup namespace, and the container's own paths with one.
        for (root, path) in [("/docker/1f", "/docker/1f"), ("/", "/"), ("/docker/1f", "/elsewhere")] {
            let mounts = format!("9 8 0:33 {root} /sys/fs/cgroup/memory ro master:11 - cgroup cgroup rw,memory");
            let own = format!("4:memory:{path}\n");
            let files = [("/proc/self/mountinfo", &*mounts), ("/proc/self/cgroup", &*own), limit];
            assert_eq!(machine(&files).0, GIB, "{root} {path}");
        }
    }

    #[test]
    fn this_machine_has_some_memory() {
        assert!(total_bytes() >= 64 << 20 && total_bytes() < u64::MAX);
        assert!(left_bytes() > 0 && left_bytes() <= total_bytes());
    }
}
