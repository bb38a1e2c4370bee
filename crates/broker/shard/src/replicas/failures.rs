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

use std::collections::BTreeSet;
use std::fmt::Display;

use model::{LostReplica, PartitionId, StepDown};

use super::{ReplicaState, Replicas};
use crate::log_dir::NotOpened;

/// What the leaders on this shard have found out about other replicas.
#[derive(Default)]
pub(super) struct Failures {
    /// Followers on other brokers that have lost records. They are listed here until the metadata reflects the loss.
    lost: BTreeSet<LostReplica>,
    /// Leaders on this shard that wait for the controller to elect their successors.
    stepping_down: BTreeSet<StepDown>,
}

impl Replicas {
    /// Whether the replica is on this shard but cannot be used: its log has failed, or could not be opened for lack of
    /// space.
    pub(super) fn is_down(&self, id: PartitionId) -> bool {
        !self.states.get(id, ReplicaState::is_usable)
    }

    pub(crate) fn has_failed(&self, id: PartitionId) -> bool {
        self.states.get(id, ReplicaState::has_failed)
    }

    /// The replicas that could not be opened for lack of space.
    pub(crate) fn unopened(&self) -> Vec<PartitionId> {
        self.states.that(ReplicaState::lacks_space)
    }

    /// The replica is open, and leads or follows.
    pub(crate) fn on_open(&self, id: PartitionId) {
        self.states.change(id, ReplicaState::on_open);
    }

    /// Forgets the failure of a replica that this shard does not hold any more.
    pub(crate) fn forget_failure(&self, id: PartitionId) {
        if self.has_failed(id) {
            self.cx.metrics.logs_offline.add(-1);
        }
        self.states.change(id, ReplicaState::on_closed);
    }

    /// A log that had failed to open may be opened again.
    pub(crate) fn on_log_repaired(&self, id: PartitionId) {
        if self.states.change(id, ReplicaState::on_repaired) {
            self.cx.metrics.logs_offline.add(-1);
        }
    }

    /// The metadata may not show a failure or a repair.
    pub(crate) fn on_new_image(&self) {
        if self.states.any(|state| state.has_failed() || state.is_repaired()) {
            self.failing.notify();
        }
    }

    /// Takes a replica offline after a failure to open it, make it the leader or truncate it. If the cause is a full
    /// disk, the replica is opened again later.
    pub(crate) fn on_not_opened(&self, id: PartitionId, error: &NotOpened) {
        match error {
            NotOpened::Failed(reason) => self.on_log_failed(id, reason),
            NotOpened::Damaged { path, reason } => {
                self.on_log_failed(id, reason);
                self.states.change(id, |state| state.on_damaged(path));
                self.damage.add(id);
            }
            NotOpened::NoSpace => {
                if self.states.change(id, ReplicaState::on_no_space) {
                    let name = self.cx.name_of(id);
                    tracing::error!(target: "chronik::shard::assign", "{name} is offline until there is space: the disk is full");
                }
            }
        }
    }

    /// A replica's log, open or not, has failed: clients that wait for the replica get an error, and the failure is
    /// reported to the controller.
    pub(crate) fn on_log_failed(&self, id: PartitionId, reason: &dyn Display) {
        if !self.states.change(id, ReplicaState::on_failed) {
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
        self.failing.notify();
        self.leaderships_changed.notify();
    }

    /// A follower has lost records.
    pub(super) fn on_lost(&self, replica: LostReplica) {
        self.failures.borrow_mut().lost.insert(replica);
        self.failing.notify();
    }

    /// A leader has found a replica with records that it lacks.
    pub(super) fn on_step_down(&self, step: StepDown) {
        self.failures.borrow_mut().stepping_down.insert(step);
        self.failing.notify();
    }
}
