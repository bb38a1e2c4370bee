//! The memory budget for the fetch sessions of one shard's connections.
//!
//! *Why* no session is evicted for a new one: a consumer works without a session, and each session ends with its
//! connection.

use std::cell::Cell;
use std::rc::Rc;

use shard::Shard;

#[derive(Clone)]
pub(crate) struct FetchSessions(Rc<Budget>);

struct Budget {
    shard: Rc<Shard>,
    used_bytes: Cell<usize>,
    last_number: Cell<u64>,
}

/// One session's part of the budget.
pub(crate) struct SessionMemory {
    sessions: FetchSessions,
    bytes: usize,
}

impl FetchSessions {
    pub(crate) fn new(shard: Rc<Shard>) -> FetchSessions {
        shard.cx.metrics.session_memory_max.set_size(shard.cx.memory.fetch_sessions);
        FetchSessions(Rc::new(Budget { shard, used_bytes: Cell::new(0), last_number: Cell::new(0) }))
    }

    /// `None`: the budget has no room.
    pub(crate) fn admit(&self, bytes: usize) -> Option<SessionMemory> {
        self.exchange(0, bytes).then(|| {
            self.0.shard.cx.metrics.fetch_sessions.add(1);
            SessionMemory { sessions: self.clone(), bytes }
        })
    }

    /// A number that this shard has not used before.
    pub(crate) fn next_number(&self) -> u64 {
        self.0.last_number.update(|last| last + 1);
        self.0.last_number.get()
    }

    fn exchange(&self, returned_bytes: usize, taken_bytes: usize) -> bool {
        let cx = &self.0.shard.cx;
        let (used, max) = (self.0.used_bytes.get() - returned_bytes + taken_bytes, cx.memory.fetch_sessions);
        if used > max {
            cx.metrics.fetch_sessions_declined.add(1);
            let what = format_args!(
                "a fetch session is declined: the memory budget \"fetch_sessions\" of {max} bytes has no room for it. \
                 The consumer goes on with full fetches, which take more processor time. Give the broker more memory"
            );
            cx.budgets.on_refused("fetch_sessions", what);
            return false;
        }
        self.0.used_bytes.set(used);
        cx.metrics.session_memory.set_size(used);
        true
    }
}

impl SessionMemory {
    /// Returns false, and changes nothing, if the budget has no room.
    pub(crate) fn resize(&mut self, bytes: usize) -> bool {
        let fits = self.sessions.exchange(self.bytes, bytes);
        if fits {
            self.bytes = bytes;
        }
        fits
    }
}

impl Drop for SessionMemory {
    fn drop(&mut self) {
        self.resize(0);
        self.sessions.0.shard.cx.metrics.fetch_sessions.add(-1);
    }
}
