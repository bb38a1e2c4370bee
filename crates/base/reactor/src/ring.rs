//! The io_uring of one executor.
//!
//! *Invariants*: a read of the alarm's eventfd is always pending. The kernel counts the executor's sleep as iowait only
//! while a call on a file is in flight.

use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use io_uring::types::{Fd, SubmitArgs, Timespec};
use io_uring::{EnterFlags, IoUring, opcode, squeue};

use crate::alarm::{self, Alarm, Recipients};
use crate::call::Call;
use crate::epoll::await_readable;
use crate::{Helpers, Processors};

/// Sizes of the kernel's queues. Further submissions wait in [`Ring::queued`], and further completions in the kernel.
const SUBMISSIONS: u32 = 128;
const COMPLETIONS: u32 = 1024;
/// The id of the completions that no task waits for: cancellations, and messages from other rings.
pub(crate) const IGNORED: u64 = 0;
/// The id of the eventfd's read.
const ALARM: u64 = 1;
pub(crate) const LAST_RESERVED_ID: u64 = ALARM;

pub(crate) struct Ring {
    uring: IoUring,
    queued: VecDeque<squeue::Entry>,
    /// A second descriptor of the ring, for the executors that wake this one.
    address: Arc<OwnedFd>,
    alarm: Arc<Alarm>,
    recipients: Recipients,
    /// Linux 6.15 has added `NO_IOWAIT`.
    can_wait_idly: bool,
}

impl Ring {
    /// Fails if the kernel lacks a feature, or does not let this process use it.
    pub(crate) fn new(helpers: Helpers) -> io::Result<Ring> {
        // With these flags, a completion does not interrupt the core: it is posted at the thread's next system call.
        let mut builder = IoUring::builder();
        builder.setup_coop_taskrun().setup_taskrun_flag().setup_submit_all().setup_cqsize(COMPLETIONS);
        let uring = builder.build(SUBMISSIONS)?;
        probe(&uring)?;
        // The kernel's default is four workers for each core.
        uring.submitter().register_iowq_max_workers(&mut [helpers.workers_max(1) as u32, 0])?;
        // By default, some kernels let the workers leave the process's processors. After a refusal they still run.
        let workers = helpers.processors.unwrap_or_else(Processors::of_this_thread);
        let _refused = uring.submitter().register_iowq_aff(workers.as_set());
        // SAFETY: `uring` keeps the descriptor open.
        let address = Arc::new(unsafe { BorrowedFd::borrow_raw(uring.as_raw_fd()) }.try_clone_to_owned()?);
        let alarm = Alarm::new(Arc::downgrade(&address))?;
        Ok(Ring {
            can_wait_idly: uring.params().is_feature_no_iowait(),
            uring,
            queued: VecDeque::from([read_of(&alarm)]),
            address,
            alarm,
            recipients: Recipients::default(),
        })
    }

    pub(crate) fn alarm(&self) -> &Arc<Alarm> {
        &self.alarm
    }

    /// Wakes another executor at the next submission, ahead of the operations, which may take long to submit.
    pub(crate) fn wake(&mut self, alarm: &Arc<Alarm>) {
        match self.recipients.message_to(alarm) {
            Some(message) => self.queued.push_front(message),
            None => alarm.write_eventfd(),
        }
    }

    /// # Safety
    /// The call's memory must stay valid until its completion.
    pub(crate) unsafe fn begin(&mut self, id: u64, call: Call) {
        self.queued.push_back(call.to_entry().user_data(id));
    }

    pub(crate) fn cancel(&mut self, id: u64) {
        self.queued.push_back(opcode::AsyncCancel::new(id).build().user_data(IGNORED));
    }

