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

use model::PartitionId;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Condition {
    #[default]
    Usable,
    /// The log could not be opened, made the leader or truncated. That is tried again.
    NoSpace,
    Failed,
    /// Damage in this file has kept the log from opening.
    Damaged(PathBuf),
}

/// How far a truncation has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The truncation waits for operations in flight, and can be cancelled. The number identifies this truncation.
    Waits(u64),
    /// The truncation is running and can no longer be cancelled.
    HasBegun,
    /// As `HasBegun`, but another task waits for the truncation to end. So the truncation must not wait for disk space
    /// any longer.
    IsAwaited,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReplicaState {
    condition: Condition,
    /// The report of an earlier failure may reach the controller at any time, and must then be taken back.
    was_repaired: bool,
    truncation: Option<Progress>,
    /// The replica follows no leader for now, because it may be about to change its data directory.
    is_paused: bool,
}

impl ReplicaState {
    pub(crate) fn is_usable(&self) -> bool {
        self.condition == Condition::Usable
    }
    pub(crate) fn lacks_space(&self) -> bool {
        self.condition == Condition::NoSpace
    }
    pub(crate) fn has_failed(&self) -> bool {
        matches!(self.condition, Condition::Failed | Condition::Damaged(_))
    }
    pub(crate) fn is_repaired(&self) -> bool {
        self.was_repaired && !self.has_failed()
    }
    /// The file whose damage has kept the log from opening.
    pub(super) fn closed_by(&self) -> Option<PathBuf> {
        if let Condition::Damaged(path) = &self.condition { Some(path.clone()) } else { None }
    }
    pub(crate) fn truncation(&self) -> Option<Progress> {
        self.truncation
    }
    pub(crate) fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// Returns whether that is news.
    pub(super) fn on_no_space(&mut self) -> bool {
        let is_news = self.is_usable();
        if is_news {
            self.condition = Condition::NoSpace;
        }
        is_news
    }

    /// The replica leads or follows.
    pub(super) fn on_open(&mut self) {
        if self.lacks_space() {
            self.condition = Condition::Usable;
        }
    }

    /// Returns whether that is news.
    pub(super) fn on_failed(&mut self) -> bool {
        let is_news = !self.has_failed();
        if is_news {
            self.condition = Condition::Failed;
        }
        is_news
    }

    pub(super) fn on_damaged(&mut self, path: &Path) {
        self.condition = Condition::Damaged(path.to_owned());
    }

    /// The log may be opened again. Returns whether it had failed.
    pub(super) fn on_repaired(&mut self) -> bool {
        let had_failed = self.has_failed();
        if had_failed {
            (self.condition, self.was_repaired) = (Condition::Usable, true);
        }
        had_failed
    }

    /// This shard does not hold the replica any more.
    pub(super) fn on_closed(&mut self) {
        (self.condition, self.was_repaired) = (Condition::Usable, false);
    }

    /// Returns the earlier progress. `None` ends the truncation.
    pub(crate) fn set_truncation(&mut self, progress: Option<Progress>) -> Option<Progress> {
        std::mem::replace(&mut self.truncation, progress)
    }

    pub(crate) fn set_paused(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
    }
}

/// The states that differ from the default.
#[derive(Default)]
pub(crate) struct States(RefCell<BTreeMap<PartitionId, ReplicaState>>);

impl States {
    pub(crate) fn get<T>(&self, id: PartitionId, look: impl FnOnce(&ReplicaState) -> T) -> T {
        look(self.0.borrow().get(&id).unwrap_or(&ReplicaState::default()))
    }

    pub(crate) fn change<T>(&self, id: PartitionId, transition: impl FnOnce(&mut ReplicaState) -> T) -> T {
        let states = &mut *self.0.borrow_mut();
        let mut state = states.remove(&id).unwrap_or_default();
        let outcome = transition(&mut state);
        if state != ReplicaState::default() {
            states.insert(id, state);
        }
        outcome
    }

    /// The replicas in some state other than the default.
    pub(super) fn that(&self, is_wanted: impl Fn(&ReplicaState) -> bool) -> Vec<PartitionId> {
        self.0.borrow().iter().filter(|(_, state)| is_wanted(state)).map(|(id, _)| *id).collect()
    }

    pub(super) fn any(&self, is_wanted: impl Fn(&ReplicaState) -> bool) -> bool {
        self.0.borrow().values().any(is_wanted)
    }

    /// Whether the replica's log is being truncated, or about to be.
    pub(crate) fn is_truncating(&self, id: PartitionId) -> bool {
        self.get(id, ReplicaState::truncation).is_some()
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
        assert!(!state.on_no_space() && !state.on_failed() && state.closed_by().is_some());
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
