//! Sets up the process for its executors: limits, processors, signals, and the exit when a task panics.
//!
//! *Which core*: the main thread, before executors start; the panic hook runs on the thread that panics.
//! *Invariants*: a panic on any executor ends the whole process, with a message that names the executor.
//! *Why exit instead of unwinding*: a panic in any task ends the reactor's thread, and its partitions with it. The
//! broker would then work only partly. After an exit, other replicas lead its partitions, and its next start recovers
//! the logs.

use std::cell::Cell;
use std::io::{self, Write};

/// The exit code after a panic.
pub(super) const PANIC_EXIT_CODE: i32 = 101;

thread_local! {
    static EXECUTOR_NAME: Cell<Option<&'static str>> = const { Cell::new(None) };
}

/// The name of the executor that this thread runs, or works for.
pub(super) fn executor_name() -> Option<&'static str> {
    EXECUTOR_NAME.get()
}

/// Sets the executor name that panic messages report for this thread.
pub(super) fn set_executor_name(name: &'static str) {
    EXECUTOR_NAME.set(Some(name));
}

/// Runs `work` so that a panic in it is attributed to the executor `name`.
pub(super) fn with_executor_name<T>(name: Option<&'static str>, work: impl FnOnce() -> T) -> T {
    let before = EXECUTOR_NAME.replace(name);
    let result = work();
    EXECUTOR_NAME.set(before);
    result
}

/// After this call, a panic on an executor or in work that it handed off ends the process. Other threads panic as
/// before.
pub(super) fn end_process_on_panic() {
    static ONCE: std::sync::Once = std::sync::Once::new();
    ONCE.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| match executor_name() {
            None => before(panic),
            Some(name) => {
                let trace = std::backtrace::Backtrace::capture();
                // Not `eprintln`: a test harness captures that, and the output would be lost when the process exits.
                let _ =
                    writeln!(io::stderr(), "FATAL: executor {name} panicked, the process ends now: {panic}\n{trace}");
                // SAFETY: `_exit` is always sound. Not `exit`: its handlers could wait for threads that no longer make
                // progress.
                unsafe { libc::_exit(PANIC_EXIT_CODE) }
            }
        }));
    });
}

/// The processors that this process may run on, ascending. Based on its affinity, so cpusets and taskset are respected.
pub fn allowed_cpus() -> Vec<usize> {
    // SAFETY: a cpu_set_t is plain bits, all zeros is the empty set.
    let mut set: libc::cpu_set_t = unsafe { std::mem::zeroed() };
    // SAFETY: the pointer and the size describe `set`.
    let result = unsafe { libc::sched_getaffinity(0, size_of::<libc::cpu_set_t>(), &raw mut set) };
    if result != 0 {
        // The machine has more processors than the set can hold. Assumes that the process may use the first `count` of
        // them.
        let count = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        return (0..count).collect();
    }
    let bits = 8 * size_of::<libc::cpu_set_t>();
    // SAFETY: `cpu` is below the number of bits of the set.
    (0..bits).filter(|&cpu| unsafe { libc::CPU_ISSET(cpu, &set) }).collect()
}

/// Number of processors that this process can keep busy, given its affinity and its cgroup's CPU quota.
pub fn usable_processors() -> usize {
    std::thread::available_parallelism().map_or(1, std::num::NonZero::get)
}

/// Binds this thread to these processors. The threads that it starts inherit that.
pub(super) fn bind_thread(cpus: &[usize]) -> io::Result<()> {
    if cpus.iter().any(|cpu| *cpu >= 8 * size_of::<libc::cpu_set_t>()) {
        return Err(io::Error::from_raw_os_error(libc::EINVAL));
    }
    // SAFETY: as in `allowed_cpus`; each of `cpus` is within the set.
    let result = unsafe {
        let mut set: libc::cpu_set_t = std::mem::zeroed();
        cpus.iter().for_each(|cpu| libc::CPU_SET(*cpu, &mut set));
        libc::sched_setaffinity(0, size_of::<libc::cpu_set_t>(), &raw const set)
    };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// The limits after [`raise_limits`]; `u64::MAX` means unlimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// RLIMIT_MEMLOCK, in bytes. The rings count against it.
    pub memlock_bytes: u64,
    /// RLIMIT_NOFILE.
    pub open_files: u64,
}

