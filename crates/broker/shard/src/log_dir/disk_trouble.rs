//! Detects a disk that has not worked for some seconds: it stalls, is full, or cannot be read. Until it works again,
//! other in-sync replicas lead this broker's partitions, or only those of the directory, if their disks do better.
//!
//! *Invariants*: no decision here is permanent: once the disk works again, the broker uses it again, and its replicas
//! rejoin the ISR.
//! *Not here*: the election of other leaders (the metadata core asks the controller for it), logs that have failed for
//! good (`replicas::failures`), a device that blocks this shard's thread (the metadata core watches for that).

use std::cell::{Cell, RefCell};
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use model::injected::InjectedFaults;
use model::{Monotonic, PartitionId};
use storage::drive::{Progress, StallWatch};

use super::LogDir;

/// How often a probe looks whether the drive has completed anything.
const PROBE_POLL: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trouble {
    Stalls,
    IsFull,
    IsUnreadable,
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Trouble::Stalls => "the disk does not answer",
            Trouble::IsFull => "the disk is full",
            Trouble::IsUnreadable => "the disk cannot be read",
        })
    }
}

/// Recent failures of the disk.
#[derive(Default)]
pub(super) struct DiskHealth {
    stall: RefCell<StallWatch>,
    full: Failing,
    unreadable: Failing,
    /// The result of the last check.
    trouble: Cell<Option<Trouble>>,
    /// Logs whose last operation failed for lack of space or because the disk could not be read.
    postponed: RefCell<Vec<PartitionId>>,
}

impl DiskHealth {
    pub(super) fn new(progress: Progress, injected: &InjectedFaults) -> DiskHealth {
        let progress = if injected.judge_stalls_by_age.is_on() { Progress::default() } else { progress };
        DiskHealth { stall: RefCell::new(StallWatch::new(progress)), ..DiskHealth::default() }
    }
}

/// The times of the first and the last failure in a series.
#[derive(Default)]
struct Failing(Cell<Option<(Monotonic, Monotonic)>>);

impl Failing {
    fn note(&self, now: Monotonic) {
        let since = self.recent(now).map_or(now, |(since, _)| since);
        self.0.set(Some((since, now)));
    }
    fn recent(&self, now: Monotonic) -> Option<(Monotonic, Monotonic)> {
        let is_recent = |last: Monotonic| now.since(last) < limits::DISK_FAILURE_RECENT;
        self.0.get().filter(|(_, last)| is_recent(*last))
    }
    fn lasts(&self, now: Monotonic) -> bool {
        self.recent(now).is_some_and(|(since, last)| last > since && now.since(since) >= limits::DISK_TROUBLE_MAX)
    }
}

impl LogDir {
    /// A file could not be written because the disk is full.
    pub(crate) fn on_disk_full(&self) {
        self.health.full.note(self.cx.rt.now());
    }

    /// Whether a write has found the disk full a moment ago.
    pub(crate) fn is_full(&self) -> bool {
        self.health.full.recent(self.cx.rt.now()).is_some()
    }

    pub(super) fn stays_full(&self) -> bool {
        self.health.full.lasts(self.cx.rt.now())
    }

    /// A log could not be read.
    pub(crate) fn on_disk_unreadable(&self) {
        self.health.unreadable.note(self.cx.rt.now());
    }

    /// A log's operation has failed, and will be retried.
    pub(crate) fn postpone(&self, id: PartitionId) {
        self.health.postponed.borrow_mut().push(id);
    }

    pub(crate) fn take_postponed(&self) -> Vec<PartitionId> {
        self.health.postponed.take()
    }

    /// Checks the disk, and logs a change.
    pub(crate) fn check_disk(&self) -> Option<Trouble> {
        let (trouble, path) = (self.disk_trouble(), self.path().display());
        if self.health.trouble.replace(trouble) != trouble && self.failure().is_none() {
            match trouble {
                Some(trouble) => {
                    let whose = if self.concerns_broker(trouble) { "this broker's" } else { "this directory's" };
                    tracing::warn!(
                        "{trouble}: until it works again, in-sync replicas with working disks lead {whose} partitions \
                         ({path})"
                    );
                }
                None => tracing::info!("the disk works again ({path})"),
            }
        }
        trouble
    }

    /// Whether the trouble keeps the other directories' replicas from working, too. A disk that stalls holds up the
    /// threads, the replication streams and the memory that all directories share.
    pub(crate) fn concerns_broker(&self, trouble: Trouble) -> bool {
        self.holds_metadata() || trouble == Trouble::Stalls
    }

    fn disk_trouble(&self) -> Option<Trouble> {
        if self.cx.config.injected.keep_leading_without_disk.is_on() || self.failure().is_some() {
            return None;
        }
        let now = self.cx.rt.now();
        if self.disk_stalls_for(limits::DISK_TROUBLE_MAX) {
            return Some(Trouble::Stalls);
        }
        if self.stays_full() {
            return Some(Trouble::IsFull);
        }
        self.health.unreadable.lasts(now).then_some(Trouble::IsUnreadable)
    }

    /// Whether writes have waited for `time`, in which the drive has completed nothing for any shard.
    pub(crate) fn disk_stalls_for(&self, time: Duration) -> bool {
        self.watch_for_stall().is_some_and(|watch| watch.stall() >= time)
    }

    /// Takes a look at the drive's progress. Returns `None` if no write waits for the drive.
    pub(crate) fn watch_for_stall(&self) -> Option<StallWatch> {
        let since = self.writes_since().filter(|_| self.failure().is_none());
        let mut watch = self.health.stall.borrow_mut();
        watch.look(self.cx.rt.now(), since);
        since.map(|_| watch.clone())
    }

    /// Waits until the drive completes a write. An idle drive gets one for this purpose.
    pub(crate) async fn probe_disk(self: &Rc<Self>) {
        let (dir, before) = (self.clone(), self.barrier.progress.completed());
        self.cx.rt.spawn(async move {
            if let Err(error) = dir.barrier.probe(&dir.disk, dir.path()).await
                && !error.is_shortage()
            {
                dir.on_flush_failed(&error);
            }
        });
        while self.barrier.progress.completed() == before {
            self.cx.rt.sleep(PROBE_POLL).await;
        }
    }

    /// Has a write in flight taken at least `time` by `now`? The drive may merely be busy.
    pub(crate) fn has_stalled(&self, now: Monotonic, time: Duration) -> bool {
        self.writes_since().is_some_and(|begun| now.since(begun) >= time)
    }

    /// When the oldest flush cycle, write-back or deferred write in flight began.
    pub(crate) fn writes_since(&self) -> Option<Monotonic> {
        self.cycles.oldest_begun().into_iter().chain(self.planner.borrow().groups_since()).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_failures_count_only_while_they_persist() {
        let at = |ms: u64| Monotonic(ms * 1_000_000);
        let failing = Failing::default();
        failing.note(at(1_000));
        assert!(!failing.lasts(at(1_000).after(limits::DISK_TROUBLE_MAX)), "once is not again and again");
        for ms in (2_000..6_000).step_by(1_000) {
            failing.note(at(ms));
        }
        assert!(failing.lasts(at(5_500)));
        assert!(!failing.lasts(at(5_000).after(limits::DISK_FAILURE_RECENT)), "it works again");
        failing.note(at(20_000));
        assert!(!failing.lasts(at(20_001)), "another time");
    }
}
