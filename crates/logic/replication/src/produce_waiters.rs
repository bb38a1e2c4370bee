//! Queues of produce requests that are appended but not answered yet. Each acks level has its own queue, so that an
//! acks=1 produce never waits behind a blocked acks=-1 one.
//!
//! *Which core*: the leader's shard.
//! *Invariants*: each queue is ordered by end offset; [`ProduceWaiters::release`] takes a prefix.
//! *Why* no timer per request: the shard checks all deadlines together, and only while a produce waits.

use std::collections::VecDeque;
use std::time::Duration;

use model::Monotonic;

/// Identifies a waiting produce within its shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProduceTicket(pub u64);

/// How durable a batch must be before it is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// acks=0: the client expects no response. The request still waits for the leader's flush, because its memory
    /// permit is all that keeps a fast producer from filling the memory with unwritten batches.
    None,
    /// acks=1: flushed by the leader.
    Leader,
    /// acks=-1: flushed by every in-sync replica.
    All,
}

/// A produce request that waits until the records below `end_offset` are as durable as its acks level requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Waiter {
    pub ticket: ProduceTicket,
    /// The batch's first offset, for the response.
    pub base_offset: i64,
    /// One past the batch's last offset.
    pub end_offset: i64,
    /// Timestamp that the broker gave the records, for the response; see [`super::Acknowledged`].
    pub log_append_time_ms: Option<i64>,
    /// When to stop waiting for other replicas, once this broker has flushed the batch.
    pub deadline: Monotonic,
    /// An unflushed batch waits beyond `deadline`, until its log has flushed nothing for this long. A request that ends
    /// before its flush gives its memory back to the budget, although the broker still holds its batch.
    pub flush_patience: Duration,
}

/// How far the leader's own log is flushed, and since when the next flush is awaited.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FlushProgress {
    pub(crate) end_offset: i64,
    pub(crate) since: Monotonic,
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

/// The waiters of one acks level.
#[derive(Debug, Default)]
pub(crate) struct ProduceWaiters {
    queue: VecDeque<Waiter>,
    /// A lower bound of all deadlines. It may be earlier than necessary: the waiter that set it may have been released
    /// since, or may still be waiting for the local flush.
    earliest_deadline: Option<Monotonic>,
    /// The highest end offset of a waiter that has expired in spite of its patience.
    overdue_end_offset: i64,
}

impl ProduceWaiters {
    /// Parks a waiter in offset order. A duplicate waits at the original batch's offset, before newer batches.
    pub(crate) fn park(&mut self, waiter: Waiter) {
        let at = self.queue.iter().rposition(|w| w.end_offset <= waiter.end_offset).map_or(0, |at| at + 1);
        self.queue.insert(at, waiter);
        self.earliest_deadline = Some(self.earliest_deadline.map_or(waiter.deadline, |d| d.min(waiter.deadline)));
    }

    /// Takes out every waiter whose records end at or before `reached`, in offset order.
    pub(crate) fn release(&mut self, reached: i64, mut each: impl FnMut(Waiter)) {
        while self.queue.front().is_some_and(|w| w.end_offset <= reached) {
            self.queue.pop_front().into_iter().for_each(&mut each);
        }
        if self.queue.is_empty() {
            self.earliest_deadline = None;
        }
    }

    /// Removes every waiter whose time is up.
    pub(crate) fn expire(&mut self, now: Monotonic, flushed: FlushProgress, mut each: impl FnMut(Waiter)) {
        if self.earliest_deadline.is_none_or(|deadline| now < deadline) {
            return;
        }
        self.queue.retain(|w| {
            let expired = w.expires_at(flushed) <= now;
            if expired && !w.flush_patience.is_zero() {
                self.overdue_end_offset = self.overdue_end_offset.max(w.end_offset);
            }
            if expired {
                each(*w);
            }
            !expired
        });
        self.earliest_deadline = self.queue.iter().map(|w| w.deadline).min();
    }

    /// Caps every waiter's deadline at `deadline`.
    pub(crate) fn hurry(&mut self, deadline: Monotonic) {
        for waiter in &mut self.queue {
            waiter.deadline = waiter.deadline.min(deadline);
        }
        self.earliest_deadline = self.queue.iter().map(|w| w.deadline).min();
    }

    /// Lets the waiters expire at their deadlines, even if their batches are not flushed.
    pub(crate) fn stop_waiting_for_flush(&mut self) {
        self.queue.iter_mut().for_each(|waiter| waiter.flush_patience = Duration::ZERO);
    }

    pub(crate) fn drain(&mut self, each: impl FnMut(Waiter)) {
        self.earliest_deadline = None;
        self.queue.drain(..).for_each(each);
    }

    pub(crate) fn overdue_end_offset(&self) -> i64 {
        self.overdue_end_offset
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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

    fn expired(waiters: &mut ProduceWaiters, now: u64, flushed_end: i64) -> Vec<u64> {
        let mut out = Vec::new();
        let flushed = FlushProgress { end_offset: flushed_end, since: Monotonic(0) };
        waiters.expire(Monotonic(now), flushed, |w| out.push(w.ticket.0));
        out
    }

    fn released(waiters: &mut ProduceWaiters, reached: i64) -> Vec<u64> {
        let mut out = Vec::new();
        waiters.release(reached, |w| out.push(w.ticket.0));
        out
    }

    #[test]
    fn a_prefix_is_released_in_offset_order() {
        let mut waiters = ProduceWaiters::default();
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
        let mut waiters = ProduceWaiters::default();
        waiters.park(waiter(1, 10, 99));
        waiters.park(waiter(2, 20, 99));
        waiters.park(waiter(3, 10, 99));
        assert_eq!(released(&mut waiters, 10), [1, 3]);
    }

    #[test]
    fn only_produces_past_their_deadline_expire() {
        let mut waiters = ProduceWaiters::default();
        waiters.park(waiter(1, 10, 50));
        waiters.park(waiter(2, 20, 40));
        assert!(expired(&mut waiters, 39, 20).is_empty());
        assert_eq!(expired(&mut waiters, 45, 20), [2]);
        assert_eq!(expired(&mut waiters, 50, 20), [1]);
    }

    #[test]
    fn an_unflushed_batch_expires_only_at_the_longer_deadline() {
        let mut waiters = ProduceWaiters::default();
        waiters.park(waiter(1, 10, 0));
        waiters.park(waiter(2, 20, 0));
        waiters.park(waiter(3, 30, 0));
        assert!(expired(&mut waiters, 99, 9).is_empty());
        assert_eq!(expired(&mut waiters, 99, 10), [1]);
        assert_eq!(expired(&mut waiters, 100, 10), [2, 3]);
    }

    #[test]
    fn hurrying_shortens_deadlines_and_never_extends_them() {
        let mut waiters = ProduceWaiters::default();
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
