//! The state of each replica on this shard, whether its log is open or not.
//!
//! ```text
//!             the disk is full                   a write or an open fails
//! NoSpace <---------------------- Usable ------------------------------------> Failed
//!    |  ------------------------>  ^  |                                         |  |
//!    |     it leads or follows     |  +--- an open finds damage ---> Damaged <--+  |
//!    |                             |                                    |          |
//!    +-> Failed, Damaged           +------------ repaired --------------+          |
//!                                  +------------ a lost log is replaced -----------+
//! ```
//!
//! *Invariants*: a failed or damaged log neither leads nor follows. A truncation and a pause may go on in any condition:
//! a log can fail while it is truncated, and only the task that has begun either one ends it.
//! *Not here*: what follows from a transition (`failures`), the role of an open log (`replica`), and the steps that the
//! log itself has in flight (`storage::log`).
//! *Why* beside the table of open replicas: most states belong to logs that are not open, and most replicas need no entry.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use model::PartitionId;

use crate::context::Context;

/// Whether a replica's log can be used, and if not, why.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Condition {
    #[default]
    Usable,
    /// For lack of disk space, the log could not be opened, made the leader or truncated. Housekeeping tries again.
    NoSpace,
    Failed,
    /// Damage in this file has kept the log from opening.
    Damaged(PathBuf),
}

/// How far the truncation of a follower's log has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TruncationStage {
    /// The truncation waits for operations in flight, and can be cancelled. The number identifies this truncation.
    Waits(u64),
    /// The truncation is running and can no longer be cancelled.
    HasBegun,
    /// As `HasBegun`, but another task waits for the truncation to end. So the truncation must not wait for disk space
    /// any longer.
    IsAwaited,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ReplicaState {
    condition: Condition,
    /// The log had failed, and has since been repaired. The report of the failure may still reach the controller, so
    /// the repair must be reported too.
    was_repaired: bool,
    truncation_stage: Option<TruncationStage>,
    /// The replica follows no leader for now, because it may be about to change its data directory.
    is_following_paused: bool,
}

impl ReplicaState {
    fn is_usable(&self) -> bool {
        self.condition == Condition::Usable
    }
    fn lacks_space(&self) -> bool {
        self.condition == Condition::NoSpace
    }
    fn has_failed(&self) -> bool {
        matches!(self.condition, Condition::Failed | Condition::Damaged(_))
    }
    fn is_repaired(&self) -> bool {
        self.was_repaired && !self.has_failed()
    }
    /// The file whose damage has kept the log from opening.
    fn damaged_file(&self) -> Option<PathBuf> {
        if let Condition::Damaged(path) = &self.condition { Some(path.clone()) } else { None }
    }

    /// Marks a usable replica as lacking space. Returns whether it was usable.
    fn on_no_space(&mut self) -> bool {
        let is_news = self.is_usable();
        if is_news {
            self.condition = Condition::NoSpace;
        }
        is_news
    }

    /// Ends a lack of space, because the replica now leads or follows.
    fn on_open(&mut self) {
        if self.lacks_space() {
            self.condition = Condition::Usable;
        }
    }

    /// Marks the log as failed. Returns false if it had failed already.
    fn on_failed(&mut self) -> bool {
        let is_news = !self.has_failed();
        if is_news {
            self.condition = Condition::Failed;
        }
        is_news
    }

    fn on_damaged(&mut self, path: &Path) {
        self.condition = Condition::Damaged(path.to_owned());
    }

    /// Makes a failed log usable, so that it may be opened again. Returns whether it had failed.
    fn on_repaired(&mut self) -> bool {
        let had_failed = self.has_failed();
        if had_failed {
            self.condition = Condition::Usable;
            self.was_repaired = true;
        }
        had_failed
    }

    /// Forgets failures and repairs, because this shard does not hold the replica any more.
    fn on_closed(&mut self) {
        self.condition = Condition::Usable;
        self.was_repaired = false;
    }
}

/// The states of all replicas on a shard.
pub(crate) struct ReplicaStates {
    cx: Rc<Context>,
    /// Only the states that differ from the default have an entry.
    states: RefCell<BTreeMap<PartitionId, ReplicaState>>,
}

impl ReplicaStates {
    pub(super) fn new(cx: Rc<Context>) -> ReplicaStates {
        ReplicaStates { cx, states: RefCell::default() }
    }

    fn get<T>(&self, id: PartitionId, look: impl FnOnce(&ReplicaState) -> T) -> T {
        look(self.states.borrow().get(&id).unwrap_or(&ReplicaState::default()))
    }

    fn change<T>(&self, id: PartitionId, transition: impl FnOnce(&mut ReplicaState) -> T) -> T {
        let states = &mut *self.states.borrow_mut();
        let mut state = states.remove(&id).unwrap_or_default();
        let outcome = transition(&mut state);
        if state != ReplicaState::default() {
            states.insert(id, state);
        }
        outcome
    }

