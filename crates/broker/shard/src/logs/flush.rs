//! The flush cycle: everything that was appended since the last one is made durable together, then acknowledged.
//!
//! *Invariants*: a log's flushed end moves only after its cycle and all earlier cycles are durable. So a write-back
//! begins only after the cycles that have its batches.
//! *Not here*: when a cycle begins (`log_dir::cycles`), what is written where (`log_dir::planner`).
//! *Why* the flush is not linked to its writes in the ring: that is no faster.

mod turns;
mod write_back;

use std::rc::Rc;
use std::time::Duration;

use futures_lite::future::or;
use futures_util::future::join;
use model::{Monotonic, PartitionId};
use replication::{AckError, Effects};
use runtime::local::Pass;
use storage::disk::{DiskError, DiskErrorReason};
use storage::drive::{PIECE_BYTES, Room};
use storage::epoch_journal::EpochLsn;
use storage::flush_cycle::{self, CycleOutcome, Written};
use storage::journal::{EntryPlan, Lease};
use storage::log::{FlushPlan, JournalledEnd, LogOutcome};

use super::Logs;
use crate::log_dir::{Dirty, Lane, LogDir, Route};
use crate::replicas::LocalReplica;

#[derive(Default)]
struct FlushCycle {
    /// The logs that write to their own files, in the same order as their flush plans.
    written: Vec<(PartitionId, Pass)>,
    /// The logs whose new data goes into this cycle's journal entry.
    journalled: Vec<(PartitionId, Pass, JournalledEnd)>,
    entry: Option<Lease>,
}

impl FlushCycle {
    /// Adds a log that writes to its own file, if it has a plan.
    fn add(&mut self, replica: &LocalReplica, plan: Option<FlushPlan>) -> Option<FlushPlan> {
        plan.inspect(|_| self.written.push((replica.id, replica.at_work.enter())))
    }

    fn logs(&self) -> usize {
        self.written.len() + self.journalled.len()
    }
}

impl Logs {
    /// Begins the flush cycles of a directory for as long as the shard lives.
    pub(crate) async fn run_flush_cycles(self: Rc<Self>, dir: Rc<LogDir>) {
        dir.planner.borrow_mut().limit_files(self.replicas.log_memory.open_files_max() / self.dirs.all().len());
        for lane in [Lane::Flood, Lane::Copies] {
            self.cx.rt.spawn(self.clone().run_turns(dir.clone(), lane));
        }
        let cycles = &dir.cycles;
        let mut due = None;
        loop {
            cycles.until_next_may_begin().await;
            if dir.is_journal_changing_file() && cycles.in_flight() > 0 {
                cycles.drain();
                continue;
            }
            let now = self.cx.rt.now();
            let room = dir.drive.room(now);
            let (cycle, plans, entry) = self.plan_cycle(&dir, now, room);
            self.begin_deferred(&dir);
            let number = cycles.next_number();
            let is_any = cycle.logs() > 0;
            if is_any {
                cycles.begin();
            }
            if !plans.is_empty() {
                cycles.drain();
            }
            due = due.or_else(|| self.due_write_backs(&dir, room, cycle.journalled.iter().map(|(id, ..)| *id)));
            if let Some(group) = due.take_if(|group| group.has_drive_budget()) {
                self.begin_write_backs(&dir, group);
            }
            if is_any {
                self.cx.rt.spawn(self.clone().run_cycle(
                    dir.clone(),
                    number,
                    cycle,
                    plans,
                    entry,
                    cycles.take_epochs(),
                ));
            } else if let Some(group) = &due {
                or(cycles.until_woken(), group.claim.admitted()).await;
            } else if self.cx.is_stopping() && dir.writes_since().is_none() && !dir.planner.borrow().has_turns() {
                return dir.all_flushed.notify();
            } else {
                cycles.until_woken().await;
            }
        }
    }

