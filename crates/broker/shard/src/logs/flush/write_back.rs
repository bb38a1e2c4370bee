//! Writes back groups of logs beside the flush cycles, within the drive's budget.
//!
//! *Invariants*: a group's writes are planned only once the budget has admitted it. A log with a planned write can begin
//! no other, so its producers would otherwise wait for the budget. That wait does not count as a stall of the disk.
//! *Not here*: which logs are due (`log_dir::planner`).

use std::rc::Rc;
use std::task::Waker;

use model::PartitionId;
use storage::drive::{Claim, OPERATION_BYTES, Room, Work};

use super::{FlushCycle, report_disk_errors};
use crate::log_dir::LogDir;
use crate::logs::Logs;

/// The group of logs that next write their records from the journal to their own files.
pub(super) struct DueWriteBacks {
    ids: Vec<PartitionId>,
    /// The group's place in the queue for the drive's budget of background writes.
    pub(super) claim: Claim,
}

impl DueWriteBacks {
    pub(super) fn has_drive_budget(&self) -> bool {
        self.claim.poll_admitted(Waker::noop()).is_ready()
    }
}

impl Logs {
    /// Chooses the next logs to write back, and queues them for the drive's budget. Returns `None` if no log is due, or
    /// a group is in flight. `grown` names the logs that have added to the journal in this flush cycle. The caller
    /// holds at most one group at a time.
    pub(super) fn due_write_backs(
        &self,
        dir: &LogDir,
        room: Room,
        grown: impl Iterator<Item = PartitionId>,
    ) -> Option<DueWriteBacks> {
        if self.must_skip_optional_work() {
            return None;
        }
        let table = self.replicas.table();
        let write_backs = &mut dir.planner.borrow_mut().write_backs;
        if self.cx.is_stopping() {
            write_backs.request_all();
        }
        let awaited = dir.awaited_lease();
        let unwritten = |id| {
            let replica = table.get(id).filter(|replica| dir.holds(replica));
            replica.map(|replica| replica.log.unwritten(awaited.as_ref())).unwrap_or_default()
        };
        let ids = write_backs.group(room, grown, awaited.is_some(), unwritten);
        if ids.is_empty() {
            return None;
        }
        let bytes = ids.iter().map(|id| unwritten(*id).bytes + OPERATION_BYTES).sum();
        Some(DueWriteBacks { ids, claim: dir.drive.claim(Work::WriteBack, bytes) })
    }

    /// Plans the writes of a group that the drive's budget has admitted, and starts the task that executes them.
    pub(super) fn begin_write_backs(self: &Rc<Self>, dir: &Rc<LogDir>, DueWriteBacks { ids, claim }: DueWriteBacks) {
        if self.must_skip_optional_work() {
            return;
        }
        let table = &mut *self.replicas.table_mut();
        let mut group = FlushCycle::default();
        let plans = Vec::from_iter(ids.into_iter().filter_map(|id| {
            let replica = table.get_mut(id).filter(|replica| dir.holds(replica))?;
            let plan = replica.log.write_back_plan(self.cx.monotonic_ms());
            group.add(replica, plan)
        }));
        dir.planner.borrow_mut().write_backs.in_flight_since = Some(self.cx.rt.now());
        let sizes = Vec::from_iter(group.written.iter().zip(&plans).map(|((id, _), plan)| (*id, plan.bytes())));
        let next_cycle = dir.cycles.next_number();
        let logs = self.clone();
        let dir = dir.clone();
        self.cx.rt.spawn(async move {
            dir.cycles.until_oldest(next_cycle).await;
            let outcome = claim.run(logs.write_group(&dir, plans)).await;
            report_disk_errors(&dir, &outcome);
            logs.apply_cycle(&dir, group, outcome);
            sizes.into_iter().for_each(|(id, bytes)| dir.planner.borrow_mut().on_written_back(id, bytes));
            dir.on_written_back();
        });
    }
}
