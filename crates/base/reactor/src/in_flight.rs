//! The operations of one executor, from their beginning until their task takes the result.
//!
//! *Invariants*: an operation's id is never used again. What an abandoned operation owns is kept until its call is
//! complete, and is leaked if the executor ends first.
//! *Not here*: making the calls, which is the job of a `Ring` or of an `Epoll`.

use std::any::Any;
use std::io;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use hashbrown::HashMap;

use crate::alarm::WakeupAlarm;
use crate::call::Call;
use crate::epoll::Epoll;
use crate::ring::{self, Ring};
use crate::{HelperThreads, IoMode};

/// The I/O operations that one executor has begun, and whose results no task has taken yet.
pub(crate) struct InFlightOperations {
    backend: Backend,
    operations: HashMap<u64, OperationState>,
    last_operation_id: u64,
    pending_file_calls: usize,
}

enum Backend {
    Ring(Ring),
    Epoll(Epoll),
}

enum OperationState {
    Waiting(Call, Waker),
    Complete(i32),
    /// The future was dropped. The box has the memory and the file that the call may still use.
    Abandoned(Call, #[expect(dead_code, reason = "it is only kept alive")] Box<dyn Any>),
}

impl InFlightOperations {
    pub(crate) fn new(mode: IoMode, helpers: HelperThreads) -> io::Result<InFlightOperations> {
        let backend = match mode {
            IoMode::IoUring => Backend::Ring(Ring::new(helpers)?),
            IoMode::Epoll => Backend::Epoll(Epoll::new(helpers)?),
        };
        Ok(InFlightOperations {
            backend,
            operations: HashMap::new(),
            last_operation_id: ring::LAST_RESERVED_ID,
            pending_file_calls: 0,
        })
    }

    /// Returns the alarm with which other threads end this executor's wait in [`InFlightOperations::submit_and_wait`].
    pub(crate) fn alarm(&self) -> &Arc<WakeupAlarm> {
        match &self.backend {
            Backend::Ring(ring) => ring.alarm(),
            Backend::Epoll(epoll) => epoll.alarm(),
        }
    }

    /// Wakes the executor of `alarm`: at once with epoll, and at this executor's next submission with io_uring.
    pub(crate) fn wake_executor(&mut self, alarm: &Arc<WakeupAlarm>) {
        match &mut self.backend {
            Backend::Ring(ring) => ring.wake_executor(alarm),
            Backend::Epoll(_) => alarm.write_eventfd(),
        }
    }

    /// Begins an I/O operation, and returns its id. With io_uring, the kernel gets the operation at the executor's next
    /// submission.
    ///
    /// # Safety
    /// The call's memory and file must stay valid until [`InFlightOperations::poll`] returns the result. A caller that
    /// gives up earlier must hand them to [`InFlightOperations::abandon`].
    pub(crate) unsafe fn begin(&mut self, call: Call) -> u64 {
        self.last_operation_id += 1;
        self.operations.insert(self.last_operation_id, OperationState::Waiting(call, Waker::noop().clone()));
        self.pending_file_calls += usize::from(call.uses_disk());
        // SAFETY: the caller keeps the call's memory and file valid until the operation is complete or abandoned.
        unsafe {
            match &mut self.backend {
                Backend::Ring(ring) => ring.begin(self.last_operation_id, call),
                Backend::Epoll(epoll) => epoll.begin(self.last_operation_id, call),
            }
        }
        self.last_operation_id
    }

    /// Takes the result of the operation `id`, which is a count or a negated errno. If the operation is not complete
    /// yet, its completion will call `waker`.
    pub(crate) fn poll(&mut self, id: u64, waker: &Waker) -> Poll<i32> {
        match self.operations.get_mut(&id) {
            Some(OperationState::Waiting(_, known)) => {
                known.clone_from(waker);
                Poll::Pending
            }
            Some(&mut OperationState::Complete(result)) => {
                self.operations.remove(&id);
                Poll::Ready(result)
            }
            Some(OperationState::Abandoned(..)) | None => unreachable!("operation {id} is polled after its end"),
        }
    }

    /// Cancels an operation whose future was dropped, if that is still possible. Keeps `resources` alive until the
    /// kernel has completed the operation.
    pub(crate) fn abandon(&mut self, id: u64, resources: Box<dyn Any>) {
        if let Some(OperationState::Waiting(call, _)) = self.operations.remove(&id) {
            self.operations.insert(id, OperationState::Abandoned(call, resources));
            match &mut self.backend {
                Backend::Ring(ring) => ring.cancel(id),
                Backend::Epoll(epoll) => epoll.cancel(id, call),
            }
        }
    }

    /// Submits the new operations, and waits up to `timeout` for a completion or the alarm.
    pub(crate) fn submit_and_wait(&mut self, timeout: Duration) {
        match &mut self.backend {
            Backend::Ring(ring) => ring.submit(timeout, self.pending_file_calls > 0),
            Backend::Epoll(epoll) => epoll.wait(timeout),
        }
    }

    /// Wakes the tasks whose operations are complete. Returns whether there were any.
    pub(crate) fn wake_completed(&mut self) -> bool {
        let mut has_woken = false;
        let complete = |id, result| match self.operations.remove(&id) {
            Some(OperationState::Waiting(call, waker)) => {
                self.pending_file_calls -= usize::from(call.uses_disk());
                self.operations.insert(id, OperationState::Complete(result));
                waker.wake();
                has_woken = true;
            }
            Some(OperationState::Abandoned(call, _)) => self.pending_file_calls -= usize::from(call.uses_disk()),
            Some(OperationState::Complete(_)) | None => unreachable!("operation {id} completes twice"),
        };
        match &mut self.backend {
            Backend::Ring(ring) => ring.take_completions(complete),
            Backend::Epoll(epoll) => epoll.take_completions(complete),
        }
        has_woken
    }
}

impl Drop for InFlightOperations {
    fn drop(&mut self) {
        // Submit the cancellations that are still queued. Otherwise a pending poll on a closed listening socket would
        // keep that socket's port bound.
        self.submit_and_wait(Duration::ZERO);
        let abandoned = self.operations.drain().filter(|(_, state)| matches!(state, OperationState::Abandoned(..)));
        abandoned.for_each(std::mem::forget);
    }
}
