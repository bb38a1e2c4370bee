//! Keeps the calls that wait for a flush or for replicas, and answers each when all its parts have an outcome.
//!
//! *Invariants*: each part of a call is finished exactly once. A [`ProduceTicket`] names one part of one call.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use mesh::Caller;
use mesh::message::{ProduceOutcome, ShardProduce};
use model::Monotonic;
use replication::ProduceTicket;
use slab::Slab;
use smallvec::SmallVec;

use crate::context::Context;

/// Number of low bits of a ticket that hold the index of a part within its [`ShardProduce`]. The other bits hold the
/// call's key.
const PART_INDEX_BITS: u32 = limits::PRODUCE_PARTS_MAX.trailing_zeros();

/// Identifies a call in [`PendingCalls`] until the call is answered.
#[derive(Clone, Copy)]
pub(super) struct CallKey(usize);

impl CallKey {
    fn of(ticket: ProduceTicket) -> CallKey {
        CallKey((ticket.0 >> PART_INDEX_BITS) as usize)
    }

    /// The ticket for the call's part with this index.
    pub(super) fn ticket(self, index: usize) -> ProduceTicket {
        debug_assert!(index < 1 << PART_INDEX_BITS, "part {index} would name another call");
        ProduceTicket((self.0 << PART_INDEX_BITS | index) as u64)
    }
}

/// The unanswered produce calls of a shard, and the waits for batches that the broker has written itself.
pub(crate) struct PendingCalls {
    cx: Rc<Context>,
    calls: RefCell<Slab<PendingCall>>,
    /// The number of calls whose clients are not expected to send another batch right after the answer.
    calls_expecting_no_batch: Cell<usize>,
}

struct PendingCall {
    unfinished_parts: usize,
    outcomes: SmallVec<Option<ProduceOutcome>, 1>,
    caller: Caller,
    received_at: Monotonic,
    /// When the call's batches were appended, which begins the latency stage `acks`. `None` during the append, which
    /// may already finish the call.
    appended_at: Option<Monotonic>,
    /// Whether the call counts in the latency metrics of produce requests.
    counts_in_produce_latency: bool,
    /// Whether the client will send another batch when it has the answer. The next flush cycle waits briefly for such
    /// batches.
    expects_next_batch: bool,
    is_of_producer: bool,
}

impl PendingCalls {
    pub(super) fn new(cx: Rc<Context>) -> PendingCalls {
        PendingCalls { cx, calls: RefCell::default(), calls_expecting_no_batch: Cell::new(0) }
    }

    /// The number of calls that wait for an answer, and whose clients will then send another batch.
    pub(crate) fn calls_expecting_next_batch(&self) -> usize {
        self.calls.borrow().len() - self.calls_expecting_no_batch.get()
    }

    /// Whether any call waits for a flush or for replicas, and so has a deadline.
    pub(crate) fn has_waiters(&self) -> bool {
        !self.calls.borrow().is_empty()
    }

    pub(super) fn is_of_producer(&self, ticket: ProduceTicket) -> bool {
        self.calls.borrow()[CallKey::of(ticket).0].is_of_producer
    }

    /// Adds a producer's call whose batches are about to be appended.
    pub(super) fn insert_produce(&self, parts: usize, caller: Caller, received_at: Monotonic) -> CallKey {
        self.insert(PendingCall {
            unfinished_parts: parts,
            outcomes: std::iter::repeat_n(None, parts).collect(),
            caller,
            received_at,
            appended_at: None,
            counts_in_produce_latency: true,
            expects_next_batch: true,
            is_of_producer: true,
        })
    }

    /// Adds a call that waits until records that are appended already have been replicated, and returns its ticket.
    /// With `expects_next_batch`, the call counts like a produce request in the latency metrics, and the next flush
    /// cycle waits briefly for the caller's next batch.
    pub(super) fn insert_replication_wait(
        &self,
        caller: Caller,
        now: Monotonic,
        expects_next_batch: bool,
    ) -> ProduceTicket {
        let key = self.insert(PendingCall {
            unfinished_parts: 1,
            outcomes: SmallVec::from([None]),
            caller,
            received_at: now,
            appended_at: Some(now),
            counts_in_produce_latency: expects_next_batch,
            expects_next_batch,
            is_of_producer: false,
        });
        key.ticket(0)
    }

    fn insert(&self, call: PendingCall) -> CallKey {
        self.calls_expecting_no_batch.update(|count| count + usize::from(!call.expects_next_batch));
        CallKey(self.calls.borrow_mut().insert(call))
    }

    /// Notes when the batches of a call were appended, unless the call has been answered already.
    pub(super) fn on_appended(&self, key: CallKey, now: Monotonic) {
        if let Some(call) = self.calls.borrow_mut().get_mut(key.0) {
            call.appended_at = Some(now);
        }
    }

    /// Stops expecting another batch from the client of a call that begins a transaction in a partition. The client
    /// will probably commit next, and a flush cycle that waited for its next batch would delay the commit.
    pub(super) fn stop_expecting_next_batch(&self, ticket: ProduceTicket) {
        let expected_next_batch =
            std::mem::take(&mut self.calls.borrow_mut()[CallKey::of(ticket).0].expects_next_batch);
        self.calls_expecting_no_batch.update(|count| count + usize::from(expected_next_batch));
    }

    /// Sets the outcome of one part of a call. After the last part, the caller is answered.
    pub(super) fn finish_part(&self, ticket: ProduceTicket, outcome: ProduceOutcome) {
        self.finish_part_at(self.cx.rt.now(), ticket, outcome);
    }

    /// As [`PendingCalls::finish_part`], for a caller that has read the clock already.
    pub(in crate::replicas) fn finish_part_at(&self, now: Monotonic, ticket: ProduceTicket, outcome: ProduceOutcome) {
        let key = CallKey::of(ticket);
        let index = (ticket.0 & ((1 << PART_INDEX_BITS) - 1)) as usize;
        let calls = &mut *self.calls.borrow_mut();
        let call = calls.get_mut(key.0).expect("a ticket names a call that is not finished");
        assert!(call.outcomes[index].replace(outcome).is_none(), "part {index} was finished twice");
        call.unfinished_parts -= 1;
        if call.unfinished_parts == 0 {
            let PendingCall {
                outcomes,
                caller,
                received_at,
                appended_at,
                counts_in_produce_latency,
                expects_next_batch,
                ..
            } = calls.remove(key.0);
            if counts_in_produce_latency {
                self.cx.metrics.stage_total(now.since(received_at));
            }
            self.calls_expecting_no_batch.update(|count| count - usize::from(!expects_next_batch));
            debug_assert!(self.calls_expecting_no_batch.get() <= calls.len(), "the counter has only unanswered calls");
            if counts_in_produce_latency && outcomes.iter().flatten().any(Result::is_ok) {
                self.cx.metrics.stage_acks(now.since(appended_at.unwrap_or(now)));
            }
            caller.reply::<ShardProduce>(outcomes.into_iter().map(|it| it.expect("no part is open")).collect());
        }
    }
}
