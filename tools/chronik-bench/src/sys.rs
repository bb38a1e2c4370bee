//! Linux functions that std does not offer: waiting for sockets with nanosecond time-outs, waking up on time, the
//! CPU time used, and the date.
//!
//! Invariants: this file holds all unsafe code of the program.

use std::io;
use std::os::fd::RawFd;

/// A socket with the events to wait for, and those that occurred.
pub(crate) type Interest = libc::pollfd;

/// Builds a poll entry that waits for the socket to become readable or, if `write` is set, writable.
pub(crate) fn interest(socket: RawFd, write: bool) -> Interest {
    Interest { fd: socket, events: libc::POLLIN | if write { libc::POLLOUT } else { 0 }, revents: 0 }
}

/// Whether a read would return immediately, with data, end-of-file or an error.
pub(crate) fn is_readable(interest: &Interest) -> bool {
    interest.revents & (libc::POLLIN | libc::POLLHUP | libc::POLLERR | libc::POLLNVAL) != 0
}

/// Whether a write would not block.
pub(crate) fn is_writable(interest: &Interest) -> bool {
    interest.revents & (libc::POLLOUT | libc::POLLHUP | libc::POLLERR | libc::POLLNVAL) != 0
}

/// Waits until a socket is ready or the time is over; returns whether any is ready. A signal ends the wait early.
pub(crate) fn wait(interests: &mut [Interest], timeout_ns: u64) -> io::Result<bool> {
    let timeout = libc::timespec {
        tv_sec: (timeout_ns / 1_000_000_000) as libc::time_t,
        tv_nsec: (timeout_ns % 1_000_000_000) as libc::c_long,
    };
    // SAFETY: the slice is valid for its length during the call, the timespec outlives the call, and a null signal mask
    // is allowed.
    let ready = unsafe {
        libc::ppoll(interests.as_mut_ptr(), interests.len() as libc::nfds_t, &raw const timeout, std::ptr::null())
    };
    if ready >= 0 {
        return Ok(ready > 0);
    }
    let error = io::Error::last_os_error();
    if error.kind() == io::ErrorKind::Interrupted { Ok(false) } else { Err(error) }
}

/// Makes this thread's sleeps end on time. By default Linux may end them up to 50 us late.
pub(crate) fn wake_on_time() {
    // SAFETY: PR_SET_TIMERSLACK takes one integer and touches no memory. Failing leaves the default, which is harmless.
    unsafe {
        libc::prctl(libc::PR_SET_TIMERSLACK, 1_u64);
    }
}

/// CPU time used by this process so far, all threads, user and system, in seconds.
pub(crate) fn cpu_seconds() -> f64 {
    let mut usage = std::mem::MaybeUninit::<libc::rusage>::zeroed();
    // SAFETY: the pointer is valid for one rusage. If the call fails, all zeros is a valid value.
    let usage = unsafe {
        libc::getrusage(libc::RUSAGE_SELF, usage.as_mut_ptr());
        usage.assume_init()
    };
    let seconds = |time: libc::timeval| time.tv_sec as f64 + time.tv_usec as f64 / 1e6;
    seconds(usage.ru_utime) + seconds(usage.ru_stime)
}

/// Formats a time as `2031-05-17 09:30 UTC`.
pub(crate) fn utc(unix_ms: i64) -> String {
    let seconds: libc::time_t = unix_ms / 1000;
    let mut time = std::mem::MaybeUninit::<libc::tm>::zeroed();
    // SAFETY: both pointers are valid during the call. If the call fails, all zeros is a valid value.
    let time = unsafe {
        libc::gmtime_r(&raw const seconds, time.as_mut_ptr());
        time.assume_init()
    };
    let (year, month) = (time.tm_year + 1900, time.tm_mon + 1);
    format!("{year}-{month:02}-{:02} {:02}:{:02} UTC", time.tm_mday, time.tm_hour, time.tm_min)
}
