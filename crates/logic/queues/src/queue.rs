//! The state of one group's records in one partition.
//!
//! *Invariants*: spans are ordered, disjoint, not empty and below the end offset. They are unrelated to batches. Every
//! other offset below the end is finished. No change is ever undone.
//! *Why* the limit of locks counts unfinished records, not the distance from the first: one slow record would otherwise
//! stop its partition.

mod acquire;
mod suspects;

use std::ops::Range;
use std::time::Duration;

use model::Monotonic;
use model::injected::ShareFaults;
use model::share::{Ancestor, Progress, ShareConfig, Unfinished};

use crate::{Acknowledgement, Holder, Verdict};
pub use acquire::{Demand, Grant};
use suspects::ConsumerBehavior;

/// How many pauses prolong a lock. A client that fetches ahead acknowledges only after several. But one that is always
/// throttled must not hold a record for ever.
const PAUSES_MAX: u8 = 4;

#[derive(Clone, Debug)]
pub struct Queue {
    spans: Vec<Span>,
    /// No record from here on has been delivered.
    end_offset: i64,
    log_start_offset: i64,
    changes: u64,
    tally: Tally,
    consumer_behavior: ConsumerBehavior,
    /// The most suspected records that have waited together since there were none. Fetches get halves of this number,
    /// because halves of those that are left would shrink twice as fast.
    suspects_max: usize,
    config: ShareConfig,
    injected: ShareFaults,
}

/// Neighbouring unfinished records in the same state.
#[derive(Clone, Debug)]
struct Span {
    offsets: Range<i64>,
    /// Those that have ended.
    deliveries: u16,
    delivery_end: DeliveryEnd,
    lock: Option<Lock>,
}

/// How the latest delivery of a record has ended. It is kept only in memory, so a new leader does not know it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DeliveryEnd {
    /// This leader has got no acknowledgement for the delivery, so the record may have crashed its consumer.
    Unanswered,
    Released,
    /// The delivery was the last one that the delivery limit allowed at that time.
    Exhausted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Lock {
    holder: Holder,
    until: Monotonic,
    pauses: u8,
}

/// What has happened to records since [`Queue::take_tally`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    pub accepted: usize,
    pub rejected: usize,
    pub expired: usize,
    pub given_up: Vec<Range<i64>>,
}

/// An acknowledgement names a record that its session does not hold, or names it out of order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotHeld;

fn count(offsets: &Range<i64>) -> usize {
    usize::try_from(offsets.end - offsets.start).unwrap_or(0)
}

impl Span {
    fn new(offsets: Range<i64>, deliveries: u16) -> Span {
        Span { offsets, deliveries, delivery_end: DeliveryEnd::Unanswered, lock: None }
    }

    /// Unlocks the records, and counts their delivery. The delivery limit is applied only here, so a record that waits
    /// while the limit is lowered gets one more delivery.
    fn end_delivery(&mut self, delivery_end: DeliveryEnd, delivery_limit: u16) {
        self.lock = None;
        self.deliveries = self.deliveries.saturating_add(1);
        self.delivery_end = if self.deliveries < delivery_limit { delivery_end } else { DeliveryEnd::Exhausted };
    }

    /// [`Queue::normalize`] then removes the span.
    fn finish(&mut self) -> usize {
        let finished = count(&self.offsets);
        self.offsets.start = self.offsets.end;
        finished
    }
}

impl Queue {
    pub fn new(progress: &Progress, config: ShareConfig, injected: ShareFaults) -> Queue {
        Queue {
            spans: progress.unfinished.iter().map(|it| Span::new(it.offsets.clone(), it.deliveries)).collect(),
            end_offset: progress.end_offset,
            log_start_offset: 0,
            changes: 0,
            tally: Tally::default(),
            consumer_behavior: ConsumerBehavior::default(),
            suspects_max: 0,
            config,
            injected,
        }
    }

    /// A queue whose start has just been chosen, and must be stored.
    pub fn starting_at(offset: i64, config: ShareConfig, injected: ShareFaults) -> Queue {
        Queue { changes: 1, ..Queue::new(&Progress::starting_at(offset), config, injected) }
    }

