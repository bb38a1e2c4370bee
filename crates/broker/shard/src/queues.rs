//! Runs the queues of share groups on the partitions that this shard leads.
//!
//! A *share-partition* (KIP-932; `share` in names) is one group's state in one partition, for one leader epoch. The
//! first fetch creates it, with a task that loads the group's stored progress and runs its timers. It ends with the
//! leadership, when the coordinator refuses it, or when it has neither sessions, locks nor changes to store. So a shard
//! without share consumers has no task and no timer here.
//!
//! *Invariants*: a call has its effect on sessions and acknowledged records before it returns its future, so calls keep
//! their order. An acknowledgement is confirmed only when it is stored.
//! *Not here*: the rules for locks and turns (the crate `queues`), the sessions' protocol (`api`).

mod acquire;
mod counts;
mod cut;
mod epoch_history;
mod load;
mod reset;
mod share;
mod start;
mod stock;
mod store;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_lite::future::or;
use mesh::message::{AcknowledgeShares, AwaitShares, ProlongShares, ShareError, ShareSession};
use model::{Monotonic, PartitionId};
use queues::{Acknowledgement, NotHeld, Verdict};
use runtime::local::{Budget, Notify};
use runtime::{Backoff, LogLimit};

use crate::Map;
use crate::calls::Calls;
use crate::context::Context;
use crate::reads::Reads;
use crate::replicas::Replicas;
use counts::CountsByGroup;
use share::SharePartition;
use start::SlowStartSearch;

/// How long an acknowledgement waits until the coordinator has stored it. Clients give up after 30 seconds by default.
const STORE_WAIT: Duration = Duration::from_secs(10);
/// How long one call to a coordinator may take.
const ATTEMPT_MAX: Duration = Duration::from_secs(5);
/// The pauses between failed calls to a coordinator.
const BACKOFF: Backoff = Backoff::from_millis(2, 200);

type SharePartitionsOfGroup = BTreeMap<PartitionId, Rc<SharePartition>>;

pub(crate) struct Queues {
    cx: Rc<Context>,
    replicas: Rc<Replicas>,
    reads: Reads,
    calls: Rc<Calls>,
    /// A lock that lets one read at a time decompress, because the window of a codec can take megabytes.
    decoders: Budget,
    groups: RefCell<BTreeMap<Arc<str>, SharePartitionsOfGroup>>,
    /// The share-partitions with changes that have yet to be stored, by the `__consumer_offsets` partition of their
    /// coordinator. Each entry has a task that writes these changes.
    unstored_by_coordinator: RefCell<Map<PartitionId, VecDeque<Rc<SharePartition>>>>,
    /// The sequence number of this shard's latest write of a share group's progress. All share-partitions use this one
    /// counter, so a delayed write of a share-partition that has ended has a lower number than any write of the
    /// share-partition that replaces it.
    write_number: Cell<u64>,
    slow_start_searches: RefCell<Vec<SlowStartSearch>>,
    memory: Budget,
    given_up_lines: LogLimit,
    counts: RefCell<CountsByGroup>,
}

impl Queues {
    pub(crate) fn new(cx: Rc<Context>, replicas: Rc<Replicas>, reads: Reads, calls: Rc<Calls>) -> Queues {
        let memory = Budget::new(cx.budgets.memory.queues);
        let given_up_lines = LogLimit::new(10, Duration::from_secs(60));
        cx.metrics.queue_memory_max.set_size(memory.total());
        Queues {
            cx,
            replicas,
            reads,
            calls,
            decoders: Budget::new(1),
            groups: RefCell::default(),
            unstored_by_coordinator: RefCell::default(),
            write_number: Cell::new(0),
            slow_start_searches: RefCell::default(),
            memory,
            given_up_lines,
            counts: RefCell::default(),
        }
    }

