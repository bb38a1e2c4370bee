//! The flush cycle: everything that was appended since the last one is made durable together, then acknowledged.
//!
//! *Invariants*: a log's flushed end moves only after its cycle and all earlier cycles are durable. A cycle with an entry
//! in the journal overlaps no other: an entry is valid only if all earlier ones are.
//! *Not here*: when a cycle begins (`flush_cycles`), and whether a log can be in two cycles (`storage::log`).
//! *Why* two ways to write: flushing many files is slow. So many small writes go into one entry of the shard's journal
//! (`journal`). Otherwise each log writes to its own file.

use std::cell::Cell;
use std::rc::Rc;

use futures_util::future::join;
use model::PartitionId;
use replication::offsets::FlushedEndOffset;
use replication::{AckError, Effects};
use runtime::local::{Notify, Pass};
use storage::disk::DiskErrorReason;
use storage::epoch_journal::Mark;
use storage::flush_cycle::{self, Barrier, CycleOutcome};
use storage::journal::{EntryPlan, Lease};
use storage::log::{FlushPlan, JournalShare};

use crate::shard::replica::{LocalReplica, Role};
use crate::shard::{Shard, State};

/// The state that flush cycles need beside the logs.
pub(crate) struct Flusher {
    barrier: Barrier,
    /// Wakes the flush loop: there is something to flush.
    wake: Rc<Notify>,
    /// The mark up to which the next flush cycle must make the epoch journal durable. It is set when replicated batches
    /// introduce a new leader epoch.
    epochs: Cell<Option<Mark>>,
    /// Notified when everything is flushed and the flush loop has ended.
    over: Notify,
}

impl Flusher {
    pub(super) fn new(barrier: Barrier) -> Flusher {
        Flusher { barrier, wake: Rc::default(), epochs: Cell::new(None), over: Notify::default() }
    }

    /// An empty list of dirty logs. Adding a log to the list wakes this flusher.
    pub(super) fn dirty(&self) -> Dirty {
        Dirty { logs: Vec::new(), wake: self.wake.clone() }
    }

    /// Wakes the flush loop: there is something to flush.
    pub(super) fn wake(&self) {
        self.wake.notify();
    }

    /// The next flush cycle makes the epoch journal durable up to `mark`.
    pub(super) fn flush_epochs(&self, mark: Mark) {
        self.epochs.set(Some(mark));
    }

    /// Waits until everything is flushed. Called when the shard stops.
    pub(super) async fn ended(&self) {
        self.wake();
        self.over.notified().await;
    }
}

/// The list of logs that have unflushed data.
pub(crate) struct Dirty {
    /// In the order in which they became dirty; each at most once.
    logs: Vec<PartitionId>,
    wake: Rc<Notify>,
}

impl Dirty {
    pub(super) fn is_empty(&self) -> bool {
        self.logs.is_empty()
    }

    /// Adds a log that has something to flush. `is_dirty` says whether the list has the log already.
    pub(super) fn add(&mut self, id: PartitionId, is_dirty: &mut bool) {
        if !std::mem::replace(is_dirty, true) {
            self.logs.push(id);
            self.wake.notify();
        }
    }
}

/// The logs that a flush cycle makes durable.
#[derive(Default)]
struct FlushCycle {
    /// The logs that write to their own files, in the same order as their flush plans.
    written: Vec<(PartitionId, Pass)>,
    /// The logs whose new data goes into this cycle's journal entry.
    journalled: Vec<(PartitionId, Pass, JournalShare)>,
    entry: Option<Lease>,
}

impl FlushCycle {
    fn logs(&self) -> usize {
        self.written.len() + self.journalled.len()
    }
}

