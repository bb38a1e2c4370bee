//! Tracks the logs of a shard that are known or suspected to be damaged, until they are repaired.
//!
//! *Invariants*: an open log stays in sync and takes records despite its damage. A leader whose readers run into the
//! damage hands its partition over, unless no replica has the offsets.
//! *Not here*: the repair (`repair`), which segments are suspect (the log).

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use metadata::controller::FailedLog;
use model::{LeaderEpoch, Monotonic, PartitionId};
use runtime::local::{Gate, Notify, Pass};
use storage::log::{Obstacle, ReadError};

use super::{ReplicaState, Replicas};

/// The least time between two hand-overs of a log. If all its replicas are damaged, each hands over in turn.
const HAND_OVER_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Damage {
    logs: RefCell<BTreeMap<PartitionId, DamagedLog>>,
    /// Notified when a log is added.
    pub(crate) found: Notify,
}

#[derive(Default)]
struct DamagedLog {
    /// Held while the files of a log that is not open are in use.
    at_work: Gate,
    missing: Vec<Missing>,
    /// The leadership that was last to be handed over, and since when.
    hand_over: Option<(LeaderEpoch, Monotonic)>,
}

/// Offsets of one segment that the last attempt at a repair has not got.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Missing {
    pub(crate) offsets: Vec<Range<i64>>,
    pub(crate) obstacle: Obstacle,
    /// Whether accepting their loss may change the outcome of a transaction.
    pub(crate) risks_outcomes: bool,
}

impl Damage {
    pub(crate) fn ids(&self) -> Vec<PartitionId> {
        self.logs.borrow().keys().copied().collect()
    }

    pub(crate) fn has(&self, id: PartitionId) -> bool {
        self.logs.borrow().contains_key(&id)
    }

    /// Returns what was missing before.
    pub(crate) fn set_missing(&self, id: PartitionId, missing: Vec<Missing>) -> Vec<Missing> {
        let logs = &mut *self.logs.borrow_mut();
        logs.get_mut(&id).map(|log| std::mem::replace(&mut log.missing, missing)).unwrap_or_default()
    }

    pub(crate) fn missing(&self) -> Vec<(PartitionId, Missing)> {
        let logs = self.logs.borrow();
        logs.iter().flat_map(|(id, log)| log.missing.iter().map(|missing| (*id, missing.clone()))).collect()
    }

    pub(super) fn add(&self, id: PartitionId) {
        self.logs.borrow_mut().entry(id).or_default();
        self.found.notify();
    }

    /// Forgets a log that is whole, or not on this shard any more. The future waits until its files are not in use.
    pub(crate) fn forget(&self, id: PartitionId) -> impl Future<Output = ()> + use<> {
        let at_work = self.logs.borrow_mut().remove(&id).map(|log| log.at_work).unwrap_or_default();
        self.found.notify();
        async move { at_work.emptied().await }
    }
}

impl Replicas {
    /// For a log that has failed to open: the file that recovery has named, and a pass that keeps the files in place.
    pub(crate) fn closed_by_damage(&self, id: PartitionId) -> Option<(PathBuf, Pass)> {
        let path = self.states.get(id, ReplicaState::closed_by)?;
        Some((path, self.damage.logs.borrow().get(&id)?.at_work.enter()))
    }

    /// A reader may have found damage in an open log.
    pub(crate) fn look_for_damage(&self, id: PartitionId) {
        if !self.damage.has(id) && self.table().get(id).is_some_and(|replica| !replica.log.suspects().is_empty()) {
            self.damage.add(id);
        }
    }

    /// A read for a client or a follower has failed. Returns whether that is news: readers retry many times a second.
    pub(crate) fn on_read_failed(&self, id: PartitionId, error: &ReadError) -> bool {
        let is_known = self.damage.has(id);
        // The whole disk may be failing for a moment, and the writes of a repair would then take the log offline. A
        // sector that stays unreadable is left to the scrubber.
        if matches!(error, ReadError::Disk(_)) {
            return !is_known;
        }
        self.look_for_damage(id);
        let (now, logs) = (self.cx.rt.now(), &mut *self.damage.logs.borrow_mut());
        if let (ReadError::Corrupt { .. }, Some(log), Some(leader)) =
            (error, logs.get_mut(&id), self.table().leader(id))
            && log.hand_over.is_none_or(|(_, since)| now.since(since) >= HAND_OVER_INTERVAL)
        {
            log.hand_over = Some((leader.leader_epoch(), now));
            self.failing.notify();
        }
        !is_known
    }

    /// The damaged leaders that should be replaced, and can be.
    pub(super) fn pending_hand_overs(&self) -> Vec<FailedLog> {
        let (image, logs) = (self.cx.image(), self.damage.logs.borrow());
        let pending = logs.iter().filter_map(|(id, log)| {
            let ((leader_epoch, _), partition) = (log.hand_over?, image.partition(*id)?);
            let is_lost = log.missing.iter().any(|missing| missing.obstacle == Obstacle::Lost);
            let is_due = partition.leader_epoch == leader_epoch && partition.isr.len() > 1 && !is_lost;
            is_due.then_some(FailedLog { partition: *id, leader_epoch })
        });
        pending.collect()
    }
}