    pub(crate) fn acknowledge(
        self: Rc<Self>,
        call: AcknowledgeShares,
    ) -> impl Future<Output = Vec<Result<(), ShareError>>> {
        let applied = Vec::from_iter(call.parts.iter().map(|(id, all)| self.apply(&call.session, *id, all)));
        async move {
            let until = self.cx.rt.now().after(STORE_WAIT);
            let mut outcomes = Vec::with_capacity(applied.len());
            for applied in applied {
                outcomes.push(match applied {
                    Ok(_) if self.cx.config.injected.shares.answer_before_write.is_on() => Ok(()),
                    Ok((share, change)) => self.await_change_stored(&share, change, until).await,
                    Err(error) => Err(error),
                });
            }
            outcomes
        }
    }

    pub(crate) fn prolong(self: &Rc<Self>, ProlongShares { session, pause }: &ProlongShares) {
        let shares = self.groups.borrow().get(&session.group_id).cloned().unwrap_or_default();
        for share in shares.values() {
            _ = self.update(share, |state| state.queue.iter_mut().for_each(|it| it.prolong(session.holder, *pause)));
        }
    }

    pub(crate) fn close(self: Rc<Self>, session: ShareSession) -> impl Future<Output = ()> {
        let shares = self.groups.borrow().get(&session.group_id).cloned().unwrap_or_default();
        let released = Vec::from_iter(shares.into_values().filter_map(|share| {
            let change = self.update(&share, |state| {
                state.line.leave(session.holder);
                let before = state.changes();
                state.queue.as_mut()?.close(session.holder);
                Some(state.changes()).filter(|change| *change > before)
            });
            Some((share, change.ok()??))
        }));
        async move {
            let until = self.cx.rt.now().after(STORE_WAIT);
            for (share, change) in released {
                _ = self.await_change_stored(&share, change, until).await;
            }
        }
    }

    pub(crate) fn wait(self: Rc<Self>, call: AwaitShares) -> impl Future<Output = ()> {
        let called = Rc::new(Notify::default());
        let mut shares = Vec::new();
        let in_line = call.partitions.iter().try_for_each(|id| {
            let share = self.join(&call.session, *id, None)?;
            self.update(&share, |state| state.line.wait(call.session.holder, called.clone()))
                .map(|()| shares.push(share))
        });
        async move {
            if in_line.is_ok() {
                or(called.notified(), async { _ = call.is_over.await }).await;
            }
            for share in shares {
                share.state.borrow_mut().line.stop_waiting(|waker| Rc::ptr_eq(waker, &called));
            }
        }
    }

    #[cfg(test)]
    pub(crate) fn fill_budget(&self) -> Option<runtime::local::Permit> {
        self.memory.try_acquire(self.memory.left())
    }

    /// Applies a session's acknowledgements to a partition's queue. Returns the share-partition and the number of the
    /// change that must be stored before they are confirmed, which is 0 if they only renew locks.
    fn apply(
        self: &Rc<Self>,
        session: &ShareSession,
        id: PartitionId,
        all: &[Acknowledgement],
    ) -> Result<(Rc<SharePartition>, u64), ShareError> {
        let share = self.find_share_partition(&session.group_id, id)?.ok_or(ShareError::NotHeld)?;
        let renews = |it: &Acknowledgement| it.verdict == Verdict::Renew;
        let change = self.update(&share, |state| {
            if !state.config.allows_renewal && all.iter().any(renews) {
                return Err(ShareError::RenewalDisabled);
            }
            let queue = state.queue.as_mut().ok_or(ShareError::NotHeld)?;
            queue.acknowledge(self.cx.rt.now(), session.holder, all).map_err(|NotHeld| ShareError::NotHeld)?;
            Ok(if all.iter().all(renews) { 0 } else { queue.changes() })
        })??;
        Ok((share, change))
    }

    async fn await_change_stored(
        &self,
        share: &SharePartition,
        change: u64,
        until: Monotonic,
    ) -> Result<(), ShareError> {
        let late = async {
            self.cx.rt.sleep_until(until).await;
            Err(ShareError::TimedOut)
        };
        or(share.stored(change), late).await
    }
}