    /// Forgets the offsets from `end_offset` on, because the log has other records there, or none.
    pub fn truncate(&mut self, end_offset: i64) {
        if end_offset < self.end_offset && !self.injected.skip_cut.is_on() {
            let kept = self.split_at(end_offset);
            self.spans.truncate(kept);
            self.end_offset = end_offset;
            self.changes += 1;
            self.assert_spans();
        }
    }

    /// Ends expired locks, and follows the log start and the configs. Call it before each other change.
    pub fn advance(&mut self, now: Monotonic, log_start_offset: i64, config: ShareConfig) {
        (self.log_start_offset, self.config) = (log_start_offset, config);
        self.skip_to(log_start_offset);
        self.tally.expired += self.release_if(|lock| lock.until <= now);
    }

    /// Applies all acknowledgements, or none.
    pub fn acknowledge(&mut self, now: Monotonic, holder: Holder, all: &[Acknowledgement]) -> Result<(), NotHeld> {
        let is_ordered = all.is_sorted_by(|one, next| one.offsets.end <= next.offsets.start);
        if !is_ordered || !all.iter().all(|it| self.holds(holder, &it.offsets)) {
            return Err(NotHeld);
        }
        let renewed = self.lock_for(holder, now);
        for Acknowledgement { offsets, verdict } in all {
            let indexes = self.isolate(offsets);
            for span in &mut self.spans[indexes] {
                self.consumer_behavior.observe(span, *verdict);
                match verdict {
                    Verdict::Gap => _ = span.finish(),
                    Verdict::Accept => self.tally.accepted += span.finish(),
                    Verdict::Reject => self.tally.rejected += span.finish(),
                    Verdict::Release if self.injected.release_uncounted.is_on() => span.lock = None,
                    Verdict::Release => span.end_delivery(DeliveryEnd::Released, self.config.delivery_limit),
                    Verdict::Renew => span.lock = Some(renewed),
                }
            }
            self.changes += u64::from(*verdict != Verdict::Renew);
        }
        self.normalize();
        Ok(())
    }

    /// Releases the records of a session that has ended. Their delivery counts: one of them may have crashed the client.
    pub fn close(&mut self, holder: Holder) {
        self.release_if(|lock| lock.holder == holder);
    }

    /// Adds a time in which the session cannot acknowledge to its locks.
    pub fn prolong(&mut self, holder: Holder, pause: Duration) {
        let locks = self.spans.iter_mut().filter_map(|span| span.lock.as_mut());
        for lock in locks.filter(|lock| lock.holder == holder && lock.pauses < PAUSES_MAX) {
            (lock.until, lock.pauses) = (lock.until.after(pause), lock.pauses + 1);
        }
    }

    /// Rises with each change that must be stored.
    pub fn changes(&self) -> u64 {
        self.changes
    }

    pub fn progress(&self, lineage: Vec<Ancestor>) -> Progress {
        let stored = |span: &Span| Unfinished { offsets: span.offsets.clone(), deliveries: span.deliveries };
        let mut unfinished = Vec::from_iter(self.spans.iter().map(stored));
        unfinished.dedup_by(|next, one| one.deliveries == next.deliveries && join(&mut one.offsets, &next.offsets));
        let start_offset = unfinished.first().map_or(self.end_offset, |first| first.offsets.start);
        Progress { start_offset, end_offset: self.end_offset, unfinished, lineage }
    }

    pub fn end_offset(&self) -> i64 {
        self.end_offset
    }

    pub fn unfinished(&self) -> usize {
        self.spans.iter().map(|span| count(&span.offsets)).sum()
    }

    pub fn locked(&self) -> usize {
        self.spans.iter().filter(|span| span.lock.is_some()).map(|span| count(&span.offsets)).sum()
    }

    /// The most spans that acknowledgements can lead to: they split only locked ones.
    pub fn spans_max(&self) -> usize {
        self.spans.iter().map(|span| span.lock.map_or(1, |_| count(&span.offsets))).sum()
    }

