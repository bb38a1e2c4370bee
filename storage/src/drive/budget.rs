//! Admits the background work of all shards to a drive, up to a limit of bytes in flight.
//!
//! *Invariants*: each lane admits its claims in order. Earlier lanes come first, but every lane can always use a quarter
//! of the limit, so that none starves. A claim is admitted while the bytes in flight are below the limit, even if it
//! then exceeds the limit. So no claim is too large.
//! *Not here*: the limit (`gauge`).

use std::collections::{BTreeMap, BTreeSet};
use std::task::{Poll, Waker};

use model::ShardId;

/// Each lane can always have the limit divided by this number in flight, however busy the other lanes are.
const ASSURED_PARTS: usize = 4;

/// The kinds of background work, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// Writes of journalled batches to their logs' own files, which let the journal reuse its space.
    WriteBack,
    /// Reads for consumers, followers and uploads, and the writes that fill a new journal with zeros.
    Transfer,
    /// Saves, compaction, scrubbing and repair.
    Upkeep,
}

/// Identifies a claim in the [`Budget`].
#[derive(Clone, Copy)]
pub(super) struct Ticket {
    lane: Lane,
    number: u64,
}

/// How much of the budget background work has used since the gauge last adjusted the limit.
#[derive(Default)]
pub(super) struct Demand {
    /// The most bytes of background work that were in flight at once.
    pub(super) peak_bytes: usize,
    /// Whether any claim had to wait for the budget.
    pub(super) has_waited: bool,
}

#[derive(Default)]
pub(super) struct Budget {
    lanes: [Queue; 3],
    next_number: u64,
    demand: Demand,
    stopped_shards: BTreeSet<usize>,
}

#[derive(Default)]
struct Queue {
    waiting: BTreeMap<u64, Entry>,
    admitted: BTreeMap<u64, Entry>,
    admitted_bytes: usize,
}

struct Entry {
    shard: ShardId,
    bytes: usize,
    waker: Option<Waker>,
}

impl Budget {
    pub(super) fn queue(&mut self, shard: ShardId, lane: Lane, bytes: usize) -> Ticket {
        self.next_number += 1;
        if !self.stopped_shards.contains(&shard.0) {
            self.lanes[lane as usize].waiting.insert(self.next_number, Entry { shard, bytes, waker: None });
        }
        Ticket { lane, number: self.next_number }
    }

    /// Admits the claims that fit, and returns the wakers of the tasks that wait for them.
    pub(super) fn admit(&mut self, limit_bytes: usize) -> Vec<Waker> {
        let mut total_bytes: usize = self.lanes.iter().map(|lane| lane.admitted_bytes).sum();
        let mut wakers = Vec::new();
        for lane in &mut self.lanes {
            while (total_bytes < limit_bytes || lane.admitted_bytes < limit_bytes / ASSURED_PARTS)
                && let Some((number, mut entry)) = lane.waiting.pop_first()
            {
                total_bytes += entry.bytes;
                lane.admitted_bytes += entry.bytes;
                wakers.extend(entry.waker.take());
                lane.admitted.insert(number, entry);
            }
            self.demand.has_waited |= !lane.waiting.is_empty();
        }
        self.demand.peak_bytes = self.demand.peak_bytes.max(total_bytes);
        wakers
    }

    pub(super) fn poll(&mut self, ticket: Ticket, waker: &Waker) -> Poll<()> {
        let Some(entry) = self.lanes[ticket.lane as usize].waiting.get_mut(&ticket.number) else {
            return Poll::Ready(());
        };
        entry.waker = Some(waker.clone());
        Poll::Pending
    }

    pub(super) fn remove(&mut self, ticket: Ticket) {
        let lane = &mut self.lanes[ticket.lane as usize];
        lane.waiting.remove(&ticket.number);
        lane.admitted_bytes -= lane.admitted.remove(&ticket.number).map_or(0, |entry| entry.bytes);
    }

    /// Removes a stopped shard's claims. Its later claims are admitted at once, and take none of the budget. Returns
    /// the wakers of the removed claims.
    pub(super) fn remove_shard(&mut self, shard: ShardId) -> Vec<Waker> {
        self.stopped_shards.insert(shard.0);
        let mut wakers = Vec::new();
        for lane in &mut self.lanes {
            let waiting = lane.waiting.extract_if(.., |_, entry| entry.shard == shard);
            wakers.extend(waiting.filter_map(|(_, entry)| entry.waker));
            lane.admitted.retain(|_, entry| entry.shard != shard);
            lane.admitted_bytes = lane.admitted.values().map(|entry| entry.bytes).sum();
        }
        wakers
    }

    pub(super) fn take_demand(&mut self) -> Demand {
        std::mem::take(&mut self.demand)
    }
}
