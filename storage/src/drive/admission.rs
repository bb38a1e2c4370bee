//! Admits the waiting claims of all shards while the budget has room. Pure: callers pass the time in.
//!
//! *Invariants*: a claim is admitted while the bytes in flight are below the budget, even if it then exceeds the budget.
//! So no claim is too large. A measurement holds the other claims back for a limited time. Background work holds a flood
//! back for a limited time.
//! *Not here*: the size of the budget (`budget`), the order (`queue`).

use std::collections::{BTreeMap, BTreeSet};
use std::task::{Poll, Waker};
use std::time::Duration;

use model::{Monotonic, ShardId};

use super::Work;
use super::budget::{Budget, Operation, Producers, Queue};
use super::queue::{ClaimId, FairQueue, Waiting};
use super::work::PIECE_BYTES;

/// How long a measurement or a flood waits for claims that do not end. A shard that stalls keeps its claims, and so does
/// a read that hangs.
pub const CLAIM_PATIENCE: Duration = Duration::from_millis(500);
const MEASUREMENT_PATIENCE_MAX: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct Admission {
    budget: Budget,
    queue: FairQueue,
    admitted: BTreeMap<u64, Admitted>,
    in_flight_bytes: usize,
    /// The number of the admitted claim that has had no other beside it so far.
    alone: Option<u64>,
    measurement: Option<Measurement>,
    last_number: u64,
    stopped_shards: BTreeSet<usize>,
}

struct Admitted {
    shard: ShardId,
    work: Work,
    since: Monotonic,
    queue: Queue,
    bytes: usize,
    in_flight_bytes: usize,
}

/// A claim that waits until nothing is in flight, and then runs alone, to measure its class's unloaded time.
#[derive(Clone, Copy)]
struct Measurement {
    id: ClaimId,
    deadline: Monotonic,
}

impl Admission {
    pub(super) fn add(&mut self, shard: ShardId, work: Work, bytes: usize) -> ClaimId {
        self.last_number += 1;
        let id = ClaimId { work, number: self.last_number };
        if !self.stopped_shards.contains(&shard.0) {
            self.queue.push(Waiting { id, shard, bytes, waker: None });
        }
        id
    }

    /// Returns the wakers of the claims that are admitted now, and whether a flood must wait or got less than it asked for.
    pub(super) fn admit(&mut self, now: Monotonic, producers: Producers) -> (Vec<Waker>, bool) {
        let mut wakers = Vec::new();
        let mut is_flood_cut = false;
        loop {
            let is_long = producers == Producers::Absent || self.queue.first_of(Work::Flood).is_some();
            let queue = if is_long { Queue::Long } else { Queue::Short };
            let Some((id, bytes)) = self.next(now, queue) else { break };
            let Waiting { shard, waker, bytes: wanted, .. } = self.queue.take_turn(id, bytes);
            is_flood_cut |= id.work == Work::Flood && bytes < wanted;
            self.alone = (self.admitted.is_empty() && bytes == least_bytes(id.work, wanted)).then_some(id.number);
            self.in_flight_bytes += bytes;
            self.admitted.insert(
                id.number,
                Admitted { shard, work: id.work, since: now, queue, bytes, in_flight_bytes: self.in_flight_bytes },
            );
            wakers.extend(waker);
        }
        (wakers, is_flood_cut || self.queue.first_of(Work::Flood).is_some())
    }

    /// The claim that may begin now, and the bytes that it gets.
    fn next(&mut self, now: Monotonic, queue: Queue) -> Option<(ClaimId, usize)> {
        if let Some(late) = self.measurement.take_if(|measurement| now >= measurement.deadline) {
            self.budget.postpone_measurement(late.id.work, now);
        }
        let is_stuck = |claim: &Admitted| claim.work != Work::Flood && now.since(claim.since) >= CLAIM_PATIENCE;
        if let Some(flood) = self.queue.first_of(Work::Flood)
            && !self.admitted.is_empty()
            && self.admitted.values().all(is_stuck)
        {
            return Some((flood.id, flood.bytes.min(self.budget.bytes(queue).max(PIECE_BYTES))));
        }
        let &Waiting { id, bytes, .. } = self.queue.next()?;
        if self.measurement.is_none() && self.budget.is_measurement_due(id.work, now) {
            // On a slow drive, the claims in flight need longer than the usual patience.
            let patience = (2 * self.budget.latest_time(id.work)).clamp(CLAIM_PATIENCE, MEASUREMENT_PATIENCE_MAX);
            self.measurement = Some(Measurement { id, deadline: now.after(patience) });
        }
        if let Some(Measurement { id, .. }) = self.measurement {
            let claim = self.queue.get_mut(id).filter(|_| self.admitted.is_empty())?;
            return Some((id, least_bytes(id.work, claim.bytes)));
        }
        let budget_bytes = self.budget.bytes(queue);
        let room_bytes = budget_bytes.saturating_sub(self.in_flight_bytes);
        // A flood in small groups would spend the drive on operations and commits.
        let offered_bytes = if id.work == Work::Flood { room_bytes.max(budget_bytes / 2) } else { room_bytes };
        (room_bytes > 0 || self.admitted.is_empty())
            .then(|| (id, offered_bytes.clamp(least_bytes(id.work, bytes), bytes)))
    }

