//! What the kernel reports about this process: memory, files, time, threads. Read from /proc at each scrape.
//!
//! *Which core*: the admin thread. *Invariants*: a value that cannot be read is left out, never shown as zero.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use runtime::Activity;

use super::instrument::Type;
use super::table::Metric;

pub(crate) const TABLE: &[Metric] = &[
    Metric {
        name: "chronik_process_cpu_seconds_total",
        kind: Type::Counter,
        help: "Processor time used, user and system.",
    },
    Metric { name: "chronik_process_resident_memory_bytes", kind: Type::Gauge, help: "The memory resident." },
    Metric { name: "chronik_process_virtual_memory_bytes", kind: Type::Gauge, help: "The address space in use." },
    Metric { name: "chronik_process_threads", kind: Type::Gauge, help: "Threads." },
    Metric { name: "chronik_process_open_fds", kind: Type::Gauge, help: "Open files and sockets." },
    Metric { name: "chronik_process_max_fds", kind: Type::Gauge, help: "Files and sockets that may be open at once." },
    Metric {
        name: "chronik_process_start_time_seconds",
        kind: Type::Gauge,
        help: "When the process was started, in seconds since 1970.",
    },
];

/// The values for [`TABLE`], in its order.
pub(crate) fn read() -> Vec<Option<f64>> {
    let stat = fs::read_to_string("/proc/self/stat").ok().and_then(|text| Stat::parse(&text));
    // SAFETY: `sysconf` only reads.
    let (ticks, page_bytes) = unsafe { (libc::sysconf(libc::_SC_CLK_TCK), libc::sysconf(libc::_SC_PAGESIZE)) };
    let (ticks, page_bytes) = (ticks.max(1) as f64, page_bytes as f64);
    vec![
        stat.as_ref().map(|stat| stat.cpu_ticks / ticks),
        stat.as_ref().map(|stat| stat.resident_pages * page_bytes),
        stat.as_ref().map(|stat| stat.virtual_bytes),
        stat.as_ref().map(|stat| stat.threads),
        // Subtract the descriptor that is used to read this directory.
        fs::read_dir("/proc/self/fd").ok().map(|files| files.count().saturating_sub(1) as f64),
        fs::read_to_string("/proc/self/limits").ok().and_then(|text| max_fds(&text)),
        stat.and_then(|stat| Some(boot_time_s()? + stat.start_ticks / ticks)),
    ]
}

pub(crate) const SHARD_CPU: Metric = Metric {
    name: "chronik_shard_cpu_seconds_total",
    kind: Type::Counter,
    help: "Processor time of each shard's thread, with the label `shard`. A shard whose rate nears 1 limits the broker.",
};

pub(crate) const SHARD_LONGEST_TURN: Metric = Metric {
    name: "chronik_shard_longest_turn_seconds",
    kind: Type::Gauge,
    help: "The longest time for which each shard has worked without looking for new requests, in the last one to \
           two minutes. Waiting for a processor does not count.",
};

pub(crate) const SHARD_SLEEPS: Metric = Metric {
    name: "chronik_shard_sleeps_total",
    kind: Type::Counter,
    help: "How often each shard has run out of work and waited for an event. Each sleep costs processor time.",
};

/// The processor time of one thread. Other threads read it from the kernel, so it costs that thread nothing.
#[derive(Debug, Default)]
pub struct ThreadClock(OnceLock<MeasuredThread>);

#[derive(Debug)]
struct MeasuredThread {
    cpu_clock: libc::clockid_t,
    /// The thread's directory, relative to /proc.
    proc_dir: Option<PathBuf>,
    activity: Arc<Activity>,
}

impl ThreadClock {
    /// Measures the calling thread from now on.
    pub fn attach(&self) {
        let mut clock = 0;
        // SAFETY: the calling thread exists, and `clock` can be written.
        if unsafe { libc::pthread_getcpuclockid(libc::pthread_self(), &raw mut clock) } == 0 {
            let proc_dir = fs::read_link("/proc/thread-self").ok();
            self.0.get_or_init(|| MeasuredThread { cpu_clock: clock, proc_dir, activity: Activity::of_this_thread() });
        }
    }

