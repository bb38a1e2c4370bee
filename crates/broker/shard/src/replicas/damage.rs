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
use metadata::image::Image;
use model::{LeaderEpoch, Monotonic, PartitionId};
use runtime::local::{Gate, Notify, Pass};
use storage::log::{Obstacle, ReadError};

use super::Replicas;

/// The minimum time between two requests of a damaged log's leader to be replaced. Without a minimum, the leadership
/// would circle rapidly if all replicas were damaged.
const HAND_OVER_INTERVAL: Duration = Duration::from_secs(10);

/// The logs of a shard that need a repair, or may need one.
#[derive(Default)]
pub(crate) struct DamagedLogs {
    logs: RefCell<BTreeMap<PartitionId, DamagedLog>>,
    /// Wakes the repair task. Notified when a log is added or removed.
    pub(crate) found: Notify,
}

#[derive(Default)]
struct DamagedLog {
    /// Counts the tasks that use the files of this log while the log is not open.
    at_work: Gate,
    /// The offsets that the last attempt at a repair could not get.
    missing: Vec<Missing>,
    /// The leader epoch in which this log's leader last asked to be replaced, and the time of that request.
    hand_over: Option<(LeaderEpoch, Monotonic)>,
}

/// Offsets of one segment that the last attempt at a repair could not get from any source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Missing {
    pub(crate) offsets: Vec<Range<i64>>,
    pub(crate) obstacle: Obstacle,
    /// Whether accepting the loss of these offsets may change the outcome of a transaction.
    pub(crate) risks_outcomes: bool,
}

impl DamagedLogs {
    pub(crate) fn ids(&self) -> Vec<PartitionId> {
        self.logs.borrow().keys().copied().collect()
    }

    pub(crate) fn has(&self, id: PartitionId) -> bool {
        self.logs.borrow().contains_key(&id)
    }

    /// Stores the offsets that a log's repair could not get, and returns those of the previous attempt.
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

    /// Forgets a log that is repaired, or not on this shard any more. The returned future waits until no task uses the
    /// log's files.
    pub(crate) fn forget(&self, id: PartitionId) -> impl Future<Output = ()> + use<> {
        let at_work = self.logs.borrow_mut().remove(&id).map(|log| log.at_work).unwrap_or_default();
        self.found.notify();
        async move { at_work.emptied().await }
    }

    /// Returns a pass that keeps the files of a damaged log in place, or `None` if the log is not listed as damaged.
    fn hold_files(&self, id: PartitionId) -> Option<Pass> {
        Some(self.logs.borrow().get(&id)?.at_work.enter())
    }

    /// Notes that the leader of a damaged log wants to be replaced. Returns false, and notes nothing, if the log is not
    /// listed as damaged or its last hand-over is too recent.
    fn request_hand_over(&self, id: PartitionId, leader_epoch: LeaderEpoch, now: Monotonic) -> bool {
        let logs = &mut *self.logs.borrow_mut();
        let Some(log) = logs.get_mut(&id) else { return false };
        let is_due = log.hand_over.is_none_or(|(_, since)| now.since(since) >= HAND_OVER_INTERVAL);
        if is_due {
            log.hand_over = Some((leader_epoch, now));
        }
        is_due
    }

    /// The damaged logs whose leaders have asked to be replaced, and for which another in-sync replica could take over.
    pub(super) fn pending_hand_overs(&self, image: &Image) -> Vec<FailedLog> {
        let logs = self.logs.borrow();
        let pending = logs.iter().filter_map(|(id, log)| {
            let (leader_epoch, _) = log.hand_over?;
            let partition = image.partition(*id)?;
            let is_lost = log.missing.iter().any(|missing| missing.obstacle == Obstacle::Lost);
            let is_due = partition.leader_epoch == leader_epoch && partition.isr.len() > 1 && !is_lost;
            is_due.then_some(FailedLog { partition: *id, leader_epoch })
        });
        pending.collect()
    }
}

impl Replicas {
    /// If damage has kept a log from opening, returns the damaged file and a pass that keeps the log's files in place.
    pub(crate) fn closed_by_damage(&self, id: PartitionId) -> Option<(PathBuf, Pass)> {
        let path = self.states.damaged_file(id)?;
        Some((path, self.damage.hold_files(id)?))
    }

    /// Queues an open log for repair if it has suspect segments. Call this after a read that may have found damage.
    pub(crate) fn look_for_damage(&self, id: PartitionId) {
        if !self.damage.has(id) && self.table().get(id).is_some_and(|replica| !replica.log.suspects().is_empty()) {
            self.damage.add(id);
        }
    }

    /// Handles a failed read for a client or a follower: queues a damaged log for repair, and has its leader replaced.
    /// Returns false if the log was known to be damaged, so that callers log the error only once although readers retry
    /// many times a second.
    pub(crate) fn on_read_failed(&self, id: PartitionId, error: &ReadError) -> bool {
        let is_known = self.damage.has(id);
        // The whole disk may be failing for a moment, and the writes of a repair would then take the log offline. A
        // sector that stays unreadable is left to the scrubber.
        if matches!(error, ReadError::Disk(_)) {
            return !is_known;
        }
        self.look_for_damage(id);
        let now = self.cx.rt.now();
        if matches!(error, ReadError::Corrupt { .. })
            && let Some(leader) = self.table().leader(id)
            && self.damage.request_hand_over(id, leader.leader_epoch(), now)
        {
            self.failures.wake_reporter();
        }
        !is_known
    }
}