    async fn run_cycle(
        self: Rc<Self>,
        dir: Rc<LogDir>,
        number: u64,
        cycle: FlushCycle,
        plans: Vec<FlushPlan>,
        entry: Option<EntryPlan>,
        epochs: Option<EpochLsn>,
    ) {
        let begun = self.cx.rt.now();
        let outcome = self.make_durable(&dir, &cycle, plans, entry, epochs).await;
        let now = self.cx.rt.now();
        dir.drive.on_durable(now, now.since(begun), outcome.bytes as usize);
        dir.cycles.until_oldest(number).await;
        debug_assert_eq!(dir.cycles.oldest_number(), number, "cycles end in the order in which they began");
        let waiting = self.replicas.produces.pending.calls_expecting_next_batch();
        self.apply_cycle(&dir, cycle, outcome);
        dir.cycles.end(waiting - self.replicas.produces.pending.calls_expecting_next_batch());
    }

    async fn make_durable(
        &self,
        dir: &Rc<LogDir>,
        cycle: &FlushCycle,
        plans: Vec<FlushPlan>,
        entry: Option<EntryPlan>,
        epochs: Option<EpochLsn>,
    ) -> CycleOutcome {
        let begun = self.cx.rt.now();
        let durable = async {
            let written = flush_cycle::write(&dir.barrier, plans, entry).await;
            let now = self.cx.rt.now();
            self.cx.metrics.cycle_writes(now.since(begun));
            dir.drive.on_cycle_written(now, now.since(begun), written.bytes());
            self.flush(dir, written, now.since(begun)).await
        };
        self.with_epochs(dir, cycle, epochs, durable).await
    }

    /// Makes the writes of a group durable.
    async fn write_group(&self, dir: &LogDir, plans: Vec<FlushPlan>) -> CycleOutcome {
        let begun = self.cx.rt.now();
        let written = flush_cycle::write(&dir.barrier, plans, None).await;
        self.flush(dir, written, self.cx.rt.now().since(begun)).await
    }

    /// Flushes what was written, and tells the planner what a commit costs.
    async fn flush(&self, dir: &LogDir, written: Written, write_time: Duration) -> CycleOutcome {
        if !dir.barrier.commits_may_be_cheap {
            return written.flush(&dir.barrier).await;
        }
        let begun = self.cx.rt.now();
        dir.planner.borrow_mut().commits.writes.on_ended(begun, write_time);
        if !written.needs_commit() {
            return written.flush(&dir.barrier).await;
        }
        let outcome = written.flush(&dir.barrier).await;
        let now = self.cx.rt.now();
        dir.planner.borrow_mut().commits.flushes.on_ended(now, now.since(begun));
        outcome
    }

    /// Runs the writes of a cycle or a group, and beside them those of its leader epochs.
    async fn with_epochs(
        &self,
        dir: &Rc<LogDir>,
        cycle: &FlushCycle,
        epochs: Option<EpochLsn>,
        durable: impl Future<Output = CycleOutcome>,
    ) -> CycleOutcome {
        let begun = self.cx.rt.now();
        let outcome = match epochs {
            None => durable.await,
            // A new leader epoch must be durable before its batches are acknowledged. An error fails the directory.
            Some(lsn) => join(durable, dir.write_or_postpone_epochs(lsn)).await.0,
        };
        let ended = self.cx.rt.now();
        self.cx.metrics.flushing.add(begun, ended);
        self.cx.metrics.cycle(ended.since(begun), cycle.logs(), outcome.bytes, cycle.written.is_empty());
        report_disk_errors(dir, &outcome);
        outcome
    }

