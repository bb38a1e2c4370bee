//! Tracks fetch requests that found too little data and are waiting for the high watermark to advance. Each advance
//! wakes them once; there is no polling.
//!
//! *Which core*: the leader's shard. *Not here*: deadlines; a fetch spans partitions, so its own task keeps them.

use std::collections::BTreeMap;

/// Identifies a waiting fetch within its shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FetchTicket(pub u64);

/// The fetches parked at one partition.
#[derive(Debug, Default)]
pub(crate) struct FetchWaiters {
    parked: BTreeMap<FetchTicket, i64>,
}

impl FetchWaiters {
    /// Wakes `ticket` when the high watermark passes `offset`.
    pub(crate) fn park(&mut self, ticket: FetchTicket, offset: i64) {
        self.parked.entry(ticket).and_modify(|known| *known = offset.min(*known)).or_insert(offset);
    }

    /// Forgets `ticket`: it was answered, or its client is gone.
    pub(crate) fn unpark(&mut self, ticket: FetchTicket) {
        self.parked.remove(&ticket);
    }

    /// Calls `wake` for each fetch whose offset the high watermark has passed. The fetches stay parked until
    /// [`FetchWaiters::unpark`].
    pub(crate) fn on_high_watermark(&self, reached: i64, mut wake: impl FnMut(FetchTicket)) {
        self.parked.iter().filter(|(_, offset)| **offset < reached).for_each(|(ticket, _)| wake(*ticket));
    }

    /// Wakes every fetch, for example because the leadership was lost or the log is offline.
    pub(crate) fn wake_all(&self, mut wake: impl FnMut(FetchTicket)) {
        self.parked.keys().for_each(|ticket| wake(*ticket));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_fetches_below_the_high_watermark_wake() {
        let mut waiters = FetchWaiters::default();
        waiters.park(FetchTicket(1), 5);
        waiters.park(FetchTicket(2), 6);
        let mut woken = Vec::new();
        waiters.on_high_watermark(6, |t| woken.push(t.0));
        assert_eq!(woken, [1]);
        waiters.unpark(FetchTicket(1));
        waiters.on_high_watermark(7, |t| woken.push(t.0));
        assert_eq!(woken, [1, 2]);
    }
}
