//! Writes the logs that take turns on the drive, in groups beside the flush cycles: floods, and the copies of followers
//! that catch up.
//!
//! *Invariants*: a group's writes are planned only once the drive's budget has admitted it. Only the last write may
//! exceed the grant: it takes at most half the grant, one piece or one batch, whichever is largest. The wait for the
//! budget does not count as a stall of the disk.
//! *Not here*: which logs wait, and in which order (`log_dir::planner`).

use std::rc::Rc;

use futures_lite::future::or;
use storage::drive::{CLAIM_PATIENCE, OPERATION_BYTES, PIECE_BYTES, Work};
use storage::log::FlushPlan;

use super::FlushCycle;
use crate::log_dir::{Lane, LogDir};
use crate::logs::Logs;

impl Logs {
    /// Runs for as long as the shard lives.
    pub(super) async fn run_turns(self: Rc<Self>, dir: Rc<LogDir>, lane: Lane) {
        let work = if lane == Lane::Flood { Work::Flood } else { Work::CatchUp };
        // Logs grow while their claim waits, so a flood asks for what its previous claim would have needed in the end.
        let mut needed_bytes = 0;
        loop {
            while dir.planner.borrow_mut().turns(lane).is_empty() {
                dir.turns_waiting[lane as usize].notified().await;
            }
            let is_crowded = lane == Lane::Flood && dir.drive.room(self.cx.rt.now()).is_crowded;
            let expected_bytes = if is_crowded { needed_bytes } else { 0 };
            let claim = dir.drive.claim(work, self.next_group_bytes(&dir, lane).max(expected_bytes));
            let admitted_bytes = or(claim.admitted_bytes(), self.remind_drive(&dir)).await;
            needed_bytes = self.next_group_bytes(&dir, lane);
            let (group, plans) = self.plan_group(&dir, lane, admitted_bytes);
            if plans.is_empty() {
                drop(claim);
            } else {
                let (begun, next_cycle) = (self.cx.rt.now(), dir.cycles.next_number());
                dir.planner.borrow_mut().turns(lane).in_flight_since = Some(begun);
                let durable = claim.run(self.write_group(&dir, plans));
                let outcome = self.with_epochs(&dir, &group, dir.cycles.epochs(), durable).await;
                if lane == Lane::Flood {
                    dir.on_flood_written(begun, outcome.bytes as usize);
                }
                // The cycles in flight may have earlier batches of these logs, or their leader epochs.
                dir.cycles.until_oldest(next_cycle).await;
                self.apply_cycle(&dir, group, outcome);
                dir.planner.borrow_mut().turns(lane).in_flight_since = None;
            }
            // A stopping shard waits for the last group.
            dir.cycles.wake();
        }
    }

    /// Never returns.
    async fn remind_drive<T>(&self, dir: &LogDir) -> T {
        loop {
            self.cx.rt.sleep(CLAIM_PATIENCE).await;
            dir.drive.admit_overdue();
        }
    }

    /// What the next group would take without a limit.
    fn next_group_bytes(&self, dir: &LogDir, lane: Lane) -> usize {
        let (table, planner) = (self.replicas.table(), &mut *dir.planner.borrow_mut());
        let logs_max = planner.group_logs_max(lane);
        let logs = planner.turns(lane).waiting().take(logs_max).filter_map(|id| table.get(id));
        logs.map(|replica| replica.log.unflushed_bytes().max(OPERATION_BYTES)).sum()
    }

    fn plan_group(&self, dir: &LogDir, lane: Lane, admitted_bytes: usize) -> (FlushCycle, Vec<FlushPlan>) {
        let (table, planner) = (&mut *self.replicas.table_mut(), &mut *dir.planner.borrow_mut());
        let (mut group, mut plans, mut left_bytes) = (FlushCycle::default(), Vec::new(), admitted_bytes);
        while left_bytes >= OPERATION_BYTES
            && plans.len() < planner.group_logs_max(lane)
            && let Some(id) = planner.turns(lane).pop()
        {
            let Some(replica) = table.get_mut(id).filter(|replica| dir.holds(replica)) else { continue };
            match lane {
                Lane::Flood => replica.is_dirty = false,
                // What the journal has taken meanwhile is written back in its turn.
                Lane::Copies if !replica.log.needs_flush() => continue,
                Lane::Copies => {}
            }
            // Cutting a write to a sliver would cost the drive another operation, and a block.
            let bytes_max = left_bytes.max(admitted_bytes / 2).max(PIECE_BYTES);
            let plan = replica.log.flush_plan_within(bytes_max, self.cx.monotonic_ms());
            let Some(plan) = group.add(replica, plan) else { continue };
            left_bytes = left_bytes.saturating_sub(plan.bytes().max(OPERATION_BYTES));
            planner.on_turn(lane, id, plan.bytes());
            plans.push(plan);
        }
        (group, plans)
    }
}
