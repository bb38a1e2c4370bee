//! Finds the cgroups of this process, and reads their limit on processor time.
//!
//! *Which core*: no executor, because it does blocking reads in /proc and /sys.
//! *Why* our own code: both versions of cgroups are in use, and a container finds its cgroup at the root of a mount or
//! below it.

use std::path::{Path, PathBuf};
use std::time::Duration;

/// A function that reads a file, and returns `None` if that fails. Tests pass one that serves made-up files.
pub(crate) type ReadFile<'a> = &'a dyn Fn(&Path) -> Option<String>;

pub(crate) fn read_file(path: &Path) -> Option<String> {
    std::fs::read_to_string(path).ok()
}

/// Finds the line of `text` that starts with the word `name`, and parses the number after that word.
pub(crate) fn number_after_word(text: &str, name: &str) -> Option<u64> {
    let mut lines = text.lines().map(str::split_whitespace);
    lines.find_map(|mut words| (words.next() == Some(name)).then(|| words.next()?.parse().ok())?)
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Version {
    V1,
    V2,
}

/// The directories of the cgroups in which `controller` may limit this process, from its own up to the root.
pub(crate) fn own_and_ancestor_dirs(read: ReadFile, controller: &str) -> Vec<(PathBuf, Version)> {
    let mounts = read(Path::new("/proc/self/mountinfo")).unwrap_or_default();
    let own_cgroups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    mounts
        .lines()
        .filter_map(|mountinfo_line| cgroup_dirs_in_mount(mountinfo_line, &own_cgroups, controller))
        .flatten()
        .collect()
}

/// Returns this process's cgroup directory and its ancestors within one mount, or `None` if that is no cgroup mount for
/// `controller`. `mountinfo_line` is a line of /proc/self/mountinfo, and `own_cgroups` is the text of
/// /proc/self/cgroup: see proc_pid_mountinfo(5) and cgroups(7).
fn cgroup_dirs_in_mount(mountinfo_line: &str, own_cgroups: &str, controller: &str) -> Option<Vec<(PathBuf, Version)>> {
    let (place, kind) = mountinfo_line.split_once(" - ")?;
    let mut place = place.split(' ').skip(3);
    let root = place.next()?;
    let mount_point = Path::new(place.next()?);
    let mut kind = kind.split(' ');
    let version = match kind.next()? {
        "cgroup" if kind.nth(1)?.split(',').any(|option| option == controller) => Version::V1,
        "cgroup2" => Version::V2,
        _ => return None,
    };
    // Lines are `ID:CONTROLLERS:PATH`. Version 2 has an empty list of controllers.
    let listed = if version == Version::V2 { "" } else { controller };
    let path = own_cgroups.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        controllers.split(',').any(|name| name == listed).then_some(path)
    })?;
    // In a container, the mount may show only a subtree of the cgroups, which begins at `root`. So make the process's
    // path relative to `root`. If the path lies outside that subtree, use the mount point itself.
    let below = Path::new(path).strip_prefix(root).unwrap_or(Path::new(""));
    let below = mount_point.join(below);
    let dirs = below.ancestors().take_while(|dir| dir.starts_with(mount_point));
    Some(dirs.map(|dir| (dir.to_owned(), version)).collect())
}

/// A cgroup's limit on processor time, and how often the cgroup has reached it.
#[derive(Debug, PartialEq)]
pub struct CpuLimit {
    pub quota_processors: f64,
    pub periods: u64,
    pub throttled_periods: u64,
    pub throttled_time: Duration,
}

/// Returns the lowest limit on processor time among the cgroups of this process, if any has one.
pub fn cpu_limit() -> Option<CpuLimit> {
    tightest_cpu_limit(&read_file)
}

fn tightest_cpu_limit(read: ReadFile) -> Option<CpuLimit> {
    let limits =
        own_and_ancestor_dirs(read, "cpu").into_iter().filter_map(|(dir, version)| cpu_limit_in(read, &dir, version));
    limits.min_by(|one, other| one.quota_processors.total_cmp(&other.quota_processors))
}

fn cpu_limit_in(read: ReadFile, dir: &Path, version: Version) -> Option<CpuLimit> {
    let file = |name: &str| read(&dir.join(name));
    let limit = match version {
        Version::V1 => format!("{} {}", file("cpu.cfs_quota_us")?, file("cpu.cfs_period_us")?),
        Version::V2 => file("cpu.max")?,
    };
    // If the cgroup has no limit, its quota reads "-1" or "max". Neither parses as a `u64`, so this returns `None`.
    let mut numbers = limit.split_whitespace().map_while(|word| word.parse::<u64>().ok());
    let processors = numbers.next()? as f64 / numbers.next()? as f64;
    let stat = file("cpu.stat")?;
    let throttled_time = match version {
        Version::V1 => Duration::from_nanos(number_after_word(&stat, "throttled_time")?),
        Version::V2 => Duration::from_micros(number_after_word(&stat, "throttled_usec")?),
    };
    let periods = number_after_word(&stat, "nr_periods")?;
    Some(CpuLimit {
        quota_processors: processors,
        periods,
        throttled_periods: number_after_word(&stat, "nr_throttled")?,
        throttled_time,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_of_a_parent_is_found_in_both_versions() {
        let v1: &[_] = &[
            ("/proc/self/mountinfo", "30 24 0:26 / /cg rw - cgroup cgroup rw,cpu,cpuacct"),
            ("/proc/self/cgroup", "1:cpu,cpuacct:/pod/broker\n"),
            ("/cg/pod/broker/cpu.cfs_quota_us", "-1\n"),
            ("/cg/pod/broker/cpu.cfs_period_us", "100000\n"),
            ("/cg/pod/cpu.cfs_quota_us", "150000\n"),
            ("/cg/pod/cpu.cfs_period_us", "100000\n"),
            ("/cg/pod/cpu.stat", "nr_periods 9\nnr_throttled 4\nthrottled_time 7000000\n"),
        ];
        let v2: &[_] = &[
            ("/proc/self/mountinfo", "30 24 0:26 / /cg rw - cgroup2 cgroup2 rw"),
            ("/proc/self/cgroup", "0::/pod/broker\n"),
            ("/cg/pod/broker/cpu.max", "max 100000\n"),
            ("/cg/pod/cpu.max", "150000 100000\n"),
            ("/cg/pod/cpu.stat", "nr_periods 9\nnr_throttled 4\nthrottled_usec 7000\n"),
        ];
        for files in [v1, v2] {
            let read = |path: &Path| files.iter().find(|file| Path::new(file.0) == path).map(|file| file.1.to_owned());
            let throttled_time = Duration::from_millis(7);
            assert_eq!(
                tightest_cpu_limit(&read),
                Some(CpuLimit { quota_processors: 1.5, periods: 9, throttled_periods: 4, throttled_time })
            );
        }
    }
}