    /// Begins the next group of deferred writes, unless one is in flight.
    fn begin_deferred(self: &Rc<Self>, dir: &Rc<LogDir>) {
        let (table, planner) = (&mut *self.replicas.table_mut(), &mut *dir.planner.borrow_mut());
        let (mut group, mut plans) = (FlushCycle::default(), Vec::new());
        while plans.is_empty() {
            let ids = planner.deferred.group(self.cx.rt.now());
            if ids.is_empty() {
                return;
            }
            for id in ids {
                let Some(replica) = table.get_mut(id).filter(|replica| dir.holds(replica)) else { continue };
                replica.is_dirty = false;
                let plan = replica.log.flush_plan_within(PIECE_BYTES, self.cx.monotonic_ms());
                plans.extend(group.add(replica, plan));
            }
            if plans.is_empty() {
                planner.deferred.on_written();
            }
        }
        let (logs, dir, next_cycle, epochs) =
            (self.clone(), dir.clone(), dir.cycles.next_number(), dir.cycles.epochs());
        self.cx.rt.spawn(async move {
            let outcome = logs.make_durable(&dir, &group, plans, None, epochs).await;
            // The cycles in flight may have earlier batches of these logs, or their leader epochs.
            dir.cycles.until_oldest(next_cycle).await;
            logs.apply_cycle(&dir, group, outcome);
            dir.planner.borrow_mut().deferred.on_written();
            dir.cycles.wake();
        });
    }

    fn plan_cycle(
        &self,
        dir: &Rc<LogDir>,
        now: Monotonic,
        room: Room,
    ) -> (FlushCycle, Vec<FlushPlan>, Option<EntryPlan>) {
        let table = &mut *self.replicas.table_mut();
        let now_ms = self.cx.monotonic_ms();
        let (mut cycle, mut plans) = (FlushCycle::default(), Vec::new());
        let ids = dir.cycles.take_dirty();
        let mut dirty = Vec::with_capacity(ids.len());
        dirty.extend(ids.into_iter().filter_map(|id| {
            let replica = table.get(id).filter(|replica| dir.holds(replica))?;
            let (log, journal_bytes) = (&replica.log, replica.log.journal_bytes());
            Some(Dirty {
                id,
                bytes: journal_bytes.unwrap_or_else(|| log.unflushed_bytes()),
                journal_only_bytes: journal_bytes.map_or(0, |_| log.journal_only_bytes()),
                can_use_journal: journal_bytes.is_some(),
                last_batch_bytes: log.last_batch_bytes(),
                overwrites: log.overwrites(),
                has_directory: log.has_directory(),
                is_committed: replica.has_only_committed() && log.needs_flush(),
            })
        }));
        let small_writes = dir.planner.borrow().small_writes(&dirty, room);
        let mut entry = dir.begin_entry(small_writes);
        let routes = dir.planner.borrow_mut().cycle(now, &dirty, room, entry.is_some());
        cycle.journalled.reserve(routes.iter().filter(|route| matches!(route, Route::Journal)).count());
        for (Dirty { id, .. }, route) in dirty.into_iter().zip(routes) {
            let Some(replica) = table.get_mut(id) else { continue };
            replica.is_dirty = matches!(route, Route::NextCycle | Route::Deferred | Route::Turn(Lane::Flood));
            match route {
                Route::Journal => {
                    let share = entry.as_mut().and_then(|entry| replica.log.journal(id, entry, now_ms));
                    cycle.journalled.extend(share.map(|share| (id, replica.at_work.enter(), share)));
                }
                Route::File => {
                    let plan = replica.log.flush_plan(now_ms);
                    plans.extend(cycle.add(replica, plan));
                }
                Route::NextCycle => dir.cycles.add_dirty(id),
                Route::Deferred => {}
                Route::Turn(lane) => {
                    replica.is_dirty |= self.cx.config.injected.keep_copies_dirty.is_on();
                    dir.turns_waiting[lane as usize].notify();
                }
            }
        }
        let (entry, lease) = dir.end_entry(entry).unzip();
        cycle.entry = lease;
        (cycle, plans, entry)
    }