/// Begins flush cycles for as long as the shard lives.
pub(crate) async fn run(shard: Rc<Shard>) {
    loop {
        shard.cycles.until_next_may_begin(&shard.rt).await;
        if shard.wants_journal() && shard.cycles.in_flight() > 0 {
            shard.cycles.drain();
            continue;
        }
        let (cycle, plans, entry) = shard.plan_cycle();
        if cycle.logs() > 0 {
            let number = shard.cycles.begin(shard.rt.now(), entry.is_some());
            let epochs = shard.flusher.epochs.take();
            shard.rt.spawn(shard.clone().run_cycle(number, cycle, plans, entry, epochs));
        } else if shard.stopping.get() && shard.cycles.in_flight() == 0 && shard.state.borrow().dirty.is_empty() {
            return shard.flusher.over.notify();
        } else {
            shard.flusher.wake.notified().await;
        }
    }
}

impl Shard {
    async fn run_cycle(
        self: Rc<Self>,
        number: u64,
        cycle: FlushCycle,
        plans: Vec<FlushPlan>,
        entry: Option<EntryPlan>,
        epochs: Option<Mark>,
    ) {
        let begun = self.rt.now();
        let durable = async {
            let written = flush_cycle::write(&self.flusher.barrier, plans, entry).await;
            self.metrics.cycle_writes(self.rt.now().since(begun));
            self.after_writes(&cycle);
            written.flush(&self.flusher.barrier).await
        };
        let outcome = match epochs {
            None => durable.await,
            // A new leader epoch must be durable before its batches are acknowledged.
            Some(mark) => join(durable, self.make_epochs_durable(mark)).await.0,
        };
        let by_barrier = outcome.own_flushes == 0 && self.flusher.barrier.holds();
        self.metrics.cycle(self.rt.now().since(begun), cycle.logs(), outcome.bytes, by_barrier);
        if let Some(error) = &outcome.flush_error {
            // The device may have dropped completed writes of any log, and the next flush would still succeed.
            self.rt.die(&format!("a flush failed, so later flushes cannot be trusted: {error}"));
        }
        self.cycles.until_oldest(number).await;
        self.recovery.on_moved();
        let waiting = self.state.borrow().produces.waiting();
        self.apply_cycle(cycle, outcome);
        self.cycles.end(self.rt.now(), waiting - self.state.borrow().produces.waiting());
        self.flusher.wake();
    }

    /// A log that has grown during its write may take part in the next cycle now, before this one is flushed.
    fn after_writes(&self, cycle: &FlushCycle) {
        let State { partitions, dirty, .. } = &mut *self.state.borrow_mut();
        for (id, _) in &cycle.written {
            if let Some(replica) = partitions.get_mut(id).filter(|replica| replica.log.needs_flush()) {
                dirty.add(*id, &mut replica.is_dirty);
            }
        }
    }

    /// Are enough logs dirty for an entry in the journal?
    fn wants_journal(&self) -> bool {
        self.state.borrow().dirty.logs.len() >= self.config.journal.logs_min
    }

    fn plan_cycle(self: &Rc<Self>) -> (FlushCycle, Vec<FlushPlan>, Option<EntryPlan>) {
        let state = &mut *self.state.borrow_mut();
        let now_ms = self.monotonic_ms();
        let (mut cycle, mut plans) = (FlushCycle::default(), Vec::new());
        let dirty = std::mem::take(&mut state.dirty.logs);
        let mut entry = self.begin_entry(&mut state.journalling, dirty.len());
        let mut write = |id: PartitionId, replica: &mut LocalReplica| {
            if let Some(plan) = replica.log.flush_plan(now_ms) {
                cycle.written.push((id, replica.at_work.enter()));
                plans.push(plan);
            }
        };
        for id in state.journalling.due(&state.partitions, entry.is_some()) {
            if let Some(replica) = state.partitions.get_mut(&id) {
                write(id, replica);
            }
        }
        for id in dirty {
            let Some(replica) = state.partitions.get_mut(&id) else { continue };
            replica.is_dirty = false;
            match entry.as_mut().and_then(|entry| replica.log.journal(id, entry)) {
                Some(share) => cycle.journalled.push((id, replica.at_work.enter(), share)),
                None => write(id, replica),
            }
        }
        let (entry, lease) = state.journalling.end(entry).unzip();
        cycle.entry = lease;
        (cycle, plans, entry)
    }

