//! Reports to the controller: failed and repaired logs, leaders that are damaged or step down, and followers that have
//! lost records.
//!
//! *Invariants*: each is reported until the metadata shows the consequence. A report has a limited size, and the next
//! one takes the rest.

use std::rc::Rc;

use metadata::controller::FailedLog;
use metadata::request::{self, HandOverDamaged, ReportFailedLogs, ReportLostReplicas, ReportRepairedLogs};
use model::{LostReplica, StepDown};

use crate::replicas::{ReplicaState, Replicas};

impl Replicas {
    /// Runs for as long as the shard lives.
    pub(crate) async fn report_failures(self: Rc<Self>) {
        loop {
            self.failing.notified().await;
            let mut backoff = limits::FAILED_LOGS_BACKOFF;
            while let Some(is_accepted) = self.send_report().await {
                self.cx.rt.sleep(backoff.pause()).await;
                if is_accepted {
                    backoff = limits::FAILED_LOGS_BACKOFF;
                }
            }
        }
    }

    /// Returns whether the controller has accepted the report; `None`: there is nothing to report.
    async fn send_report(&self) -> Option<bool> {
        let (broker, epoch) = (self.cx.me, self.cx.broker_epoch()?);
        let reply = if let Some(logs) = some_of(self.unreported_logs()) {
            self.cx.ask_controller(ReportFailedLogs { broker, epoch, logs }).await
        } else if let Some(partitions) = some_of(self.pending_step_downs()) {
            self.cx.ask_controller(request::StepDown { broker, epoch, partitions }).await
        } else if let Some(replicas) = some_of(self.electable_without_records()) {
            self.cx.ask_controller(ReportLostReplicas { broker, epoch, replicas }).await
        } else if let Some(logs) = some_of(self.pending_hand_overs()) {
            self.cx.ask_controller(HandOverDamaged { broker, epoch, logs }).await
        } else {
            let logs = some_of(self.unreported_repairs())?;
            self.cx.ask_controller(ReportRepairedLogs { broker, epoch, logs }).await
        };
        Some(reply == Some(Ok(())))
    }

    /// The failed logs that are not offline in the metadata.
    fn unreported_logs(&self) -> Vec<FailedLog> {
        let (image, failed) = (self.cx.image(), self.states.that(ReplicaState::has_failed));
        let logs = failed.iter().filter_map(|id| {
            let partition = image.partition(*id)?;
            let is_due = partition.replicas.contains(&self.cx.me) && !partition.offline.contains(&self.cx.me);
            is_due.then_some(FailedLog { partition: *id, leader_epoch: partition.leader_epoch })
        });
        logs.collect()
    }

    /// The repaired logs that are open, but offline in the metadata.
    fn unreported_repairs(&self) -> Vec<FailedLog> {
        let (image, table, repaired) = (self.cx.image(), self.table(), self.states.that(ReplicaState::is_repaired));
        let logs = repaired.iter().filter_map(|id| {
            let partition = image.partition(*id).filter(|_| table.get(*id).is_some())?;
            let log = FailedLog { partition: *id, leader_epoch: partition.leader_epoch };
            partition.offline.contains(&self.cx.me).then_some(log)
        });
        logs.collect()
    }

    /// The leaders that still wait for their successors.
    fn pending_step_downs(&self) -> Vec<StepDown> {
        let (image, steps) = (self.cx.image(), &mut self.failures.borrow_mut().stepping_down);
        steps.retain(|step| image.partition(step.partition).is_some_and(|it| it.leader_epoch == step.leader_epoch));
        steps.iter().copied().collect()
    }

    /// The followers that could be elected although they lack acknowledged records.
    fn electable_without_records(&self) -> Vec<LostReplica> {
        let (image, table, all) = (self.cx.image(), self.table(), &mut self.failures.borrow_mut().lost);
        all.retain(|lost| {
            let Some(partition) = image.partition(lost.partition) else { return false };
            let Some(leader) = table.leader_in(lost.partition, lost.leader_epoch) else { return false };
            let flushed_end = leader.replica_status().flushed_end(lost.replica);
            let has_all = flushed_end.is_some_and(|end| end >= leader.offsets().high_watermark().0);
            !has_all && (partition.isr.contains(&lost.replica) || partition.elr.contains(&lost.replica))
        });
        all.iter().copied().collect()
    }
}

/// As many items as fit into a report; `None` if there are none.
fn some_of<T>(mut items: Vec<T>) -> Option<Vec<T>> {
    items.truncate(limits::FAILED_LOGS_PER_REPORT_MAX);
    (!items.is_empty()).then_some(items)
}