    fn apply_cycle(self: &Rc<Self>, dir: &LogDir, cycle: FlushCycle, outcome: CycleOutcome) {
        if self.close_if_failed(dir) {
            return;
        }
        let mut failures = Vec::new();
        dir.recovery.on_moved();
        self.replicas.update(|table, effects| {
            // A partition that is missing was closed while the flush cycle was in flight, and its clients were answered
            // then.
            for ((id, _pass), log_outcome) in cycle.written.into_iter().zip(outcome.logs) {
                let Some(replica) = table.get_mut(id) else { continue };
                failures.extend(self.apply_write(replica, log_outcome, effects).err().map(|error| (id, error)));
                self.after_cycle(replica, effects);
            }
            self.cx.metrics.journalled(cycle.journalled.len());
            self.cx.metrics.reused_bytes.add(outcome.reused_bytes);
            if let Err(error) = &outcome.entry {
                tracing::error!("cannot write the shard's journal; each log writes to its own file instead: {error}");
                dir.keep_journal();
            }
            let lease = cycle.entry.as_ref().filter(|_| dir.is_journal_sound());
            for (id, _pass, share) in cycle.journalled {
                let Some(replica) = table.get_mut(id) else { continue };
                if !replica.log.is_owed(None) {
                    dir.planner.borrow_mut().write_backs.on_owed(id);
                }
                let flushed_end = replica.log.apply_journalled(share, lease);
                replica.on_flushed(flushed_end, effects);
                self.after_cycle(replica, effects);
            }
            self.replicas.log_memory.limit_tails_and_indexes(table);
        });
        for (id, error) in failures {
            dir.on_write_failed(&error);
            self.replicas.on_log_failed(id, &error);
        }
    }

    /// Applies a log's write to its own file. After an error the log is offline.
    fn apply_write(
        &self,
        replica: &mut LocalReplica,
        outcome: LogOutcome,
        effects: &mut Effects,
    ) -> Result<(), DiskError> {
        let was_short = replica.log.shortage().is_some();
        let flushed_end = replica.log.apply_flush(outcome)?;
        if replica.log.shortage().is_none() {
            replica.on_flushed(flushed_end, effects);
            return Ok(());
        }
        // The log keeps the appended batches, and writes them again later. Producers that wait get an error now.
        if report_shortage(replica, was_short) {
            replica.dir.on_disk_full();
        }
        if let Some(leader) = replica.role.leader_mut() {
            leader.on_resigned(AckError::Offline, effects);
        }
        replica.dir.postpone(replica.id);
        Ok(())
    }

    /// Follows up on a log's flush: adds the log to the next flush cycle if it has grown meanwhile, and starts
    /// maintenance that is due.
    fn after_cycle(self: &Rc<Self>, replica: &mut LocalReplica, effects: &mut Effects) {
        if replica.follow_log_start() {
            replica.dir.trimmed.push(replica.id);
        }
        if replica.log.needs_flush() {
            replica.mark_dirty();
        }
        replica.update_metrics();
        self.replicas.log_memory.recount_tail_memory(replica);
        self.maintain_if_due(replica, effects);
    }
}

/// Tells the directory of a failed write to the journal. A failed flush makes the whole directory fail.
fn report_disk_errors(dir: &LogDir, outcome: &CycleOutcome) {
    if let Some(error) = &outcome.flush_error {
        dir.on_flush_failed(error);
    } else if let Err(error) = &outcome.entry {
        dir.on_write_failed(error);
    }
}

/// Reports in the server's log why this partition accepts no records for now, once per shortage. Returns whether
/// the disk is full.
fn report_shortage(replica: &LocalReplica, was_short: bool) -> bool {
    let is_full = replica.log.shortage().is_some_and(|error| error.reason == DiskErrorReason::NoSpace);
    let Some(error) = replica.log.shortage().filter(|_| !was_short) else { return is_full };
    let (topic, index) = (&replica.metrics.topic, replica.id.partition);
    if is_full {
        tracing::warn!("{topic}-{index} takes no records until there is space: the disk is full");
    } else {
        tracing::warn!("{topic}-{index} takes no records for now, retrying: {error}");
    }
    is_full
}
