//! Locks records that have been read, the lowest offsets first.
//!
//! *Invariants*: only offsets of the read are locked or finished, whatever has changed since the read began.
//! *Not here*: which records are delivered apart from others because they keep failing (`suspects`).

use std::ops::Range;

use model::Monotonic;

use super::suspects::PoisonSuspicion;
use super::{Queue, Span, count, join};
use crate::{AcquireMode, Delivery, Holder};

/// Who asks for records in one share fetch, and the limits for all that it gets from this queue.
#[derive(Clone, Copy, Debug)]
pub struct Demand {
    pub holder: Holder,
    pub mode: AcquireMode,
    /// The most records that the client has asked for.
    pub records_max: usize,
    /// The most records that the broker lets this fetch lock. Unlike `records_max`, it is a strict limit even in the
    /// batch-optimized acquire mode.
    pub allowance: usize,
    /// Whether the response has no records of other partitions so far.
    pub is_first: bool,
}

/// The records that one share fetch has locked in one partition, over one or more reads of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Grant {
    /// The locked records, in the order of their offsets.
    pub deliveries: Vec<Delivery>,
    record_count: usize,
    /// Set if the locked records have failed so often that they are delivered apart from others. The first locked
    /// record decides this field and `suspected_records_max`.
    poison_suspicion: Option<PoisonSuspicion>,
    suspected_records_max: usize,
}

impl Grant {
    pub fn record_count(&self) -> usize {
        self.record_count
    }

    /// Whether the share fetch's response must have no records of other partitions, because a locked record has failed
    /// so often that it may be a poison record.
    pub fn excludes_other_partitions(&self) -> bool {
        self.poison_suspicion.is_some_and(|it| it.excludes_other_partitions)
    }

    fn end_offset(&self) -> i64 {
        self.deliveries.last().map_or(i64::MIN, |last| last.offsets.end)
    }
}

impl Queue {
    /// The first offset that a share fetch can lock; `None` if no record awaits redelivery and the limit on locked
    /// records is reached.
    pub fn next_offset(&self) -> Option<i64> {
        self.lockable_spans_from(i64::MIN, self.free_locks()).next().map(|span| span.offsets.start)
    }

    /// The offset at which the next read for `grant` begins; `None` if the grant can take no more records.
    pub fn next_read_offset(&self, demand: Demand, grant: &Grant) -> Option<i64> {
        let next = self.lockable_spans_from(grant.end_offset(), self.free_locks()).next()?;
        (self.records_that_fit(demand, grant, &next) > 0).then_some(next.offsets.start)
    }

    /// How many offsets below `end_offset` could be locked now.
    pub fn available(&self, end_offset: i64) -> usize {
        let below_end = |span: Span| count(&(span.offsets.start..span.offsets.end.min(end_offset)));
        self.lockable_spans_from(i64::MIN, self.free_locks()).map(below_end).sum()
    }

