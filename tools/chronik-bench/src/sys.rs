//! Linux functions that std does not offer: waiting for sockets with nanosecond time-outs, waking up on time, the
//! limit of open files, and the CPU time used.

use std::io;
use std::num::NonZeroU64;
use std::os::fd::BorrowedFd;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::time::{ClockId, clock_gettime};

const BROKEN: PollFlags = PollFlags::HUP.union(PollFlags::ERR).union(PollFlags::NVAL);

/// The calls on a socket that would return immediately, even if only with an error.
pub(crate) struct Ready {
    pub read: bool,
    pub write: bool,
}

/// Builds a poll entry that waits for the socket to become readable or, if `write` is set, writable.
pub(crate) fn interest(socket: BorrowedFd<'_>, write: bool) -> PollFd<'_> {
    PollFd::from_borrowed_fd(socket, if write { PollFlags::IN | PollFlags::OUT } else { PollFlags::IN })
}

/// Waits until a socket is ready, the time is over, or a signal comes. Returns the state of each socket.
pub(crate) fn wait(mut interests: Vec<PollFd<'_>>, timeout_ns: u64) -> io::Result<Vec<Ready>> {
    let timeout = Timespec::try_from(Duration::from_nanos(timeout_ns)).map_err(io::Error::other)?;
    let has = |socket: &PollFd<'_>, event: PollFlags| socket.revents().intersects(event | BROKEN);
    let ready = |it: &PollFd<'_>| Ready { read: has(it, PollFlags::IN), write: has(it, PollFlags::OUT) };
    match poll(&mut interests, Some(&timeout)) {
        Ok(_) | Err(Errno::INTR) => Ok(interests.iter().map(ready).collect()),
        Err(error) => Err(error.into()),
    }
}

/// Makes this thread's sleeps end on time. By default Linux may end them up to 50 us late.
pub(crate) fn wake_on_time() {
    // A failure leaves the default, which is harmless.
    let _ = rustix::thread::set_current_timer_slack(Some(NonZeroU64::MIN));
}

/// Raises the limit on open files to the hard limit, because hundreds of clients need more sockets than the usual soft
/// limit of 1,024 allows.
pub(crate) fn allow_many_sockets() {
    let limit = getrlimit(Resource::Nofile);
    // A failure is ignored: a connection that later lacks a descriptor reports that itself.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
}

/// CPU time used by this process so far, all threads, user and system, in seconds.
pub(crate) fn cpu_seconds() -> f64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}
