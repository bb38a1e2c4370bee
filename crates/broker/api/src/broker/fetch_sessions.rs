//! The memory budget for the fetch sessions and the share sessions of one shard's connections.
//!
//! *Why* no session is evicted for a new one: each session ends with its connection. An ordinary consumer works without
//! a session. A share consumer does not, so fetch sessions leave an eighth of the budget free.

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

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SessionKind {
    Fetch,
    Share,
}

/// One session's part of the budget.
pub(crate) struct SessionMemory {
    sessions: FetchSessions,
    kind: SessionKind,
    bytes: usize,
}

impl FetchSessions {
    pub(crate) fn new(shard: Rc<Shard>) -> FetchSessions {
        shard.cx.metrics.session_memory_max.set_size(shard.cx.memory.fetch_sessions);
        FetchSessions(Rc::new(Budget { shard, used_bytes: Cell::new(0), last_number: Cell::new(0) }))
    }

    /// `None`: the budget has no room.
    pub(crate) fn admit(&self, kind: SessionKind, bytes: usize) -> Option<SessionMemory> {
        self.exchange(kind, 0, bytes).then(|| {
            self.count(kind, 1);
            SessionMemory { sessions: self.clone(), kind, bytes }
        })
    }

    /// A number that this shard has not used before.
    pub(crate) fn next_number(&self) -> u64 {
        self.0.last_number.update(|last| last + 1);
        self.0.last_number.get()
    }

    fn count(&self, kind: SessionKind, change: i64) {
        let metrics = &self.0.shard.cx.metrics;
        match kind {
            SessionKind::Fetch => metrics.fetch_sessions.add(change),
            SessionKind::Share => metrics.share_sessions.add(change),
        }
    }

    fn exchange(&self, kind: SessionKind, returned_bytes: usize, taken_bytes: usize) -> bool {
        let cx = &self.0.shard.cx;
        let (used, max) = (self.0.used_bytes.get() - returned_bytes + taken_bytes, cx.memory.fetch_sessions);
        let (name, room, result) = match kind {
            SessionKind::Fetch => ("fetch", max - max / 8, "goes on with full fetches, which take more processor time"),
            SessionKind::Share => ("share", max, "gets no records from this broker, and keeps trying"),
        };
        if used > room && taken_bytes > returned_bytes {
            cx.metrics.fetch_sessions_declined.add((kind == SessionKind::Fetch).into());
            let what = format_args!(
                "a {name} session is declined: the memory budget \"fetch_sessions\" of {max} bytes has no room for it. \
                 The consumer {result}. Give the broker more memory"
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
        let fits = self.sessions.exchange(self.kind, self.bytes, bytes);
        if fits {
            self.bytes = bytes;
        }
        fits
    }
}

impl Drop for SessionMemory {
    fn drop(&mut self) {
        self.resize(0);
        self.sessions.count(self.kind, -1);
    }
}