    /// Zero before the thread has begun and after it has ended.
    pub fn read(&self) -> Duration {
        self.0.get().and_then(|thread| read_clock(thread.cpu_clock)).unwrap_or_default()
    }

    /// As [`ThreadClock::read`], without the time in which the thread has only polled for events.
    pub fn working_time(&self) -> Duration {
        self.0.get().map_or(Duration::ZERO, |thread| self.read().saturating_sub(thread.activity.idle_polling_time()))
    }

    /// The counters of the thread's executor. They are all zero until the thread has called [`ThreadClock::attach`].
    pub fn executor_activity(&self) -> Arc<Activity> {
        self.0.get().map(|thread| thread.activity.clone()).unwrap_or_default()
    }

    /// The total time for which the thread was runnable, but waited for a processor.
    pub fn run_queue_wait_time(&self) -> Option<Duration> {
        let text =
            fs::read_to_string(Path::new("/proc").join(self.0.get()?.proc_dir.as_ref()?).join("schedstat")).ok()?;
        let waiting = text.split(' ').nth(1)?.parse().ok()?;
        // A kernel without scheduler statistics shows only zeros.
        (text.trim() != "0 0 0").then(|| Duration::from_nanos(waiting))
    }
}

/// The processor time that all threads of this process have used.
pub fn process_cpu_time() -> Option<Duration> {
    read_clock(libc::CLOCK_PROCESS_CPUTIME_ID)
}

fn read_clock(clock: libc::clockid_t) -> Option<Duration> {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` can be written. The clock of a thread that has ended gives an error.
    let is_read = unsafe { libc::clock_gettime(clock, &raw mut time) } == 0;
    is_read.then(|| Duration::new(time.tv_sec.cast_unsigned(), time.tv_nsec as u32))
}

/// Fields of proc_pid_stat(5).
struct Stat {
    cpu_ticks: f64,
    threads: f64,
    start_ticks: f64,
    virtual_bytes: f64,
    resident_pages: f64,
}

impl Stat {
    fn parse(text: &str) -> Option<Stat> {
        // The process name is in parentheses and may contain anything, also parentheses and spaces.
        let fields: Vec<&str> = text.rsplit_once(')')?.1.split_whitespace().collect();
        // `fields` begins with the third field, the process's state.
        let field = |number: usize| fields.get(number - 3)?.parse::<f64>().ok();
        Some(Stat {
            cpu_ticks: field(14)? + field(15)?,
            threads: field(20)?,
            start_ticks: field(22)?,
            virtual_bytes: field(23)?,
            resident_pages: field(24)?,
        })
    }
}

fn max_fds(limits: &str) -> Option<f64> {
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"))?;
    line.split_whitespace().next()?.parse().ok()
}

fn boot_time_s() -> Option<f64> {
    let stat = fs::read_to_string("/proc/stat").ok()?;
    stat.lines().find_map(|line| line.strip_prefix("btime "))?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_number_is_there_on_linux() {
        let numbers = read();
        assert_eq!(numbers.len(), TABLE.len());
        for (metric, number) in TABLE.iter().zip(numbers) {
            let number = number.unwrap_or_else(|| panic!("{} cannot be read", metric.name));
            assert!(number > 0.0 || metric.name.contains("cpu"), "{}: {number}", metric.name);
        }
    }

    #[test]
    fn a_process_name_with_brackets_and_blanks_is_parsed() {
        let text = "1 (a) b (c) S 0 0 0 0 0 0 0 0 0 0 7 5 0 0 0 0 3 0 100 4096 2 0";
        let stat = Stat::parse(text).expect("valid");
        assert_eq!((stat.cpu_ticks, stat.threads, stat.resident_pages), (12.0, 3.0, 2.0));
    }
}
