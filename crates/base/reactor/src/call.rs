//! What an operation asks of the kernel, and how that becomes an entry of a ring or a system call.

use std::io;
use std::os::fd::RawFd;

use io_uring::types::{Fd, FsyncFlags};
use io_uring::{opcode, squeue};

/// What one asynchronous operation asks of the kernel.
#[derive(Clone, Copy)]
pub(crate) enum Call {
    /// A no-op, which completes when the executor next submits its operations.
    Nothing,
    /// Waits until the socket is ready for one of the poll(2) `events`, or has failed or been closed.
    Poll {
        socket: RawFd,
        events: libc::c_short,
    },
    File(RawFd, FileCall),
}

/// A system call on a file, with its arguments. The `flags` of writes are those of pwritev2(2).
#[derive(Clone, Copy)]
pub(crate) enum FileCall {
    Read { buffer: *mut u8, bytes: u32, position: u64 },
    Write { data: *const u8, bytes: u32, position: u64, flags: i32 },
    WritePieces { pieces: *const libc::iovec, count: u32, position: u64, flags: i32 },
    Flush,
    Allocate { position: u64, bytes: u64 },
    Size { status: *mut libc::statx },
    Close,
}

// SAFETY: a worker thread may use the raw pointers in a call, because the task that has begun the call does not touch
// that memory until the call is complete.
unsafe impl Send for FileCall {}

impl Call {
    pub(crate) fn uses_disk(self) -> bool {
        matches!(self, Call::File(..))
    }

    #[inline]
    pub(crate) fn to_ring_entry(self) -> squeue::Entry {
        match self {
            Call::Nothing => opcode::Nop::new().build(),
            Call::Poll { socket, events } => opcode::PollAdd::new(Fd(socket), events as u32).build(),
            Call::File(file, call) => call.to_ring_entry(Fd(file)),
        }
    }
}

impl FileCall {
    fn to_ring_entry(self, file: Fd) -> squeue::Entry {
        match self {
            FileCall::Read { buffer, bytes, position } => {
                opcode::Read::new(file, buffer, bytes).offset(position).build()
            }
            FileCall::Write { data, bytes, position, flags } => {
                opcode::Write::new(file, data, bytes).offset(position).rw_flags(flags).build()
            }
            FileCall::WritePieces { pieces, count, position, flags } => {
                opcode::Writev::new(file, pieces, count).offset(position).rw_flags(flags).build()
            }
            FileCall::Flush => opcode::Fsync::new(file).flags(FsyncFlags::DATASYNC).build(),
            FileCall::Allocate { position, bytes } => opcode::Fallocate::new(file, bytes).offset(position).build(),
            FileCall::Size { status } => {
                let entry = opcode::Statx::new(file, c"".as_ptr(), status.cast());
                entry.flags(libc::AT_EMPTY_PATH).mask(libc::STATX_SIZE).build()
            }
            // Closing a deleted file frees its blocks, which is slow, so `ASYNC` leaves the close to a kernel worker.
            FileCall::Close => opcode::Close::new(file).build().flags(squeue::Flags::ASYNC),
        }
    }

    /// Makes the blocking system call, and returns its result as io_uring would: a count, or a negated errno. Like
    /// io_uring, it never retries, because a second flush could hide the failure of the first.
    ///
    /// # Safety
    /// The call's memory must be valid, and `file` must be open.
    pub(crate) unsafe fn run_blocking(self, file: RawFd) -> i32 {
        // SAFETY: the caller guarantees that the call's memory is valid and that `file` is open.
        let result = unsafe {
            match self {
                FileCall::Read { buffer, bytes, position } => {
                    libc::pread(file, buffer.cast(), bytes as usize, position.cast_signed())
                }
                FileCall::Write { data, bytes, position, flags } => {
                    let piece = libc::iovec { iov_base: data.cast_mut().cast(), iov_len: bytes as usize };
                    libc::pwritev2(file, &raw const piece, 1, position.cast_signed(), flags)
                }
                FileCall::WritePieces { pieces, count, position, flags } => {
                    libc::pwritev2(file, pieces, count.cast_signed(), position.cast_signed(), flags)
                }
                FileCall::Flush => libc::fdatasync(file) as isize,
                FileCall::Allocate { position, bytes } => {
                    libc::fallocate(file, 0, position.cast_signed(), bytes.cast_signed()) as isize
                }
                FileCall::Size { status } => {
                    libc::statx(file, c"".as_ptr(), libc::AT_EMPTY_PATH, libc::STATX_SIZE, status) as isize
                }
                FileCall::Close => libc::close(file) as isize,
            }
        };
        match result {
            0.. => i32::try_from(result).expect("Linux moves less than 2 GiB in one call"),
            _ => -io::Error::last_os_error().raw_os_error().unwrap_or(libc::EIO),
        }
    }
}
