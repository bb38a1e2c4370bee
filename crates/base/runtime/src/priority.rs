//! Makes a thread give way to the executors whose processors it shares, but not so far that it starves.
//!
//! *Why* niceness is not enough: it sets only the thread's share of the time. The kernel still lets the thread finish
//! its time slice, so an executor waits for milliseconds behind a handshake or an upload's checksum. From Linux 6.12
//! on, a thread that wakes may interrupt one that has a longer slice. Older kernels ignore the slice.

use rustix::process::{getpid, getpriority_process, setpriority_process};

/// How much higher the niceness of a background thread is than that of the main thread.
const NICENESS_INCREMENT: i32 = 5;
/// The time slice of a background thread. The kernel lets a waking executor preempt a thread only if that thread has a
/// longer slice, so this must exceed the default of at most 3 ms. It is only slightly longer, because an executor that
/// never sleeps may have to wait until the slice ends.
const TIME_SLICE_NS: u64 = 3_200_000;

/// Lowers the scheduling priority of the calling thread, and of the threads that it starts. If the system refuses, the
/// priority stays as it is.
pub fn give_way_to_executors() {
    let Ok(of_main_thread) = getpriority_process(Some(getpid())) else { return };
    let attributes = libc::sched_attr {
        size: size_of::<libc::sched_attr>() as u32,
        // A `SCHED_BATCH` thread does not preempt an executor when it wakes.
        sched_policy: libc::SCHED_BATCH as u32,
        sched_flags: 0,
        sched_nice: of_main_thread + NICENESS_INCREMENT,
        sched_priority: 0,
        sched_runtime: TIME_SLICE_NS,
        sched_deadline: 0,
        sched_period: 0,
    };
    // SAFETY: the kernel only reads `attributes`, which states its own size.
    if unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) } != 0 {
        // Fall back to setpriority(2), because the seccomp profiles that earlier releases of Chronik shipped forbid
        // sched_setattr(2).
        _ = setpriority_process(None, attributes.sched_nice);
    }
}

#[cfg(test)]
mod tests {
    use crate::{Urgency, compute};

    #[test]
    fn logins_run_on_threads_that_give_way() {
        // SAFETY: the call takes no pointer.
        let policy = || unsafe { libc::sched_getscheduler(0) };
        assert_eq!(reactor::block_on(compute(Urgency::Client, policy)), Some(libc::SCHED_BATCH));
    }
}
