//! Locks records that have been read, the lowest offsets first.
//!
//! *Invariants*: only offsets of the read are locked or finished, whatever has changed since the read began.
//! *Why* records that have failed often are delivered apart, and alone the last time: a record that crashes its consumer
//! would otherwise take its neighbours to the delivery limit.

use std::ops::Range;

use model::Monotonic;

use super::{Queue, Span, count, join};
use crate::{AcquireMode, Delivery, Holder};

#[derive(Clone, Copy, Debug)]
pub struct Demand {
    pub holder: Holder,
    pub mode: AcquireMode,
    /// The client's limit.
    pub records_max: usize,
    /// The broker's limit, which holds in both modes.
    pub allowance: usize,
    /// Whether the response has no other records so far.
    pub is_first: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Grant {
    pub deliveries: Vec<Delivery>,
    /// The response must get no further records.
    pub is_alone: bool,
}

impl Queue {
    /// Where the next read begins; `None`: all locks are taken.
    pub fn next_offset(&self) -> Option<i64> {
        self.available_from(i64::MIN, self.free_locks()).next().map(|(offsets, _)| offsets.start)
    }

    /// How many offsets below `end_offset` could be locked now.
    pub fn available(&self, end_offset: i64) -> usize {
        self.available_from(i64::MIN, self.free_locks()).map(|(it, _)| count(&(it.start..it.end.min(end_offset)))).sum()
    }

    /// `batches` are the offsets of the batches in `read` that consumers may get, in order. The other offsets of `read`
    /// are finished without a delivery.
    pub fn acquire(&mut self, now: Monotonic, demand: Demand, read: Range<i64>, batches: &[Range<i64>]) -> Grant {
        let (mut grant, mut taken, mut free_locks, mut from) = (Grant::default(), 0, self.free_locks(), read.start);
        let lock = Some(self.lock_for(demand.holder, now));
        while !grant.is_alone {
            let next = self.available_from(from, free_locks).next();
            let Some((available, deliveries)) = next.filter(|(it, _)| it.start < read.end) else { break };
            let start = available.start;
            let batch = batches.get(batches.partition_point(|batch| batch.end <= start));
            let Some(batch) = batch.filter(|batch| batch.start <= start) else {
                from = batch.map_or(read.end, |batch| batch.start.min(read.end));
                self.skip(start..from);
                continue;
            };
            let wanted = demand.records_max.min(demand.allowance).saturating_sub(taken);
            let suspects_max = self.suspects_max(deliveries, count(&available).min(wanted));
            if wanted == 0 || suspects_max.is_some() && (taken > 0 || !demand.is_first) {
                break;
            }
            let room = suspects_max.unwrap_or(match demand.mode {
                AcquireMode::BatchOptimized => demand.allowance - taken,
                AcquireMode::RecordLimit => wanted,
            });
            let records = room.min(count(&(start..available.end.min(batch.end).min(read.end))));
            let offsets = start..start + records as i64;
            if start == self.end_offset {
                self.spans.push(Span { offsets: offsets.clone(), deliveries, lock });
                (self.end_offset, free_locks) = (offsets.end, free_locks - records);
            } else {
                let index = self.isolate(&offsets).start;
                self.spans[index].lock = lock;
            }
            (from, taken, grant.is_alone) = (offsets.end, taken + records, suspects_max.is_some());
            grant.deliveries.push(Delivery { offsets, count: deliveries + 1 });
        }
        grant.deliveries.dedup_by(|next, one| one.count == next.count && join(&mut one.offsets, &next.offsets));
        self.normalize();
        grant
    }

    fn free_locks(&self) -> usize {
        self.config.locks_max.saturating_sub(self.unfinished())
    }

    /// The offsets that can be locked, with their numbers of deliveries. New offsets are taken only in order.
    fn available_from(&self, from: i64, free_locks: usize) -> impl Iterator<Item = (Range<i64>, u16)> {
        let released = self.spans[self.index_of(from)..].iter().filter(|span| span.lock.is_none());
        let new = self.end_offset..self.end_offset.saturating_add(free_locks as i64);
        released
            .map(move |span| (span.offsets.start.max(from)..span.offsets.end, span.deliveries))
            .chain((from <= new.start && !new.is_empty()).then_some((new, 0)))
    }

    /// How many of `records` are delivered together, if they have failed so often that they are delivered apart.
    fn suspects_max(&self, deliveries: u16, records: usize) -> Option<usize> {
        let halvings = deliveries.checked_sub(self.config.delivery_limit.div_ceil(2))? + 1;
        let is_last = deliveries + 1 >= self.config.delivery_limit;
        Some(if is_last { 1 } else { records.unbounded_shr(halvings.into()).max(1) })
    }

    /// Finishes offsets that have no record to deliver. Locked ones stay with their holders.
    fn skip(&mut self, offsets: Range<i64>) {
        let indexes = self.isolate(&offsets);
        self.changes += self.spans.extract_if(indexes, |span| span.lock.is_none()).count() as u64;
        self.skip_to(offsets.end);
    }
}