    pub(super) fn budget(&self) -> &Budget {
        &self.budget
    }

    /// Returns the bytes that the claim may transfer, once it is admitted. A stopped shard's claims have no limit.
    pub(super) fn poll(&mut self, id: ClaimId, waker: &Waker) -> Poll<usize> {
        match self.queue.get_mut(id) {
            Some(waiting) => {
                waiting.waker = Some(waker.clone());
                Poll::Pending
            }
            None => Poll::Ready(self.admitted.get(&id.number).map_or(usize::MAX, |claim| claim.bytes)),
        }
    }

    /// The work of an admitted claim has taken `time`. Returns the bytes of the claim.
    pub(super) fn on_ended(&mut self, now: Monotonic, id: ClaimId, time: Duration, producers: Producers) -> usize {
        let Some(&Admitted { queue, bytes, in_flight_bytes, .. }) = self.admitted.get(&id.number) else { return 0 };
        let (work, was_alone) = (id.work, self.alone == Some(id.number));
        self.budget.on_ended(now, &Operation { work, queue, bytes, in_flight_bytes, time, was_alone }, producers);
        bytes
    }

    pub(super) fn remove(&mut self, id: ClaimId) {
        self.queue.remove(id);
        self.in_flight_bytes -= self.admitted.remove(&id.number).map_or(0, |claim| claim.bytes);
        self.measurement.take_if(|measurement| measurement.id == id);
    }

    /// Removes a stopped shard's claims. Its later claims are admitted at once, and take none of the budget. Returns
    /// the wakers of the removed claims.
    pub(super) fn remove_shard(&mut self, shard: ShardId) -> Vec<Waker> {
        self.stopped_shards.insert(shard.0);
        self.measurement = None;
        self.admitted.retain(|_, claim| claim.shard != shard);
        self.in_flight_bytes = self.admitted.values().map(|claim| claim.bytes).sum();
        self.queue.remove_shard(shard).into_iter().filter_map(|claim| claim.waker).collect()
    }
}

fn least_bytes(work: Work, wanted_bytes: usize) -> usize {
    if work.is_divisible() { wanted_bytes.min(PIECE_BYTES) } else { wanted_bytes }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two shards flood a drive without a limit on its rate, whose operations take 800 ms from `slow_ms` on. An operation
    /// beside another waits for that one's commit too. Returns the MiB of the 5 s that begin 10 s after `slow_ms`.
    fn flood(slow_ms: u64, has_other_work: bool) -> usize {
        const WANTED_BYTES: usize = 8 << 20;
        let mut admission = Admission::default();
        let mut other = has_other_work.then(|| admission.add(ShardId(0), Work::WriteBack, 1));
        admission.admit(Monotonic(0), Producers::Absent);
        let mut claims = [0, 1].map(|shard| (admission.add(ShardId(shard), Work::Flood, WANTED_BYTES), None));
        let mut late_bytes = 0;
        for ms in 0..slow_ms + 15_000 {
            let now = Monotonic(0).after(Duration::from_millis(ms));
            other.take_if(|_| ms == 800).into_iter().for_each(|id| admission.remove(id));
            admission.admit(now, Producers::Absent);
            for (shard, (id, running)) in claims.iter_mut().enumerate() {
                match *running {
                    None if admission.poll(*id, Waker::noop()).is_ready() => {
                        let time_ms = if admission.admitted.len() == 1 { 800 } else { 900 + 100 * shard as u64 };
                        *running = Some((ms, if ms < slow_ms { 2 } else { time_ms }));
                    }
                    Some((begun_ms, time_ms)) if ms == begun_ms + time_ms => {
                        let bytes = admission.on_ended(now, *id, Duration::from_millis(time_ms), Producers::Absent);
                        late_bytes += if ms >= slow_ms + 10_000 { bytes } else { 0 };
                        admission.remove(*id);
                        (*id, *running) = (admission.add(ShardId(shard), Work::Flood, WANTED_BYTES), None);
                    }
                    _ => {}
                }
            }
        }
        late_bytes >> 20
    }

    #[test]
    fn a_flood_reaches_its_rate_on_a_drive_that_is_slow_or_becomes_so() {
        let mib = [flood(0, false), flood(0, true), flood(5_000, false)];
        assert!(mib.iter().all(|mib| *mib >= 64), "{mib:?}");
    }
}
