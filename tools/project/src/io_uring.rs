//! Forbids io_uring as a container's default seccomp profile does, and finds out whether a machine has it.

use std::io;
use std::os::fd::{FromRawFd, OwnedFd};

use anyhow::{Result, ensure};
use libc::{BPF_ABS, BPF_JGE, BPF_JGT, BPF_JMP, BPF_LD, BPF_RET, BPF_W, sock_filter, sock_fprog};

/// Makes io_uring's system calls fail for this thread, and for the threads and programs that it starts. This function
/// allocates nothing, so a child process may call it between `fork` and `exec`.
pub fn forbid() -> io::Result<()> {
    let instruction = |code: u32, k, jt, jf| sock_filter { code: code as u16, jt, jf, k };
    // The filter loads the number of the system call, and returns EPERM if it is one of io_uring's three. Their numbers
    // are consecutive, and the same on every architecture.
    let mut instructions = [
        instruction(BPF_LD | BPF_W | BPF_ABS, 0, 0, 0),
        instruction(BPF_JMP | BPF_JGE, libc::SYS_io_uring_setup as u32, 0, 2),
        instruction(BPF_JMP | BPF_JGT, libc::SYS_io_uring_register as u32, 1, 0),
        instruction(BPF_RET, libc::SECCOMP_RET_ERRNO | libc::EPERM as u32, 0, 0),
        instruction(BPF_RET, libc::SECCOMP_RET_ALLOW, 0, 0),
    ];
    let program = sock_fprog { len: instructions.len() as u16, filter: instructions.as_mut_ptr() };
    // SAFETY: the kernel only reads `program` and its instructions.
    let is_installed = unsafe {
        libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1_usize, 0_usize, 0_usize, 0_usize) == 0
            && libc::prctl(libc::PR_SET_SECCOMP, libc::SECCOMP_MODE_FILTER as usize, &raw const program) == 0
    };
    if is_installed { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Succeeds if this process can use io_uring as the broker does: it sets up a ring with `IORING_SETUP_COOP_TASKRUN`,
/// which is the most recent kernel feature that the broker needs.
pub fn probe() -> Result<()> {
    const SETUP_COOP_TASKRUN: u32 = 1 << 8;
    // The kernel's `io_uring_params`, whose third field has the flags.
    let mut parameters = [0_u32; 30];
    parameters[2] = SETUP_COOP_TASKRUN;
    // SAFETY: the call writes only to `parameters`, and returns a new descriptor.
    let ring = unsafe { libc::syscall(libc::SYS_io_uring_setup, 1, parameters.as_mut_ptr()) };
    ensure!(ring >= 0, "io_uring_setup: {}", io::Error::last_os_error());
    // SAFETY: the descriptor is new and open, and nothing else owns it.
    drop(unsafe { OwnedFd::from_raw_fd(ring as i32) });
    Ok(())
}