    /// Locks available records in the offset range `read`, which was just read from the log, and adds them to `grant`.
    /// `batches` has the offset ranges of the batches in `read` that consumers may get, in order. Offsets of `read`
    /// outside those batches are marked as finished, and are never delivered.
    pub fn acquire(
        &mut self,
        now: Monotonic,
        demand: Demand,
        read: Range<i64>,
        batches: &[Range<i64>],
        grant: &mut Grant,
    ) {
        let lock = Some(self.lock_for(demand.holder, now));
        let mut free_locks = self.free_locks();
        let mut from = read.start.max(grant.end_offset());
        loop {
            let next = self.lockable_spans_from(from, free_locks).next();
            let Some(next) = next.filter(|it| it.offsets.start < read.end) else { break };
            let start = next.offsets.start;
            let batch = batches.get(batches.partition_point(|batch| batch.end <= start));
            let Some(batch) = batch.filter(|batch| batch.start <= start) else {
                from = batch.map_or(read.end, |batch| batch.start.min(read.end));
                self.skip(start..from);
                continue;
            };
            let room = self.records_that_fit(demand, grant, &next);
            if room == 0 {
                break;
            }
            if grant.record_count == 0 {
                grant.poison_suspicion = self.poison_suspicion(&next);
                grant.suspected_records_max = room;
                if grant.poison_suspicion.is_some() {
                    self.suspects_max = self.suspects_to_halve(&next);
                } else if self.suspects_max > 0 && self.spans.iter().all(|it| self.poison_suspicion(it).is_none()) {
                    self.suspects_max = 0;
                }
            }
            let records = room.min(count(&(start..next.offsets.end.min(batch.end).min(read.end))));
            let offsets = start..start + records as i64;
            let locked = Span { lock, ..Span::new(offsets.clone(), next.deliveries) };
            if start == self.end_offset {
                self.spans.push(locked);
                self.end_offset = offsets.end;
                free_locks -= records;
            } else {
                let index = self.isolate(&offsets).start;
                debug_assert!(self.spans[index].lock.is_none(), "{offsets:?} is locked by two sessions");
                self.spans[index] = locked;
            }
            from = offsets.end;
            grant.record_count += records;
            grant.deliveries.push(Delivery { offsets, count: next.deliveries.saturating_add(1) });
        }
        grant.deliveries.dedup_by(|next, one| one.count == next.count && join(&mut one.offsets, &next.offsets));
        self.normalize();
    }

    /// How many more records of one batch may be added to `grant`, if they have failed as often and in the same way as
    /// those of `next`.
    fn records_that_fit(&self, demand: Demand, grant: &Grant, next: &Span) -> usize {
        let wanted = demand.records_max.min(demand.allowance).saturating_sub(grant.record_count);
        let poison_suspicion = self.poison_suspicion(next);
        if wanted == 0 || grant.record_count > 0 && poison_suspicion != grant.poison_suspicion {
            return 0;
        }
        match poison_suspicion {
            None if demand.mode == AcquireMode::BatchOptimized => demand.allowance - grant.record_count,
            None => wanted,
            Some(_) if grant.record_count > 0 => wanted.min(grant.suspected_records_max - grant.record_count),
            Some(PoisonSuspicion { excludes_other_partitions: true, .. }) if !demand.is_first => 0,
            Some(PoisonSuspicion { fetch_size_halvings, .. }) => {
                self.suspects_to_halve(next).min(demand.records_max).unbounded_shr(fetch_size_halvings).clamp(1, wanted)
            }
        }
    }

    /// The number of records of which a fetch that begins with the suspected span `next` gets a half, a quarter and so on.
    fn suspects_to_halve(&self, next: &Span) -> usize {
        let suspicion = self.poison_suspicion(next);
        let alike =
            self.lockable_spans_from(next.offsets.start, 0).take_while(|it| self.poison_suspicion(it) == suspicion);
        alike.map(|span| count(&span.offsets)).sum::<usize>().max(self.suspects_max)
    }

    fn free_locks(&self) -> usize {
        self.config.locks_max.saturating_sub(self.unfinished())
    }

    /// The ranges of records from offset `from` on that can be locked. Unlocked records that were delivered before come
    /// first. Up to `free_locks` records that were never delivered follow, unless `from` lies beyond the first of
    /// those, which would leave a gap.
    fn lockable_spans_from(&self, from: i64, free_locks: usize) -> impl Iterator<Item = Span> {
        let released = self.spans[self.index_of(from)..].iter().filter(|span| span.lock.is_none());
        let new = self.end_offset..self.end_offset.saturating_add(free_locks as i64);
        released
            .map(move |span| Span { offsets: span.offsets.start.max(from)..span.offsets.end, ..*span })
            .chain((from <= new.start && !new.is_empty()).then_some(Span::new(new, 0)))
    }

    /// Finishes offsets that have no record to deliver. Locked ones stay with their holders.
    fn skip(&mut self, offsets: Range<i64>) {
        let indexes = self.isolate(&offsets);
        self.changes += self.spans.extract_if(indexes, |span| span.lock.is_none()).count() as u64;
        self.skip_to(offsets.end);
    }
}
