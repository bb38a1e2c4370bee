//! Lets other threads wake tasks of an executor. That takes a system call only if the executor is asleep.
//!
//! *Invariants*: no wake-up is lost. Each side sets its own flag before it reads the other side's, with sequential
//! consistency, so at least one of them sees the other.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::FromRawFd;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, fence};
use std::sync::{Arc, OnceLock};
use std::task::Waker;

use crate::Reactor;

struct Doorbell {
    is_rung: AtomicBool,
    is_asleep: AtomicBool,
    eventfd: File,
}

/// Wakes one task from any thread. The task always waits on the same executor.
#[derive(Default)]
pub(crate) struct Signal {
    is_awaited: AtomicBool,
    doorbell: OnceLock<Arc<Doorbell>>,
}

impl Signal {
    /// Makes the next [`Signal::raise`] wake `waker`. The caller must check its condition once more afterwards.
    pub(crate) fn register(self: &Arc<Self>, waker: &Waker) {
        Reactor::with(|reactor| {
            let Listeners { doorbell, waiting } = &mut reactor.listeners;
            let known = self.doorbell.get_or_init(|| doorbell.clone());
            assert!(Arc::ptr_eq(known, doorbell), "a receiver stays on its executor");
            waiting.retain(|(signal, _)| !Arc::ptr_eq(signal, self));
            waiting.push((self.clone(), waker.clone()));
        });
        self.is_awaited.store(true, SeqCst);
        fence(SeqCst);
    }

    pub(crate) fn raise(&self) {
        fence(SeqCst);
        if self.is_awaited.swap(false, SeqCst)
            && let Some(doorbell) = self.doorbell.get()
        {
            doorbell.is_rung.store(true, SeqCst);
            if doorbell.is_asleep.swap(false, SeqCst) {
                (&doorbell.eventfd).write_all(&1_u64.to_ne_bytes()).expect("an eventfd counts up to 2^64");
            }
        }
    }
}

/// An executor's doorbell, and its tasks that wait for signals.
pub(crate) struct Listeners {
    doorbell: Arc<Doorbell>,
    waiting: Vec<(Arc<Signal>, Waker)>,
}

impl Listeners {
    pub(crate) fn new() -> io::Result<Listeners> {
        // SAFETY: the call takes no memory, and returns a descriptor that nothing else owns.
        let eventfd = match unsafe { libc::eventfd(0, libc::EFD_CLOEXEC | libc::EFD_NONBLOCK) } {
            ..0 => return Err(io::Error::last_os_error()),
            descriptor => unsafe { File::from_raw_fd(descriptor) },
        };
        let doorbell = Doorbell { is_rung: false.into(), is_asleep: false.into(), eventfd };
        Ok(Listeners { doorbell: Arc::new(doorbell), waiting: Vec::new() })
    }

    /// Marks the executor as asleep. Returns `false` if a signal is pending: the executor must then stay awake.
    pub(crate) fn may_sleep(&self) -> bool {
        self.doorbell.is_asleep.store(true, SeqCst);
        !self.doorbell.is_rung.load(SeqCst)
    }

    /// Marks the executor as awake, and wakes the tasks that have pending signals. Returns whether any was pending.
    pub(crate) fn wake_signalled(&mut self) -> bool {
        self.doorbell.is_asleep.store(false, SeqCst);
        let has_rung = self.doorbell.is_rung.swap(false, SeqCst);
        if has_rung {
            let raised = self.waiting.extract_if(.., |(signal, _)| !signal.is_awaited.load(SeqCst));
            raised.for_each(|(_, waker)| waker.wake());
        }
        has_rung
    }
}

/// Keeps a poll of the eventfd in the ring, so that a write to it ends the executor's sleep.
pub(crate) async fn listen() {
    let doorbell = Reactor::with(|reactor| reactor.listeners.doorbell.clone());
    loop {
        // After an error of either call, the next round finds the same state.
        let _ = crate::readable(&doorbell.eventfd).await;
        let _ = (&doorbell.eventfd).read(&mut [0; 8]);
    }
}
