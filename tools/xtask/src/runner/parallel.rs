//! Runs tests in parallel, each in a process of its own and on two processors.
//!
//! Invariants: a test that fails or crashes does not keep the next from running.
//! Why a process for each test: its CPU time is then known, and the tests of several programs can run at once.
//! Why two processors: a broker starts a shard for each processor that it may use. On a large machine, every test would
//!   otherwise start dozens of shards on the same processors, and would not test what it does on a small one.

use std::fs;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Result, ensure};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

use super::Need;
use super::programs::{BLACK_BOX, Test};
use super::tally::Tally;
use super::timed::{self, Ended};

/// Tests at once on a pair of processors. Those with real brokers mostly wait.
const UNIT_TESTS_PER_PAIR: usize = 2;
const BLACK_BOX_TESTS_PER_PAIR: usize = 3;
/// The machine's memory that each pair of processors must have for its tests.
const BYTES_PER_PAIR: u64 = 2 << 30;
/// Unit tests are too many and too quick for a line each.
const UNIT_TESTS_PER_LINE: usize = 100;

/// Runs the tests in about their order, and adds them to the tally.
pub(crate) fn run(tests: Vec<Test>, tally: &mut Tally) -> Result<()> {
    let has_brokers = tests.iter().any(|test| test.program.name == BLACK_BOX);
    let per_pair = if has_brokers { BLACK_BOX_TESTS_PER_PAIR } else { UNIT_TESTS_PER_PAIR };
    let progress = Progress { ended: AtomicUsize::new(0), total: tests.len() };
    let (pairs, failed_before) = (pairs_of_this_machine()?, tally.failed);
    // All rings of a user share one limit of locked memory. Other tests run without io_uring if that is used up.
    let (with_rings, others) = tests.into_iter().partition(|test| test.needs.contains(&Need::IoUring));
    for tests in [others, with_rings] {
        run_on(&pairs.repeat(per_pair), tests, &progress).into_iter().for_each(|one| tally.add(one));
    }
    ensure!(tally.failed == failed_before, "{} tests have failed", tally.failed - failed_before);
    Ok(())
}

/// Runs one test at a time in each of the `places`.
fn run_on(places: &[[usize; 2]], tests: Vec<Test>, progress: &Progress) -> Vec<Tally> {
    let queue = Mutex::new(tests.into_iter());
    let next = || queue.lock().expect("no thread panics").next();
    let work = |pair: [usize; 2]| {
        let mut processors = CpuSet::new();
        pair.into_iter().for_each(|processor| processors.set(processor));
        // A process inherits the processors of the thread that starts it.
        sched_setaffinity(None, &processors).expect("this process may use them");
        Vec::from_iter(std::iter::from_fn(next).map(|test| run_one(&test, progress)))
    };
    std::thread::scope(|scope| {
        let threads = Vec::from_iter(places.iter().map(|pair| scope.spawn(|| work(*pair))));
        threads.into_iter().flat_map(|thread| thread.join().expect("no thread panics")).collect()
    })
}

fn run_one(test: &Test, progress: &Progress) -> Tally {
    let not_started = |error| Ended { output: format!("{error:#}"), ..Ended::default() };
    let ended = timed::run(test.command(), true).unwrap_or_else(not_started);
    let has_passed = ended.status.success() && ended.output.contains("test result: ok. 1 passed;");
    if !has_passed {
        println!("{}\ntest {} ... FAILED ({}, {})", ended.output, test.name, test.program.name, ended.status);
    }
    progress.on_ended(test, &ended, has_passed);
    Tally::of_one(&test.name, ended.time, (!has_passed).then_some(&ended.output))
}

struct Progress {
    ended: AtomicUsize,
    total: usize,
}

impl Progress {
    fn on_ended(&self, test: &Test, ended: &Ended, has_passed: bool) {
        let number = self.ended.fetch_add(1, Ordering::Relaxed) + 1;
        let place = format!("{number:>4}/{}", self.total);
        if test.program.name == BLACK_BOX {
            println!("{place} {} {} {}", ended.time, if has_passed { "ok" } else { "FAILED" }, test.name);
        } else if number.is_multiple_of(UNIT_TESTS_PER_LINE) || number == self.total {
            println!("{place} tests have run, now at {}", test.program.name);
        }
    }
}

fn pairs_of_this_machine() -> Result<Vec<[usize; 2]>> {
    let allowed = sched_getaffinity(None)?;
    let mut processors = Vec::from_iter((0..CpuSet::MAX_CPU).filter(|number| allowed.is_set(*number)));
    // A container's quota may be for fewer processors than it can run on. Not all containers of a host may take the first.
    let (usable, first) = (std::thread::available_parallelism()?.get(), rand::random_range(0..processors.len()));
    processors.rotate_left(first);
    processors.truncate(usable);
    Ok(pairs(&processors, memory_bytes()))
}

/// The memory of the machine, or of the container that this process runs in.
fn memory_bytes() -> u64 {
    let machine = rustix::system::sysinfo();
    let files = ["/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"];
    let limits = files.into_iter().filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok());
    limits.fold(machine.totalram * u64::from(machine.mem_unit), u64::min)
}

/// Divides the processors into as many pairs as the memory allows. An odd processor shares the first one.
fn pairs(processors: &[usize], memory_bytes: u64) -> Vec<[usize; 2]> {
    let pairs_max = (memory_bytes / BYTES_PER_PAIR).max(1) as usize;
    let pair = |chunk: &[usize]| [chunk[0], *chunk.get(1).unwrap_or(&processors[0])];
    processors.chunks(2).map(pair).take(pairs_max).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    #[test]
    fn every_processor_of_a_large_machine_is_in_one_pair() {
        let processors = Vec::from_iter(8..72);
        assert_eq!(pairs(&processors, 128 * GIB).concat(), processors);
    }

    #[test]
    fn an_odd_processor_is_used_too() {
        assert_eq!(pairs(&[1, 3, 5], 16 * GIB), [[1, 3], [5, 1]]);
        assert_eq!(pairs(&[7], 16 * GIB), [[7, 7]]);
    }

    #[test]
    fn little_memory_limits_the_pairs_but_leaves_one() {
        let processors = Vec::from_iter(0..64);
        assert_eq!(pairs(&processors, 8 * GIB).len(), 4);
        assert_eq!(pairs(&processors, GIB), [[0, 1]]);
    }
}
