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

use crate::alarm::{self, Alarm, WakeTargets};
use crate::call::Call;
use crate::epoll::await_readable;
use crate::{HelperThreads, Processors};

/// Sizes of the kernel's queues. Further submissions wait in [`Ring::queued`], and further completions in the kernel.
const SUBMISSIONS: u32 = 128;
const COMPLETIONS: u32 = 1024;
/// The `user_data` of the completions that no task waits for: cancellations, and wake-up messages from other rings.
pub(crate) const IGNORED: u64 = 0;
/// The `user_data` of the read that is always pending on the alarm's eventfd.
const ALARM_READ: u64 = 1;
pub(crate) const LAST_RESERVED_ID: u64 = ALARM_READ;

pub(crate) struct Ring {
    uring: IoUring,
    queued: VecDeque<squeue::Entry>,
    /// A duplicate of the ring's descriptor, to which other executors send their wake-up messages.
    shared_fd: Arc<OwnedFd>,
    alarm: Arc<Alarm>,
    wake_targets: WakeTargets,
    /// Whether the kernel has `IORING_ENTER_NO_IOWAIT` (Linux 6.15), with which a wait on the ring does not count as
    /// iowait.
    has_no_iowait_flag: bool,
}

impl Ring {
    /// Creates the ring. Fails if the kernel lacks a feature of io_uring that we need, or does not let this process use
    /// it.
    pub(crate) fn new(helpers: HelperThreads) -> io::Result<Ring> {
        // With these flags, a completion does not interrupt the core: it is posted at the thread's next system call.
        let mut builder = IoUring::builder();
        builder.setup_coop_taskrun().setup_taskrun_flag().setup_submit_all().setup_cqsize(COMPLETIONS);
        let uring = builder.build(SUBMISSIONS)?;
        probe(&uring)?;
        // Limit the kernel's worker threads for this ring. Its default is four for each core.
        uring.submitter().register_iowq_max_workers(&mut [helpers.workers_max(1) as u32, 0])?;
        // By default, some kernels run their workers outside the process's processors, so bind them. A failure is
        // ignored, because unbound workers still do their job.
        let workers = helpers.processors.unwrap_or_else(Processors::of_this_thread);
        let _refused = uring.submitter().register_iowq_aff(workers.as_set());
        // SAFETY: `uring` keeps the descriptor open.
        let shared_fd = Arc::new(unsafe { BorrowedFd::borrow_raw(uring.as_raw_fd()) }.try_clone_to_owned()?);
        let alarm = Alarm::new(Arc::downgrade(&shared_fd))?;
        Ok(Ring {
            has_no_iowait_flag: uring.params().is_feature_no_iowait(),
            uring,
            queued: VecDeque::from([eventfd_read(&alarm)]),
            shared_fd,
            alarm,
            wake_targets: WakeTargets::default(),
        })
    }

    pub(crate) fn alarm(&self) -> &Arc<Alarm> {
        &self.alarm
    }

    /// Wakes the executor of `alarm` at the next submission. The message is queued ahead of the I/O operations, which
    /// may take long to submit.
    pub(crate) fn wake(&mut self, alarm: &Arc<Alarm>) {
        match self.wake_targets.message_to(alarm) {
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
            // SAFETY: the caller of `begin` keeps the entry's memory valid until its completion.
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
        } else if self.has_no_iowait_flag {
            self.submit_and_wait(timeout, EnterFlags::NO_IOWAIT)
        } else {
            self.submit_and_poll(timeout)
        };
        if let Err(error) = entered {
            const TRANSIENT_ERRORS: [i32; 5] = [libc::ETIME, libc::EINTR, libc::EBUSY, libc::EAGAIN, libc::ENOMEM];
            assert!(
                error.raw_os_error().is_some_and(|errno| TRANSIENT_ERRORS.contains(&errno)),
                "io_uring_enter: {error}"
            );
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

    /// Submits, and then waits with ppoll(2) on the ring's descriptor. That costs one more system call than waiting in
    /// `io_uring_enter`, but the wait does not count as iowait.
    fn submit_and_poll(&mut self, timeout: Duration) -> io::Result<()> {
        self.submit_only()?;
        let is_submitted = self.uring.submission().is_empty();
        if is_submitted && self.uring.completion().is_empty() {
            await_readable(&self.shared_fd, timeout);
        }
        Ok(())
    }

    /// Passes the id and the result of each completed operation to `complete`.
    pub(crate) fn take_completions(&mut self, mut complete: impl FnMut(u64, i32)) {
        loop {
            for completion in self.uring.completion() {
                match completion.user_data() {
                    IGNORED => {}
                    ALARM_READ => self.queued.push_back(eventfd_read(&self.alarm)),
                    message @ alarm::FIRST_MESSAGE_ID.. => self.wake_targets.on_refused(message),
                    id => complete(id, completion.result()),
                }
            }
            // The kernel holds back completions that did not fit into the queue. Fetch those too, or else a timeout
            // could fire for an operation that was complete in time.
            if !self.uring.submission().cq_overflow() || self.uring.submit().is_err() {
                return;
            }
        }
    }
}

fn eventfd_read(alarm: &Alarm) -> squeue::Entry {
    /// The buffer into which the kernel reads the eventfd's counter. It is static so that it outlives every ring.
    static DISCARDED: AtomicU64 = AtomicU64::new(0);
    opcode::Read::new(Fd(alarm.as_raw_fd()), DISCARDED.as_ptr().cast(), 8).build().user_data(ALARM_READ)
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
