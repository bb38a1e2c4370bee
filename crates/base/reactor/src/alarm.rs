//! Ends the sleep of an executor, from another thread.
//!
//! Another executor posts a completion to the sleeper's ring, along with its own operations. That takes no further
//! system call, and the sleeper has nothing to arm again. Without a ring on either side, the caller writes to an eventfd.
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

use crate::ring::IGNORED;

/// The ids of messages begin here, beyond those of all operations.
pub(crate) const FIRST_MESSAGE_ID: u64 = 1 << 63;

pub(crate) struct Alarm {
    eventfd: File,
    /// Weak, because wakers outlive their executor, and must not keep its ring open. Empty with epoll.
    ring: Weak<OwnedFd>,
}

impl Alarm {
    pub(crate) fn new(ring: Weak<OwnedFd>) -> io::Result<Arc<Alarm>> {
        Ok(Arc::new(Alarm { eventfd: eventfd(0, EventfdFlags::CLOEXEC)?.into(), ring }))
    }

    pub(crate) fn eventfd(&self) -> &File {
        &self.eventfd
    }

    pub(crate) fn write_eventfd(&self) {
        (&self.eventfd).write_all(&1_u64.to_ne_bytes()).expect("an eventfd counts up to 2^64");
    }
}

impl AsRawFd for Alarm {
    fn as_raw_fd(&self) -> RawFd {
        self.eventfd.as_raw_fd()
    }
}

/// The executors that one ring has woken, by the id of its messages to them. Their descriptors stay open, because only
/// a message that fails has a completion.
#[derive(Default)]
pub(crate) struct Recipients(HashMap<u64, (Arc<Alarm>, Arc<OwnedFd>)>);

impl Recipients {
    /// The operation that wakes the executor of `alarm`; `None` if that has no ring.
    pub(crate) fn message_to(&mut self, alarm: &Arc<Alarm>) -> Option<squeue::Entry> {
        let id = FIRST_MESSAGE_ID + alarm.as_raw_fd() as u64;
        let (_, ring) = match self.0.entry(id) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert((alarm.clone(), alarm.ring.upgrade()?)),
        };
        let message = opcode::MsgRingData::new(Fd(ring.as_raw_fd()), 0, IGNORED, None);
        Some(message.build().flags(squeue::Flags::SKIP_SUCCESS).user_data(id))
    }

    pub(crate) fn on_refused(&self, id: u64) {
        if let Some((alarm, _)) = self.0.get(&id) {
            alarm.write_eventfd();
        }
    }
}
