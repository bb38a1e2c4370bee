//! Ends the sleep of an executor, from another thread.
//!
//! An executor wakes another one by posting a completion to the sleeper's io_uring (`IORING_OP_MSG_RING`). That message
//! is submitted with the sender's other operations, so it takes no further system call, and the sleeper has nothing to
//! arm again. If either side has no ring, the waking thread writes to the sleeper's eventfd instead.
//!
//! *Invariants*: if the kernel refuses to post the completion, the eventfd takes its place.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::sync::{Arc, Weak};

use hashbrown::HashMap;
use hashbrown::hash_map::Entry;
use io_uring::types::Fd;
use io_uring::{opcode, squeue};
use rustix::event::{EventfdFlags, eventfd};

use crate::ring::IGNORED_COMPLETION_ID;

/// The lowest io_uring `user_data` of wake-up messages to other rings. The ids of all other operations are below it.
pub(crate) const FIRST_WAKE_MESSAGE_ID: u64 = 1 << 63;

/// The handle with which other threads wake one sleeping executor.
pub(crate) struct WakeupAlarm {
    eventfd: File,
    /// The executor's io_uring; empty in epoll mode. The reference is weak, because wakers outlive their executor and
    /// must not keep its ring open.
    ring: Weak<OwnedFd>,
}

impl WakeupAlarm {
    pub(crate) fn new(ring: Weak<OwnedFd>) -> io::Result<Arc<WakeupAlarm>> {
        Ok(Arc::new(WakeupAlarm { eventfd: eventfd(0, EventfdFlags::CLOEXEC)?.into(), ring }))
    }

    pub(crate) fn eventfd(&self) -> &File {
        &self.eventfd
    }

    pub(crate) fn write_eventfd(&self) {
        (&self.eventfd).write_all(&1_u64.to_ne_bytes()).expect("an eventfd counts up to 2^64");
    }
}

impl AsRawFd for WakeupAlarm {
    fn as_raw_fd(&self) -> RawFd {
        self.eventfd.as_raw_fd()
    }
}

/// The executors to which one ring has sent wake-up messages, keyed by the id of those messages. The map keeps each
/// recipient's descriptors open as long as the sending ring lives. A successful message has no completion, so the
/// sender never learns when it could safely close them.
#[derive(Default)]
pub(crate) struct WakeTargets(HashMap<u64, (Arc<WakeupAlarm>, Arc<OwnedFd>)>);

impl WakeTargets {
    /// Builds the ring entry that wakes the executor of `alarm`. Returns `None` if that executor has no ring.
    pub(crate) fn wake_message_for(&mut self, alarm: &Arc<WakeupAlarm>) -> Option<squeue::Entry> {
        let id = FIRST_WAKE_MESSAGE_ID + alarm.as_raw_fd() as u64;
        let (_, ring) = match self.0.entry(id) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert((alarm.clone(), alarm.ring.upgrade()?)),
        };
        let message = opcode::MsgRingData::new(Fd(ring.as_raw_fd()), 0, IGNORED_COMPLETION_ID, None);
        Some(message.build().flags(squeue::Flags::SKIP_SUCCESS).user_data(id))
    }

    /// Wakes the recipient of the wake-up message `message_id` through its eventfd, after the kernel has failed to
    /// deliver that message.
    pub(crate) fn on_message_failed(&self, message_id: u64) {
        if let Some((alarm, _)) = self.0.get(&message_id) {
            alarm.write_eventfd();
        }
    }
}
