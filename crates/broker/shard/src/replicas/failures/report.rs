//! Reports to the controller: failed and repaired logs, leaders that are damaged or step down, and followers that have
//! lost records.
//!
//! *Invariants*: each is reported until the metadata shows the consequence. A report has a limited size, and the next
//! one takes the rest.

use std::rc::Rc;

use metadata::controller::FailedLog;
use metadata::request::{self, HandOverDamaged, ReportFailedLogs, ReportLostReplicas, ReportRepairedLogs};
use model::{LostReplica, StepDown};

use crate::context::Context;
use crate::replicas::Replicas;

/// The task that reports a shard's failures and repairs to the controller.
pub(crate) struct FailureReporter {
    cx: Rc<Context>,
    replicas: Rc<Replicas>,
}

impl FailureReporter {
    pub(crate) fn new(cx: Rc<Context>, replicas: Rc<Replicas>) -> FailureReporter {
        FailureReporter { cx, replicas }
    }

    /// Runs for as long as the shard lives.
    pub(crate) async fn run(self) {
        loop {
            self.replicas.failures.report_due.notified().await;
            let mut backoff = limits::FAILED_LOGS_BACKOFF;
            while let Some(is_accepted) = self.send_report().await {
                self.cx.rt.sleep(backoff.pause()).await;
                if is_accepted {
                    backoff = limits::FAILED_LOGS_BACKOFF;
                }
            }
        }
    }

    /// Sends the controller one report, of the most urgent kind that is due. Returns whether the controller has
    /// accepted it, or `None` if there is nothing to report or the broker is not registered.
    async fn send_report(&self) -> Option<bool> {
        let broker = self.cx.me;
        let epoch = self.cx.broker_epoch()?;
        let reply = if let Some(logs) = limit_to_one_report(self.unreported_logs()) {
            self.cx.ask_controller(ReportFailedLogs { broker, epoch, logs }).await
        } else if let Some(partitions) = limit_to_one_report(self.pending_step_downs()) {
            self.cx.ask_controller(request::StepDown { broker, epoch, partitions }).await
        } else if let Some(replicas) = limit_to_one_report(self.electable_despite_loss()) {
            self.cx.ask_controller(ReportLostReplicas { broker, epoch, replicas }).await
        } else if let Some(logs) = limit_to_one_report(self.pending_hand_overs()) {
            self.cx.ask_controller(HandOverDamaged { broker, epoch, logs }).await
        } else {
            let logs = limit_to_one_report(self.unreported_repairs())?;
            self.cx.ask_controller(ReportRepairedLogs { broker, epoch, logs }).await
        };
        Some(reply == Some(Ok(())))
    }

    /// The failed logs that are not offline in the metadata.
    fn unreported_logs(&self) -> Vec<FailedLog> {
        let image = self.cx.image();
        let failed = self.replicas.states.failed_ids();
        let logs = failed.iter().filter_map(|id| {
            let partition = image.partition(*id)?;
            let is_due = partition.replicas.contains(&self.cx.me) && !partition.offline.contains(&self.cx.me);
            is_due.then_some(FailedLog { partition: *id, leader_epoch: partition.leader_epoch })
        });
        logs.collect()
    }

    /// The repaired logs that are open, but offline in the metadata.
    fn unreported_repairs(&self) -> Vec<FailedLog> {
        let image = self.cx.image();
        let table = self.replicas.table();
        let repaired = self.replicas.states.repaired_ids();
        let logs = repaired.iter().filter_map(|id| {
            let partition = image.partition(*id).filter(|_| table.get(*id).is_some())?;
            let log = FailedLog { partition: *id, leader_epoch: partition.leader_epoch };
            partition.offline.contains(&self.cx.me).then_some(log)
        });
        logs.collect()
    }

    fn pending_step_downs(&self) -> Vec<StepDown> {
        self.replicas.failures.pending_step_downs(&self.cx.image())
    }

    fn electable_despite_loss(&self) -> Vec<LostReplica> {
        self.replicas.failures.electable_despite_loss(&self.cx.image(), &self.replicas.table())
    }

    fn pending_hand_overs(&self) -> Vec<FailedLog> {
        self.replicas.damage.pending_hand_overs(&self.cx.image())
    }
}

/// As many items as fit into a report; `None` if there are none.
fn limit_to_one_report<T>(mut items: Vec<T>) -> Option<Vec<T>> {
    items.truncate(limits::FAILED_LOGS_PER_REPORT_MAX);
    (!items.is_empty()).then_some(items)
}
