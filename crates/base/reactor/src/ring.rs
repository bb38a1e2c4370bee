//! The io_uring of one executor, and the state of its operations.
//!
//! *Invariants*: an operation's id is never used again. What an abandoned operation owns is kept until the kernel has
//! completed the operation, and is leaked if the ring ends first.

use std::any::Any;
use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use hashbrown::HashMap;
use io_uring::types::{SubmitArgs, Timespec};
use io_uring::{IoUring, opcode, squeue};

use crate::alarm::{Alarm, Recipients};

/// Sizes of the kernel's queues. Further submissions wait in [`Ring::queued`], and further completions in the kernel.
const SUBMISSIONS: u32 = 128;
const COMPLETIONS: u32 = 1024;
/// The id of the completions that no task waits for: cancellations, and messages from other rings.
pub(crate) const IGNORED: u64 = 0;
/// Maximum number of kernel threads for the operations on files that block. They end after some idle seconds.
const WORKERS_MAX: u32 = 64;

pub(crate) struct Ring {
    uring: IoUring,
    queued: VecDeque<squeue::Entry>,
    operations: HashMap<u64, State>,
    last_id: u64,
    /// A second descriptor of the ring, for the executors that wake this one.
    address: Arc<OwnedFd>,
    recipients: Recipients,
}

enum State {
    Waiting(Waker),
    Complete(i32),
    /// The future was dropped. This is the memory and the file that the kernel may still use.
    Abandoned(#[expect(dead_code, reason = "it is only kept alive")] Box<dyn Any>),
}

impl Ring {
    pub(crate) fn new() -> io::Result<Ring> {
        // With these flags, a completion does not interrupt the core: it is posted at the thread's next system call.
        let mut builder = IoUring::builder();
        builder.setup_coop_taskrun().setup_taskrun_flag().setup_submit_all().setup_cqsize(COMPLETIONS);
        let uring = builder.build(SUBMISSIONS)?;
        // The flushes of a cycle share one commit only if each has a worker at once. The default is four for each core.
        uring.submitter().register_iowq_max_workers(&mut [WORKERS_MAX, 0])?;
        // SAFETY: `uring` keeps the descriptor open.
        let address = Arc::new(unsafe { BorrowedFd::borrow_raw(uring.as_raw_fd()) }.try_clone_to_owned()?);
        Ok(Ring {
            uring,
            queued: VecDeque::new(),
            operations: HashMap::new(),
            last_id: IGNORED,
            address,
            recipients: Recipients::default(),
        })
    }

    pub(crate) fn new_alarm(&self) -> io::Result<Arc<Alarm>> {
        Alarm::new(&self.address)
    }

    /// Wakes another executor at the next submission, ahead of the operations, which may take long to submit.
    pub(crate) fn wake(&mut self, alarm: &Arc<Alarm>) {
        if let Some(message) = self.recipients.message_to(alarm) {
            self.queued.push_front(message);
        }
    }

    /// Unlike [`Ring::submit`], this returns an error if the process may not enter the ring.
    pub(crate) fn probe(mut self) -> io::Result<()> {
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
        self.uring.submitter().register_probe(&mut known)?;
        if let Some((name, _)) = OPERATIONS.iter().find(|(_, code)| !known.is_supported(*code)) {
            return Err(io::Error::other(format!("the kernel lacks the operation {name}")));
        }
        // While nothing is queued, the drop does not enter the ring again.
        self.uring.submit()?;
        // SAFETY: a no-op points to no memory.
        unsafe { self.uring.submission().push(&opcode::Nop::new().build()) }.map_err(io::Error::other)?;
        self.uring.submit_and_wait(1).map(drop)
    }

    /// Queues an operation, and returns its id.
    ///
    /// # Safety
    /// The memory that `entry` points to must stay valid until [`Ring::poll`] is ready, or go to [`Ring::abandon`].
    pub(crate) unsafe fn begin(&mut self, entry: squeue::Entry) -> u64 {
        self.last_id += 1;
        self.queued.push_back(entry.user_data(self.last_id));
        self.operations.insert(self.last_id, State::Waiting(Waker::noop().clone()));
        self.last_id
    }

    /// Takes an operation's result: a count, or a negated errno.
    pub(crate) fn poll(&mut self, id: u64, waker: &Waker) -> Poll<i32> {
        match self.operations.get_mut(&id) {
            Some(State::Waiting(known)) => {
                known.clone_from(waker);
                Poll::Pending
            }
            Some(&mut State::Complete(result)) => {
                self.operations.remove(&id);
                Poll::Ready(result)
            }
            Some(State::Abandoned(_)) | None => unreachable!("operation {id} is polled after its end"),
        }
    }

    /// Cancels an operation if that is still possible.
    pub(crate) fn abandon(&mut self, id: u64, owned: Box<dyn Any>) {
        if let Some(State::Waiting(_)) = self.operations.remove(&id) {
            self.operations.insert(id, State::Abandoned(owned));
            self.queued.push_back(opcode::AsyncCancel::new(id).build().user_data(IGNORED));
        }
    }

    /// Submits the queued operations, and waits up to `timeout` for a completion.
    pub(crate) fn submit(&mut self, timeout: Duration) {
        while let Some(entry) = self.queued.front() {
            // SAFETY: see `begin`.
            if unsafe { self.uring.submission().push(entry) }.is_ok() {
                self.queued.pop_front();
            } else if !self.uring.submit().is_ok_and(|taken| taken > 0) {
                break;
            }
        }
        let submission = self.uring.submission();
        let needs_kernel = !submission.is_empty() || submission.taskrun() || submission.cq_overflow();
        drop(submission);
        let entered = if !timeout.is_zero() && self.queued.is_empty() {
            self.uring.submitter().submit_with_args(1, &SubmitArgs::new().timespec(&Timespec::from(timeout)))
        } else if needs_kernel {
            self.uring.submit()
        } else {
            Ok(0)
        };
        if let Err(error) = entered {
            const PASSING: [i32; 5] = [libc::ETIME, libc::EINTR, libc::EBUSY, libc::EAGAIN, libc::ENOMEM];
            assert!(error.raw_os_error().is_some_and(|errno| PASSING.contains(&errno)), "io_uring_enter: {error}");
        }
    }

    /// Wakes the tasks whose operations are complete. Returns whether there were any.
    pub(crate) fn wake_completed(&mut self) -> bool {
        let mut has_woken = false;
        loop {
            for completion in self.uring.completion() {
                let id = completion.user_data();
                if let Some(State::Waiting(waker)) = self.operations.remove(&id) {
                    self.operations.insert(id, State::Complete(completion.result()));
                    waker.wake();
                    has_woken = true;
                } else {
                    self.recipients.on_completion(id);
                }
            }
            // The kernel keeps what did not fit into the queue. Timeouts must not overtake that either.
            if !self.uring.submission().cq_overflow() || self.uring.submit().is_err() {
                return has_woken;
            }
        }
    }
}

impl Drop for Ring {
    fn drop(&mut self) {
        // Submits the last cancellations: a pending poll keeps a closed listener's port bound.
        self.submit(Duration::ZERO);
        let abandoned = self.operations.drain().filter(|(_, state)| matches!(state, State::Abandoned(_)));
        abandoned.for_each(std::mem::forget);
    }
}
