//! Sets up the process for its executors: limits, processors, signals, and the exit when a task panics.
//!
//! *Which core*: the main thread, before executors start; the panic hook runs on the thread that panics.
//! *Invariants*: a panic on any executor ends the whole process, with a message that names the executor.
//! *Why exit instead of unwinding*: a panic in any task ends the reactor's thread, and its partitions with it. The
//! broker would then work only partly. After an exit, other replicas lead its partitions, and its next start recovers
//! the logs.

use std::cell::Cell;
use std::io::{self, Write};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::thread::{CpuSet, sched_getaffinity};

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
    match sched_getaffinity(None) {
        Ok(set) => (0..CpuSet::MAX_CPU).filter(|cpu| set.is_set(*cpu)).collect(),
        // The machine has more processors than the set can hold. Assumes that the process may use the first ones.
        Err(_) => (0..usable_processors()).collect(),
    }
}

/// Number of processors that this process can keep busy, given its affinity and its cgroup's CPU quota.
pub fn usable_processors() -> usize {
    std::thread::available_parallelism().map_or(1, std::num::NonZero::get)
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
    Limits { memlock_bytes: raise(Resource::Memlock), open_files: raise(Resource::Nofile) }
}

/// The current RLIMIT_NOFILE. Other processes can change it.
pub(super) fn open_files_max() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

fn raise(resource: Resource) -> u64 {
    let Rlimit { current, maximum } = getrlimit(resource);
    let is_raised = current != maximum && setrlimit(resource, Rlimit { current: maximum, maximum }).is_ok();
    if is_raised { maximum } else { current }.unwrap_or(u64::MAX)
}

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
