//! Reads and sets this process's CPU affinity, which child processes started later inherit.

use std::io::Error;

use anyhow::{Result, ensure};

/// The processors that this process may use now, in ascending order.
pub(crate) fn allowed() -> Result<Vec<usize>> {
    // SAFETY: all zeros is an empty set, and the call writes no more than its size.
    let set = unsafe {
        let mut set: libc::cpu_set_t = std::mem::zeroed();
        ensure!(libc::sched_getaffinity(0, size_of_val(&set), &raw mut set) == 0, Error::last_os_error());
        set
    };
    // SAFETY: the index is within the set.
    Ok((0..libc::CPU_SETSIZE as usize).filter(|core| unsafe { libc::CPU_ISSET(*core, &set) }).collect())
}

/// Restricts this process to `cores`, which must come from an earlier call to `allowed`.
pub(crate) fn allow(cores: &[usize]) -> Result<()> {
    // SAFETY: all zeros is an empty set, every index came from the kernel, and the system call only reads the set.
    unsafe {
        let mut set: libc::cpu_set_t = std::mem::zeroed();
        cores.iter().for_each(|core| libc::CPU_SET(*core, &mut set));
        ensure!(libc::sched_setaffinity(0, size_of_val(&set), &raw const set) == 0, Error::last_os_error());
    }
    Ok(())
}
