//! Writes the logs of followers that catch up, in groups beside the flush cycles, within the drive's budget.
//!
//! *Invariants*: a group's writes are planned only once the budget has admitted it, and take no more than it has granted,
//! plus one batch. The wait for the budget does not count as a stall of the disk.
//! *Not here*: which logs wait (`log_dir::planner`).

use std::rc::Rc;

use storage::drive::{OPERATION_BYTES, Work};
use storage::log::FlushPlan;

use super::FlushCycle;
use crate::log_dir::LogDir;
use crate::logs::Logs;

/// Each log of a group takes a descriptor and a thread of the kernel, and a new one also creates its directory.
const GROUP_LOGS_MAX: usize = 8;

impl Logs {
    /// Runs for as long as the shard lives.
    pub(super) async fn run_copies(self: Rc<Self>, dir: Rc<LogDir>) {
        loop {
            while dir.planner.borrow().copies.is_empty() {
                dir.copies_waiting.notified().await;
            }
            let claim = dir.drive.claim(Work::CatchUp, self.next_copy_bytes(&dir));
            let (group, plans) = self.plan_copies(&dir, claim.admitted_bytes().await);
            if !plans.is_empty() {
                let (begun, next_cycle) = (self.cx.rt.now(), dir.cycles.next_number());
                dir.planner.borrow_mut().copies.in_flight_since = Some(begun);
                let durable = self.write_in_background(&dir, plans);
                let outcome = self.with_epochs(&dir, &group, dir.cycles.epochs(), claim.run(durable)).await;
                // The cycles in flight may have earlier batches of these logs, or their leader epochs.
                dir.cycles.until_oldest(next_cycle).await;
                self.apply_cycle(&dir, group, outcome);
                dir.planner.borrow_mut().copies.in_flight_since = None;
            }
            // A stopping shard waits for the last group.
            dir.cycles.wake();
        }
    }

    /// What the next group would take without a limit.
    fn next_copy_bytes(&self, dir: &LogDir) -> usize {
        let (table, planner) = (self.replicas.table(), dir.planner.borrow());
        let logs = planner.copies.waiting().take(GROUP_LOGS_MAX).filter_map(|id| table.get(id));
        logs.map(|replica| replica.log.unflushed_bytes().max(OPERATION_BYTES)).sum()
    }

    fn plan_copies(&self, dir: &LogDir, mut left_bytes: usize) -> (FlushCycle, Vec<FlushPlan>) {
        let (table, copies) = (&mut *self.replicas.table_mut(), &mut dir.planner.borrow_mut().copies);
        let (mut group, mut plans) = (FlushCycle::default(), Vec::new());
        while left_bytes >= OPERATION_BYTES
            && plans.len() < GROUP_LOGS_MAX
            && let Some(id) = copies.pop()
        {
            let Some(replica) = table.get_mut(id).filter(|replica| dir.holds(replica)) else { continue };
            // What the journal has taken meanwhile is written back in its turn.
            if replica.log.needs_flush() {
                let plan = replica.log.flush_plan_within(left_bytes, self.cx.monotonic_ms());
                left_bytes = left_bytes.saturating_sub(plan.as_ref().map_or(0, |it| it.bytes().max(OPERATION_BYTES)));
                plans.extend(group.add(replica, plan));
            }
        }
        (group, plans)
    }
}