    pub fn next_expiry(&self) -> Option<Monotonic> {
        self.spans.iter().filter_map(|span| Some(span.lock?.until)).min()
    }

    pub fn take_tally(&mut self) -> Tally {
        std::mem::take(&mut self.tally)
    }

    fn lock_for(&self, holder: Holder, now: Monotonic) -> Lock {
        let until = now.after(Duration::from_millis(self.config.lock_duration_ms.unsigned_abs().into()));
        Lock { holder, until, pauses: 0 }
    }

    fn holds(&self, holder: Holder, offsets: &Range<i64>) -> bool {
        let mut next = offsets.start;
        for span in &self.spans[self.index_of(next)..] {
            if next >= offsets.end || span.offsets.start > next || span.lock.is_none_or(|it| it.holder != holder) {
                break;
            }
            next = span.offsets.end;
        }
        !offsets.is_empty() && next >= offsets.end
    }

    fn release_if(&mut self, ends: impl Fn(Lock) -> bool) -> usize {
        let mut released = 0;
        for span in self.spans.iter_mut().filter(|span| span.lock.is_some_and(&ends)) {
            span.end_delivery(DeliveryEnd::Unanswered, self.config.delivery_limit);
            released += count(&span.offsets);
        }
        self.changes += u64::from(released > 0);
        self.normalize();
        released
    }

    /// Finishes the new offsets below `offset` without a delivery.
    fn skip_to(&mut self, offset: i64) {
        self.changes += u64::from(offset > self.end_offset);
        self.end_offset = self.end_offset.max(offset);
    }

    /// The index of the first span that ends after `offset`.
    fn index_of(&self, offset: i64) -> usize {
        self.spans.partition_point(|span| span.offsets.end <= offset)
    }

    /// Returns the number of spans below `offset`.
    fn split_at(&mut self, offset: i64) -> usize {
        let index = self.index_of(offset);
        let Some(span) = self.spans.get_mut(index).filter(|span| span.offsets.start < offset) else { return index };
        let rest = Span { offsets: offset..span.offsets.end, ..*span };
        span.offsets.end = offset;
        self.spans.insert(index + 1, rest);
        index + 1
    }

    /// Splits spans at both ends of `offsets`, and returns the indexes of those within.
    fn isolate(&mut self, offsets: &Range<i64>) -> Range<usize> {
        self.split_at(offsets.start)..self.split_at(offsets.end)
    }

    /// Finishes the available records that cannot be delivered again, and merges spans. Only this gives records up.
    fn normalize(&mut self) {
        self.spans.retain_mut(|span| {
            if span.lock.is_none() {
                let before = span.offsets.start;
                span.offsets.start = before.max(self.log_start_offset);
                if span.delivery_end == DeliveryEnd::Exhausted && !span.offsets.is_empty() {
                    self.tally.given_up.push(span.offsets.clone());
                    span.finish();
                }
                self.changes += u64::from(span.offsets.start != before);
            }
            !span.offsets.is_empty()
        });
        self.spans.dedup_by(|next, one| {
            (one.deliveries, one.delivery_end, one.lock) == (next.deliveries, next.delivery_end, next.lock)
                && join(&mut one.offsets, &next.offsets)
        });
        self.spans.shrink_to(2 * self.spans.len() + 16);
        self.assert_spans();
    }

    fn assert_spans(&self) {
        let Queue { spans, end_offset, .. } = self;
        debug_assert!(spans.iter().all(|span| !span.offsets.is_empty()), "a span is empty: {spans:?}");
        debug_assert!(
            spans.is_sorted_by(|one, next| one.offsets.end <= next.offsets.start),
            "spans overlap: {spans:?}"
        );
        debug_assert!(
            spans.last().is_none_or(|last| last.offsets.end <= *end_offset),
            "beyond {end_offset}: {spans:?}"
        );
    }
}

/// Extends `one` by `next`, if they are adjacent.
fn join(one: &mut Range<i64>, next: &Range<i64>) -> bool {
    let is_adjacent = one.end == next.start;
    if is_adjacent {
        one.end = next.end;
    }
    is_adjacent
}
