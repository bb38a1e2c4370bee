//! Admits the background work of all shards to a drive, up to a limit of bytes in flight.
//!
//! *Invariants*: the claims of each kind of work are admitted in order. More urgent kinds come first, but every kind
//! can always use a quarter of the limit, so that none starves. A claim is admitted while the bytes in flight are below
//! the limit, even if it then exceeds the limit. So no claim is too large.
//! *Not here*: the limit (`gauge`).

use std::collections::{BTreeMap, BTreeSet};
use std::task::{Poll, Waker};

use model::ShardId;

/// Each kind of background work may always have a quarter of the limit in flight, however busy the other kinds are.
const GUARANTEED_SHARE_DIVISOR: usize = 4;

/// The kinds of background work, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackgroundWork {
    /// Writes of journalled batches to their logs' own files, which let the journal reuse its space.
    WriteBack,
    /// Reads for consumers, followers and uploads, and the writes that fill a new journal with zeros.
    Transfer,
    /// Writes of logs' producer snapshots and leader epochs, and the reads and writes of compaction, scrubbing and
    /// repair.
    Upkeep,
}

#[derive(Clone, Copy)]
pub(super) struct ClaimId {
    kind: BackgroundWork,
    claim_number: u64,
}

/// How much of the budget background work has used since the gauge last adjusted the limit.
#[derive(Default)]
pub(super) struct BudgetUsage {
    pub(super) peak_bytes_in_flight: usize,
    pub(super) has_any_claim_waited: bool,
}

#[derive(Default)]
pub(super) struct Budget {
    queues_by_kind: [ClaimQueue; 3],
    last_claim_number: u64,
    usage: BudgetUsage,
    stopped_shards: BTreeSet<usize>,
}

#[derive(Default)]
struct ClaimQueue {
    waiting: BTreeMap<u64, QueuedClaim>,
    admitted: BTreeMap<u64, QueuedClaim>,
    admitted_bytes: usize,
}

struct QueuedClaim {
    shard: ShardId,
    bytes: usize,
    waker: Option<Waker>,
}

impl Budget {
    pub(super) fn queue_claim(&mut self, shard: ShardId, kind: BackgroundWork, bytes: usize) -> ClaimId {
        self.last_claim_number += 1;
        if !self.stopped_shards.contains(&shard.0) {
            self.queues_by_kind[kind as usize]
                .waiting
                .insert(self.last_claim_number, QueuedClaim { shard, bytes, waker: None });
        }
        ClaimId { kind, claim_number: self.last_claim_number }
    }

    /// Admits waiting claims while the bytes in flight are below `limit_bytes`. Returns the wakers of the tasks whose
    /// claims were admitted.
    pub(super) fn admit_claims(&mut self, limit_bytes: usize) -> Vec<Waker> {
        let mut total_bytes: usize = self.queues_by_kind.iter().map(|queue| queue.admitted_bytes).sum();
        let mut wakers = Vec::new();
        for queue in &mut self.queues_by_kind {
            while (total_bytes < limit_bytes || queue.admitted_bytes < limit_bytes / GUARANTEED_SHARE_DIVISOR)
                && let Some((claim_number, mut entry)) = queue.waiting.pop_first()
            {
                total_bytes += entry.bytes;
                queue.admitted_bytes += entry.bytes;
                wakers.extend(entry.waker.take());
                queue.admitted.insert(claim_number, entry);
            }
            self.usage.has_any_claim_waited |= !queue.waiting.is_empty();
        }
        self.usage.peak_bytes_in_flight = self.usage.peak_bytes_in_flight.max(total_bytes);
        wakers
    }

    pub(super) fn poll(&mut self, id: ClaimId, waker: &Waker) -> Poll<()> {
        let Some(entry) = self.queues_by_kind[id.kind as usize].waiting.get_mut(&id.claim_number) else {
            return Poll::Ready(());
        };
        entry.waker = Some(waker.clone());
        Poll::Pending
    }

    pub(super) fn remove(&mut self, id: ClaimId) {
        let queue = &mut self.queues_by_kind[id.kind as usize];
        queue.waiting.remove(&id.claim_number);
        queue.admitted_bytes -= queue.admitted.remove(&id.claim_number).map_or(0, |entry| entry.bytes);
    }

    /// Removes a stopped shard's claims. Its later claims are admitted at once, and take none of the budget. Returns
    /// the wakers of the removed claims.
    pub(super) fn remove_shard(&mut self, shard: ShardId) -> Vec<Waker> {
        self.stopped_shards.insert(shard.0);
        let mut wakers = Vec::new();
        for queue in &mut self.queues_by_kind {
            let waiting = queue.waiting.extract_if(.., |_, entry| entry.shard == shard);
            wakers.extend(waiting.filter_map(|(_, entry)| entry.waker));
            queue.admitted.retain(|_, entry| entry.shard != shard);
            queue.admitted_bytes = queue.admitted.values().map(|entry| entry.bytes).sum();
        }
        wakers
    }

    pub(super) fn take_usage(&mut self) -> BudgetUsage {
        std::mem::take(&mut self.usage)
    }
}