    fn apply_cycle(self: &Rc<Self>, cycle: FlushCycle, outcome: CycleOutcome) {
        let mut failures = Vec::new();
        self.update(|state, effects| {
            // A partition that is missing was closed while the flush cycle was in flight, and its clients were answered
            // then.
            for ((id, _pass), log_outcome) in cycle.written.into_iter().zip(outcome.logs) {
                let Some(replica) = state.partitions.get_mut(&id) else { continue };
                let was_short = replica.log.shortage().is_some();
                match replica.log.apply_flush(log_outcome) {
                    Ok(flushed_end) if replica.log.shortage().is_none() => replica.on_flushed(id, flushed_end, effects),
                    Ok(_) => {
                        // The log keeps the appended batches, and writes them again later. Producers that wait get an
                        // error now.
                        if replica.tell_shortage(id, was_short) {
                            self.on_disk_full();
                        }
                        if let Some(leader) = replica.role.leader_mut() {
                            leader.on_resigned(AckError::Offline, effects);
                        }
                        state.postponed.push(id);
                    }
                    Err(error) => failures.push((id, error)),
                }
                self.after_cycle(state, id, effects);
            }
            self.metrics.journalled(cycle.journalled.len());
            if let Err(error) = &outcome.entry {
                tracing::error!("the shard's journal cannot be written: {error}");
                state.journalling.keep();
            }
            for (id, _pass, share) in cycle.journalled {
                let Some(replica) = state.partitions.get_mut(&id) else { continue };
                if let Some(lease) = cycle.entry.as_ref().filter(|_| outcome.entry.is_ok()) {
                    let flushed_end = replica.log.apply_journalled(share, lease);
                    replica.on_flushed(id, flushed_end, effects);
                }
                self.after_cycle(state, id, effects);
            }
            state.tails.keep_within_budget(&mut state.partitions);
        });
        for (id, error) in failures {
            self.on_log_failed(&mut self.state.borrow_mut(), id, &error);
        }
    }

    /// Follows up on a log's flush: adds the log to the next flush cycle if it has grown meanwhile, and starts
    /// maintenance that is due.
    fn after_cycle(self: &Rc<Self>, state: &mut State, id: PartitionId, effects: &mut Effects) {
        let replica = state.partitions.get_mut(&id).expect("it was there just now");
        if replica.follow_log_start() {
            self.tell_deleted_later(id);
        }
        if replica.log.needs_flush() {
            state.dirty.add(id, &mut replica.is_dirty);
        }
        replica.show();
        state.tails.on_cycle(replica);
        self.maintain_if_due(id, replica, effects);
    }
}

impl LocalReplica {
    /// Reports in the server's log why this partition accepts no records for now, once per shortage. Returns whether
    /// the disk is full.
    fn tell_shortage(&self, id: PartitionId, was_short: bool) -> bool {
        let is_full = self.log.shortage().is_some_and(|error| error.reason == DiskErrorReason::NoSpace);
        let Some(error) = self.log.shortage().filter(|_| !was_short) else { return is_full };
        let (topic, index) = (&self.metrics.topic, id.partition);
        if is_full {
            tracing::warn!("{topic}-{index} takes no records until there is space: the disk is full");
        } else {
            tracing::warn!("{topic}-{index} takes no records for now, retrying: {error}");
        }
        is_full
    }
    fn on_flushed(&mut self, id: PartitionId, flushed_end: i64, effects: &mut Effects) {
        match &mut self.role {
            Role::Leader(leading) => {
                leading.leader.on_flushed(FlushedEndOffset(flushed_end), effects);
                leading.on_moved(id);
            }
            Role::Follower(following) => following.on_flushed(id, FlushedEndOffset(flushed_end)),
        }
    }
}
