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

use crate::alarm::Alarm;
use crate::call::Call;
use crate::epoll::Epoll;
use crate::ring::{self, Ring};
use crate::{HelperThreads, Mode};

/// The I/O operations that one executor has begun, and whose results no task has taken yet.
pub(crate) struct InFlight {
    backend: Backend,
    operations: HashMap<u64, OperationState>,
    last_id: u64,
    /// The number of operations on files that have not completed.
    file_calls: usize,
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

impl InFlight {
    pub(crate) fn new(mode: Mode, helpers: HelperThreads) -> io::Result<InFlight> {
        let backend = match mode {
            Mode::IoUring => Backend::Ring(Ring::new(helpers)?),
            Mode::Epoll => Backend::Epoll(Epoll::new(helpers)?),
        };
        Ok(InFlight { backend, operations: HashMap::new(), last_id: ring::LAST_RESERVED_ID, file_calls: 0 })
    }

    /// Returns the alarm with which other threads end this executor's wait in [`InFlight::submit`].
    pub(crate) fn alarm(&self) -> &Arc<Alarm> {
        match &self.backend {
            Backend::Ring(ring) => ring.alarm(),
            Backend::Epoll(epoll) => epoll.alarm(),
        }
    }

    /// Wakes another executor, at the latest with the next submission.
    pub(crate) fn wake(&mut self, alarm: &Arc<Alarm>) {
        match &mut self.backend {
            Backend::Ring(ring) => ring.wake(alarm),
            Backend::Epoll(_) => alarm.write_eventfd(),
        }
    }

    /// Begins an operation, at the latest with the next submission, and returns its id.
    ///
    /// # Safety
    /// The call's memory and file must stay valid until [`InFlight::poll`] is ready, or go to [`InFlight::abandon`].
    pub(crate) unsafe fn begin(&mut self, call: Call) -> u64 {
        self.last_id += 1;
        self.operations.insert(self.last_id, OperationState::Waiting(call, Waker::noop().clone()));
        self.file_calls += usize::from(call.uses_disk());
        // SAFETY: the caller keeps the call's memory and file valid until the operation is complete or abandoned.
        unsafe {
            match &mut self.backend {
                Backend::Ring(ring) => ring.begin(self.last_id, call),
                Backend::Epoll(epoll) => epoll.begin(self.last_id, call),
            }
        }
        self.last_id
    }

    /// Takes an operation's result: a count, or a negated errno.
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

    /// Cancels an operation whose future was dropped, if that is still possible. Keeps `owned` alive until the kernel
    /// has completed the operation.
    pub(crate) fn abandon(&mut self, id: u64, owned: Box<dyn Any>) {
        if let Some(OperationState::Waiting(call, _)) = self.operations.remove(&id) {
            self.operations.insert(id, OperationState::Abandoned(call, owned));
            match &mut self.backend {
                Backend::Ring(ring) => ring.cancel(id),
                Backend::Epoll(epoll) => epoll.cancel(id, call),
            }
        }
    }

    /// Submits the new operations, and waits up to `timeout` for a completion or the alarm.
    pub(crate) fn submit(&mut self, timeout: Duration) {
        match &mut self.backend {
            Backend::Ring(ring) => ring.submit(timeout, self.file_calls > 0),
            Backend::Epoll(epoll) => epoll.wait(timeout),
        }
    }

    /// Wakes the tasks whose operations are complete. Returns whether there were any.
    pub(crate) fn wake_completed(&mut self) -> bool {
        let mut has_woken = false;
        let complete = |id, result| match self.operations.remove(&id) {
            Some(OperationState::Waiting(call, waker)) => {
                self.file_calls -= usize::from(call.uses_disk());
                self.operations.insert(id, OperationState::Complete(result));
                waker.wake();
                has_woken = true;
            }
            Some(OperationState::Abandoned(call, _)) => self.file_calls -= usize::from(call.uses_disk()),
            Some(OperationState::Complete(_)) | None => unreachable!("operation {id} completes twice"),
        };
        match &mut self.backend {
            Backend::Ring(ring) => ring.take_completions(complete),
            Backend::Epoll(epoll) => epoll.take_completions(complete),
        }
        has_woken
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        // Submits the last cancellations: a pending poll keeps a closed listener's port bound.
        self.submit(Duration::ZERO);
        let abandoned = self.operations.drain().filter(|(_, state)| matches!(state, OperationState::Abandoned(..)));
        abandoned.for_each(std::mem::forget);
    }
}
