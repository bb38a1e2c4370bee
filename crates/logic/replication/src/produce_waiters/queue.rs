//! The waiters of one acks level, and when each of them expires.
//!
//! *Invariants*: the queue is ordered by end offset; [`Queue::release`] takes a prefix.
//! *Why* no timer per request: the shard checks all deadlines together, and only while a produce waits.

use std::collections::VecDeque;
use std::time::Duration;

use model::Monotonic;

use super::Waiter;

/// How far the leader's own log is flushed, and since when the next flush is awaited.
#[derive(Clone, Copy, Debug)]
pub(super) struct FlushProgress {
    pub(super) end_offset: i64,
    pub(super) since: Monotonic,
}

impl Waiter {
    fn expires_at(&self, flushed: FlushProgress) -> Monotonic {
        if self.end_offset <= flushed.end_offset {
            self.deadline
        } else {
            self.deadline.max(flushed.since.after(self.flush_patience))
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    waiters: VecDeque<Waiter>,
    /// A lower bound of all deadlines. It may be earlier than necessary: the waiter that set it may have been released
    /// since, or may still be waiting for the local flush.
    earliest_deadline: Option<Monotonic>,
    /// The highest end offset of a waiter that has expired in spite of its patience.
    overdue_end_offset: i64,
}

impl Queue {
    /// Parks a waiter in offset order. A duplicate waits at the original batch's offset, before newer batches.
    pub(super) fn park(&mut self, waiter: Waiter) {
        let at = self.waiters.iter().rposition(|w| w.end_offset <= waiter.end_offset).map_or(0, |at| at + 1);
        self.waiters.insert(at, waiter);
        self.earliest_deadline = Some(self.earliest_deadline.map_or(waiter.deadline, |d| d.min(waiter.deadline)));
    }

    /// Takes out every waiter whose records end at or before `reached`, in offset order.
    pub(super) fn release(&mut self, reached: i64, mut each: impl FnMut(Waiter)) {
        while self.waiters.front().is_some_and(|w| w.end_offset <= reached) {
            self.waiters.pop_front().into_iter().for_each(&mut each);
        }
        if self.waiters.is_empty() {
            self.earliest_deadline = None;
        }
    }

    /// Removes every waiter whose time is up.
    pub(super) fn expire(&mut self, now: Monotonic, flushed: FlushProgress, mut each: impl FnMut(Waiter)) {
        if self.earliest_deadline.is_none_or(|deadline| now < deadline) {
            return;
        }
        self.waiters.retain(|w| {
            let expired = w.expires_at(flushed) <= now;
            if expired && !w.flush_patience.is_zero() {
                self.overdue_end_offset = self.overdue_end_offset.max(w.end_offset);
            }
            if expired {
                each(*w);
            }
            !expired
        });
        self.earliest_deadline = self.waiters.iter().map(|w| w.deadline).min();
    }

    /// Caps every waiter's deadline at `deadline`.
    pub(super) fn hurry(&mut self, deadline: Monotonic) {
        for waiter in &mut self.waiters {
            waiter.deadline = waiter.deadline.min(deadline);
        }
        self.earliest_deadline = self.waiters.iter().map(|w| w.deadline).min();
    }

    /// Lets the waiters expire at their deadlines, even if their batches are not flushed.
    pub(super) fn stop_waiting_for_flush(&mut self) {
        self.waiters.iter_mut().for_each(|waiter| waiter.flush_patience = Duration::ZERO);
    }

    pub(super) fn drain(&mut self, each: impl FnMut(Waiter)) {
        self.earliest_deadline = None;
        self.waiters.drain(..).for_each(each);
    }

    pub(super) fn take(&mut self, is_wanted: impl Fn(&Waiter) -> bool) -> VecDeque<Waiter> {
        let (taken, left) = self.waiters.iter().partition(|waiter| is_wanted(waiter));
        self.waiters = left;
        taken
    }

    pub(super) fn overdue_end_offset(&self) -> i64 {
        self.overdue_end_offset
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiters.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ProduceTicket;

    /// A waiter that gives an unflushed batch until the time 100.
    fn waiter(ticket: u64, end_offset: i64, deadline: u64) -> Waiter {
        Waiter {
            ticket: ProduceTicket(ticket),
            base_offset: end_offset - 1,
            end_offset,
            log_append_time_ms: None,
            deadline: Monotonic(deadline),
            flush_patience: Duration::from_nanos(100),
        }
    }

    fn expired(waiters: &mut Queue, now: u64, flushed_end: i64) -> Vec<u64> {
        let mut out = Vec::new();
        let flushed = FlushProgress { end_offset: flushed_end, since: Monotonic(0) };
        waiters.expire(Monotonic(now), flushed, |w| out.push(w.ticket.0));
        out
    }

    fn released(waiters: &mut Queue, reached: i64) -> Vec<u64> {
        let mut out = Vec::new();
        waiters.release(reached, |w| out.push(w.ticket.0));
        out
    }

    #[test]
    fn a_prefix_is_released_in_offset_order() {
        let mut waiters = Queue::default();
        for (ticket, end) in [(1, 10), (2, 20), (3, 30)] {
            waiters.park(waiter(ticket, end, 99));
        }
        assert!(released(&mut waiters, 9).is_empty());
        assert_eq!(released(&mut waiters, 20), [1, 2]);
        assert_eq!(released(&mut waiters, 30), [3]);
        assert!(waiters.is_empty());
    }

    #[test]
    fn a_duplicate_waits_at_its_original_offset() {
        let mut waiters = Queue::default();
        waiters.park(waiter(1, 10, 99));
        waiters.park(waiter(2, 20, 99));
        waiters.park(waiter(3, 10, 99));
        assert_eq!(released(&mut waiters, 10), [1, 3]);
    }

    #[test]
    fn only_produces_past_their_deadline_expire() {
        let mut waiters = Queue::default();
        waiters.park(waiter(1, 10, 50));
        waiters.park(waiter(2, 20, 40));
        assert!(expired(&mut waiters, 39, 20).is_empty());
        assert_eq!(expired(&mut waiters, 45, 20), [2]);
        assert_eq!(expired(&mut waiters, 50, 20), [1]);
    }

    #[test]
    fn an_unflushed_batch_expires_only_at_the_longer_deadline() {
        let mut waiters = Queue::default();
        waiters.park(waiter(1, 10, 0));
        waiters.park(waiter(2, 20, 0));
        waiters.park(waiter(3, 30, 0));
        assert!(expired(&mut waiters, 99, 9).is_empty());
        assert_eq!(expired(&mut waiters, 99, 10), [1]);
        assert_eq!(expired(&mut waiters, 100, 10), [2, 3]);
    }

    #[test]
    fn hurrying_shortens_deadlines_and_never_extends_them() {
        let mut waiters = Queue::default();
        waiters.park(waiter(1, 10, 50));
        waiters.park(waiter(2, 20, 30));
        waiters.park(waiter(3, 30, 30));
        waiters.hurry(Monotonic(40));
        assert_eq!(expired(&mut waiters, 30, 20), [2]);
        assert_eq!(expired(&mut waiters, 40, 20), [1]);
        waiters.stop_waiting_for_flush();
        assert_eq!(expired(&mut waiters, 40, 20), [3]);
        assert_eq!(waiters.overdue_end_offset(), 20);
    }
}
