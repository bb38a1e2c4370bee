//! Reads and sets the processors that this process may use. Processes that it starts later inherit them.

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

/// Restricts this process to these processors, which must be allowed.
pub(crate) fn allow(cores: &[usize]) -> Result<()> {
    // SAFETY: all zeros is an empty set, each index is one that the kernel has named, and the call only reads.
    unsafe {
        let mut set: libc::cpu_set_t = std::mem::zeroed();
        cores.iter().for_each(|core| libc::CPU_SET(*core, &mut set));
        ensure!(libc::sched_setaffinity(0, size_of_val(&set), &raw const set) == 0, Error::last_os_error());
    }
    Ok(())
}