    /// The replicas whose state is not the default and meets `is_wanted`.
    fn ids_where(&self, is_wanted: impl Fn(&ReplicaState) -> bool) -> Vec<PartitionId> {
        self.states.borrow().iter().filter(|(_, state)| is_wanted(state)).map(|(id, _)| *id).collect()
    }

    /// Whether the replica is on this shard but cannot be used: its log has failed, or could not be opened for lack of
    /// space.
    pub(super) fn is_down(&self, id: PartitionId) -> bool {
        !self.get(id, ReplicaState::is_usable)
    }

    pub(crate) fn has_failed(&self, id: PartitionId) -> bool {
        self.get(id, ReplicaState::has_failed)
    }

    /// The file whose damage has kept the replica's log from opening, if there is one.
    pub(super) fn damaged_file(&self, id: PartitionId) -> Option<PathBuf> {
        self.get(id, ReplicaState::damaged_file)
    }

    /// The replicas that could not be opened for lack of space.
    pub(crate) fn ids_lacking_space(&self) -> Vec<PartitionId> {
        self.ids_where(ReplicaState::lacks_space)
    }

    pub(super) fn failed_ids(&self) -> Vec<PartitionId> {
        self.ids_where(ReplicaState::has_failed)
    }

    pub(super) fn repaired_ids(&self) -> Vec<PartitionId> {
        self.ids_where(ReplicaState::is_repaired)
    }

    pub(super) fn is_any_failed_or_repaired(&self) -> bool {
        self.states.borrow().values().any(|state| state.has_failed() || state.is_repaired())
    }

    /// Notes that the replica is open, and leads or follows.
    pub(crate) fn on_open(&self, id: PartitionId) {
        self.change(id, ReplicaState::on_open);
    }

    /// Notes that the replica cannot be opened for lack of space. Returns whether it was usable until now.
    pub(super) fn on_no_space(&self, id: PartitionId) -> bool {
        self.change(id, ReplicaState::on_no_space)
    }

    /// Notes that the replica's log has failed. Returns false if the failure was known already.
    pub(super) fn on_failed(&self, id: PartitionId) -> bool {
        self.change(id, ReplicaState::on_failed)
    }

    /// Notes that damage in the file at `path` has kept the replica's log from opening.
    pub(super) fn on_damaged(&self, id: PartitionId, path: &Path) {
        self.change(id, |state| state.on_damaged(path));
    }

    /// Allows a log that had failed to be opened again.
    pub(crate) fn on_repaired(&self, id: PartitionId) {
        if self.change(id, ReplicaState::on_repaired) {
            self.cx.metrics.logs_offline.add(-1);
        }
    }

    /// Forgets the failure of a replica that this shard does not hold any more.
    pub(crate) fn forget_failure(&self, id: PartitionId) {
        if self.has_failed(id) {
            self.cx.metrics.logs_offline.add(-1);
        }
        self.change(id, ReplicaState::on_closed);
    }

    /// Whether the replica's log is being truncated, or about to be.
    pub(crate) fn is_truncating(&self, id: PartitionId) -> bool {
        self.truncation_stage(id).is_some()
    }

    pub(crate) fn truncation_stage(&self, id: PartitionId) -> Option<TruncationStage> {
        self.get(id, |state| state.truncation_stage)
    }

    /// Sets the stage of the replica's truncation, and returns the previous stage. `None` ends the truncation.
    pub(crate) fn set_truncation_stage(
        &self,
        id: PartitionId,
        stage: Option<TruncationStage>,
    ) -> Option<TruncationStage> {
        self.change(id, |state| std::mem::replace(&mut state.truncation_stage, stage))
    }

    /// Whether the replica follows no leader for now, because it may be about to change its data directory.
    pub(crate) fn is_following_paused(&self, id: PartitionId) -> bool {
        self.get(id, |state| state.is_following_paused)
    }

    pub(crate) fn set_following_paused(&self, id: PartitionId, is_following_paused: bool) {
        self.change(id, |state| state.is_following_paused = is_following_paused);
    }
}
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_repair_ends_a_failure() {
        let mut state = ReplicaState::default();
        assert!(state.on_no_space() && !state.on_no_space() && !state.is_usable());
        assert!(state.on_failed() && !state.lacks_space());
        state.on_damaged(Path::new("0.log"));
        state.on_open();
        assert!(!state.on_no_space() && !state.on_failed() && state.damaged_file().is_some());
        assert!(state.on_repaired() && state.is_usable() && !state.on_repaired());
    }

    #[test]
    fn a_repair_is_remembered_until_the_replica_is_closed() {
        let mut state = ReplicaState::default();
        assert!(state.on_failed() && state.on_repaired() && state.on_no_space());
        state.on_open();
        assert!(state.is_usable() && state.is_repaired());
        assert!(state.on_failed() && !state.is_repaired());
        state.on_closed();
        assert_eq!(state, ReplicaState::default());
    }
}