    /// Submits the queued operations, and waits up to `timeout` for a completion.
    pub(crate) fn submit(&mut self, timeout: Duration, awaits_disk: bool) {
        while let Some(entry) = self.queued.front() {
            // SAFETY: see `begin`.
            if unsafe { self.uring.submission().push(entry) }.is_ok() {
                self.queued.pop_front();
            } else if !self.uring.submit().is_ok_and(|taken| taken > 0) {
                break;
            }
        }
        let entered = if timeout.is_zero() || !self.queued.is_empty() {
            self.submit_only()
        } else if awaits_disk {
            self.submit_and_wait(timeout, EnterFlags::empty())
        } else if self.can_wait_idly {
            self.submit_and_wait(timeout, EnterFlags::NO_IOWAIT)
        } else {
            self.submit_and_poll(timeout)
        };
        if let Err(error) = entered {
            const PASSING: [i32; 5] = [libc::ETIME, libc::EINTR, libc::EBUSY, libc::EAGAIN, libc::ENOMEM];
            assert!(error.raw_os_error().is_some_and(|errno| PASSING.contains(&errno)), "io_uring_enter: {error}");
        }
    }

    fn submit_only(&mut self) -> io::Result<()> {
        let submission = self.uring.submission();
        let needs_kernel = !submission.is_empty() || submission.taskrun() || submission.cq_overflow();
        drop(submission);
        if needs_kernel { self.uring.submit().map(drop) } else { Ok(()) }
    }

    fn submit_and_wait(&mut self, timeout: Duration, flags: EnterFlags) -> io::Result<()> {
        let entries = self.uring.submission().len() as u32;
        let flags = flags | EnterFlags::GETEVENTS | EnterFlags::EXT_ARG;
        let timeout = Timespec::from(timeout);
        let arguments = SubmitArgs::new().timespec(&timeout);
        // SAFETY: `SubmitArgs` has the layout that `EXT_ARG` announces.
        unsafe { self.uring.submitter().enter(entries, 1, flags.bits(), Some(&arguments)) }.map(drop)
    }

    /// Costs a further system call, but does not count as iowait.
    fn submit_and_poll(&mut self, timeout: Duration) -> io::Result<()> {
        self.submit_only()?;
        let is_submitted = self.uring.submission().is_empty();
        if is_submitted && self.uring.completion().is_empty() {
            await_readable(&self.address, timeout);
        }
        Ok(())
    }

    /// Passes the id and the result of each completed operation to `complete`.
    pub(crate) fn take_completions(&mut self, mut complete: impl FnMut(u64, i32)) {
        loop {
            for completion in self.uring.completion() {
                match completion.user_data() {
                    IGNORED => {}
                    ALARM => self.queued.push_back(read_of(&self.alarm)),
                    message @ alarm::FIRST_MESSAGE_ID.. => self.recipients.on_refused(message),
                    id => complete(id, completion.result()),
                }
            }
            // The kernel keeps what did not fit into the queue. Timeouts must not overtake that either.
            if !self.uring.submission().cq_overflow() || self.uring.submit().is_err() {
                return;
            }
        }
    }
}

fn read_of(alarm: &Alarm) -> squeue::Entry {
    /// Outlives every ring. Only the kernel uses it.
    static DISCARDED: AtomicU64 = AtomicU64::new(0);
    opcode::Read::new(Fd(alarm.as_raw_fd()), DISCARDED.as_ptr().cast(), 8).build().user_data(ALARM)
}

/// Checks that the kernel knows all operations of an executor, and that this process may enter the ring.
fn probe(uring: &IoUring) -> io::Result<()> {
    const OPERATIONS: [(&str, u8); 9] = [
        ("poll", opcode::PollAdd::CODE),
        ("read", opcode::Read::CODE),
        ("write", opcode::Write::CODE),
        ("writev", opcode::Writev::CODE),
        ("fsync", opcode::Fsync::CODE),
        ("fallocate", opcode::Fallocate::CODE),
        ("statx", opcode::Statx::CODE),
        ("close", opcode::Close::CODE),
        ("cancel", opcode::AsyncCancel::CODE),
    ];
    let mut known = io_uring::Probe::new();
    uring.submitter().register_probe(&mut known)?;
    if let Some((name, _)) = OPERATIONS.iter().find(|(_, code)| !known.is_supported(*code)) {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, format!("it lacks the operation {name}")));
    }
    uring.submit().map(drop)
}

#[cfg(test)]
mod tests;
