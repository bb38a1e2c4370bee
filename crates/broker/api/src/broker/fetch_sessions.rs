//! The memory budget for the fetch sessions and the share sessions of one shard's connections.
//!
//! *Why* no session is evicted for a new one: each session ends with its connection. An ordinary consumer works without
//! a session. A share consumer does not, so fetch sessions leave an eighth of the budget free. Implicit sessions and
//! the credit of feeds, which no client has asked for, have a separate budget (`fetch_feeds`), so that they cannot
//! displace either kind of session.

use std::cell::Cell;
use std::rc::Rc;

use shard::Shard;

#[derive(Clone)]
pub(crate) struct FetchSessions(Rc<Budget>);

struct Budget {
    shard: Rc<Shard>,
    used_bytes: Cell<usize>,
    used_optional_bytes: Cell<usize>,
    last_number: Cell<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SessionKind {
    Fetch,
    Share,
    /// Memory that the broker can do without, because it only saves processor time. It holds fetch sessions that the
    /// broker keeps although the client has not asked for one, and records that shards deliver to a consumer's
    /// connection ahead of its next fetch.
    Optional,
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
        shard.cx.metrics.feed_memory_max.set_size(shard.cx.memory.fetch_feeds);
        FetchSessions(Rc::new(Budget {
            shard,
            used_bytes: Cell::new(0),
            used_optional_bytes: Cell::new(0),
            last_number: Cell::new(0),
        }))
    }

    /// `None`: the budget has no room.
    pub(crate) fn admit(&self, kind: SessionKind, bytes: usize) -> Option<SessionMemory> {
        self.exchange(kind, 0, bytes).then(|| {
            self.count(kind, 1);
            SessionMemory { sessions: self.clone(), kind, bytes }
        })
    }

    /// The free bytes in the budget for [`SessionKind::Optional`].
    pub(crate) fn free_optional_bytes(&self) -> usize {
        self.bytes_max(SessionKind::Optional).saturating_sub(self.0.used_optional_bytes.get())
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
            SessionKind::Optional => {}
        }
    }

    fn exchange(&self, kind: SessionKind, returned_bytes: usize, taken_bytes: usize) -> bool {
        let metrics = &self.0.shard.cx.metrics;
        let (used_bytes, gauge) = match kind {
            SessionKind::Fetch | SessionKind::Share => (&self.0.used_bytes, &metrics.session_memory),
            SessionKind::Optional => (&self.0.used_optional_bytes, &metrics.feed_memory),
        };
        let used = used_bytes.get() - returned_bytes + taken_bytes;
        if used > self.bytes_max(kind) && taken_bytes > returned_bytes {
            self.on_declined(kind);
            return false;
        }
        used_bytes.set(used);
        gauge.set_size(used);
        true
    }

    fn bytes_max(&self, kind: SessionKind) -> usize {
        let max = self.0.shard.cx.memory.fetch_sessions;
        match kind {
            SessionKind::Share => max,
            SessionKind::Fetch => max - max / 8,
            SessionKind::Optional => self.0.shard.cx.memory.fetch_feeds,
        }
    }

    fn on_declined(&self, kind: SessionKind) {
        let cx = &self.0.shard.cx;
        let (name, result) = match kind {
            SessionKind::Fetch => ("fetch", "goes on with full fetches, which take more processor time"),
            SessionKind::Share => ("share", "gets no records from this broker, and keeps trying"),
            SessionKind::Optional => return,
        };
        cx.metrics.fetch_sessions_declined.add((kind == SessionKind::Fetch).into());
        let max = cx.memory.fetch_sessions;
        let what = format_args!(
            "a {name} session is declined: the memory budget \"fetch_sessions\" of {max} bytes has no room for it. \
             The consumer {result}. Give the broker more memory"
        );
        cx.budgets.on_refused("fetch_sessions", what);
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