/// Raises the soft limits of locked memory and open files to the hard ones.
pub fn raise_limits() -> Limits {
    Limits { memlock_bytes: raise(libc::RLIMIT_MEMLOCK), open_files: raise(libc::RLIMIT_NOFILE) }
}

/// Disables huge pages for this process. On the first access to any byte of a huge page, the kernel clears all of its 2
/// MiB. In a virtual machine that can stop a core for 5 ms, and the kernel may first have to compact memory. That outweighs
/// the processor time that huge pages save, which is about a tenth at most.
pub(super) fn refuse_huge_pages() {
    // SAFETY: `prctl` takes only numbers here. An old kernel without this option returns an error, which is harmless.
    unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, 1, 0, 0, 0) };
}

pub(super) fn thread_cpu_time() -> std::time::Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is a valid timespec to write to.
    unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut time) };
    std::time::Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// The current RLIMIT_NOFILE. Other processes can change it.
pub(super) fn open_files_max() -> u64 {
    limit(libc::RLIMIT_NOFILE).rlim_cur
}

fn limit(resource: libc::__rlimit_resource_t) -> libc::rlimit {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: `limit` is a valid rlimit to write to. The call fails only for an unknown resource, and then leaves the
    // zeros.
    unsafe { libc::getrlimit(resource, &raw mut limit) };
    limit
}

fn raise(resource: libc::__rlimit_resource_t) -> u64 {
    let limit = limit(resource);
    let raised = libc::rlimit { rlim_cur: limit.rlim_max, rlim_max: limit.rlim_max };
    // SAFETY: `raised` is a valid rlimit to read from.
    let is_raised = limit.rlim_cur < limit.rlim_max && unsafe { libc::setrlimit(resource, &raw const raised) } == 0;
    if is_raised { raised.rlim_cur } else { limit.rlim_cur }
}

/// A signal that asks the process to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopSignal {
    /// SIGTERM.
    Terminate,
    /// SIGINT: Ctrl-C.
    Interrupt,
}

fn stop_signal_set() -> libc::sigset_t {
    // SAFETY: `sigemptyset` makes the zeroed set a valid one.
    unsafe {
        let mut set: libc::sigset_t = std::mem::zeroed();
        libc::sigemptyset(&raw mut set);
        libc::sigaddset(&raw mut set, libc::SIGTERM);
        libc::sigaddset(&raw mut set, libc::SIGINT);
        set
    }
}

/// Reserves SIGTERM and SIGINT for [`wait_for_stop_signal`]. Must be called on the main thread before any other thread
/// starts, because threads inherit the mask. Also makes a write to a closed socket return an error instead of raising
/// SIGPIPE.
pub fn block_stop_signals() {
    let set = stop_signal_set();
    // SAFETY: `set` is valid; a null old set is allowed.
    unsafe {
        libc::pthread_sigmask(libc::SIG_BLOCK, &raw const set, std::ptr::null_mut());
        libc::signal(libc::SIGPIPE, libc::SIG_IGN);
    }
}

/// Waits for SIGTERM or SIGINT. Must run on a plain thread, after [`block_stop_signals`].
pub fn wait_for_stop_signal() -> StopSignal {
    let set = stop_signal_set();
    loop {
        let mut signal = 0;
        // SAFETY: both pointers are valid for the call.
        let result = unsafe { libc::sigwait(&raw const set, &raw mut signal) };
        match (result, signal) {
            (0, libc::SIGINT) => return StopSignal::Interrupt,
            (0, libc::SIGTERM) => return StopSignal::Terminate,
            // EINTR: no signal to handle.
            _ => {}
        }
    }
}
