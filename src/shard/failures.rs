//! Handles failed logs: takes their replicas on this shard offline, and reports them to the controller.
//!
//! *Invariants*: a failed log is not reopened, or used as leader or follower, until the broker restarts. It is reported
//! until the metadata shows the failure, even if the controller changes or this broker registers again.
//! *Not here*: the consequences of a failure (the controller decides), logs that only lack space (`housekeeping`
//! retries them).
//! *Why* the metadata serves as the acknowledgement: an answer may be lost, or come from a controller that was
//! replaced.

mod lost;
mod step_down;

use std::collections::BTreeSet;
use std::fmt::Display;
use std::rc::Rc;

use metadata::controller::FailedLog;
use metadata::request as metadata_request;
use model::{LostReplica, PartitionId, StepDown};

use crate::limits;
use crate::shard::{Shard, State};

/// Reports failed logs, followers that have lost records and leaders that step down, for as long as the shard lives.
pub(crate) async fn report(shard: Rc<Shard>) {
    loop {
        shard.failing.notified().await;
        let mut pause = limits::FAILED_LOGS_PAUSE_MIN;
        while let Some(report) = shard.next_report() {
            let is_heard = shard.is_heard(report).await;
            shard.rt.sleep(pause).await;
            pause = match is_heard {
                true => limits::FAILED_LOGS_PAUSE_MIN,
                false => (2 * pause).min(limits::FAILED_LOGS_PAUSE_MAX),
            };
        }
    }
}

/// Replicas that have failed, here or on other brokers.
#[derive(Default)]
pub(crate) struct Failures {
    /// Replicas on this shard whose logs have failed or could not be opened, because of corruption or a disk failure.
    /// They are not used until the next start.
    failed: BTreeSet<PartitionId>,
    /// Replicas on this shard that could not be opened for lack of space.
    unopened: BTreeSet<PartitionId>,
    /// Followers on other brokers that have lost records. They are listed here until the metadata reflects the loss.
    lost: BTreeSet<LostReplica>,
    /// Leaders on this shard that wait for the controller to elect their successors.
    stepping_down: BTreeSet<StepDown>,
}

impl Failures {
    pub(super) fn has_any(&self) -> bool {
        !self.failed.is_empty()
    }
    pub(super) fn has_failed(&self, id: PartitionId) -> bool {
        self.failed.contains(&id)
    }
    /// Are there replicas that could not be opened for lack of space?
    pub(super) fn lacks_space(&self) -> bool {
        !self.unopened.is_empty()
    }
    /// The replicas that could not be opened for lack of space.
    pub(super) fn unopened(&self) -> impl Iterator<Item = PartitionId> {
        self.unopened.iter().copied()
    }
    /// A replica cannot be opened for lack of space. Returns false if that was known already.
    pub(super) fn on_no_space(&mut self, id: PartitionId) -> bool {
        self.unopened.insert(id)
    }
    /// The replica is open, and leads or follows.
    pub(super) fn on_open(&mut self, id: PartitionId) {
        self.unopened.remove(&id);
    }
    /// Forgets a replica that this shard does not hold any more.
    pub(super) fn forget(&mut self, id: PartitionId) {
        self.failed.remove(&id);
        self.unopened.remove(&id);
    }
    /// A follower has lost records.
    pub(super) fn on_lost(&mut self, replica: LostReplica) {
        self.lost.insert(replica);
    }
    pub(super) fn on_step_down(&mut self, step: StepDown) {
        self.stepping_down.insert(step);
    }
}

impl Shard {
    /// A replica's log, open or not, has failed: clients that wait for the replica get an error, and the failure is
    /// reported to the controller.
    pub(crate) fn on_log_failed(&self, state: &mut State, id: PartitionId, reason: &dyn Display) {
        if !state.failures.failed.insert(id) {
            return;
        }
        tracing::error!("{} is offline: {reason}", state.name_of(id));
        self.metrics.log_offline();
        state.failures.unopened.remove(&id);
        self.change(state, |state, effects| {
            if let Some(replica) = state.partitions.get_mut(&id) {
                replica.role.on_offline(id, effects);
                if replica.log.is_owed(None) {
                    state.journalling.keep();
                }
            }
        });
        self.failing.notify();
        self.on_leaders_changed();
    }

    fn next_report(&self) -> Option<metadata_request::Request> {
        self.failures_to_report().or_else(|| self.step_downs_to_report()).or_else(|| self.lost_to_report())
    }

    /// Returns a report of failed logs that are not offline in the metadata yet. The report's size is limited, so it
    /// may not include all of them.
    fn failures_to_report(&self) -> Option<metadata_request::Request> {
        let state = self.state.borrow();
        let epoch = state.image.brokers().get(&self.me)?.epoch;
        let unknown = state.failures.failed.iter().filter_map(|id| {
            let partition = state.image.partition(*id)?;
            let is_due = partition.replicas.contains(&self.me) && !partition.offline.contains(&self.me);
            is_due.then_some(FailedLog { partition: *id, leader_epoch: partition.leader_epoch })
        });
        let logs: Vec<FailedLog> = unknown.take(limits::FAILED_LOGS_PER_REPORT_MAX).collect();
        (!logs.is_empty()).then_some(metadata_request::ReportFailedLogs { broker: self.me, epoch, logs }.into())
    }

    /// Sends a report. Returns whether the controller has accepted it.
    async fn is_heard(&self, report: metadata_request::Request) -> bool {
        use metadata_request::Reply::{ReportFailedLogs, ReportLostReplicas, StepDown};
        let reply = self.ask_controller(report).await;
        matches!(reply, Some(ReportFailedLogs(Ok(())) | ReportLostReplicas(Ok(())) | StepDown(Ok(()))))
    }
}

impl State {
    /// Whether the replica is on this shard but cannot be used: its log has failed, or could not be opened for lack of
    /// space.
    pub(crate) fn is_down(&self, id: &PartitionId) -> bool {
        self.failures.failed.contains(id) || self.failures.unopened.contains(id)
    }

    /// The name of a partition in log lines: `TOPIC-N`.
    pub(crate) fn name_of(&self, id: PartitionId) -> String {
        match self.image.topic(id.topic_id) {
            Some(topic) => format!("{}-{}", topic.name, id.partition),
            None => format!("{id:?}"),
        }
    }
}
