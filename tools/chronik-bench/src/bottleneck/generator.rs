//! Reads how the threads of this process, librdkafka's included, have used their processors.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;

use rustix::thread::{CpuSet, sched_getaffinity};

use super::facts::{ProcessUsage, ThreadUsage, growth_ratio};
use crate::clock::now_ns;

/// The kernel's counters of processor time for this process, at one moment.
pub(super) struct CpuReading {
    taken_at_ns: u64,
    /// The times of each thread, by thread id.
    threads: BTreeMap<OsString, ThreadTimes>,
    allowed_processors: Vec<usize>,
    /// The idle time of the allowed processors, summed.
    cpu_idle_ns: u64,
}

#[derive(Clone, Copy, Default)]
struct ThreadTimes {
    on_cpu_ns: u64,
    run_queue_wait_ns: u64,
}

pub(super) fn read_cpu_counters() -> Option<CpuReading> {
    let taken_at_ns = now_ns();
    let affinity = sched_getaffinity(None).ok()?;
    let allowed_processors = Vec::from_iter((0..CpuSet::MAX_CPU).filter(|number| affinity.is_set(*number)));
    let ticks = idle_ticks(&fs::read_to_string("/proc/stat").ok()?, &allowed_processors)?;
    let cpu_idle_ns = ticks.saturating_mul(1_000_000_000 / rustix::param::clock_ticks_per_second());
    let threads = BTreeMap::from_iter(fs::read_dir("/proc/self/task").ok()?.flatten().filter_map(|task| {
        let text = fs::read_to_string(task.path().join("schedstat")).ok()?;
        let mut times = leading_numbers(&text);
        Some((task.file_name(), ThreadTimes { on_cpu_ns: times.next()?, run_queue_wait_ns: times.next()? }))
    }));
    // A kernel that does not keep scheduler statistics shows only zeros, which are no valid reading.
    threads.values().any(|times| times.on_cpu_ns > 0).then_some(CpuReading {
        taken_at_ns,
        threads,
        allowed_processors,
        cpu_idle_ns,
    })
}

pub(super) fn usage_between(first: &CpuReading, last: &CpuReading) -> ProcessUsage {
    let elapsed_ns = last.taken_at_ns - first.taken_at_ns;
    let threads = Vec::from_iter(last.threads.iter().map(|(id, after)| {
        let before = first.threads.get(id).copied().unwrap_or_default();
        ThreadUsage {
            working: growth_ratio(before.on_cpu_ns, after.on_cpu_ns, elapsed_ns),
            waiting: growth_ratio(before.run_queue_wait_ns, after.run_queue_wait_ns, elapsed_ns),
        }
    }));
    let capacity_ns = elapsed_ns * last.allowed_processors.len() as u64;
    ProcessUsage {
        processors_used: threads.iter().map(|thread| thread.working).sum(),
        threads,
        allowed_processors: last.allowed_processors.clone(),
        allowed_busy: 1.0 - growth_ratio(first.cpu_idle_ns, last.cpu_idle_ns, capacity_ns),
    }
}

/// Adds up the columns `idle` and `iowait` of `/proc/proc_stat`. Returns `None` if a processor is not listed.
fn idle_ticks(proc_stat: &str, processors: &[usize]) -> Option<u64> {
    let by_number = BTreeMap::from_iter(proc_stat.lines().filter_map(|line| {
        let (number, columns) = line.strip_prefix("cpu")?.split_once(' ')?;
        Some((number.parse::<usize>().ok()?, leading_numbers(columns).skip(3).take(2).sum::<u64>()))
    }));
    processors.iter().map(|number| by_number.get(number)).sum()
}

fn leading_numbers(text: &str) -> impl Iterator<Item = u64> {
    text.split_whitespace().map_while(|word| word.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_allowed_processors_count_as_idle() {
        let proc_stat = "cpu  2 2 2 300 30 2\ncpu0 1 1 1 100 10 1\ncpu1 1 1 1 200 20 1\nintr 5\n";
        assert_eq!(idle_ticks(proc_stat, &[1]), Some(220));
        assert_eq!(idle_ticks(proc_stat, &[0, 1]), Some(330));
        assert_eq!(idle_ticks(proc_stat, &[1, 2]), None);
    }
}
