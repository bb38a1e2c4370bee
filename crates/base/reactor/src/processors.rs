//! A set of processors, to which threads can be bound.
//!
//! *Why* not the set of rustix: io_uring takes the C library's type.

use std::io;
use std::thread::{self, JoinHandle};

#[derive(Clone, Copy)]
pub struct Processors(libc::cpu_set_t);

impl Processors {
    /// Builds the set of the processors with these numbers. Numbers that are too large for `cpu_set_t` are left out.
    pub fn of(cpus: &[usize]) -> Processors {
        // SAFETY: all zeros are the empty set, and only numbers that fit are added.
        unsafe {
            let mut set = std::mem::zeroed();
            let fitting = cpus.iter().filter(|cpu| **cpu < libc::CPU_SETSIZE as usize);
            fitting.for_each(|cpu| libc::CPU_SET(*cpu, &mut set));
            Processors(set)
        }
    }

    pub(crate) fn of_this_thread() -> Processors {
        Processors::of_thread(0)
    }

    /// Returns the processors on which thread `id` may run. The set is empty if the machine has too many processors for
    /// `cpu_set_t`; binding a thread to an empty set fails.
    fn of_thread(id: libc::pid_t) -> Processors {
        let mut own = Processors::of(&[]);
        // SAFETY: the call writes only to the set, whose size it is told.
        unsafe { libc::sched_getaffinity(id, size_of_val(&own.0), &raw mut own.0) };
        own
    }

    /// Restricts the calling thread to these processors. Threads that it starts later inherit the restriction.
    pub fn bind_this_thread(&self) -> io::Result<()> {
        // SAFETY: the call only reads the set, whose size it is told.
        match unsafe { libc::sched_setaffinity(0, size_of_val(&self.0), &raw const self.0) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    }

    pub(crate) fn as_set(&self) -> &libc::cpu_set_t {
        &self.0
    }
}

/// Starts a thread that may run on all processors of the process's main thread. A thread that a pinned executor starts
/// in the ordinary way would inherit that executor's single processor.
pub fn spawn_unpinned<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    thread::Builder::new().name(name.to_owned()).spawn(|| {
        let _stays_pinned = Processors::of_thread(std::process::id().cast_signed()).bind_this_thread();
        work()
    })
}
