//! Keeps librdkafka's threads from spinning, by replacing the C library's `poll` in this program.
//!
//! Why: while five records of a partition are unacknowledged, an idempotent producer polls its socket in a loop, with a
//!   timeout of zero. Each such thread would take a whole processor from the brokers that it waits for.
//! Invariants: an event on a descriptor still ends the call at once.

use std::cell::Cell;

/// A thread spins if this many calls in a row had a timeout of zero, and found nothing.
const EMPTY_CALLS_MAX: u32 = 3;
const PAUSE_MS: libc::c_int = 1;

thread_local!(static EMPTY_CALLS: Cell<u32> = const { Cell::new(0) });

#[unsafe(no_mangle)]
unsafe extern "C" fn poll(descriptors: *mut libc::pollfd, count: libc::nfds_t, timeout_ms: libc::c_int) -> libc::c_int {
    let wait_ms = if timeout_ms == 0 && EMPTY_CALLS.get() >= EMPTY_CALLS_MAX { PAUSE_MS } else { timeout_ms };
    let time = libc::timespec { tv_sec: (wait_ms / 1000).into(), tv_nsec: (wait_ms % 1000 * 1_000_000).into() };
    let limit = if wait_ms < 0 { std::ptr::null() } else { &raw const time };
    // SAFETY: `ppoll` asks the same of the descriptors as `poll`, and accepts null for the other two.
    let ready = unsafe { libc::ppoll(descriptors, count, limit, std::ptr::null()) };
    EMPTY_CALLS.set(if timeout_ms == 0 && ready == 0 { EMPTY_CALLS.get().saturating_add(1) } else { 0 });
    ready
}
