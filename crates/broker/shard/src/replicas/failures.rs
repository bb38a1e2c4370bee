//! Handles failed logs: takes their replicas on this shard offline, and reports them to the controller.
//!
//! *Invariants*: a failed log is not reopened, or used as leader or follower, until it is repaired or the broker
//! restarts. Failure and repair are reported until the metadata shows them, even if the controller changes or this
//! broker registers again.
//! *Not here*: the consequences of a failure (the controller decides), logs that only lack space (`assign`
//! opens them again).
//! *Why* the metadata serves as the acknowledgement: an answer may be lost, or come from a controller that was
//! replaced.

mod report;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt::Display;

use metadata::image::Image;
use model::{LostReplica, PartitionId, StepDown};
use runtime::local::Notify;

use super::{Replicas, Table};
use crate::log_dir::NotOpened;
pub(crate) use report::FailureReporter;

/// The findings that this shard's leaders must report to the controller: followers that have lost records, and leaders
/// that must step down. Each is kept until the metadata shows that the controller has acted on it.
#[derive(Default)]
pub(super) struct FailuresToReport {
    /// Followers on other brokers that have lost records.
    followers_with_loss: RefCell<BTreeSet<LostReplica>>,
    /// Leaders on this shard that wait for the controller to elect their successors.
    stepping_down: RefCell<BTreeSet<StepDown>>,
    /// Notified when the [`FailureReporter`] may have something new to report.
    report_due: Notify,
}

impl FailuresToReport {
    /// Makes the [`FailureReporter`] look for failures that the metadata does not show.
    pub(super) fn wake_reporter(&self) {
        self.report_due.notify();
    }

    /// Notes that a follower has lost acknowledged records.
    pub(super) fn on_follower_lost_records(&self, replica: LostReplica) {
        self.followers_with_loss.borrow_mut().insert(replica);
        self.wake_reporter();
    }

    /// Notes that a leader on this shard steps down, because another replica has records that the leader lacks.
    pub(super) fn on_step_down(&self, step: StepDown) {
        self.stepping_down.borrow_mut().insert(step);
        self.wake_reporter();
    }

    /// Returns the leaders that still wait for their successors, and forgets the others.
    fn pending_step_downs(&self, image: &Image) -> Vec<StepDown> {
        let steps = &mut *self.stepping_down.borrow_mut();
        steps.retain(|step| image.partition(step.partition).is_some_and(|it| it.leader_epoch == step.leader_epoch));
        steps.iter().copied().collect()
    }

    /// Returns the followers that could be elected although they lack acknowledged records, and forgets the others.
    fn electable_despite_loss(&self, image: &Image, table: &Table) -> Vec<LostReplica> {
        let all = &mut *self.followers_with_loss.borrow_mut();
        all.retain(|lost| {
            let Some(partition) = image.partition(lost.partition) else { return false };
            let Some(leader) = table.leader_in_epoch(lost.partition, lost.leader_epoch) else { return false };
            let flushed_end = leader.replica_status().flushed_end(lost.replica);
            let has_all = flushed_end.is_some_and(|end| end >= leader.offsets().high_watermark().0);
            !has_all && (partition.isr.contains(&lost.replica) || partition.elr.contains(&lost.replica))
        });
        all.iter().copied().collect()
    }
}

impl Replicas {
    /// Called when new metadata has arrived. Wakes the reporter if a log has failed or was repaired, because the
    /// metadata may not show that yet.
    pub(crate) fn on_new_image(&self) {
        if self.states.is_any_failed_or_repaired() {
            self.failures.wake_reporter();
        }
    }

    /// Takes a replica offline after a failure to open it, make it the leader or truncate it. If the cause is a full
    /// disk, the replica is opened again later.
    pub(crate) fn on_not_opened(&self, id: PartitionId, error: &NotOpened) {
        match error {
            NotOpened::Failed(reason) => self.on_log_failed(id, reason),
            NotOpened::Damaged { path, reason } => {
                self.on_log_failed(id, reason);
                self.states.on_damaged(id, path);
                self.damage.add(id);
            }
            NotOpened::NoSpace => {
                if self.states.on_no_space(id) {
                    let name = self.cx.name_of(id);
                    tracing::error!(target: "chronik::shard::assign", "{name} is offline until there is space: the disk is full");
                }
            }
        }
    }

    /// Takes a replica offline because its log, open or not, has failed. Clients that wait for the replica get an
    /// error, and the failure is reported to the controller.
    pub(crate) fn on_log_failed(&self, id: PartitionId, reason: &dyn Display) {
        if !self.states.on_failed(id) {
            return;
        }
        tracing::error!("{} is offline: {reason}", self.cx.name_of(id));
        self.cx.metrics.log_offline();
        self.update(|table, effects| {
            if let Some(replica) = table.get_mut(id) {
                replica.role.on_offline(id, effects);
                if replica.log.is_owed(None) {
                    replica.dir.keep_journal();
                }
            }
        });
        self.failures.wake_reporter();
        self.leaderships_changed.notify();
    }
}
