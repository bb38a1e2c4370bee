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

use crate::alarm::{self, WakeTargets, WakeupAlarm};
use crate::call::Call;
use crate::epoll::block_until_readable;
use crate::{HelperThreads, Processors};

/// Sizes of the kernel's queues. Further submissions wait in [`Ring::queued`], and further completions in the kernel.
const SUBMISSIONS: u32 = 128;
const COMPLETIONS: u32 = 1024;
/// The `user_data` of the completions that no task waits for: cancellations, and wake-up messages from other rings.
pub(crate) const IGNORED_COMPLETION_ID: u64 = 0;
/// The `user_data` of the read that is always pending on the alarm's eventfd.
const EVENTFD_READ_ID: u64 = 1;
pub(crate) const LAST_RESERVED_ID: u64 = EVENTFD_READ_ID;

pub(crate) struct Ring {
    uring: IoUring,
    queued: VecDeque<squeue::Entry>,
    /// A duplicate of the ring's descriptor, to which other executors send their wake-up messages.
    wake_message_fd: Arc<OwnedFd>,
    alarm: Arc<WakeupAlarm>,
    wake_targets: WakeTargets,
    /// Whether the kernel has `IORING_ENTER_NO_IOWAIT` (Linux 6.15), with which a wait on the ring does not count as
    /// iowait.
    supports_no_iowait: bool,
}

impl Ring {
    /// Creates the ring. Fails if the kernel lacks a feature of io_uring that we need, or does not let this process use
    /// it.
    pub(crate) fn new(helpers: HelperThreads) -> io::Result<Ring> {
        // With these flags, a completion does not interrupt the core: it is posted at the thread's next system call.
        let mut builder = IoUring::builder();
        builder.setup_coop_taskrun().setup_taskrun_flag().setup_submit_all().setup_cqsize(COMPLETIONS);
        let uring = builder.build(SUBMISSIONS)?;
        check_kernel_support(&uring)?;
        // Limit the kernel's worker threads for this ring. Its default is four for each core.
        uring.submitter().register_iowq_max_workers(&mut [helpers.workers_per_pool_max(1) as u32, 0])?;
        // By default, some kernels run their workers outside the process's processors, so bind them. A failure is
        // ignored, because unbound workers still do their job.
        let workers = helpers.processors.unwrap_or_else(Processors::of_this_thread);
        let _refused = uring.submitter().register_iowq_aff(workers.as_set());
        // SAFETY: `uring` keeps the descriptor open.
        let wake_message_fd = Arc::new(unsafe { BorrowedFd::borrow_raw(uring.as_raw_fd()) }.try_clone_to_owned()?);
        let alarm = WakeupAlarm::new(Arc::downgrade(&wake_message_fd))?;
        Ok(Ring {
            supports_no_iowait: uring.params().is_feature_no_iowait(),
            uring,
            queued: VecDeque::from([eventfd_read_entry(&alarm)]),
            wake_message_fd,
            alarm,
            wake_targets: WakeTargets::default(),
        })
    }

    pub(crate) fn alarm(&self) -> &Arc<WakeupAlarm> {
        &self.alarm
    }

    /// Wakes the executor of `alarm` at the next submission. The message is queued ahead of the I/O operations, which
    /// may take long to submit.
    pub(crate) fn wake_executor(&mut self, alarm: &Arc<WakeupAlarm>) {
        match self.wake_targets.wake_message_for(alarm) {
            Some(message) => self.queued.push_front(message),
            None => alarm.write_eventfd(),
        }
    }

    /// # Safety
    /// The call's memory must stay valid until its completion.
    pub(crate) unsafe fn begin(&mut self, id: u64, call: Call) {
        self.queued.push_back(call.to_ring_entry().user_data(id));
    }

    pub(crate) fn cancel(&mut self, id: u64) {
        self.queued.push_back(opcode::AsyncCancel::new(id).build().user_data(IGNORED_COMPLETION_ID));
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
        } else if self.supports_no_iowait {
            self.submit_and_wait(timeout, EnterFlags::NO_IOWAIT)
        } else {
            self.submit_and_ppoll(timeout)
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
    fn submit_and_ppoll(&mut self, timeout: Duration) -> io::Result<()> {
        self.submit_only()?;
        let is_submitted = self.uring.submission().is_empty();
        if is_submitted && self.uring.completion().is_empty() {
            block_until_readable(&self.wake_message_fd, timeout);
        }
        Ok(())
    }

    /// Passes the id and the result of each completed operation to `on_completion`.
    pub(crate) fn take_completions(&mut self, mut on_completion: impl FnMut(u64, i32)) {
        loop {
            for completion in self.uring.completion() {
                match completion.user_data() {
                    IGNORED_COMPLETION_ID => {}
                    EVENTFD_READ_ID => self.queued.push_back(eventfd_read_entry(&self.alarm)),
                    message @ alarm::FIRST_WAKE_MESSAGE_ID.. => self.wake_targets.on_message_failed(message),
                    id => on_completion(id, completion.result()),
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

fn eventfd_read_entry(alarm: &WakeupAlarm) -> squeue::Entry {
    /// The buffer into which the kernel reads the eventfd's counter. It is static so that it outlives every ring.
    static UNREAD_COUNTER: AtomicU64 = AtomicU64::new(0);
    opcode::Read::new(Fd(alarm.as_raw_fd()), UNREAD_COUNTER.as_ptr().cast(), 8).build().user_data(EVENTFD_READ_ID)
}

/// Checks that the kernel supports each io_uring operation that an executor uses, and that this process may call
/// `io_uring_enter`.
fn check_kernel_support(uring: &IoUring) -> io::Result<()> {
    const REQUIRED_OPERATIONS: [(&str, u8); 9] = [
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
    if let Some((name, _)) = REQUIRED_OPERATIONS.iter().find(|(_, code)| !known.is_supported(*code)) {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, format!("it lacks the operation {name}")));
    }
    uring.submit().map(drop)
}

#[cfg(test)]
mod tests;
