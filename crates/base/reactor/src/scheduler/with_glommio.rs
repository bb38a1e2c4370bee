//! Creates glommio's executor, and shrinks its three rings, which no I/O uses.
//!
//! *Why*: rings and their registered buffers count as locked memory, of which an ordinary user has 8 MiB for all
//! processes together. As glommio makes them, they take five times as much as the rest of an executor.

use std::io;
use std::ops::Range;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::{Mutex, PoisonError};

use glommio::{LocalExecutor, LocalExecutorBuilder, Placement};
use rustix::event::{EventfdFlags, eventfd};

use crate::FOREVER;

/// The smallest size of I/O buffers that glommio accepts. glommio registers this memory with each of its rings.
const IO_BUFFER_BYTES: usize = 64 << 10;
/// The depth of glommio's rings. It is small, so that each of a ring's queues takes only one page of locked memory.
const RING_ENTRIES: usize = 32;
const RINGS_PER_EXECUTOR: usize = 3;
/// An upper bound for the number of descriptors that glommio opens for one executor.
const DESCRIPTORS_PER_EXECUTOR_MAX: RawFd = 16;

/// Locked while glommio creates an executor. glommio panics if another thread unregisters its buffers during that time.
static CREATION_LOCK: Mutex<()> = Mutex::new(());

pub(super) fn create_executor() -> io::Result<LocalExecutor> {
    // glommio's preempt timer is off: if it expires while the thread is descheduled, glommio goes to sleep although
    // tasks are runnable.
    let builder = LocalExecutorBuilder::new(Placement::Unbound).preempt_timer(FOREVER);
    let lock = || CREATION_LOCK.lock().unwrap_or_else(PoisonError::into_inner);
    // glommio does not expose the descriptors of its rings. But a new descriptor always gets the lowest free number, so
    // they lie between the lowest free numbers before and after the creation.
    let creating = lock();
    let first = lowest_free_descriptor()?;
    let tasks = builder.io_memory(IO_BUFFER_BYTES).ring_depth(RING_ENTRIES).make()?;
    let end = lowest_free_descriptor()?;
    // Unlock before releasing the buffers: before Linux 6.4 each release takes some milliseconds, so executors should
    // do it in parallel.
    drop(creating);
    if unregister_ring_buffers(first..end) < RINGS_PER_EXECUTOR {
        // Some rings lie outside the range, because another thread has closed a descriptor meanwhile. Search all
        // descriptors.
        let _creating = lock();
        unregister_ring_buffers(0..first.max(end) + DESCRIPTORS_PER_EXECUTOR_MAX);
    }
    Ok(tasks)
}

/// Unregisters the I/O buffers of each io_uring among `descriptors`, and returns the number of rings that had buffers.
/// Only glommio's rings have any, so our own rings are not affected.
fn unregister_ring_buffers(descriptors: Range<RawFd>) -> usize {
    const IORING_UNREGISTER_BUFFERS: libc::c_uint = 1;
    // SAFETY: the system call takes no pointer, and fails without effect on a descriptor that is not an io_uring.
    let release = |ring: &RawFd| unsafe {
        libc::syscall(libc::SYS_io_uring_register, *ring, IORING_UNREGISTER_BUFFERS, 0_usize, 0) == 0
    };
    descriptors.filter(release).count()
}

fn lowest_free_descriptor() -> io::Result<RawFd> {
    Ok(eventfd(0, EventfdFlags::CLOEXEC)?.as_raw_fd())
}
